"""The card terminal worker runs one request at a time and never queues another."""

import trio
import trio.testing

from mesh.payments.formats.currency import Currency
from mesh.shell.net.network import Endpoint
from reader.bank_cards.outcome import TerminalOutcome, TerminalResponse
from reader.bank_cards.worker import STILL_BUSY, CardTerminalWorker
from reader.tap.commands import BankCardResult, Command
from reader.tap.events import CardCharged, CardNotCharged, RequestCardPayment


class _Slow:
    """A terminal that responds only once `done` is set."""

    def __init__(self) -> None:
        self.amounts: list[int] = []
        self.done = trio.Event()

    async def charge(self, amount_minor: int, currency: Currency, *, is_refund: bool, on_unclear) -> TerminalResponse:
        self.amounts.append(amount_minor)
        await self.done.wait()
        return TerminalResponse(TerminalOutcome.PAID, b"1")


async def test_request_that_comes_while_the_terminal_is_busy_charges_nothing(autojump_clock):
    send, results = trio.open_memory_channel[Command](8)
    worker, terminal = CardTerminalWorker(Endpoint("127.0.0.1", 1), lambda: Currency("EUR", 2), send), _Slow()
    worker._terminal = terminal  # type: ignore[assignment]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.run)
        for request in (1, 2, 3, 4):
            worker.submit(RequestCardPayment(100 * request, request))
            await trio.testing.wait_all_tasks_blocked()
        assert [await results.receive() for _ in range(3)] == [
            BankCardResult(CardNotCharged(STILL_BUSY), request) for request in (2, 3, 4)
        ]
        terminal.done.set()
        assert await results.receive() == BankCardResult(CardCharged(b"1"), 1) and terminal.amounts == [100]
        worker.submit(RequestCardPayment(500, 5))
        assert await results.receive() == BankCardResult(CardCharged(b"1"), 5)
        nursery.cancel_scope.cancel()
