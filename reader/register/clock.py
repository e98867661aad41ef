"""The time of day by which a register prices orders.

While the wall clock is evidently wrong (:mod:`.device.clock_check`), the usual prices apply and staff are warned.
The verdict is computed from memory on each request, so it changes as soon as the clock is set.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Final

import trio

from mesh.core.entry import decode_entry
from mesh.messages import _, sentences, with_console_text
from mesh.payments.device.clock_check import TOLERANCE_MS, ClockEvidence, ClockFault, find_clock_fault
from mesh.payments.device.time_source import is_plausible
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.running.clock import ClockNotSet, has_clock_service, has_network_time, read_boot_ms
from mesh.payments.running.device import Device
from mesh.payments.running.timekeeper import CHECK_TIME_SERVER, SET_BY_HAND
from mesh.shell.system.alerts import Alert
from mesh.shell.system.log_levels import Level
from mesh.shell.system.output import Json
from reader.display.panel_parts import Light, Panel
from reader.register.bar import own_names
from reader.register.drawer import RegisterError
from reader.register.own_sales import scan_own_entries
from reader.register.reply import RegisterReply

CLOCK_IS_RIGHT: Final = "clock is right"
"""The command with which staff confirm the clock until the next restart."""
POLL_S: Final = 1.0
_EXAMPLE: Final = "clock 2026-07-04 21:30"
_SET_AT_REGISTER: Final = "set the clock (More, Screen, Date and time; or type 'clock YYYY-MM-DD HH:MM')"
_REASONS: Final[Mapping[ClockFault, str]] = {
    ClockFault.BEFORE_RELEASE: _("which is before this software was released"),
    ClockFault.PEERS_DISAGREE: _("but the other devices agree on another time"),
    ClockFault.SOURCE_DISAGREES: _("but a more reliable clock shows another time"),
    ClockFault.FAR_FUTURE: _("which is decades after this software was released"),
    ClockFault.BEFORE_PRICE_LIST: _("which is before the price list was published"),
    ClockFault.BEFORE_OWN_ENTRY: _("which is before this register was last used"),
}
_NOT_CONFIRMABLE: Final = frozenset({ClockFault.BEFORE_RELEASE, ClockFault.PEERS_DISAGREE, ClockFault.SOURCE_DISAGREES})


class RegisterClock:
    def __init__(self, device: Device) -> None:
        self._device = device
        self._boot_ms = read_boot_ms(device.surroundings)
        self._own_entry_ms = 0
        """The time of the last money entry that an earlier process wrote."""
        self._price_list, self._published_ms = (b"", tuple[str, ...]()), 0
        self._has_hourly_prices = False
        self._is_confirmed = False

    async def open(self) -> None:
        """Read the stored timestamps. Call this before accepting orders."""
        last = await scan_own_entries(self._device, lambda entries: next(entries, None))
        self._own_entry_ms = 0 if last is None else last.time_ms
        await self._follow_price_list()

    def minute(self) -> int:
        """Return the minute of the day that the clock shows, in this machine's time zone."""
        now = self._local_time()
        return now.hour * 60 + now.minute

    def pricing_minute(self) -> int | None:
        """Return the minute that determines prices, or None if the usual prices apply."""
        return self.minute() if self.fault() is None else None

    def fault(self) -> ClockFault | None:
        if read_boot_ms(self._device.surroundings) < self._boot_ms - TOLERANCE_MS:
            self._own_entry_ms = 0  # The clock was set back on purpose, so it had been fast.
        now_ms = self._device.surroundings.unix_ms()
        offsets_ms = self._device.neighbours.clock_offsets_ms(now_ms, trio.current_time())
        source_ms = self._device.timekeeper.offset_ms()
        return find_clock_fault(
            ClockEvidence(now_ms, offsets_ms, self._published_ms, self._own_entry_ms, self._is_confirmed, source_ms)
        )

    async def execute(self, arguments: str, authorise: Callable[[str], object]) -> RegisterReply:
        """Show, confirm or set the clock. `authorise` gets a description of the change, and may refuse it."""
        if f"clock {arguments}" == CLOCK_IS_RIGHT:
            return self.confirm()
        if arguments:
            await self._set(_parse_local_time(arguments), authorise)
        return self._reply(self.fault())

    async def _set(self, unix_ms: int, authorise: Callable[[str], object]) -> None:
        if has_network_time(self._device.surroundings):
            raise RegisterError(_("this register gets its time from the internet. Nothing was changed"))
        if not has_clock_service(self._device.surroundings):
            raise RegisterError(_("set this computer's clock in its system settings. Nothing was changed"))
        authorise(_("Set the clock to {time}").format(time=format_local_minute(unix_ms)))
        try:
            await self._device.timekeeper.set(unix_ms)
        except ClockNotSet as error:
            raise RegisterError(_("the clock could not be set: {reason}").format(reason=str(error))) from error
        self._is_confirmed = True

    def confirm(self) -> RegisterReply:
        """Take staff's word that the clock is right and the stored timestamps are wrong."""
        if self.fault() not in _NOT_CONFIRMABLE:
            self._is_confirmed = True
        return self._reply(self.fault())

    def alerts(self) -> list[Alert]:
        fault = self.fault()
        return [] if fault is None else [Alert("clock", self._warning(fault), self._remedy(fault))]

    async def run(self, show: Callable[[RegisterReply], None], note: Callable[[str], None]) -> None:
        """Tell staff when the clock becomes wrong or right, and `note` which time hourly prices follow."""
        was_wrong = has_noted = False
        while True:
            await self._device.precedence.yield_to_tap()
            await self._follow_price_list()
            if self._has_hourly_prices and not has_noted:
                has_noted = True
                note(
                    f"Timed prices follow this machine's local time: it is {self._local_time():%H:%M %Z (UTC%z)}"
                    ". If the time zone is wrong, set it (timedatectl set-timezone)."
                )
            fault = self.fault()
            if (fault is not None) != was_wrong:
                was_wrong = fault is not None
                show(self._reply(fault))
            await trio.sleep(POLL_S)

    async def _follow_price_list(self) -> None:
        lists = self._device.views.catalogue
        current = lists.current()
        names = own_names(self._device)
        if current is None or (current.digest, names) == self._price_list:
            return
        stored = [await self._device.read_entry(log_id, seq) for log_id, seq in lists.published_at(current)]
        self._published_ms = min((decode_entry(entry).time_ms for entries in stored for entry in entries), default=0)
        self._price_list = current.digest, names
        self._has_hourly_prices = any(product.hours for product in current.at(*names).products)

    def _local_time(self) -> datetime:
        return datetime.fromtimestamp(self._device.surroundings.unix_ms() / 1000, UTC).astimezone()

    def _shown(self) -> str:
        return format_local_minute(self._device.surroundings.unix_ms())

    def _warning(self, fault: ClockFault) -> str:
        problem = _("This register's clock is wrong: it shows {time}, {reason}.")
        prices = _("Standard prices apply instead of timed prices until it is set.")
        return sentences(
            problem.format(time=self._shown(), reason=_REASONS[fault]),
            prices if self._has_hourly_prices else "",
            _("Receipts show the wrong time."),
        )

    def _reply(self, fault: ClockFault | None) -> RegisterReply:
        if fault is None:
            prices = _("Timed prices apply.") if self._has_hourly_prices else ""
            text = sentences(_("This register's clock shows {time}.").format(time=self._shown()), prices)
            panel = Panel(Light.PLAIN, _("CLOCK"), staff=text)
            return RegisterReply("clock", text, panel, fields={"text": text, "fault": None})
        warning = self._warning(fault)
        text = f"{warning} To fix it, {self._remedy(fault)}."
        fields: dict[str, Json] = {"text": text, "fault": fault.value, "level": Level.WARNING}
        is_settable = has_clock_service(self._device.surroundings) and not has_network_time(self._device.surroundings)
        how = _("To set it, touch More, Screen, Date and time.") if is_settable else ""
        panel = Panel(Light.AMBER, _("CLOCK"), staff=with_console_text(sentences(warning, how), text))
        return RegisterReply("clock", f"WARNING: {text}", panel, fields=fields)

    def _remedy(self, fault: ClockFault) -> str:
        remedy = _SET_AT_REGISTER if has_clock_service(self._device.surroundings) else SET_BY_HAND
        remedy = CHECK_TIME_SERVER if has_network_time(self._device.surroundings) else remedy
        return remedy if fault in _NOT_CONFIRMABLE else f"{remedy}, or type '{CLOCK_IS_RIGHT}' at the register"


def _parse_local_time(typed: str) -> int:
    """Return Unix milliseconds. A time that occurs twice when summer time ends is taken as the first."""
    try:
        entered = datetime.strptime(typed, "%Y-%m-%d %H:%M")  # noqa: DTZ007 - in local time
        unix_ms = round(1000 * entered.astimezone().timestamp())
    except ValueError, OverflowError:
        text = _("enter a valid date and time, like {example}. Nothing was changed")
        raise RegisterError(text.format(example=repr(_EXAMPLE))) from None
    if not is_plausible(unix_ms):
        raise RegisterError(_("{time} cannot be right: check the year. Nothing was changed").format(time=typed))
    if entered.astimezone().hour != entered.hour:
        raise RegisterError(_("{time} is skipped when summer time begins. Nothing was changed").format(time=typed))
    return unix_ms
