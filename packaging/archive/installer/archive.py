"""The unpacked archive, and the virtual environment that is made from its Python and its wheels."""

import hashlib
import shutil
import tarfile
import zipfile
from pathlib import Path
from typing import Final

from .system import Failed, Refused, run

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
        checksums = (directory / "SHA256SUMS").read_bytes()
        # The directory may also have files that macOS has added.
        names = [line.split(maxsplit=1)[1] for line in checksums.decode().splitlines()]
        wheels = [directory / name for name in names if name.startswith("wheels/")]
        (self._pip,) = [wheel for wheel in wheels if wheel.name.startswith("pip-")]
        self._wheels = [wheel for wheel in wheels if wheel != self._pip]
        self._python = directory / "python.tar.gz"
        self._manual = directory / "manual"
        # Two builds can have the same version number.
        self._build_id = f"{hashlib.sha256(checksums).hexdigest()}\n"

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
        with tarfile.open(self._python) as python:
            python_bytes = sum(member.size for member in python)
        manual_bytes = sum(path.stat().st_size for path in self._manual.rglob("*"))
        # Bytecode and partly filled blocks add about half.
        needed = (python_bytes + sum(map(_unpacked_bytes, self._wheels)) + manual_bytes) * 3 // 2 + RESERVE_BYTES
        existing = next(path for path in (directory, *directory.parents) if path.exists())
        free = shutil.disk_usage(existing).free
        if free < needed:
            raise Refused(
                f"There is not enough disk space in {existing}: {needed // 10**6} MB are needed, and "
                f"{free // 10**6} MB are free. Free some space, then run this script again."
            )

    def install_into(self, environment: Path) -> None:
        """Create a virtual environment with Python, bytecode and the manual, check it, and flush it to disk."""
        run("unpack Python", "tar", "-xzf", self._python, "-C", environment)
        python = (environment / "python/bin/python", "-I")
        # The services cannot write here, so they would compile the standard library at every start.
        run("compile Python's library", *python, "-m", "compileall", "-q", environment / "python/lib")
        run("create the virtual environment", *python, "-m", "venv", "--without-pip", environment)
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
