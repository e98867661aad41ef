"""When a running office needs a publishing round.

A round compares logs with every device, and reconnects in order to reach them all. That would be most of the cost of a
block or a Sold out switch. These leave on the existing links instead, and registers confirm them in their own logs
(docs/spec/updates.md). A round follows only if a register that should have done so has not.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch
from mesh.core.kinds import SELLING, Kind
from mesh.office.publishing import own_version
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.device import Device
from mesh.payments.service.confirmations import confirmation_interval_s
from mesh.payments.views.monitoring.urgent_updates import UpdateType, update_key
from mesh.payments.views.night.undelivered import is_in_service

_CONFIRMED_KINDS: Final = frozenset({Kind.WRISTBAND_BLOCK, Kind.SOLD_OUT})
_TRAVEL_S: Final = 4.0
"""The time for an entry to reach a register's disk, and for the confirmation to come back."""


class RoundSchedule:
    """It outlives the manager device, which the office closes for every command."""

    def __init__(self) -> None:
        self._is_due = False
        self._version: int | None = None
        """The last `own_version` that has been accounted for."""
        self._awaited: deque[tuple[float, set[int]]] = deque()
        """Update ids, and the time by which registers must have confirmed them."""

    def watch(self, manager: Device) -> None:
        """Follow a device that was just opened."""
        self._note_version(manager)
        self._is_due |= bool(self._awaited)  # The links may have closed before those entries left.
        manager.on_appended = partial(self._on_appended, manager)

    def is_due(self, manager: Device, is_nearby: Callable[[DeviceCertificate], bool]) -> bool:
        """`is_nearby` selects the devices that a round would probably reach."""
        self._note_version(manager)
        while self._awaited and self._awaited[0][0] <= trio.current_time():
            _, update_ids = self._awaited.popleft()
            self._is_due |= not _is_confirmed(manager, update_ids, filter(is_nearby, manager.devices.all()))
        return self._is_due

    @contextmanager
    def running(self) -> Iterator[None]:
        """Mark a round. One that is interrupted stays due."""
        self._is_due = False
        self._awaited.clear()
        try:
            yield
        except BaseException:
            self._is_due = True
            raise

    def _note_version(self, manager: Device) -> None:
        """Notice entries that another process has written, or that peers have returned."""
        self._is_due |= self._version != own_version(manager)
        self._version = own_version(manager)

    def _on_appended(self, manager: Device, batch: EntryBatch) -> None:
        if self._version == own_version(manager):  # It is not a control entry.
            return
        self._version = own_version(manager)
        kinds = {fields[KIND] for fields in batch.fields} - {Kind.GENESIS}
        if not (kinds <= _CONFIRMED_KINDS and manager.node.links):
            self._is_due = True
            return
        blocks = (fields[BODY] for fields in batch.fields if fields[KIND] == Kind.WRISTBAND_BLOCK)
        update_ids = {int.from_bytes(update_key(UpdateType.LOST, body)) for body in blocks}
        if Kind.SOLD_OUT in kinds:
            with manager.views.changing:
                current = manager.views.list_updates.current()
                update_ids |= {update.id for update in current if update.type is UpdateType.SETTINGS}
        self._awaited.append((trio.current_time() + confirmation_interval_s(manager) + _TRAVEL_S, update_ids))


def _is_confirmed(manager: Device, update_ids: set[int], devices: Iterable[DeviceCertificate]) -> bool:
    with manager.views.changing:
        registers = (device for device in devices if device.roles & SELLING and is_in_service(manager.views, device))
        key_ids = [key_id(register.log_key) for register in registers]
        return not manager.views.confirmations.unconfirmed(update_ids, key_ids)
