"""Nights and their progress as plain data (docs/spec/night.md)."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.night import PREFIX_BYTES, NightEndBody, RosterRow, serial_suffix
from mesh.payments.views.night.terms import DeviceState

WHOLE_LOG: Final = range(ENTRY_SEQ_MAX + 1)
OPEN_STATES: Final = frozenset(
    {DeviceState.ACTIVE, DeviceState.SILENT, DeviceState.NOT_OPENED, DeviceState.RETIRED, DeviceState.UNKNOWN}
)
"""The states of a device whose close is awaited."""


class Close(Struct, frozen=True):
    """A statement that a device's money logs ended at `heads`, a seq by log id, when it finished a night."""

    night: int
    heads: Mapping[bytes, int]
    time_ms: int
    by_manager: bool = False
    seen: bytes = b""
    """That field of a device's own CLOSE entry."""

    def names(self, log_id: bytes) -> bool:
        """Return True if this close confirms another device's reopening of the night."""
        return log_id in self.heads or log_id in self.seen


class WriteOff(Struct, frozen=True):
    """A manager's decision not to wait for a device."""

    is_for_good: bool
    reason: str


class DeviceNight(Struct, frozen=True):
    """One selling device's part of one night."""

    device: DeviceCertificate
    spans: Mapping[bytes, range]
    """The seqs that belong to this night, for each stored money log, oldest first."""
    known: Mapping[bytes, int]
    """The last seq that the night waits for in each money log, stored or not."""
    close: Close | None = None
    """The close that covers all its known sales of this night."""
    write_off: WriteOff | None = None
    """The write-off that applies to this night, unless the device has done business since."""
    is_reopened: bool = False
    """True if it has closed this night, but has recorded money for it that no close covers."""
    has_later_sales: bool = False
    current_night: int = 0
    """The newest night that it is known to have been in; 0 if there is none."""
    has_opened: bool = True
    """False if it finished the previous night, and is not known to have done anything in this one."""
    numbers_nights: bool = True
    """False if it is known to run an earlier release."""
    reopenings: tuple[bytes, ...] = ()
    """The logs with which other devices have reopened this archived night, unless it has left that."""
    is_confirmed: bool = True
    """False until one of its closes names them all."""

    @property
    def last_log(self) -> bytes:
        """Its newest log of this night, or empty. One with only a sign-in since its close may yet reopen the night."""
        named = self.close.heads if self.close is not None and self.numbers_nights else self.spans
        return [b"", *(log_id for log_id in self.spans if log_id in named)][-1]


class Night(Struct, frozen=True):
    number: int
    devices: tuple[DeviceNight, ...]
    is_ended: bool
    """True once `tapmesh night close` has archived it."""
    is_corrections: bool = False
    """True for everything that was recorded after a manager ended the event. Nobody has to close this."""

    @property
    def spans(self) -> dict[bytes, range]:
        """The seqs that belong to this night, by log id. Each stored money entry is in exactly one night."""
        return {log_id: span for part in self.devices for log_id, span in part.spans.items()}

    def part_of(self, serial: int) -> DeviceNight | None:
        return next((part for part in self.devices if part.device.serial == serial), None)

    def end_body(self) -> NightEndBody:
        """Return the statement that ends this night with its present devices and logs."""
        rows = (
            RosterRow(serial_suffix(part.device.serial), part.last_log[:PREFIX_BYTES], bool(part.close))
            for part in self.devices
        )
        return NightEndBody(self.number, tuple(rows))


class DeviceProgress(Struct, frozen=True):
    part: DeviceNight
    state: DeviceState
    missing_entries: int
    unsettled_entries: int
    is_forked: bool = False
    """True if a log of the night has no single end."""
    has_missing_money: bool = False
    """True if wristbands or the ledger show payments at the device whose entries are not stored."""

    @property
    def is_lacking(self) -> bool:
        is_lacking = bool(self.missing_entries) or self.is_forked or self.has_missing_money
        return is_lacking and self.state is not DeviceState.WRITTEN_OFF

    @property
    def is_complete(self) -> bool:
        return not (self.state in OPEN_STATES or self.is_lacking or self.unsettled_entries)


class NightProgress(Struct, frozen=True):
    night: Night
    devices: tuple[DeviceProgress, ...]
    unsettled_decisions: int = 0
    """The number of managers' logs with a decision or a revocation that the ledger has not acknowledged."""

    @property
    def is_complete(self) -> bool:
        return bool(self.devices) and all(one.is_complete for one in self.devices) and not self.unsettled_decisions
