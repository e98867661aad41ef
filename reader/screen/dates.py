"""Timestamps for a mini statement. They are read from disk after the balance is displayed, so as not to delay it."""

from contextlib import suppress
from datetime import UTC, datetime

import trio

from mesh.core.entry import decode_entry
from mesh.payments.running.device import Device
from reader.screen.live import LiveScreen
from reader.tap.events import Balance, Screen
from reader.wristbands.statement import AccountLine


def time_of_day(time_ms: int, now_ms: int) -> str:
    """Format a local time, with the weekday unless it is today."""
    then, now = (datetime.fromtimestamp(ms / 1000, UTC).astimezone() for ms in (time_ms, now_ms))
    return then.strftime("%H:%M" if then.date() == now.date() else "%a %H:%M")


class StatementTimes:
    """Watches the checkout's screens for balances, and sends their timestamps to the live screen."""

    def __init__(self, device: Device, live: LiveScreen) -> None:
        self._device, self._live = device, live
        self._send, self._receive = trio.open_memory_channel[Balance](1)

    def on_screen(self, screen: Screen) -> None:
        if isinstance(screen, Balance) and screen.account.lines:
            with suppress(trio.WouldBlock):  # Still busy: this statement goes without times.
                self._send.send_nowait(screen)

    async def run(self) -> None:
        async for balance in self._receive:
            await self._device.precedence.yield_to_tap()
            self._live.set_statement_times(balance, [await self._time_of(line) for line in balance.account.lines])

    async def _time_of(self, line: AccountLine) -> str:
        """Return an empty string if the line has no entry, or several because its log forked."""
        entries = await self._device.read_entry(line.log_id, line.seq) if line.log_id else []
        if len(entries) != 1:
            return ""
        return time_of_day(decode_entry(entries[0]).time_ms, self._device.surroundings.unix_ms())
