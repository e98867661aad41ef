"""The commands `open` and `close`, and what `float`, `count` and `sign in` mean for the night."""

from collections.abc import Callable
from typing import Final, Protocol

from mesh.messages import _, sentences
from mesh.payments.device.closing import ReaderNight
from mesh.values import replace
from reader.display.night_text import CLOSE, OPEN, counted_text, night_status, night_text
from reader.display.panel_parts import NightStatus, Panel
from reader.register.commands import Register, RegisterResult
from reader.register.drawer import RegisterError
from reader.register.reply import RegisterReply
from reader.tap.machine import TapState
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge
from reader.tap.torn_credits import ANSWER_FIRST

_VERBS: Final = {f"{verb}{noun}": verb for verb in (OPEN, CLOSE) for noun in ("", " night", " the night")}
_CORRECTING: Final = _("finish or cancel the top-up correction first. Nothing was changed")


class Keeper(Protocol):
    """The part of :class:`reader.program.night.NightKeeper` that staff control."""

    night: ReaderNight

    async def close(self) -> RegisterReply: ...

    async def open(self) -> bool: ...

    async def open_on_request(self) -> RegisterReply: ...


class NightCommands:
    """Executes the register's commands too. At a stall, `count` closes the night."""

    def __init__(self, keeper: Keeper, register: Register, machine: Callable[[], TapState], *, is_stall: bool) -> None:
        self._keeper, self._register, self._machine, self._is_stall = keeper, register, machine, is_stall
        self._counted_night = 0
        """The night of a count that neither a float nor a close has followed."""
        register.before_float = keeper.open

    def status(self, now_ms: int) -> NightStatus:
        night = self._keeper.night
        return night_status(night, now_ms, is_counted=self._counted_night == night.number)

    def handles(self, line: str) -> bool:
        return line in _VERBS or self._register.handles(line)

    async def execute(self, line: str, screen: str) -> RegisterResult | None:
        """Execute a normalised line, as :meth:`Register.execute` does."""
        if line.split()[:1] == ["count"] and _is_correcting(self._machine()):
            raise RegisterError(_CORRECTING)
        if line.split()[:1] == ["count"] and self._machine().unanswered_top_up is not None:
            raise RegisterError(ANSWER_FIRST)  # A later answer would put the cash into the next shift.
        if line in _VERBS:
            return await (self._close(screen) if _VERBS[line] == CLOSE else self._keeper.open_on_request())
        if self._is_stall and line.startswith("float "):  # Each of a stall's shifts is a night.
            line = line.removesuffix(" then")
        before, result = self._keeper.night.number, await self._register.execute(line, screen)
        match line.split(), result:
            case ["float", *_amount], RegisterReply() as reply:
                return self._after_float(reply, before)
            case ["count", *_amount], RegisterReply() as reply:
                await self._register.cashiers.sign_out_all(screen)
                return await self._after_count(reply)
            case ["sign", "in", *_pin] | ["signin", *_pin], RegisterReply() as reply if self._is_closed:
                return replace(reply, text=f"{reply.text} {night_text(self._keeper.night)}")  # The page asks instead.
            case _:
                return result

    @property
    def _is_closed(self) -> bool:
        return self._keeper.night.is_closed and not self._keeper.night.is_event_over

    async def _close(self, screen: str) -> RegisterReply:
        if (obstacle := closing_obstacle(self._machine())) is not None:
            raise RegisterError(obstacle)
        report = await self._register.end_shift(self._register.cashiers.at(screen), screen)
        reply = await self._keeper.close()
        await self._register.cashiers.sign_out_all(screen)
        self._counted_night = 0
        if isinstance(self._machine().phase, Armed):
            reply = _with_note(reply, _("An unpaid order is still waiting: cancel it if the guest has left."))
        if report is None and (await self._register.drawer.day()).has_moved_cash:
            reply = _with_note(reply, _("Count the drawer to get the Z report."))
        return reply if report is None else _with_report(reply, report)

    def _after_float(self, reply: RegisterReply, night_before: int) -> RegisterReply:
        self._counted_night, night = 0, self._keeper.night
        reply = replace(reply, fields={**reply.fields, "night": night.number})
        return reply if night.number == night_before else _with_note(reply, night_text(night))

    async def _after_count(self, reply: RegisterReply) -> RegisterReply:
        if self._is_stall:
            closed = await self._keeper.close()
            return replace(reply, panel=_closing_panel(reply, closed), followed_by=closed)
        night = self._keeper.night
        if night.is_event_over or night.is_closed:
            return reply
        self._counted_night = night.number
        return _with_note(reply, counted_text(night), separator="\n")


def closing_obstacle(state: TapState) -> str | None:
    """Return why the night cannot close now. An order that nobody has paid for is no reason: it records no money."""
    if _is_correcting(state):
        return _CORRECTING
    if isinstance(state.phase, AwaitingTerminal | ConfirmingCharge):
        return _("a card payment has no result yet: finish it, then close. Nothing was changed")
    if state.partial is not None and not state.partial.order.is_settled:
        return _("an order is partly paid: complete or cancel it, then close. Nothing was changed")
    return None


def _is_correcting(state: TapState) -> bool:
    """A top-up can be corrected only within its own shift and night."""
    return isinstance(state.phase, Armed) and state.phase.basket.corrects is not None


def _with_report(closed: RegisterReply, report: RegisterReply) -> RegisterReply:
    """Programs expect one event in answer to `close`, so the Z report becomes part of it."""
    text, fields = f"{report.text}\n{closed.text}", {**closed.fields, "report": report.fields}
    return replace(closed, text=text, fields=fields, panel=_closing_panel(report, closed), seconds=report.seconds)


def _closing_panel(report: RegisterReply, closed: RegisterReply) -> Panel:
    return replace(report.panel, staff=report.panel.staff or closed.panel.staff)


def _with_note(reply: RegisterReply, note: str, separator: str = " ") -> RegisterReply:
    panel = replace(reply.panel, staff=sentences(reply.panel.staff, note))
    return replace(reply, text=f"{reply.text}{separator}{note}", panel=panel)
