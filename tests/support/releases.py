"""Released versions, unpacked from the git history so that tests can run them beside this one."""

import fcntl
import hashlib
import shutil
import subprocess
import sys
import tomllib
from configparser import ConfigParser
from pathlib import Path

import pytest

from tests.support.paths import TREE
from tests.support.prerequisites import unless_system

EARLY_RELEASES = ("13490da", "68aeeda")
"""These predate acknowledgement batches, supplements, receipt prints, quotas and the current automerge."""
RELEASES = (*EARLY_RELEASES, "73e99c44", "f832ccff", "e6bce949", "24ce76de", "f3c1a74c", "535a43f4", "6b6ee71b")
PREVIOUS_RELEASE = "535a43f4"
"""The release that users upgrade from. It is not the last of `RELEASES` once this version has been added to them."""
HAS_RELEASED_AUTOMERGE = sys.version_info < (3, 13)
"""Early releases pin automerge 1.0.0rc1 (released.lock), which has no wheels for later Python versions."""


def releases_since(first):
    """Return `first` and each later release as test parameters.

    All but `first` and the previous release are soaks, so that CI does not grow with each release.
    """
    parameters = []
    for release in RELEASES[RELEASES.index(first) :]:
        marks = () if release in {first, PREVIOUS_RELEASE} else pytest.mark.soak
        parameters.append(pytest.param(release, marks=marks))
    return parameters


def unpack(commit, link):
    """Make `link` point to a release and its automerge, for use as the `tree` of a program.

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
    if "automerge==1.0.0rc1" not in (directory / "pyproject.toml").read_text():
        return directory
    if HAS_RELEASED_AUTOMERGE:
        (directory / "automerge").symlink_to(Path(sys.prefix, "released", "automerge").resolve(strict=True))
    else:  # Run it with the current automerge, which has moved one name that only an annotation uses.
        module = directory / "mesh" / "views" / "automerge_document.py"
        module.write_bytes(module.read_bytes().replace(b", Transaction\n", b"\n"))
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
