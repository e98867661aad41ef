"""When each line of a wristband's balance was: found out once the balance is on the screen, which waits for no disk."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime

import trio

from mesh.core.entry import decode_entry
from mesh.shell.devices.device import Device
from reader.register.commands import RegisterReply
from reader.screen.live import LiveScreen
from reader.tap.events import Balance, Screen
from reader.wristbands.statement import AccountLine


def time_of_day(time_ms: int, now_ms: int) -> str:
    """By this machine's zone; with the day of the week, unless that is today's."""
    then, now = (datetime.fromtimestamp(one / 1000, UTC).astimezone() for one in (time_ms, now_ms))
    return then.strftime("%H:%M" if then.date() == now.date() else "%a %H:%M")


class StatementTimes:
    """Implements `StaffDisplay`: looks on, and tells `live` the times."""

    def __init__(self, device: Device, live: LiveScreen) -> None:
        self._device, self._live = device, live
        self._send, self._receive = trio.open_memory_channel[Balance](1)

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, Balance) and screen.account.lines:
            with suppress(trio.WouldBlock):  # Wristbands come fast: this one's table stays without times.
                self._send.send_nowait(screen)

    def show_foreign_tag(self, reason: str) -> None:
        """Has no time."""

    def show_rejection(self, reason: str) -> None:
        """Has no time."""

    def show_reply(self, told: RegisterReply) -> None:
        """Has no time."""

    async def run(self) -> None:
        """Until cancelled."""
        async for balance in self._receive:
            await self._device.precedence.yield_to_tap()
            self._live.set_statement_times(balance, [await self._time_of(line) for line in balance.account.lines])

    async def _time_of(self, line: AccountLine) -> str:
        """Empty where only the wristband tells of it, or where its log forked: then nobody can say which it was."""
        entries = await self._device.read_entry(line.log_id, line.seq) if line.log_id else []
        if len(entries) != 1:
            return ""
        return time_of_day(decode_entry(entries[0]).time_ms, self._device.surroundings.unix_ms())
