"""The list of releases, and the source of a recent one, unpacked from the git history to run beside this version."""

import fcntl
import hashlib
import shutil
import subprocess
import sys
import tomllib
from configparser import ConfigParser
from pathlib import Path

from tests.support.paths import TREE
from tests.support.prerequisites import unless_system

RELEASES = ("13490da", "68aeeda", "73e99c44", "f832ccff", "e6bce949", "24ce76de", "f3c1a74c", "535a43f4", "522575ca")
"""The final commit of each release. `tests/ondisk/` has the data that they stored."""
PREVIOUS_RELEASE = "522575ca"
"""The release that users upgrade from. It is not the last of `RELEASES` once this version has been added to them."""


def unpack(commit, link):
    """Make `link` point to a release from 0.7 on, for use as the `tree` of a program.

    The tree must not be changed. It is kept in the virtual environment, so that it is compiled only once.
    """
    cache = Path(sys.prefix, "releases")
    cache.mkdir(exist_ok=True)
    tree = cache / f"{commit}-{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:8]}"
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not tree.exists():
            shutil.rmtree(cache / "partial", ignore_errors=True)
            _extract(commit, cache / "partial").rename(tree)
    link.symlink_to(tree)
    return link


def _extract(commit, directory):
    unless_system(has=shutil.which("git") is not None, lacking="this machine has no `git`")
    directory.mkdir(exist_ok=True)
    archive = directory / "source.zip"
    command = (
        "git",
        "-C",
        TREE,
        "archive",
        "--output",
        archive,
        commit,
        "mesh",
        "reader",
        "gateway",
        "docs",
        "README.md",
        "pyproject.toml",
    )
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    unless_system(has=not done.returncode, lacking=f"the history of this clone lacks {commit}: {done.stderr}")
    shutil.unpack_archive(archive, directory)
    _write_metadata(directory)
    return directory


def _write_metadata(directory):
    """Give the release its own entry points: the installed ones name modules that it does not have."""
    metadata = directory / "tapmesh-0.dist-info"
    metadata.mkdir(exist_ok=True)
    (metadata / "METADATA").write_text("Name: tapmesh\nVersion: 0\n")
    entry_points = ConfigParser()
    entry_points.read_dict(tomllib.loads((directory / "pyproject.toml").read_text())["project"]["entry-points"])
    with (metadata / "entry_points.txt").open("w") as file:
        entry_points.write(file)
