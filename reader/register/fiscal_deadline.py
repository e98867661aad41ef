"""What a register does while its sales wait for the fiscal API, where the venue document says `fiscal`.

| age of the oldest unsent sale | |
|---|---|
| less than :data:`FISCAL_WARN_S` | one quiet line in `tapmesh status` |
| more | staff is told until when a network or a courier must come, once an hour |
| more than :data:`FISCAL_URGE_S`, or nothing more is sent before people act | the same at every sale |
| more than :data:`FISCAL_STOP_S` | no new order; open ones are finished, and sales taken back |

What was sent say the fiscal marks that come back over the mesh or with couriers. How the age is counted says
:mod:`reader.register.unsent_age`. All answers come from memory; a small file is written once a minute, between taps.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from enum import IntEnum
from pathlib import Path
from typing import Final

import trio

from mesh.core.fiscal_mark import FiscalMark, FiscalState
from mesh.errors import TapmeshError
from mesh.limits import FISCAL_STOP_S, FISCAL_URGE_S, FISCAL_WARN_S, UNSENT_BYTES_MAX
from mesh.shell.devices.device import Device
from mesh.shell.system.files import read_file, sync_directory
from mesh.shell.system.output import Json
from reader.display.panel_parts import Light, Panel
from reader.register.commands import RegisterReply
from reader.register.unsent_age import ClockReading, UnsentSales, decode_unsent_sales

UNSENT_FILE: Final = "unsent-sales"
CLOCK_WAS_WRONG: Final = "clock was wrong"
"""What staff type; see :mod:`reader.register.unsent_age`, rule 4."""
POLL_S: Final = 1.0
SAVE_INTERVAL_MS: Final = 60_000
WARNING_S: Final = 60.0
"""How long a page shows what is no answer to anybody."""
_HOUR_MS: Final = 3_600_000


class Urgency(IntEnum):
    """Rows of the table above."""

    NONE = 0
    WARN = 1
    URGE = 2
    STOP = 3


class FiscalDeadline:
    """One register's. `receipt` gives the number of its last sale."""

    def __init__(self, device: Device, receipt: Callable[[], int]) -> None:
        self._device, self._receipt = device, receipt
        self._path = device.identity.directory / UNSENT_FILE
        self._unsent: UnsentSales | None = None
        """None while the venue says nothing of a fiscal API."""
        self._saved_ms: int | None = None

    # -- What is asked ---------------------------------------------------------------------------------------------

    def obstacle(self) -> str | None:
        """Why no new order is taken, and what to do; None where one is."""
        unsent, mark = self._refresh()
        if unsent is None or self._urgency(unsent, mark) < Urgency.STOP:
            return None
        name = self._device.certificate.name
        goes_on = "Open orders can still be paid, and sales taken back. No sale is lost."
        reset = f"the office types: tapmesh fiscal reset {name!r}"
        is_said_by_clock = (unsent.age_ms or 0) - unsent.off_ms < FISCAL_STOP_S * 1000
        ask = (
            f" For part of that time the machine was off, by its clock. If the clock was wrong, type: {CLOCK_WAS_WRONG}"
            if is_said_by_clock
            else ""
        )
        return (
            f"Sales of this register have waited more than 24 hours for the tax office: it takes no new order. "
            f"{goes_on} Bring a network or a courier here. If it stays closed then, {reset}.{ask}"
        )

    def warning_at_sale(self) -> RegisterReply | None:
        """What staff is told at this sale; None where it can wait."""
        unsent, mark = self._refresh()
        is_urgent = unsent is not None and self._urgency(unsent, mark) is Urgency.URGE
        return self._warning(unsent, mark) if unsent is not None and is_urgent else None

    def courier_by(self) -> str:
        """Until when a network or a courier must come, by this machine's clock; empty while that can wait."""
        unsent, mark = self._refresh()
        if unsent is None or unsent.age_ms is None or self._urgency(unsent, mark) not in {Urgency.WARN, Urgency.URGE}:
            return ""
        return self._until(unsent)

    def status(self) -> dict[str, Json] | None:
        """For the device's status: see docs/spec/status.md."""
        unsent, mark = self._refresh()
        if unsent is None:
            return None
        age_ms = unsent.age_ms
        return {
            "state": None if mark is None else mark.state.name.lower(),
            "sent_receipt": 0 if mark is None else mark.receipt,
            "unsent_s": None if age_ms is None else age_ms // 1000,
            "until_ms": None if age_ms is None else self._until_ms(age_ms),
            "urgency": self._urgency(unsent, mark).name.lower(),
        }

    def clock_was_wrong(self) -> RegisterReply:
        """Staff says that the time for which this machine was off is not what its clock says."""
        unsent, _ = self._refresh()
        if unsent is not None and unsent.clock_was_wrong():
            self._saved_ms = None
            said = "The time for which this machine was off counts no more. It takes orders as before."
        else:
            said = "Nothing was changed: what this machine's clock says has no part in whether it takes orders."
        return _reply(Light.PLAIN, "CLOCK", said)

    # -- What goes on beside taps ----------------------------------------------------------------------------------

    async def run(self, tell: Callable[[RegisterReply], None]) -> None:
        """Keep count, and tell staff when it becomes urgent, each hour from then on, and when it is over."""
        told = Urgency.NONE, 0
        while True:
            await self._follow_document()
            unsent, mark = self._refresh()
            if unsent is not None:
                now = self._urgency(unsent, mark), (unsent.age_ms or 0) // _HOUR_MS
                if now[0] is not told[0] or (now != told and now[0] is not Urgency.NONE):
                    await self._device.precedence.yield_to_tap()
                    tell(self._announcement(unsent, mark))
                told = now
                await self._save(unsent)
            await trio.sleep(POLL_S)

    def _announcement(self, unsent: UnsentSales, mark: FiscalMark | None) -> RegisterReply:
        match self._urgency(unsent, mark):
            case Urgency.NONE:
                said = "The tax office has the sales of this register: it takes orders as usual."
                return _reply(Light.PLAIN, "TAX OFFICE", said)
            case Urgency.STOP:
                return _reply(Light.AMBER, "CLOSED", self.obstacle() or "")
            case _:
                return self._warning(unsent, mark)

    async def open(self) -> None:
        """As earlier runs left it: before the first order."""
        await self._follow_document()
        unsent, _ = self._refresh()
        if unsent is not None:
            await self._save(unsent)
        elif self._device.venue.document() is not None:
            self._path.unlink(missing_ok=True)  # It was ended while this program was off.

    async def _follow_document(self) -> None:
        """Begin to count where the venue says so, and forget everything where it does not any more."""
        document = self._device.venue.document()
        if document is None or (document.fiscal is None) == (self._unsent is None):
            return
        in_thread = self._device.surroundings.in_thread
        if document.fiscal is None:
            self._unsent = None
            await in_thread(lambda: self._path.unlink(missing_ok=True))
        else:
            self._unsent = await in_thread(self._read) or UnsentSales(self._reading(), self._receipt())
            # What was sold after the last note is as old as that: counted before the clocks are looked at.
            self._unsent.on_sold(self._receipt())

    def _read(self) -> UnsentSales | None:
        if not self._path.exists():
            return None
        with suppress(TapmeshError):  # One that cannot be read is as good as none.
            return decode_unsent_sales(
                read_file(self._path, bytes_max=UNSENT_BYTES_MAX, meaning="the ages of unsent sales")
            )
        return None

    async def _save(self, unsent: UnsentSales) -> None:
        """Write it down once a minute: a sale that comes after the last note counts as old as that."""
        if self._saved_ms is not None and unsent.counted_ms - self._saved_ms < SAVE_INTERVAL_MS:
            return
        self._saved_ms = unsent.counted_ms
        data = unsent.encode(self._device.views.open_bars.heard_ms(self._device.certificate.serial))
        await self._device.precedence.yield_to_tap()
        with suppress(OSError):  # A full disk closes the bar by itself (reader.storage). Tried again in a minute.
            await self._device.surroundings.in_thread(lambda: _write_atomically(self._path, data))

    # -- Counting --------------------------------------------------------------------------------------------------

    def _refresh(self) -> tuple[UnsentSales | None, FiscalMark | None]:
        """From memory alone."""
        if self._unsent is None:
            return None, None
        self._unsent.advance(self._reading())
        self._unsent.on_sold(self._receipt())
        mark = self._device.views.fiscal_marks.newest(self._device.certificate.serial)
        if mark is not None:
            self._unsent.on_acknowledged(mark.receipt)
        return self._unsent, mark

    def _reading(self) -> ClockReading:
        start, on_ms = self._device.surroundings.since_start()
        return ClockReading(start, on_ms, self._device.surroundings.unix_ms())

    def _urgency(self, unsent: UnsentSales, mark: FiscalMark | None) -> Urgency:
        age_s = (unsent.age_ms or 0) / 1000
        by_age = Urgency(sum(age_s >= bound for bound in (FISCAL_WARN_S, FISCAL_URGE_S, FISCAL_STOP_S)))
        return max(by_age, Urgency.URGE) if mark is not None and mark.state is FiscalState.STOPPED else by_age

    def _until_ms(self, age_ms: int) -> int:
        """By this machine's clock, which staff see too."""
        return self._device.surroundings.unix_ms() + FISCAL_STOP_S * 1000 - age_ms

    def _until(self, unsent: UnsentSales) -> str:
        at = datetime.fromtimestamp(self._until_ms(unsent.age_ms or 0) / 1000, UTC).astimezone()
        return at.strftime("%H:%M")

    def _warning(self, unsent: UnsentSales, mark: FiscalMark | None) -> RegisterReply:
        until = self._until(unsent)
        if mark is not None and mark.state is FiscalState.STOPPED:
            said = (
                f"Tell the office now: no more sales of this register are sent to the tax office before somebody there "
                f"acts. Sell on until {until}; from then on it takes no new order."
            )
            return _reply(Light.AMBER, "TELL OFFICE", said)
        said = (
            f"Bring a network or a courier here by {until}: sales of this register must reach the tax office. Without "
            f"one it takes no new order from then on."
        )
        return _reply(Light.AMBER, f"BY {until}", said)


def _reply(light: Light, word: str, said: str) -> RegisterReply:
    return RegisterReply("fiscal", said, Panel(light, word, staff=said), WARNING_S, {"text": said})


def _write_atomically(path: Path, data: bytes) -> None:
    """Write the whole file anew, so that a power cut leaves the old one or the new one."""
    beside = path.with_name(f".{path.name}.partial")
    with beside.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    beside.replace(path)
    sync_directory(path.parent)
