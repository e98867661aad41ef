"""Derive the package version at build time, for example ``0.4.20310704.93015+g1a2b3c4``.

The parts are the release series, the commit's UTC date and time of day, and its hash. Commit time is the only ordering
that a full clone, a shallow clone and a source archive all have; tags and commit counts are not.

Source that matches no commit (uncommitted changes, or a copy without git metadata) is dated by its newest file and
labelled ``+local``. Only the standard library is used, because setuptools imports this module.
"""

import runpy
import subprocess
from datetime import UTC, datetime
from email.parser import HeaderParser
from pathlib import Path
from typing import Final

SERIES: Final[str] = runpy.run_path(str(Path(__file__).parents[1] / "mesh/core/series.py"))["SERIES"]
"""Not imported, because setuptools does not put the tree on the path."""
SOURCES: Final = ("pyproject.toml", "mesh", "reader", "gateway", "packaging", "deploy", "docs")
ARCHIVED_COMMIT: Final = "tools/archived-commit"
"""`git archive` writes the commit's time and hash into this file; see .gitattributes."""


def source_version(tree: Path) -> str:
    """Return the version of a checkout, an unpacked sdist, an unpacked git archive or a plain copy."""
    if (tree / "PKG-INFO").is_file():
        return str(HeaderParser().parsestr((tree / "PKG-INFO").read_text(encoding="utf-8"))["Version"])
    commit = find_commit(tree)
    if not commit:
        return _format(_last_modified(tree), "local")
    committed, digest = commit.split()
    if _git(tree, "status", "--porcelain", "--", *SOURCES):
        return _format(max(int(committed) + 1, _last_modified(tree)), "local")
    return _format(int(committed), f"g{digest[:7]}")


def find_commit(tree: Path) -> str:
    """Return ``"UNIX_TIME HASH"`` of the commit that `tree` came from, or an empty string if it is unknown."""
    if commit := _git(tree, "log", "-1", "--no-show-signature", "--format=%ct %H"):
        return commit
    file = tree / ARCHIVED_COMMIT
    archived = file.read_text(encoding="ascii").strip() if file.is_file() else ""
    return "" if archived.startswith("$") else archived


def _git(tree: Path, *arguments: str) -> str:
    """Return git's output, or an empty string if git is missing or `tree` is not the root of a repository."""
    # An explicit --git-dir ignores enclosing repositories, and lets root build from another user's clone.
    command = ["git", "--no-optional-locks", "--git-dir=.git", *arguments]
    try:
        return subprocess.run(command, cwd=tree, capture_output=True, text=True, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return ""


def _last_modified(tree: Path) -> int:
    paths = (path for name in SOURCES for path in (tree / name, *(tree / name).rglob("*")))
    return int(max(path.stat().st_mtime for path in paths if path.is_file() and path.suffix != ".pyc"))


def _format(unix_s: int, label: str) -> str:
    moment = datetime.fromtimestamp(unix_s, UTC)
    return f"{SERIES}.{moment:%Y%m%d}.{int(f'{moment:%H%M%S}')}+{label}"


def build_version() -> str:
    """Return the version of this source tree. Called by setuptools; see pyproject.toml."""
    return source_version(Path(__file__).resolve().parents[1])
