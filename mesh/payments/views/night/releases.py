"""Which release each device runs, and which devices need an update (docs/spec/heartbeat.md).

One release runs an event. A device on an earlier one may ignore blocks, prices and decisions, or be cut off.

Only positive evidence counts: a heartbeat whose process stated no release is of 0.7 or earlier, but a device without a
heartbeat has an unknown release. The newest process decides, so a rollback shows too.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.text import format_list
from mesh.payments.entries.release import THIS_RELEASE, Release
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.remedies import ShowDevices, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.liveness import newest_by_device
from mesh.payments.views.night.presence import PresenceSection
from mesh.payments.views.night.report import Problem, Severity

NEEDS_UPDATE: Final = "needs_update"
_NAMES_MAX: Final = 3


def find_releases(views: DeviceViews, observer: DeviceCertificate) -> dict[int, Release]:
    """Return the known releases by serial. `observer` is the device that holds `views`, and so runs this code."""
    processes = newest_by_device(views.heartbeats.logs())
    # A report about a ledger is current while its author is connected, so such reports come last, and win.
    ledgers: dict[bytes, Release] = {}
    for log in sorted(processes.values(), key=lambda log: (log.is_carrier, log.time_ms)):
        if log.device.serial not in views.trust.revocations:
            ledgers |= log.releases.ledgers
    services = (device for device in views.devices.all() if Role.SETTLEMENT in device.roles)
    releases = {device.serial: ledgers[key] for device in services if (key := key_id(device.log_key)) in ledgers}
    releases |= {serial: log.releases.own for serial, log in processes.items()}
    return releases | {observer.serial: THIS_RELEASE}


def find_outdated(releases: Mapping[int, Release], in_use: Iterable[DeviceCertificate]) -> list[DeviceCertificate]:
    """Return the devices among `in_use` whose release is earlier than this one or than another's, by name."""
    known = [device for device in in_use if device.serial in releases]
    newest = max([THIS_RELEASE, *(releases[device.serial] for device in known)])
    return sorted((device for device in known if releases[device.serial] < newest), key=lambda device: device.name)


def release_problems(holdings: Holdings, presence: PresenceSection) -> Iterator[Problem]:
    outdated = find_outdated(find_releases(holdings.views, holdings.certificate), presence.in_use)
    if holdings.views.closes.last_night() is not None:
        # After the event, a device that is packed away does no harm. The ledger is needed until the last payout.
        outdated = [
            device
            for device in outdated
            if presence.devices[device.serial].is_active or Role.SETTLEMENT in device.roles
        ]
    if not outdated:
        return
    names = [device.name for device in outdated]
    text = f"{format_list(names, _NAMES_MAX)} {'needs' if len(names) == 1 else 'need'} an update."
    subject = names[0] if len(names) == 1 else f"{len(names)} devices"
    remedy = advise(
        ShowDevices().offer("Install the same release on every machine."),
        " An older one may ignore blocks, prices and decisions.",
    )
    yield Problem(NEEDS_UPDATE, Severity.WARNING, subject, text, remedy, occurrence=" ".join(names))
