"""The note that keeps a report of takings, balances or stock from looking final while any night is incomplete."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.division import OPEN_STATES, DeviceProgress
from mesh.payments.views.night.holdings import LogExtents
from mesh.payments.views.night.nights import find_nights

_NAMES_PER_CELL_MAX: Final = 10

type _Row = Sequence[str | int]


class WaitReason(StrEnum):
    NOT_CLOSED = "not_closed"
    ENTRIES_MISSING = "entries_missing"
    NOT_SETTLED = "not_settled"


class AwaitedDevice(Struct, frozen=True):
    device: DeviceCertificate
    reason: WaitReason


class Finality(Struct, frozen=True):
    """Whether a report of the whole event is final. It is provisional without `awaited` if no bar is known."""

    is_provisional: bool
    awaited: tuple[AwaitedDevice, ...]
    has_unsettled_decisions: bool = False
    is_damaged: bool = False
    """True if part of a store could not be read."""

    def lines(self) -> Iterator[str]:
        """Yield the note that ends a provisional text report, where a terminal still shows it."""
        names: defaultdict[WaitReason, list[str]] = defaultdict(list)
        for awaited in self.awaited:
            names[awaited.reason].append(awaited.device.name)
        if self.has_unsettled_decisions:
            names[WaitReason.NOT_SETTLED].append("a manager's decision")
        reasons = "; ".join(f"{reason.replace('_', ' ')}: {', '.join(names[reason])}" for reason in names)
        if self.is_damaged:
            yield "This report is provisional (a store is partly unreadable). See 'tapmesh log verify'."
        elif self.is_provisional:
            yield f"This report is provisional ({reasons or 'no bars found'}). See 'tapmesh night'."

    def fields(self) -> dict[str, bool | list[dict[str, str]]]:
        """Return the keys that a JSON report includes."""
        waiting_for = [
            {"device": one.device.name, "serial": str(one.device.serial), "reason": one.reason.value}
            for one in self.awaited
        ]
        return {"provisional": self.is_provisional, "waiting_for": waiting_for}

    def mark_rows(self, table: Iterable[_Row]) -> Iterable[_Row]:
        """Append the column "provisional" to a provisional CSV table. Each row has it, so that it survives sorting."""
        if not self.is_provisional:
            return table
        names = [one.device.name for one in self.awaited]
        more = f" and {len(names) - _NAMES_PER_CELL_MAX} more" if len(names) > _NAMES_PER_CELL_MAX else ""
        # The cell never begins with a device's name, which a spreadsheet could take for a formula.
        cell = f"waiting for {' / '.join(names[:_NAMES_PER_CELL_MAX]) or 'the bars'}{more}"
        return ((*row, cell if index else "provisional") for index, row in enumerate(table))


def find_finality(logs: LogExtents, night: int | None = None) -> Finality:
    """Decide by the rules of `tapmesh night`, for the whole event or for the nights up to `night`."""
    progress = measure_nights(logs, find_nights(logs.views))[:night]
    awaited = (AwaitedDevice(one.part.device, _reason(one)) for one in awaited_devices(progress))
    is_deciding = any(one.unsettled_decisions for one in progress)
    return Finality(not all(one.is_complete for one in progress), tuple(awaited), is_deciding)


def _reason(progress: DeviceProgress) -> WaitReason:
    if progress.state in OPEN_STATES:
        return WaitReason.NOT_CLOSED
    return WaitReason.ENTRIES_MISSING if progress.is_lacking else WaitReason.NOT_SETTLED
