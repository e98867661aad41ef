"""The installation archives of this tree and of release 0.7, for the test machines."""

import platform
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.deadline import DEADLINE_S
from tests.support.machines.debian import cached
from tests.support.paths import TREE

LAST_ON_DEBIANS_PYTHON = "522575ca"


def build_archive(directory, *options):
    """Run the recipe of `make package` for this architecture, and return the unpacked archive."""
    target = ("--arch", platform.machine(), "--output", directory)
    command = [sys.executable, "-m", "tools.package", *target, *options]
    subprocess.run(command, cwd=TREE, check=True, timeout=10 * DEADLINE_S)
    return _unpack(directory)


def archive_of_0_7():
    """Return the unpacked 0.7 archive for Debian 13. It is cached, and must not be changed."""
    (unpacked,) = cached(f"archive-{LAST_ON_DEBIANS_PYTHON}", _build_0_7).iterdir()
    return unpacked


def _build_0_7(directory):
    """Build it as its users did: with its own tools and locks, on Debian's Python."""
    with tempfile.TemporaryDirectory() as temporary:
        source = Path(temporary, "source.tar")
        subprocess.run(["git", "-C", TREE, "archive", "--output", source, LAST_ON_DEBIANS_PYTHON], check=True)
        subprocess.run(["tar", "-xf", source, "-C", temporary], check=True)
        options = f"ARGS=--arch {platform.machine()} --python 3.13 --output '{directory}'"
        command = ["make", "package", "PYTHON=/usr/bin/python3", options]
        subprocess.run(command, cwd=temporary, check=True, timeout=15 * DEADLINE_S)
    _unpack(directory)


def _unpack(directory):
    (archive,) = directory.iterdir()
    subprocess.run(["tar", "-xf", archive, "-C", directory], check=True)
    archive.unlink()
    (unpacked,) = directory.iterdir()
    return unpacked
