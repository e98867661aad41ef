"""`make docs`: build the manual's site in build/manual. A broken link, like any other warning, fails the build."""

import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tools.environment import LIBRARIES_LOCK, TREE, digest, is_current, lock_file
from tools.version import SERIES
from tools.wheels import BuildFailed

SOURCES: Final = ("*.md", "docs/**/*.*", "experiments/**/README.md", "experiments/*/*.json", "tools/audit/*.md")
"""The pages, and the files that they link to. Their paths are kept, so the same links work in the repository."""
_CONFIGURATION: Final = Path(__file__).parent


def _list_sources(tree: Path) -> list[Path]:
    return sorted(file for pattern in SOURCES for file in tree.glob(pattern))


def _stamp(tree: Path) -> str:
    files = (*_list_sources(tree), *sorted(_CONFIGURATION.glob("*.*")), TREE / LIBRARIES_LOCK)
    return digest(SERIES.encode(), *(part for file in files for part in (bytes(file), file.read_bytes())))


def _run_sphinx(tree: Path, site: Path) -> None:
    """Build from a copy, so that Sphinx neither searches the whole tree nor keeps pages that were deleted."""
    with tempfile.TemporaryDirectory() as temporary:
        source, output = Path(temporary, "source"), Path(temporary, "output")
        for file in _list_sources(tree):
            (copy := source / file.relative_to(tree)).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        options = ("--quiet", "--fail-on-warning", "--conf-dir", _CONFIGURATION, "--doctree-dir", f"{temporary}/cache")
        if subprocess.run([sys.executable, "-m", "sphinx", *options, source, output], cwd=TREE, check=False).returncode:
            raise BuildFailed("the manual has the errors above")
        # An office may be serving the site, and must never find half of one.
        staged = site.with_suffix(".new")
        shutil.rmtree(staged, ignore_errors=True)
        shutil.copytree(output, staged, ignore=shutil.ignore_patterns(".*", "*.map", "objects.inv"))
        shutil.rmtree(site, ignore_errors=True)
        staged.rename(site)


def build_site(tree: Path = TREE) -> Path:
    """Return the site's directory. It is built again only if a page or the configuration has changed."""
    site, stamp = tree / "build" / "manual", tree / "build" / "manual.stamp"
    site.parent.mkdir(exist_ok=True)
    with lock_file(site.with_suffix(".lock")):  # Tests build several archives at once.
        if not is_current(stamp, current := _stamp(tree)) or not site.is_dir():
            stamp.unlink(missing_ok=True)
            _run_sphinx(tree, site)
            stamp.write_text(current, encoding="ascii")
    return site


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Also stop Sphinx, and remove its files.
    try:
        print(build_site() / "index.html")
    except (BuildFailed, OSError) as failure:
        print(f"The site was not built: {failure}.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
