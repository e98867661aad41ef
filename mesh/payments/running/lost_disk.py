"""Read-only reconstruction of a lost device's history from another device's replica.

A re-enrolled device has new keys and a new serial number but the same name. History is therefore looked up by name,
and covers every device that ever had that name, except the one whose directory is being read.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.device_name import same_device_name
from mesh.core.kinds import Lane
from mesh.errors import LocalError
from mesh.payments.formats.currency import Currency
from mesh.payments.storage.read_only import inspect_directory
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.lost_devices import RecoveryReport, RecoveryView


class UnknownDeviceName(LocalError):
    """No other device of that name is known here."""


@dataclass(frozen=True, slots=True)
class LostDeviceHistory:
    """The recovered history of all devices with one name. `problems` lists read errors."""

    name: str
    recovered: RecoveryReport
    currency: Currency | None
    names: dict[bytes, str]
    """Log id -> name of its author."""
    problems: Sequence[str]


def recover_history(directory: Path, name: str | None) -> LostDeviceHistory:
    """Recover the history of the devices called `name`, which defaults to that of the device in `directory`."""
    inspector = inspect_directory(directory)
    own = inspector.own_certificate()
    wanted = own.name if name is None else name
    logs = inspector.logs()
    views = DeviceViews(inspector.root)
    recovered = RecoveryView(views.cards, views.devices, inspector.root)
    known = [(log, log.genesis) for log in logs if log.genesis is not None]
    evidence = inspector.trust_evidence(logs)
    untrusted = evidence.untrusted_from
    for log, genesis in known:
        views.cards.open_log(log.log_id, genesis)
        recovered.open_log(log.log_id, genesis)
        if log.log_id in untrusted:
            views.cards.contest(log.log_id, untrusted[log.log_id])
    for statement in evidence.revocations:
        views.cards.revoke(statement)
    for log, genesis in sorted(known, key=lambda pair: pair[1].lane is not Lane.CONTROL):
        for batch in inspector.batches(log):
            views.fold(batch, genesis, untrusted.get(log.log_id))
            recovered.fold(batch)
    serials = {device.serial for device in views.devices.all() if same_device_name(device.name, wanted)} - {own.serial}
    if not serials:
        others = ", ".join(sorted({repr(device.name) for device in views.devices.all() if device != own}))
        raise UnknownDeviceName(
            f"no other device named {wanted!r} is known in {directory} (known devices: {others or 'none'}). If it lost "
            "its disk, sync this device with the others first. Use --of to select another device"
        )
    document = views.venue.document()
    currency = None if document is None else document.currency
    names = {log.log_id: genesis.certificate.name for log, genesis in known}
    return LostDeviceHistory(wanted, recovered.recover(serials), currency, names, inspector.problems)
