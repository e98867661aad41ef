"""The installed versions, and which of them `tapmesh` runs.

Each version is a virtual environment that contains its own Python, so that removing one cannot break another. It is
never modified, because running programs import lazily. The launcher runs the version on trial if there is one, and
otherwise the current one. A trial exists only in /run, so a reboot ends it.
"""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from .system import Refused, is_running_from, replace_link, replace_script, say

_LAUNCHER_HEADER: Final = "#!/bin/sh\n# Written by tapmesh's installer.\n"
_VENV_PARTS: Final = ("bin", "include", "lib64", "lib", "share", ".gitignore", "pyvenv.cfg")


class Versions:
    def __init__(self, root: Path) -> None:
        self.home = (root / "opt/tapmesh").resolve()
        self.launcher = root / "usr/local/bin/tapmesh"
        self._all = self.home / "versions"
        self._current = self.home / "current"
        self._trial = root / "run/tapmesh-trial"
        # systemd prefers this directory to /etc/systemd/system.
        self._trial_units = root / "run/systemd/system.control"

    def find_current(self) -> Path | None:
        """Return the environment that runs after a reboot. It may be one that was installed with pip."""
        if self.launcher.is_symlink():
            return self.launcher.resolve().parent.parent if self.launcher.exists() else None
        if self.launcher.exists() and not self.launcher.read_bytes().startswith(_LAUNCHER_HEADER.encode()):
            raise Refused(f"{self.launcher} was installed in another way. Uninstall or rename it first.")
        return self._current.resolve() if self._current.exists() else None

    def create_directory(self, version: str) -> Path:
        self._all.mkdir(parents=True, exist_ok=True)
        directory = Path(tempfile.mkdtemp(prefix=f"{version}-", dir=self._all))
        directory.chmod(0o755)
        return directory

    def make_current(self, environment: Path | None) -> None:
        """Select what runs from now on, also after a reboot."""
        if environment is None:
            self.launcher.unlink(missing_ok=True)
            self._current.unlink(missing_ok=True)
            return
        if not self._current.is_symlink() or self._current.readlink() != environment:
            replace_link(self._current, environment)
        script = (
            f"{_LAUNCHER_HEADER}version=$(readlink '{self._trial}') || version='{self._current}'\n"
            'exec "$version/bin/tapmesh" "$@"\n'
        )
        if not self.launcher.exists() or self.launcher.read_bytes() != script.encode():
            replace_script(self.launcher, script)

    @contextmanager
    def trial(self, environment: Path) -> Iterator[None]:
        """Select a version and its units until the block ends or the machine reboots."""
        try:
            self._trial_units.mkdir(parents=True, exist_ok=True)
            for unit in (environment / "share/tapmesh/systemd").glob("tapmesh-*"):
                shutil.copyfile(unit, self._trial_units / unit.name)
            replace_link(self._trial, environment)
            yield
        finally:
            self.end_trial()

    def end_trial(self) -> None:
        self._trial.unlink(missing_ok=True)
        for unit in self._trial_units.glob("tapmesh-*"):
            if unit.is_file():  # Directories belong to `systemctl set-property`.
                unit.unlink()

    def remove_unused(self) -> None:
        """Delete old and incomplete versions, unless a process still runs them."""
        current = self.find_current()
        for environment in self._all.glob("*"):
            if environment != current and not is_running_from(environment):
                shutil.rmtree(environment, ignore_errors=True)

    def replace_pip_installation(self) -> None:
        """Move aside a virtual environment in /opt/tapmesh itself, which may contain edited files, and link `share`."""
        if (self.home / "pyvenv.cfg").exists():
            if is_running_from(self.home):
                return
            backup = Path(tempfile.mkdtemp(prefix="installed-with-pip-", dir=self.home))
            for part in (self.home / name for name in _VENV_PARTS):
                if part.is_symlink() or part.exists():
                    part.rename(backup / part.name)
            say(f"The earlier installation was moved to {backup}. You can delete it.")
        if not (self.home / "share").exists():
            replace_link(self.home / "share", Path("current/share"))


def version_of(environment: Path) -> str:
    """Return the version of tapmesh in a virtual environment, even if it cannot run."""
    for metadata in environment.glob("lib/python*/site-packages/tapmesh-*.dist-info"):
        return metadata.stem.removeprefix("tapmesh-")
    return "(unknown version)"
