"""Has cards charged while the counter waits: by the card terminal, or by staff who type the amount into one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from mesh.core.currency import Currency
from mesh.shell.net.network import Endpoint
from reader.bank_cards.terminal import Answer, CardTerminal, Outcome
from reader.tap.commands import CardSaid, Command
from reader.tap.events import AskTerminal, CardCharged, CardNotCharged, CardUnknown

BY_HAND: Final = "by hand"
"""Instead of an address: this till has a card terminal that no cable or network joins to it."""
STILL_BUSY: Final = "the terminal is still busy with the card before"


class CardDesk:
    """Carries out :class:`reader.tap.events.AskTerminal`."""

    def __init__(
        self, where: Endpoint | None, currency: Callable[[], Currency], orders: trio.MemorySendChannel[Command]
    ) -> None:
        """`where` the terminal is; None: staff type the amount into it."""
        self._terminal = None if where is None else CardTerminal(where)
        self._currency, self._orders = currency, orders
        self._send, self._asked = trio.open_memory_channel[AskTerminal](1)
        self._is_busy = False

    def ask(self, asked: AskTerminal) -> None:
        """Begin; what the terminal says goes to the counter as a command."""
        self._send.send_nowait(asked)

    async def run(self) -> None:
        """Until cancelled. What is under way then is asked of staff at the next start."""
        async with trio.open_nursery() as nursery:
            async for asked in self._asked:
                nursery.start_soon(self._answer, asked)

    async def _answer(self, asked: AskTerminal) -> None:
        """One at a time. Staff may stop waiting for a request that the terminal is still busy with: behind that one no
        other waits for its turn, or a card would be charged that nobody thinks of any more."""
        if self._is_busy:
            await self._orders.send(CardSaid(CardNotCharged(STILL_BUSY), asked.request))
            return
        self._is_busy = True
        try:
            said = await self._take(asked)
        finally:
            self._is_busy = False
        await self._orders.send(CardSaid(said, asked.request))

    async def _take(self, asked: AskTerminal) -> CardCharged | CardNotCharged | CardUnknown:
        if self._terminal is None:
            return CardUnknown()
        answer = await self._terminal.take(abs(asked.amount_minor), self._currency(), gives_back=asked.amount_minor < 0)
        match answer:
            case Answer(Outcome.PAID, reference=reference):
                return CardCharged(reference)
            case Answer(Outcome.DECLINED, why=why):
                return CardNotCharged(why)
            case _:
                return CardUnknown()
