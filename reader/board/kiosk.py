"""The kiosk, which shows the register on the board's screen (packaging/systemd/tapmesh-kiosk@.service)."""

from typing import Final

from reader.board.machine import BoardError, Machine

PACKAGES: Final = {"cage": "cage", "chromium": "chromium", "kbd": "chvt", "dbus": "dbus-daemon"}
_SETTINGS: Final = "/etc/tapmesh/kiosk.env"
"""The unit's EnvironmentFile. A board has a kiosk as long as this file exists."""
_PROFILE: Final = "/var/lib/tapmesh-kiosk/chromium"
_DEFAULTS: Final = """\
# This board shows the register on its screen. 'tapmesh board setup --no-kiosk' removes this file.
# Further options for Chromium, such as --force-device-scale-factor=1.5:
BROWSER_OPTIONS=
"""


def is_chosen(machine: Machine) -> bool:
    return machine.path(_SETTINGS).exists()


def choose(machine: Machine, *, wanted: bool) -> None:
    if not wanted:
        machine.remove(_SETTINGS)
    elif not is_chosen(machine):
        machine.write(_SETTINGS, _DEFAULTS)


def missing_packages(machine: Machine) -> list[str]:
    """cage gets the screen from a login session, which libpam-systemd opens."""
    has_sessions = any(machine.path("/usr/lib").glob("*/security/pam_systemd.so"))
    return machine.missing_packages(PACKAGES) + ([] if has_sessions else ["libpam-systemd"])


def require_free_screen(machine: Machine) -> None:
    if machine.unit_state("display-manager.service").is_running:
        raise BoardError(
            "a desktop is using this machine's screen. Leave --kiosk out and open the register in its browser, or run "
            "'sudo systemctl set-default multi-user.target' and reboot first. Nothing was changed"
        )


def set_profile_aside(machine: Machine, label: str) -> None:
    """Keep the event's unpaid orders, which are in the browser's storage, out of the next event."""
    profile = machine.path(_PROFILE)
    if profile.exists():
        profile.rename(profile.with_name(f"retired-{label}"))
