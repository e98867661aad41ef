"""Install or upgrade tapmesh.

1. Install the new version beside the old one, and check that it loads.
2. Run the services on it, on trial. After a power cut up to here, the old version starts.
3. Make it current with one rename, then install its system files. The old units can run the new program, but not
   necessarily the reverse.

A failure in any step restores the old program. Data is never restored: that would lose the sales made in between.
"""

import re
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from .archive import Archive
from .services import Service, Systemd, restart_and_watch
from .system import Failed, Refused, is_running_from, run, say
from .versions import Versions, version_of


class Installation:
    def __init__(self, archive: Archive, versions: Versions, systemd: Systemd) -> None:
        self._archive, self._versions, self._systemd = archive, versions, systemd
        self._old = versions.find_current()
        self._restarted: list[Service] = []
        self._still_failing: list[Service] = []
        self._has_switched = False

    def run(self, *, downgrade: bool) -> None:
        """Install the archive, or raise `Refused` or `Failed` with the whole message for the user."""
        if not downgrade:
            self._refuse_downgrade()
        self._versions.end_trial()  # Of an installer that was killed.
        self._versions.remove_unused()
        try:
            new = self._prepare()
            self._try_and_switch(new)
        except (Failed, OSError, KeyboardInterrupt) as error:
            cause = "it was interrupted." if isinstance(error, KeyboardInterrupt) else error
            raise Failed(f"tapmesh {self._archive.version} was not installed: {cause}\n{self._roll_back()}") from error
        try:
            self._versions.remove_unused()
            self._versions.replace_pip_installation()
        except OSError as error:
            say(f"Warning: the old version could not be removed: {error}")
        self._report(new)

    def _refuse_downgrade(self) -> None:
        if self._old and _release(installed := version_of(self._old)) > _release(self._archive.version):
            raise Refused(
                f"tapmesh {installed} is installed, and this archive has the older version {self._archive.version}.\n"
                "An older version may be unable to open this machine's data. To try it anyway, add --downgrade."
            )

    def _prepare(self) -> Path:
        if self._old and self._archive.is_installed_in(self._old):
            return self._old
        self._archive.require_space(self._versions.home)
        say(f"Installing tapmesh {self._archive.version}...")
        new = self._versions.create_directory(self._archive.version)
        self._archive.install_into(new)
        return new

    def _try_and_switch(self, new: Path) -> None:
        if self._old:
            self._versions.make_current(self._old)  # An installation by pip has no launcher yet.
        with self._versions.trial(new):
            self._restart_services(new)
            self._has_switched = True
            self._versions.make_current(new)
            _install_system_files(new)
        self._systemd.reload()

    def _restart_services(self, new: Path) -> None:
        outdated = [service for service in self._systemd.services() if not is_running_from(new, service.process)]
        if not outdated:
            return
        self._systemd.add_users(new / "share/tapmesh/systemd/tapmesh.sysusers")
        self._systemd.reload()
        # Programs that own a device go last: they may migrate its data, and a reader cannot sell while it restarts.
        for serves_status in (False, True):
            group = [service for service in outdated if service.serves_status == serves_status]
            self._restarted += group
            failed = restart_and_watch(self._systemd, group)
            if broken := [service for service in failed if service.is_working]:
                raise Failed(self._describe(broken))
            self._still_failing += failed  # No reason to go back: they failed before, too.

    def _roll_back(self) -> str:
        """Return to the old version, and describe the state of the machine."""
        if self._restarted:
            say("The upgrade failed. Going back to the old version...")
        try:
            if self._has_switched:
                self._versions.make_current(self._old)
                if self._old:
                    with suppress(Failed):  # Probably for the same reason as just now, and at the same file.
                        _install_system_files(self._old)
            self._systemd.reload()
            failed = restart_and_watch(self._systemd, self._restarted)
            self._versions.remove_unused()
        except (Failed, OSError, KeyboardInterrupt) as error:
            return f"The rollback did not finish ({str(error) or 'interrupted'}). Reboot, then run this script again."
        if self._old is None:
            return "Correct the cause, then run this script again."
        old = f"tapmesh {version_of(self._old)}"
        if broken := [service for service in failed if service.is_working]:
            return (
                f"{old} was restored, but {self._describe(broken)}\n"
                'The new version may have migrated its data. Delete nothing: see "If an upgrade fails" in '
                "manual/docs/administration/upgrade.html."
            )
        return f"{old} is still installed{', and its services are running again' if self._restarted else ''}."

    def _describe(self, failed: Sequence[Service]) -> str:
        return "\n".join(
            "\n  ".join([f"{service.name} did not start:", *self._systemd.log(service.name)]) for service in failed
        )

    def _report(self, new: Path) -> None:
        say(f"tapmesh {self._archive.version} is {'already ' if new == self._old else ''}installed.")
        if self._old and new != self._old and is_running_from(self._old):
            say("A program that was started by hand still runs the old version. Restart it when convenient.")
        if self._still_failing:
            say(f"Warning: as before this installation, {self._describe(self._still_failing)}")
        if self._systemd.services():
            say("Next, check the services: systemctl status 'tapmesh-*'")
        else:
            say("Next, on a board: sudo tapmesh board setup JOIN-CODE\nOn the office computer: tapmesh office")


def _install_system_files(environment: Path) -> None:
    if output := run("install the system files", "sh", environment / "share/tapmesh/install").strip():
        say(output)


def _release(version: str) -> list[int]:
    """Return the numbers that order versions.

    >>> _release("0.2.20310704.93015+g1a2b3c4")
    [0, 2, 20310704, 93015]
    """
    return [int(number) for number in re.findall(r"\d+", version.partition("+")[0])]


def main() -> int:
    """Install the archive in the working directory. Return 0, 1 after a failure, or 2 after a refusal."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # Finish even if the SSH connection drops.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        Installation(Archive(Path.cwd()), Versions(Path("/")), Systemd()).run(downgrade="--downgrade" in sys.argv)
    except Refused as refusal:
        sys.stderr.write(f"{refusal}\nNothing was changed.\n")
        return 2
    except (Failed, OSError) as failure:
        sys.stderr.write(f"{failure}\n")
        return 1
    except KeyboardInterrupt:
        sys.stderr.write("Interrupted. Run this script again.\n")
        return 1
    return 0
