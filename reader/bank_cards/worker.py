"""Has cards charged while the counter waits: by the card terminal, or by staff who type the amount into one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from mesh.core.currency import Currency
from mesh.shell.net.network import Endpoint
from reader.bank_cards.terminal import CardTerminal, TerminalOutcome, TerminalResponse
from reader.tap.commands import BankCardResult, Command
from reader.tap.events import CardCharged, CardNotCharged, CardResultUnknown, RequestCardPayment

BY_HAND: Final = "by hand"
"""Instead of an address: this till has a card terminal that no cable or network joins to it."""
STILL_BUSY: Final = "the terminal is still busy with the card before"


class CardTerminalWorker:
    """Carries out :class:`reader.tap.events.RequestCardPayment`."""

    def __init__(
        self, where: Endpoint | None, currency: Callable[[], Currency], orders: trio.MemorySendChannel[Command]
    ) -> None:
        """`where` the terminal is; None: staff type the amount into it."""
        self._terminal = None if where is None else CardTerminal(where)
        self._currency, self._commands = currency, orders
        self._send, self._requests = trio.open_memory_channel[RequestCardPayment](1)
        self._is_busy = False

    def submit(self, asked: RequestCardPayment) -> None:
        """Begin; what the terminal says goes to the counter as a command."""
        self._send.send_nowait(asked)

    async def run(self) -> None:
        """Until cancelled. What is under way then is asked of staff at the next start."""
        async with trio.open_nursery() as nursery:
            async for asked in self._requests:
                nursery.start_soon(self._handle, asked)

    async def _handle(self, asked: RequestCardPayment) -> None:
        """One at a time. Staff may stop waiting for a request that the terminal is still busy with: behind that one no
        other waits for its turn, or a card would be charged that nobody thinks of any more."""
        if self._is_busy:
            await self._commands.send(BankCardResult(CardNotCharged(STILL_BUSY), asked.request))
            return
        self._is_busy = True
        try:
            said = await self._charge(asked)
        finally:
            self._is_busy = False
        await self._commands.send(BankCardResult(said, asked.request))

    async def _charge(self, asked: RequestCardPayment) -> CardCharged | CardNotCharged | CardResultUnknown:
        if self._terminal is None:
            return CardResultUnknown()
        answer = await self._terminal.charge(
            abs(asked.amount_minor), self._currency(), gives_back=asked.amount_minor < 0
        )
        match answer:
            case TerminalResponse(TerminalOutcome.PAID, reference=reference):
                return CardCharged(reference)
            case TerminalResponse(TerminalOutcome.DECLINED, reason=why):
                return CardNotCharged(why)
            case _:
                return CardResultUnknown()
