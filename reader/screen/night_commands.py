"""The commands `open` and `close`, and what `float` and `count` mean for the night."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final, Protocol

from mesh.messages import _, sentences
from mesh.payments.device.closing import ReaderNight
from reader.display.night_text import CLOSE, OPEN, counted_text, night_status, night_text
from reader.display.panel_parts import NightStatus
from reader.register.commands import Register, RegisterResult
from reader.register.drawer import RegisterError
from reader.register.reply import RegisterReply
from reader.tap.machine import TapState
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge

_VERBS: Final = {f"{verb}{noun}": verb for verb in (OPEN, CLOSE) for noun in ("", " night", " the night")}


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
        if _VERBS.get(line) == CLOSE or line.split()[:1] == ["count"]:
            self._refuse_during_correction()
        if line in _VERBS:
            return await (self._close(screen) if _VERBS[line] == CLOSE else self._keeper.open_on_request())
        before, result = self._keeper.night.number, await self._register.execute(line, screen)
        match line.split(), result:
            case ["float", *_amount], RegisterReply() as reply:
                return self._after_float(reply, before)
            case ["count", *_amount], RegisterReply() as reply:
                await self._register.cashiers.sign_out_all(screen)
                return await self._after_count(reply)
            case _:
                return result

    def _refuse_during_correction(self) -> None:
        """A top-up can be corrected only within its own shift and night."""
        if isinstance(phase := self._machine().phase, Armed) and phase.basket.corrects is not None:
            raise RegisterError(_("finish or cancel the top-up correction first. Nothing was changed"))

    async def _close(self, screen: str) -> RegisterReply:
        """An order that nobody has paid for stays, because a close only covers recorded money."""
        state = self._machine()
        if isinstance(state.phase, AwaitingTerminal | ConfirmingCharge):
            raise RegisterError(_("a card payment has no result yet: finish it, then close. Nothing was changed"))
        if state.partial is not None and not state.partial.order.is_settled:
            raise RegisterError(_("an order is partly paid: complete or cancel it, then close. Nothing was changed"))
        reply = await self._keeper.close()
        await self._register.cashiers.sign_out_all(screen)
        self._counted_night = 0
        if isinstance(self._machine().phase, Armed):
            return _with_note(reply, _("An unpaid order is still waiting: cancel it if the guest has left."))
        return reply

    def _after_float(self, reply: RegisterReply, night_before: int) -> RegisterReply:
        self._counted_night, night = 0, self._keeper.night
        reply = replace(reply, fields={**reply.fields, "night": night.number})
        return reply if night.number == night_before else _with_note(reply, night_text(night))

    async def _after_count(self, reply: RegisterReply) -> RegisterReply:
        if self._is_stall:
            closed = await self._keeper.close()
            panel = replace(reply.panel, staff=reply.panel.staff or closed.panel.staff)
            return replace(reply, panel=panel, followed_by=closed)
        night = self._keeper.night
        if night.is_event_over or night.is_closed:
            return reply
        self._counted_night = night.number
        return _with_note(reply, counted_text(night), separator="\n")


def _with_note(reply: RegisterReply, note: str, separator: str = " ") -> RegisterReply:
    panel = replace(reply.panel, staff=sentences(reply.panel.staff, note))
    return replace(reply, text=f"{reply.text}{separator}{note}", panel=panel)
