"""The unpacked archive, and the virtual environment that is made from its wheels."""

import hashlib
import shutil
import sys
import venv
import zipfile
from pathlib import Path
from typing import Final

from .system import Failed, Refused, run

PYTHON: Final = f"python{sys.version_info.major}.{sys.version_info.minor}"
RESERVE_BYTES: Final = 100_000_000
"""Space that stays free, so that a running reader can still store its sales."""

# `tapmesh --help` hides commands that cannot be imported, so load each of them.
_LOAD_EVERYTHING: Final = """
from importlib.metadata import distribution
for entry_point in distribution("tapmesh").entry_points:
    entry_point.load()
"""


class Archive:
    """A directory whose files the `install` script has verified."""

    def __init__(self, directory: Path) -> None:
        self.version = (directory / "RELEASE").read_text(encoding="ascii").split()[0]
        names = (directory / "wheels" / f"{PYTHON}.txt").read_text(encoding="ascii").split()
        self._wheels = [directory / "wheels" / name for name in names]
        (self._pip,) = (directory / "wheels").glob("pip-*.whl")
        self._manual = directory / "manual"
        # Two builds can have the same version number.
        self._build_id = f"{hashlib.sha256((directory / 'SHA256SUMS').read_bytes()).hexdigest()} {PYTHON}\n"

    def is_installed_in(self, environment: Path) -> bool:
        """Return whether `environment` was made from this very archive, and still works."""
        try:
            if (environment / "build-id").read_text(encoding="ascii") != self._build_id:
                return False
            _check_imports(environment)
        except OSError, Failed:
            return False
        return True

    def require_space(self, directory: Path) -> None:
        # Bytecode and partly filled blocks add about half.
        manual_bytes = sum(path.stat().st_size for path in self._manual.rglob("*"))
        needed = (sum(map(_unpacked_bytes, self._wheels)) + manual_bytes) * 3 // 2 + RESERVE_BYTES
        existing = next(path for path in (directory, *directory.parents) if path.exists())
        free = shutil.disk_usage(existing).free
        if free < needed:
            raise Refused(
                f"There is not enough disk space in {existing}: {needed // 10**6} MB are needed, and "
                f"{free // 10**6} MB are free. Free some space, then run this script again."
            )

    def install_into(self, environment: Path) -> None:
        """Create a virtual environment with bytecode and the manual, check it, and flush it to disk."""
        venv.create(environment, symlinks=True)  # Without ensurepip, which Debian packages separately.
        pip = [f"{environment}/bin/python", "-I", f"{self._pip}/pip", "--isolated", "--disable-pip-version-check"]
        options = ["--quiet", "--no-index", "--no-deps", "--no-cache-dir", "--compile", "--root-user-action=ignore"]
        run("install the libraries", *pip, "install", *options, *self._wheels)
        _check_imports(environment)
        # The modes of files on a stick mean nothing.
        run("copy the manual", "cp", "-R", "--no-preserve=mode", self._manual, environment / "share/tapmesh")
        (environment / "build-id").write_text(self._build_id, encoding="ascii")
        run("write the files to disk", "sync", "--file-system", environment)


def _check_imports(environment: Path) -> None:
    run("load the new version", environment / "bin/python", "-I", "-c", _LOAD_EVERYTHING)


def _unpacked_bytes(wheel: Path) -> int:
    with zipfile.ZipFile(wheel) as contents:
        return sum(member.file_size for member in contents.infolist())
