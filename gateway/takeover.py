"""Stops the office's ledger once a copy of it has been resumed on another computer (docs/spec/office.md).

Resuming signs a succession that ends the original's epoch, and any device can bring that here. A server would respond
with a newer epoch, because its operator may have put an older file back. A laptop that was merely switched on again
must not: the two ledgers would supersede each other, and nothing would settle.
"""

from typing import Final, NoReturn

import trio

from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.office.hosted import SUPERSEDED_FILE, is_office_register
from mesh.payments.running.device import Device
from mesh.shell.system.files import replace_file

LISTEN_S: Final = 1.5
"""The time that devices get to connect before the ledger is served."""
CATCH_UP_S_MAX: Final = 5.0
_POLL_S: Final = 0.1


async def stop_if_superseded(device: Device, ledger: VenueLedger, *, task_status: trio.TaskStatus[None]) -> NoReturn:
    """Report the start once the ledger may be served. Raise `LocalError` as soon as it may not."""
    _require_current(device, ledger)
    if _has_other_machines(device):
        await trio.sleep(LISTEN_S)
        with trio.move_on_after(CATCH_UP_S_MAX):
            while device.node.backlog(trio.current_time()) is not None:  # noqa: ASYNC110
                await trio.sleep(_POLL_S)
        _require_current(device, ledger)
    task_status.started()
    while True:
        await trio.sleep(_POLL_S)
        _require_current(device, ledger)


def _has_other_machines(device: Device) -> bool:
    others = (one for one in device.devices.all() if one.serial != device.certificate.serial)
    return any(Role.MANAGER not in one.roles and not is_office_register(one) for one in others)


def _require_current(device: Device, ledger: VenueLedger) -> None:
    with device.views.changing:
        succession = device.views.receipts.superseded_by(device.certificate, ledger.epoch)
    if succession is not None:
        replace_file(device.identity.directory / SUPERSEDED_FILE, b"")
        raise LocalError(
            "another computer has taken over this ledger, so it has stopped here. No sale is lost. If that computer is "
            "gone for good, choose 'Resume on this computer' in the office"
        )
