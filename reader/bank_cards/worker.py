"""Background task that runs bank card payments for the checkout."""

from collections.abc import Callable
from functools import partial
from typing import Final

import trio

from mesh.messages import _
from mesh.payments.formats.currency import Currency
from mesh.shell.net.network import Endpoint
from reader.bank_cards.outcome import TerminalOutcome, TerminalResponse
from reader.bank_cards.terminal import CardTerminal, OnUnclear
from reader.tap.commands import BankCardResult, Command
from reader.tap.events import CardCharged, CardNotCharged, CardResultUnknown, RequestCardPayment, TerminalResult

STILL_BUSY: Final = _("the terminal is still busy with the previous card")


class CardTerminalWorker:
    """Executes `RequestCardPayment` effects. Without an `address`, every result is left for staff to confirm."""

    def __init__(
        self, address: Endpoint | None, currency: Callable[[], Currency], commands: trio.MemorySendChannel[Command]
    ) -> None:
        self._terminal = None if address is None else CardTerminal(address)
        self._currency, self._commands = currency, commands
        self._send, self._requests = trio.open_memory_channel[RequestCardPayment](1)
        self._unanswered = set[int]()
        """The request to which the terminal has not responded at all, if any."""
        self._exchange = trio.CancelScope()

    def submit(self, payment: RequestCardPayment) -> None:
        """Start a payment. The checkout receives `BankCardResult` commands, of which at most the last is definite."""
        self._send.send_nowait(payment)

    async def run(self) -> None:
        """Run until cancelled. Staff are asked to resolve an interrupted payment at the next start."""
        async with trio.open_nursery() as nursery:
            async for payment in self._requests:
                nursery.start_soon(self._handle, payment)

    async def _handle(self, payment: RequestCardPayment) -> None:
        # Staff can abandon a request that the terminal is still processing. Reject later requests rather than queue
        # them, or a card could be charged for an order that staff have also abandoned.
        if self._unanswered:
            await self._commands.send(BankCardResult(CardNotCharged(STILL_BUSY), payment.request))
            return
        # The last request may still await a final response after an unclear one, but staff have resolved it by now.
        self._exchange.cancel()
        self._unanswered.add(payment.request)
        result: TerminalResult = CardResultUnknown()
        with trio.CancelScope() as self._exchange:
            result = await self._charge(payment, partial(self._report, payment, CardResultUnknown(has_responded=True)))
        await self._report(payment, result)

    async def _report(self, payment: RequestCardPayment, result: TerminalResult) -> None:
        self._unanswered.discard(payment.request)
        await self._commands.send(BankCardResult(result, payment.request))

    async def _charge(self, payment: RequestCardPayment, on_unclear: OnUnclear) -> TerminalResult:
        if self._terminal is None:
            return CardResultUnknown(is_manual=True)
        response = await self._terminal.charge(
            abs(payment.amount_minor), self._currency(), is_refund=payment.amount_minor < 0, on_unclear=on_unclear
        )
        match response:
            case TerminalResponse(TerminalOutcome.PAID, reference=reference):
                return CardCharged(reference)
            case TerminalResponse(TerminalOutcome.DECLINED, reason=reason):
                return CardNotCharged(reason)
            case _:
                return CardResultUnknown()
