"""The note that keeps a report of takings, balances or stock from looking final while any night is incomplete."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.views.night.completeness import DeviceProgress, awaited_devices, measure_nights
from mesh.views.night.holdings import LogExtents
from mesh.views.night.nights import find_nights
from mesh.views.night.report import DeviceState

_NAMES_PER_CELL_MAX: Final = 10

_Row: TypeAlias = Sequence[str | int]


class WaitReason(StrEnum):
    NOT_CLOSED = "not_closed"
    ENTRIES_MISSING = "entries_missing"
    NOT_SETTLED = "not_settled"


@dataclass(frozen=True, slots=True)
class AwaitedDevice:
    device: DeviceCertificate
    reason: WaitReason


@dataclass(frozen=True, slots=True)
class Finality:
    """Whether a report of the whole event is final. It is provisional without `awaited` if no bar is known."""

    is_provisional: bool
    awaited: tuple[AwaitedDevice, ...]

    def lines(self) -> Iterator[str]:
        """Yield the note that ends a provisional text report, where a terminal still shows it."""
        names: defaultdict[WaitReason, list[str]] = defaultdict(list)
        for awaited in self.awaited:
            names[awaited.reason].append(awaited.device.name)
        reasons = "; ".join(f"{reason.replace('_', ' ')}: {', '.join(names[reason])}" for reason in names)
        if self.is_provisional:
            yield f"This report is provisional ({reasons or 'no bar is known to have closed'}). See 'tapmesh night'."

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


def find_finality(logs: LogExtents) -> Finality:
    """Decide by the rules of `tapmesh night`. A sale after a close begins a night, which is then incomplete."""
    progress = measure_nights(logs, find_nights(logs.views))
    awaited = (AwaitedDevice(one.part.device, _reason(one)) for one in awaited_devices(progress))
    return Finality(not all(night.is_complete for night in progress), tuple(awaited))


def _reason(progress: DeviceProgress) -> WaitReason:
    if progress.state in {DeviceState.ACTIVE, DeviceState.SILENT}:
        return WaitReason.NOT_CLOSED
    if progress.state is not DeviceState.WRITTEN_OFF and (progress.missing_entries or progress.unaccounted_logs):
        return WaitReason.ENTRIES_MISSING
    return WaitReason.NOT_SETTLED
