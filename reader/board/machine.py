"""The machine that is being set up: its files, its systemd and its service user."""

import os
import shutil
import socket
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.errors import LocalError, StorageError
from mesh.payments.doctor.checks import NOT_READY, READY
from mesh.payments.service.status_socket import live_status
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import replace_file
from mesh.shell.system.lock import try_locking

if sys.platform != "win32":  # `tapmesh doctor` imports this module on every system.
    import pwd

SERVICE_USER: Final = "tapmesh"
_SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_JOURNAL_LINES: Final = 8
_STATUS_S_MAX: Final = 10.0
_PORTABLE_CHASSIS: Final = frozenset({"laptop", "convertible", "tablet"})


class BoardError(LocalError):
    """The board cannot be set up or retired as requested."""


def deploy_file(directory: str, name: str) -> str:
    """Return the text of a file in deploy/, from the source tree or from the installed package."""
    source = Path(__file__).parents[2] / "deploy" / directory
    installed = Path(sysconfig.get_path("data"), "share", "tapmesh", directory)
    return ((source if source.is_dir() else installed) / name).read_text("utf-8")


@dataclass(frozen=True, slots=True)
class UnitState:
    active: str
    """systemd's ActiveState."""
    invocation: str
    """Changes with each start."""

    @property
    def is_running(self) -> bool:
        return self.active == "active"

    @property
    def is_stopped(self) -> bool:
        """False also while a failing unit waits for its next attempt."""
        return self.active in {"inactive", "failed"}


@dataclass
class Machine:
    """`say` prints a line for the operator. `root` is a prefix for all system paths."""

    say: Callable[[str], None]
    root: Path = Path("/")

    # -- Files -----------------------------------------------------------------------------------------------------

    def path(self, absolute: str) -> Path:
        return self.root / absolute.lstrip("/")

    def read(self, absolute: str) -> str:
        """Return a system file's text, or an empty string if it cannot be read."""
        try:
            return self.path(absolute).read_text("utf-8", "surrogateescape")
        except OSError:
            return ""

    def write(self, absolute: str, text: str, *, private: bool = False) -> None:
        """Replace a file atomically and durably, unless it already has this text."""
        path = self.path(absolute)
        if path.exists() and self.read(absolute) == text:
            return
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(path, text.encode("utf-8", "surrogateescape"), mode=0o600 if private else 0o644)
        except OSError as error:
            raise StorageError(f"{path} cannot be written: {error.strerror}. Check the disk, then try again") from error

    def remove(self, absolute: str) -> None:
        self.path(absolute).unlink(missing_ok=True)

    # -- Programs --------------------------------------------------------------------------------------------------

    def has_program(self, name: str) -> bool:
        return shutil.which(name, path=_SYSTEM_PATH) is not None

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "PATH": _SYSTEM_PATH, "LC_ALL": "C.UTF-8"}  # Some output is parsed.
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment, check=False
        )

    def run_optional(self, *command: str) -> str:
        """Return the output of a program that the machine may lack, or whose daemon may not run."""
        return self.run(*command).stdout if self.has_program(command[0]) else ""

    def is_laptop(self) -> bool:
        """Return True for a portable computer, which is probably somebody's own."""
        return self.run_optional("hostnamectl", "chassis").strip() in _PORTABLE_CHASSIS

    def missing_packages(self, needed: Mapping[str, str]) -> list[str]:
        """Return the Debian packages that are not installed. `needed` maps each to one of its programs."""
        return [package for package, program in needed.items() if not self.has_program(program)]

    def run_doctor(self, directory: Path) -> bool:
        """Run `tapmesh doctor` with the service's permissions, and return True if it is READY.

        Its report is printed without the verdict, because the board may not be ready for other reasons.
        """
        user = pwd.getpwnam(SERVICE_USER)
        done = subprocess.run(
            [sys.executable, "-m", "mesh", "doctor", "--dir", str(directory)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            cwd="/",
            user=user.pw_uid,
            group=user.pw_gid,
            extra_groups=os.getgrouplist(SERVICE_USER, user.pw_gid),
            check=False,
        )
        for line in done.stdout.splitlines():
            if not line.startswith((READY, NOT_READY)):
                self.say(line)
        return done.returncode == 0

    def is_serving(self, directory: Path) -> bool:
        """Return True if the device's program has started far enough to report its status, and any ledger is open."""
        if (status := live_status(directory, _STATUS_S_MAX)) is None:
            return False
        settlement = status.get("settlement")
        return settlement is None or bool(settlement["ledger"] or settlement.get("standby"))

    def is_listening(self, endpoint: Endpoint) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((endpoint.host, endpoint.port)) == 0

    def pause(self, seconds: float) -> None:
        time.sleep(seconds)

    # -- systemd ---------------------------------------------------------------------------------------------------

    def systemctl(self, *arguments: str) -> None:
        done = self.run("systemctl", *arguments)
        if done.returncode:
            raise BoardError(f"'systemctl {' '.join(arguments)}' failed: {done.stderr.strip()}")

    def unit_state(self, unit: str) -> UnitState:
        lines = self.run("systemctl", "show", "--property=ActiveState,InvocationID", unit).stdout.splitlines()
        values = dict(line.split("=", 1) for line in lines)
        return UnitState(values.get("ActiveState", "inactive"), values.get("InvocationID", ""))

    def start(self, unit: str, *, anew: bool = False) -> None:
        """Enable a unit and start it, or restart it if `anew`. The caller checks that it runs."""
        self.systemctl("enable", unit)
        if anew or not self.unit_state(unit).is_running:
            self.run("systemctl", "reset-failed", unit)
            self.run("systemctl", "restart", unit)

    def stop(self, units: Iterable[str]) -> None:
        for unit in units:
            if not self.unit_state(unit).is_stopped:
                self.systemctl("stop", unit)

    def disable(self, units: Sequence[str]) -> None:
        self.stop(units)
        for unit in units:
            self.run("systemctl", "reset-failed", unit)
            if self.run("systemctl", "is-enabled", unit).stdout.startswith("enabled"):
                self.systemctl("disable", unit)

    def show_journal(self, unit: str) -> None:
        self.run("journalctl", "--sync")
        done = self.run("journalctl", "--boot", "--unit", unit, f"--lines={_JOURNAL_LINES}", "--output=cat", "--quiet")
        self.say(f"{unit} does not run. Its last messages:")
        for line in done.stdout.splitlines():
            self.say(f"  {line}")

    # A restart is noted before the change that needs it, so that an interrupted command cannot forget it. A reboot
    # restarts everything, and clears /run.

    def request_restart(self, part: str) -> None:
        self.write(f"/run/tapmesh-board/restart-{part}", "")

    def write_for(self, part: str, absolute: str, text: str, *, private: bool = False) -> None:
        """Write a file that `part` reads when it starts, and request its restart if the text is new."""
        if self.read(absolute) != text:
            self.request_restart(part)
            self.write(absolute, text, private=private)

    @contextmanager
    def pending_restart(self, part: str) -> Iterator[bool]:
        """Yield True if a restart was requested. The request ends if the block completes."""
        marker = f"/run/tapmesh-board/restart-{part}"
        yield self.path(marker).exists()
        self.remove(marker)

    # -- Users -----------------------------------------------------------------------------------------------------

    def require_usable(self) -> None:
        if os.geteuid() != 0:
            raise BoardError("this command must run as root: put sudo in front of it. Nothing was changed")
        if not self.path("/run/systemd/system").is_dir():
            raise BoardError("this machine does not run systemd: use 'tapmesh join' instead. Nothing was changed")
        if not self.has_user(SERVICE_USER) or self.run("systemctl", "cat", "tapmesh-gateway@any.service").returncode:
            raise BoardError(
                "the user tapmesh or its systemd units are missing: run the install script of this version first. "
                "Nothing was changed"
            )

    def has_user(self, name: str) -> bool:
        try:
            pwd.getpwnam(name)
        except KeyError:
            return False
        return True

    @contextmanager
    def exclusively(self) -> Iterator[None]:
        """Check the machine, keep other board commands out, and give new files their default permissions."""
        self.require_usable()
        umask = os.umask(0o022)
        try:
            self.write("/run/tapmesh-board/lock", "", private=True)
            with try_locking(self.path("/run/tapmesh-board/lock")) as is_ours:
                if not is_ours:
                    raise BoardError("another 'tapmesh board' command is running. Nothing was changed")
                yield
        finally:
            os.umask(umask)

    @contextmanager
    def as_service_user(self) -> Iterator[None]:
        """Act with the service's permissions, so that it owns whatever is created and can open whatever is found."""
        user, group, groups = pwd.getpwnam(SERVICE_USER), os.getegid(), os.getgroups()
        os.chdir("/")  # The service user may not enter the caller's directory.
        os.initgroups(SERVICE_USER, user.pw_gid)
        os.setegid(user.pw_gid)
        os.seteuid(user.pw_uid)
        try:
            yield
        finally:
            os.seteuid(0)
            os.setegid(group)
            os.setgroups(groups)

    def give_to_service_user(self, directory: Path) -> None:
        """Change the owner of a device that somebody enrolled as root."""
        self.run("chown", "--recursive", "--no-dereference", "--from=root", f"{SERVICE_USER}:", str(directory))
