"""Read-only reconstruction of a lost device's history from another device's replica.

A re-enrolled device has new keys and a new serial number but the same name. History is therefore looked up by name,
and covers every device that ever had that name, except the one whose directory is being read.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.core.device_name import same_device_name
from mesh.core.kinds import Lane
from mesh.errors import LocalError
from mesh.payments.formats.currency import Currency
from mesh.payments.storage.stored_state import StoredState, read_surviving_state
from mesh.payments.storage.stores import require_store
from mesh.payments.views.monitoring.lost_devices import RecoveryReport, RecoveryView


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
    require_store(directory)
    return read_surviving_state(directory, lambda state: _recover(state, name))


def _recover(state: StoredState, name: str | None) -> LostDeviceHistory:
    state.fold_money()
    views, own, directory = state.views, state.certificate, state.stores.directory
    wanted = own.name if name is None else name
    recovered = RecoveryView(views.cards, views.devices, views.root)
    for log_id, genesis in state.geneses.items():
        recovered.open_log(log_id, genesis)
    for log_id in sorted(state.geneses, key=lambda log_id: state.geneses[log_id].lane is not Lane.CONTROL):
        for batch in state.batches(log_id):
            recovered.fold(batch)
    serials = {device.serial for device in views.devices.all() if same_device_name(device.name, wanted)} - {own.serial}
    if not serials:
        others = ", ".join(sorted({repr(device.name) for device in views.devices.all() if device != own}))
        raise LocalError(
            f"no other device named {wanted!r} is known in {directory} (known devices: {others or 'none'}). If it lost "
            "its disk, sync this device with the others first. Use --of to select another device"
        )
    names = {log_id: genesis.certificate.name for log_id, genesis in state.geneses.items()}
    return LostDeviceHistory(wanted, recovered.recover(serials), views.venue.currency(), names, state.stores.problems)
