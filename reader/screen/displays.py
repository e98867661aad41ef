"""The console's display, and its combination with the live screen. Both also show replies to register commands."""

import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import click

from mesh.commands.node import emit_status
from mesh.messages import capitalise
from mesh.payments.formats.currency import Currency
from mesh.payments.service.program import Program
from mesh.payments.views.wristbands.number import wristband_number
from reader.display import lines
from reader.payments.abilities import ALL_ABILITIES, Abilities
from reader.register.reply import RegisterReply
from reader.screen.live import LiveScreen
from reader.tap.events import Amber, Balance, CommandRejected, Green, Red, Screen, TapNotice
from reader.tap.machine import TapState
from reader.tap.phases import Armed
from reader.tap.state import waiting_notice
from reader.tap.venue_views import VenueViews

PRESENT_S: Final = 30
"""How long after a tap its guest is taken to be at the counter."""
TOP_UP_PRESENT_S: Final = 90
"""The same after a top-up, whose guest first scans the guest page's code, and then reads the receipt."""


class DisplayGroup:
    """A `Display` that forwards to several others. `observers` then get each of the checkout's screens."""

    def __init__(self, *displays: LineDisplay | LiveScreen, observers: Sequence[Callable[[Screen], None]]) -> None:
        self._displays, self._observers = displays, observers

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        for display in self._displays:
            display.show(screen, stages_ms)
        for observe in self._observers:
            observe(screen)

    def show_foreign_tag(self, reason: str) -> None:
        for display in self._displays:
            display.show_foreign_tag(reason)

    def show_rejection(self, reason: str) -> None:
        for display in self._displays:
            display.show_rejection(reason)

    def show_reply(self, reply: RegisterReply) -> None:
        for display in self._displays:
            display.show_reply(reply)


class LineDisplay:
    """A `Display` that writes text lines or JSON events to standard output."""

    def __init__(self, program: Program, venue: VenueViews, abilities: Callable[[], Abilities]) -> None:
        self._program, self._venue, self._abilities = program, venue, abilities
        self._now_us = program.device.surroundings.monotonic_us
        self._shown_us = 0
        self._shown: Screen | None = None
        self.last_seen: Balance | Red | None = None
        """The latest balance or decline, to which `correct` and a bare `reissue` refer."""

    @property
    def currency(self) -> Currency:
        return self._venue.currency

    @property
    def just_shown(self) -> Screen | None:
        """The checkout's latest screen, unless it is so old that its guest may have left."""
        return self._shown if self._now_us() - self._shown_us <= PRESENT_S * 1_000_000 else None

    def is_at_counter(self, card: bytes) -> bool:
        """Return True if this wristband was just accepted, so that its guest may see its access code."""
        if isinstance(self._shown, Green) and self._now_us() - self._shown_us <= TOP_UP_PRESENT_S * 1_000_000:
            return self._shown.intent.card == card
        return isinstance(shown := self.just_shown, Balance) and shown.card == card

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if not (isinstance(screen, Amber) and screen.notice is TapNotice.NOTHING_TO_CANCEL):  # It ends nobody's turn.
            self._shown, self._shown_us = screen, self._now_us()
        if isinstance(screen, Balance | Red):
            self.last_seen = screen
        elif isinstance(screen, Green) and isinstance(self.last_seen, Red):
            self.last_seen = None  # Another guest has been served since.
        event, data = lines.fields(screen)
        if event in {"green", "red"}:
            data["stages_ms"] = {name: round(milliseconds, 3) for name, milliseconds in stages_ms.items()}
        abilities = ALL_ABILITIES if isinstance(screen, Green) else self._abilities()  # A green light offers nothing.
        if isinstance(screen, Amber | CommandRejected):
            data["staff"] = lines.notice_text(screen, self._venue.currency, abilities)
        elif isinstance(screen, Red):
            data["staff"] = lines.decline_text(screen, abilities)
        self._program.output.reply(event, lines.format_line(screen, self._venue.currency, abilities), **data)

    def show_foreign_tag(self, reason: str) -> None:
        self._program.emit("not_ours", f"RED    {capitalise(reason)}. Nothing was charged.", reason=reason)

    def show_help(self, rows: Sequence[str], state: TapState) -> None:
        self._program.emit("help", "\n".join(f"       {row}" for row in rows), commands=list(rows))
        self.show_waiting_order(state)

    def show_waiting_order(self, state: TapState) -> None:
        if isinstance(state.phase, Armed):
            text = lines.notice_text(waiting_notice(state), self._venue.currency, self._abilities())
            self._program.emit("waiting", f"waiting: {text}", **lines.order_fields(state.phase.basket))

    async def show_status(self, state: TapState) -> None:
        """Print the device's status, the armed order and all unresolved torn taps."""
        await emit_status(self._program)
        self.show_waiting_order(state)
        for intent in state.torn_intents:
            order, number = lines.order_text(intent, self._venue.currency), wristband_number(intent.card)
            text = f"unfinished: {order} on wristband {number}; tap it here to find out whether it was charged"
            self._program.emit(
                "unfinished", text, tap_id=intent.tap_id.hex(), wristband=number, amount_minor=intent.amount_minor
            )

    def show_rejection(self, reason: str) -> None:
        self._program.output.reply("refused", f"AMBER  {reason}", reason=reason)

    def show_reply(self, reply: RegisterReply) -> None:
        output = self._program.output
        emit = output.reply if reply.event == "refused" else output.emit  # Some others, like `nfc_restored`, are logs.
        emit(reply.event, reply.text, **reply.fields)
        if reply.secret and not (output.as_json or output.use_stderr) and sys.stdout.isatty():
            click.echo(reply.secret)
        if reply.followed_by is not None:
            self.show_reply(reply.followed_by)

    def on_painted(self, tap_id: bytes, at_us: int) -> None:
        """Emit the delay between printing a tap's result and the page painting it, and the time of the paint."""
        ms = round((at_us - self._shown_us) / 1000, 3)
        self._program.emit("painted", None, tap_id=tap_id.hex(), ms=ms, monotonic_us=at_us)
