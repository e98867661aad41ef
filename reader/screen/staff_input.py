"""What staff type or touch goes where it belongs: to the register, or to the counter as an order."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import trio

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.shell.devices.device import Device
from reader.display.panel_parts import Choice
from reader.register.commands import Register, RegisterReply, minute_now
from reader.register.fiscal_deadline import CLOCK_WAS_WRONG, FiscalDeadline
from reader.register.quota import SalesQuota
from reader.register.reissue import parse_account_command
from reader.screen.command_parser import normalise_command, parse_command
from reader.screen.displays import DisplayGroup, LineDisplay
from reader.tap.commands import Barrier, Command, NewOrder, RefundOrder, VoidLastSale
from reader.tap.events import InvalidCommand, PayCard, PayCash, PayVoucher

SAME_AGAIN: Final = "same"
_LISTED: Final = re.compile(r"@\S+ ")
"""The list that a page shows, and the minute."""


class StaffInput:
    """One reader's. `takes` says what may pay besides wristbands."""

    def __init__(
        self,
        device: Device,
        register: Register,
        lines: LineDisplay,
        displays: DisplayGroup,
        counter: trio.MemorySendChannel[Command],
        takes: Callable[[], tuple[Choice, ...]],
        fiscal: FiscalDeadline,
    ) -> None:
        self._device, self._register, self._lines, self._displays = device, register, lines, displays
        self._counter, self._takes = counter, takes
        self._fiscal = fiscal
        self._quota = SalesQuota(device)
        self._last_order = ""

    async def handle_line(self, line: str) -> None:
        """Carry out one line. What cannot be meant ends the order that waits; what the register cannot do does not."""
        if normalise_command(line) == CLOCK_WAS_WRONG:
            self._displays.show_reply(self._fiscal.clock_was_wrong())
            return
        if normalise_command(line) == SAME_AGAIN:
            if not self._last_order:
                self._displays.show_rejection("nothing was ordered here yet that could be the same again")
                return
            line = self._last_order
        try:
            done = await self._run_register_command(normalise_command(line))
        except LocalError as error:
            self._displays.show_rejection(str(error))
            return
        if isinstance(done, RegisterReply):
            self._displays.show_reply(done)
            return
        command = done or await self._parse(line)
        if (why := self._quota_obstacle(command) or self._obstacle(command)) is not None:
            self._displays.show_rejection(why)
            return
        if isinstance(command, NewOrder):
            if command.products is not None:
                self._last_order = _LISTED.sub("", line)  # At today's prices.
            command = replace(command, cashier=self._register.cashier)
            if command.operation is Operation.SALE and (urgent := self._fiscal.warning_at_sale()) is not None:
                self._displays.show_reply(urgent)
        await self._counter.send(command)

    async def _run_register_command(self, line: str) -> RegisterReply | RefundOrder | None:
        """After all that was typed before: a report has the sale that was typed a moment ago."""
        if not self._register.handles(line):
            return None
        reached = trio.Event()
        await self._counter.send(Barrier(reached))
        await reached.wait()
        return await self._register.execute(line)

    async def _parse(self, line: str) -> Command:
        device = self._device
        try:
            return await parse_account_command(normalise_command(line), device, self._lines.last_seen) or parse_command(
                line, self._lines.currency, device.views.catalogue, minute_now()
            )
        except LocalError as error:
            return InvalidCommand(str(error))

    def _quota_obstacle(self, command: Command) -> str | None:
        match command:
            case NewOrder() | RefundOrder() | VoidLastSale():
                return self._quota.order_obstacle()
            case PayCash() | PayCard() | PayVoucher():
                return self._quota.payment_obstacle()
            case _:
                return None

    def _obstacle(self, command: Command) -> str | None:
        """Why this cannot be done before something else was."""
        match command:
            case NewOrder(operation=Operation.SALE) if (closed := self._fiscal.obstacle()) is not None:
                return closed
            case NewOrder(operation=Operation.SALE) if self._register.needs_sign_in:
                return "nobody is signed in here: type 'sign in' and your PIN, then ring it up again"
            case PayCash() if Choice.CASH not in self._takes():
                return "the drawer is not open, so no cash is taken: count what is in it and type it, like 'float 100'"
            case PayCard() if Choice.CARD not in self._takes():
                return "no card terminal is set up here: card_terminal in device.toml, or --card-terminal"
            case _:
                return None
