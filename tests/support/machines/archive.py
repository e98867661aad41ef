"""The installation archive of this tree, for the test machines."""

import platform
import subprocess
import sys

from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE


def build_archive(directory, *options):
    """Run the recipe of `make package` for Debian 13 on this architecture, and return the unpacked archive."""
    target = ("--arch", platform.machine(), "--python", "3.13", "--output", directory)
    command = [sys.executable, "-m", "tools.package", *target, *options]
    subprocess.run(command, cwd=TREE, check=True, timeout=10 * DEADLINE_S)
    (archive,) = directory.iterdir()
    subprocess.run(["tar", "-xf", archive, "-C", directory], check=True)
    archive.unlink()
    (unpacked,) = directory.iterdir()
    return unpacked
