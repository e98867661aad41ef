"""Enforcement of the deadline for sending sales to the fiscal API, at venues configured as `fiscal`.

| age of the oldest unsent sale | effect |
|---|---|
| below :data:`FISCAL_WARN_S` | a line in `tapmesh status` |
| above it | an hourly warning with the deadline for reaching a network or courier |
| above :data:`FISCAL_URGE_S`, or sending has stopped | that warning at every sale |
| above :data:`FISCAL_STOP_S` | no new sales; open orders and refunds still work |

A sale counts as sent once a fiscal acknowledgement (`FiscalMark`) covers it. :mod:`reader.register.unsent_age` measures
the age. Queries are answered from memory, and the state is saved between taps: once a minute, and when
the clock has been set.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from enum import IntEnum
from typing import Final

import trio

from mesh.errors import TapmeshError
from mesh.limits import FISCAL_STOP_S, FISCAL_URGE_S, FISCAL_WARN_S, UNSENT_BYTES_MAX
from mesh.messages import _, sentences
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.formats.fiscal_mark import FiscalMark, FiscalState
from mesh.payments.running.device import Device
from mesh.shell.system.files import read_file, replace_file
from mesh.shell.system.log_levels import Level
from mesh.shell.system.output import Json
from reader.display.panel_parts import Light, Panel
from reader.register.bar import trader_at
from reader.register.reply import RegisterReply
from reader.register.unsent_age import ClockReading, UnsentSales, decode_unsent_sales

UNSENT_FILE: Final = "unsent-sales"
CLOCK_WAS_WRONG: Final = "clock was wrong"
"""The command for rule 4 of :mod:`reader.register.unsent_age`."""
POLL_S: Final = 1.0
SAVE_INTERVAL_MS: Final = 60_000
WARNING_S: Final = 60.0
"""Display time of a warning."""
_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 3_600_000


class Urgency(IntEnum):
    NONE = 0
    WARN = 1
    URGE = 2
    STOP = 3


class FiscalDeadline:
    """The deadline of one register. `receipt` returns its latest receipt number."""

    def __init__(self, device: Device, receipt: Callable[[], int]) -> None:
        self._device, self._receipt = device, receipt
        self._path = device.identity.directory / UNSENT_FILE
        self._unsent: UnsentSales | None = None
        """None unless the venue is fiscal."""
        self._saved_ms: int | None = None
        self._saved_boot_ms = 0
        """The wall clock's time at boot, as of the last save. An outdated one would count as downtime."""

    def obstacle(self) -> str | None:
        """Return the message for staff if new sales are blocked, otherwise None."""
        unsent, ack = self._refresh()
        device = self._device
        # Each office refuses this, but two may not have heard of each other's change.
        if unsent is not None and device.night and trader_at(device, device.night.number, device.bar or ""):
            return _("Call the office: a trader cannot sell here, because sales are reported as the organiser's.")
        if unsent is None or self._urgency(unsent, ack) < Urgency.STOP:
            return None
        text = _(
            "Connect this register, or call a courier: its sales have not reached the tax service for 24 hours, so it "
            "takes no new orders. Open orders and refunds still work, and no sale is lost. If it stays closed, the "
            "office must run: tapmesh fiscal reset {register}."
        ).format(register=repr(self._device.certificate.name))
        hint = _(
            "Its clock says that it was switched off for part of that time. If that is not so, type: clock was wrong"
        )
        depends_on_wall_clock = (unsent.age_ms or 0) - unsent.off_ms < FISCAL_STOP_S * 1000
        return sentences(text, hint) if depends_on_wall_clock else text

    def warning_at_sale(self) -> RegisterReply | None:
        unsent, ack = self._refresh()
        is_urgent = unsent is not None and self._urgency(unsent, ack) is Urgency.URGE
        return self._warning(unsent, ack) if unsent is not None and is_urgent else None

    def courier_by(self) -> str:
        """Return the deadline as a local time while a warning is active, otherwise an empty string."""
        unsent, ack = self._refresh()
        if unsent is None or unsent.age_ms is None or self._urgency(unsent, ack) not in {Urgency.WARN, Urgency.URGE}:
            return ""
        return self._deadline_text(unsent)

    def status(self) -> dict[str, Json] | None:
        """Return the fiscal part of the device's status (docs/spec/status.md)."""
        unsent, ack = self._refresh()
        if unsent is None:
            return None
        age_ms = unsent.age_ms
        return {
            "state": None if ack is None else ack.state.name.lower(),
            "sent_receipt": 0 if ack is None else ack.receipt,
            "unsent_s": None if age_ms is None else age_ms // 1000,
            "until_ms": None if age_ms is None else self._deadline_ms(age_ms),
            "urgency": self._urgency(unsent, ack).name.lower(),
        }

    def faults(self) -> Iterator[Fault]:
        """Yield what the operator has to know: the deadline once staff are warned of it, and that sending stopped."""
        unsent, ack = self._refresh()
        age_ms = 0 if unsent is None else unsent.age_ms or 0
        if ack is not None and ack.state is FiscalState.STOPPED:
            yield Fault(FaultCode.FISCAL_STOPPED)
        if age_ms >= FISCAL_STOP_S * 1000:
            yield Fault(FaultCode.FISCAL_EXPIRED)
        elif age_ms >= FISCAL_WARN_S * 1000:
            yield Fault(FaultCode.FISCAL_DEADLINE, self._deadline_ms(age_ms) // _MINUTE_MS * _MINUTE_MS)

    def clock_was_wrong(self) -> RegisterReply:
        """Discard the downtime that the wall clock reported, at the request of staff."""
        unsent, _ack = self._refresh()
        if unsent is not None and unsent.clock_was_wrong():
            self._saved_ms = None
            text = _("The time spent switched off no longer counts towards the deadline. You can sell.")
        else:
            text = _("Nothing was changed: the clock does not affect this register's deadline.")
        return _reply(Light.PLAIN, _("CLOCK"), text)

    async def run(self, show: Callable[[RegisterReply], None]) -> None:
        """Track the age until cancelled. Notify staff when the urgency changes, and hourly while it is raised."""
        announced, earlier_ack = (Urgency.NONE, 0), None
        while True:
            await self._follow_config()
            unsent, ack = self._refresh()
            if unsent is not None:
                now = self._urgency(unsent, ack), (unsent.age_ms or 0) // _HOUR_MS
                # A corrected clock also ends the urgency, although no sale has been sent.
                is_sent = announced[0] is not Urgency.NONE and ack != earlier_ack
                if is_sent if now[0] is Urgency.NONE else now != announced:
                    await self._device.precedence.yield_to_tap()
                    show(self._announcement(unsent, ack))
                announced, earlier_ack = now, ack
                await self._save(unsent)
            await trio.sleep(POLL_S)

    def _announcement(self, unsent: UnsentSales, ack: FiscalMark | None) -> RegisterReply:
        match self._urgency(unsent, ack):
            case Urgency.NONE:
                text = _("This register's sales have reached the tax service. You can sell as usual.")
                return _reply(Light.PLAIN, _("SALES SENT"), text)
            case Urgency.STOP:
                return _reply(Light.AMBER, _("CLOSED"), self.obstacle() or "")
            case _:
                return self._warning(unsent, ack)

    async def open(self) -> None:
        """Load the saved state. Call this before accepting orders."""
        await self._follow_config()
        unsent, _ack = self._refresh()
        if unsent is not None:
            await self._save(unsent)
        elif self._device.venue.document() is not None:
            self._path.unlink(missing_ok=True)  # Fiscal mode was switched off while the reader was down.

    async def _follow_config(self) -> None:
        """Start tracking when the venue becomes fiscal, and delete the state when it stops being so."""
        config = self._device.venue.document()
        if config is None or (config.fiscal is None) == (self._unsent is None):
            return
        in_thread = self._device.surroundings.in_thread
        if config.fiscal is None:
            self._unsent = None
            await in_thread(lambda: self._path.unlink(missing_ok=True))
        else:
            self._unsent = await in_thread(self._read) or UnsentSales(self._reading(), self._receipt())
            # Add unsaved sales before advancing the clock, which dates them to the last save.
            self._unsent.on_sold(self._receipt())

    def _read(self) -> UnsentSales | None:
        if not self._path.exists():
            return None
        with suppress(TapmeshError):  # Treat a corrupt file as missing.
            return decode_unsent_sales(
                read_file(self._path, bytes_max=UNSENT_BYTES_MAX, meaning="the ages of unsent sales")
            )
        return None

    async def _save(self, unsent: UnsentSales) -> None:
        """Save the state once per `SAVE_INTERVAL_MS`, or sooner if the clock was set."""
        boot_ms = unsent.last_reading.wall_ms - unsent.last_reading.uptime_ms
        is_recent = self._saved_ms is not None and unsent.counted_ms - self._saved_ms < SAVE_INTERVAL_MS
        if is_recent and abs(boot_ms - self._saved_boot_ms) < SAVE_INTERVAL_MS:
            return
        self._saved_ms, self._saved_boot_ms = unsent.counted_ms, boot_ms
        data = unsent.encode(self._device.views.open_bars.heard_ms(self._device.certificate.serial))
        await self._device.precedence.yield_to_tap()
        with suppress(OSError):  # Retried in a minute. reader.program.disk_check reports a full disk.
            await self._device.surroundings.in_thread(lambda: replace_file(self._path, data))

    def _refresh(self) -> tuple[UnsentSales | None, FiscalMark | None]:
        """Apply the current time, receipt number and acknowledgement, without I/O."""
        if self._unsent is None:
            return None, None
        self._unsent.advance(self._reading())
        self._unsent.on_sold(self._receipt())
        ack = self._device.views.fiscal_marks.newest(self._device.certificate.serial)
        if ack is not None:
            self._unsent.on_acknowledged(ack.receipt)
        return self._unsent, ack

    def _reading(self) -> ClockReading:
        boot_id, uptime_ms = self._device.surroundings.since_start()
        return ClockReading(boot_id, uptime_ms, self._device.surroundings.unix_ms())

    def _urgency(self, unsent: UnsentSales, ack: FiscalMark | None) -> Urgency:
        age_s = (unsent.age_ms or 0) / 1000
        by_age = Urgency(sum(age_s >= bound for bound in (FISCAL_WARN_S, FISCAL_URGE_S, FISCAL_STOP_S)))
        return max(by_age, Urgency.URGE) if ack is not None and ack.state is FiscalState.STOPPED else by_age

    def _deadline_ms(self, age_ms: int) -> int:
        """Return the deadline on this machine's wall clock, which is the one that staff see."""
        return self._device.surroundings.unix_ms() + FISCAL_STOP_S * 1000 - age_ms

    def _deadline_text(self, unsent: UnsentSales) -> str:
        at = datetime.fromtimestamp(self._deadline_ms(unsent.age_ms or 0) / 1000, UTC).astimezone()
        return at.strftime("%H:%M")

    def _warning(self, unsent: UnsentSales, ack: FiscalMark | None) -> RegisterReply:
        deadline = self._deadline_text(unsent)
        if ack is not None and ack.state is FiscalState.STOPPED:
            text = _(
                "Tell the office now: this register's sales are no longer being sent to the tax service. It stops "
                "taking orders at {deadline}."
            ).format(deadline=deadline)
            return _reply(Light.AMBER, _("CALL THE OFFICE"), text)
        text = _(
            "Connect this register, or call a courier, by {deadline}. It then stops taking orders until its sales "
            "reach the tax service."
        ).format(deadline=deadline)
        return _reply(Light.AMBER, _("SYNC BY {deadline}").format(deadline=deadline), text)


def _reply(light: Light, title: str, text: str) -> RegisterReply:
    fields: dict[str, Json] = {"text": text, "level": Level.INFO if light is Light.PLAIN else Level.WARNING}
    return RegisterReply("fiscal", text, Panel(light, title, staff=text), WARNING_S, fields)
