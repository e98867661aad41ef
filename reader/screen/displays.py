"""Who is told what happens at a reader: standard output, and its screens; and what staff touch on them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, Protocol

import trio

from mesh.commands.node import emit_status
from mesh.core.currency import Currency
from mesh.shell.service.program import Program
from mesh.views.wristbands.number import wristband_number
from reader.display import lines
from reader.display.panel_parts import Choice
from reader.register.commands import REGISTER_HELP, RegisterReply
from reader.screen.command_parser import help_rows
from reader.tap.commands import Display
from reader.tap.events import Amber, Balance, CommandRejected, Green, Red, Screen
from reader.tap.machine import TapState
from reader.tap.phases import Armed
from reader.tap.venue_views import VenueViews

TOUCHES_WAITING_MAX: Final = 16


class StaffDisplay(Display, Protocol):
    """A display that also answers staff."""

    def show_rejection(self, reason: str) -> None:
        """What staff asked for cannot be meant."""
        ...

    def show_reply(self, told: RegisterReply) -> None:
        """What the register did besides taps."""
        ...


class DisplayGroup:
    """Implements `StaffDisplay`: the same on each of them."""

    def __init__(self, *displays: StaffDisplay) -> None:
        self._displays = displays

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        for display in self._displays:
            display.show(screen, stages_ms)

    def show_foreign_tag(self, reason: str) -> None:
        for display in self._displays:
            display.show_foreign_tag(reason)

    def show_rejection(self, reason: str) -> None:
        for display in self._displays:
            display.show_rejection(reason)

    def show_reply(self, told: RegisterReply) -> None:
        for display in self._displays:
            display.show_reply(told)


class LineDisplay:
    """Implements `StaffDisplay`: one line for each screen, for people or as JSON."""

    def __init__(self, program: Program, venue: VenueViews) -> None:
        self._program, self._venue = program, venue
        self._now_us = program.device.surroundings.monotonic_us
        self._shown_us = 0
        self.takes_wristbands = True
        self.last_seen: Balance | Red | None = None
        """Of the wristband that was looked at last, or not accepted."""

    @property
    def currency(self) -> Currency:
        return self._venue.currency

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        self._shown_us = self._now_us()
        if isinstance(screen, Balance | Red):
            self.last_seen = screen
        elif isinstance(screen, Green) and isinstance(self.last_seen, Red):
            self.last_seen = None  # Another guest was there since.
        event, data = lines.fields(screen)
        if event in {"green", "red"}:
            data["stages_ms"] = {name: round(milliseconds, 3) for name, milliseconds in stages_ms.items()}
        if isinstance(screen, Amber | CommandRejected):
            data["staff"] = lines.notice_text(screen, self._venue.currency)
        text = lines.format_line(screen, self._venue.currency)
        if not self.takes_wristbands:
            text = text.replace("hold a wristband to the reader", "take the payment, and type 'cash' or 'card'")
        self._program.emit(event, text, **data)

    def show_foreign_tag(self, reason: str) -> None:
        self._program.emit("not_ours", f"AMBER  {reason}. Nothing was charged.", reason=reason)

    def show_help(self, sells: Collection[Choice], machine: TapState) -> None:
        """What can be typed here."""
        listed = [*help_rows(sells), *REGISTER_HELP]
        self._program.emit("help", "\n".join(f"       {row}" for row in listed), commands=listed)
        self.show_waiting_order(machine)

    def show_waiting_order(self, machine: TapState) -> None:
        """The order that waits for a wristband, if there is one."""
        if isinstance(machine.phase, Armed):
            basket = machine.phase.basket
            order = lines.order_text(basket, self._venue.currency)
            data = lines.order_fields(basket)
            self._program.emit("waiting", f"waiting: {order}; hold a wristband to the reader, or cancel", **data)

    def show_status(self, machine: TapState) -> None:
        """What this device holds and what it waits for; and taps whose wristband never came back, so that nobody knows
        whether they were charged."""
        emit_status(self._program)
        self.show_waiting_order(machine)
        for one in machine.open_intents:
            if not one.committed:
                order, number = lines.order_text(one.intent, self._venue.currency), wristband_number(one.intent.card)
                self._program.emit(
                    "unfinished",
                    f"unfinished: {order} on wristband {number}; whether it was charged shows when that is held here",
                    tap_id=one.intent.tap_id.hex(),
                    wristband=number,
                    amount_minor=one.intent.amount_minor,
                )

    def show_rejection(self, reason: str) -> None:
        self._program.emit("refused", f"AMBER  {reason}", reason=reason)

    def show_reply(self, told: RegisterReply) -> None:
        self._program.emit(told.event, told.text, **told.fields)

    def on_painted(self, tap_id: bytes, at_us: int) -> None:
        """The end of a tap can be seen on the page since `at_us`; told as milliseconds after it was shown here."""
        self._program.emit("painted", None, tap_id=tap_id.hex(), ms=round((at_us - self._shown_us) / 1000, 3))


class TouchQueue:
    """What staff touched on the page; each waits until the one before was looked up and passed on."""

    def __init__(self, displays: DisplayGroup) -> None:
        self._displays = displays
        self._send, self._receive = trio.open_memory_channel[str](TOUCHES_WAITING_MAX)

    def put(self, command: str) -> None:
        """It comes from outside, so it waits for nothing."""
        try:
            self._send.send_nowait(command)
        except trio.WouldBlock:
            self._displays.show_rejection("the reader is busy, and did not take that: touch it again")

    async def run(self, order: Callable[[str], Awaitable[None]]) -> None:
        """Until cancelled."""
        async for command in self._receive:
            await order(command)
