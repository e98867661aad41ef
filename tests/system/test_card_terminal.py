"""The card terminal client against the simulator: a card is charged once, or the outcome is reported as unknown."""

import socket
from collections.abc import Iterator

import pytest
import trio

from mesh.payments.formats.currency import currency_of
from mesh.shell.net.network import Endpoint
from reader.bank_cards import terminal as card_terminal
from reader.bank_cards.outcome import TerminalOutcome, TerminalResponse
from reader.bank_cards.terminal import CardTerminal
from reader.bank_cards.worker import CardTerminalWorker
from reader.tap.commands import BankCardResult, Command
from reader.tap.events import CardCharged, CardResultUnknown, RequestCardPayment
from tests.support.hardware.card_terminal import Terminal

EUR = currency_of("EUR")


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with Terminal() as started:
        yield started


async def charge(terminal: Terminal, amount_minor: int = 650, *, is_refund: bool = False) -> TerminalResponse:
    return await CardTerminal(terminal.address).charge(amount_minor, EUR, is_refund=is_refund)


async def test_card_payment_and_refund(terminal: Terminal) -> None:
    assert await charge(terminal) == TerminalResponse(TerminalOutcome.PAID, b"************1234 123456")
    assert (await charge(terminal, 200, is_refund=True)).outcome is TerminalOutcome.PAID
    assert terminal.taken() == [650, -200]


async def test_card_that_is_refused_is_not_charged(terminal: Terminal) -> None:
    terminal.set_behaviour("declines")
    assert await charge(terminal) == TerminalResponse(TerminalOutcome.DECLINED, reason="the card was declined")
    assert terminal.taken() == []


async def test_guest_who_takes_long_pays(terminal: Terminal) -> None:
    terminal.set_behaviour("late 0.7")
    assert (await charge(terminal)).outcome is TerminalOutcome.PAID
    assert terminal.taken() == [650]


async def test_terminal_that_takes_the_money_and_hangs_up_is_asked_once(terminal: Terminal) -> None:
    terminal.set_behaviour("drops")
    response = await charge(terminal)
    assert response.outcome is TerminalOutcome.UNKNOWN and response.reason.endswith("what does the terminal show?")
    assert terminal.taken() == [650]


@pytest.mark.full
async def test_next_payment_does_not_wait_for_a_final_response_that_never_comes(terminal: Terminal) -> None:
    send, results = trio.open_memory_channel[Command](0)
    worker = CardTerminalWorker(terminal.address, lambda: EUR, send)
    unclear = CardResultUnknown(has_responded=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.run)
        terminal.set_behaviour("no-numbers")
        worker.submit(RequestCardPayment(650, 1))
        assert await results.receive() == BankCardResult(unclear, 1)
        terminal.set_behaviour("at-once 10 pays")
        worker.submit(RequestCardPayment(-200, 2))
        async for result in results:
            if result not in {BankCardResult(CardResultUnknown(), 1), BankCardResult(unclear, 2)}:
                break
        assert result == BankCardResult(CardCharged(b"************1234 123456"), 2)
        nursery.cancel_scope.cancel()
    assert terminal.taken() == [650, -200]


async def test_malformed_response_leaves_the_payment_unknown(terminal: Terminal) -> None:
    terminal.set_behaviour("garbage")
    assert (await charge(terminal)).outcome is TerminalOutcome.UNKNOWN


async def test_silent_terminal_leaves_the_payment_unknown(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(card_terminal, "CARD_TERMINAL_ANSWER_S_MAX", 0.1)
    terminal.set_behaviour("silent")
    assert (await charge(terminal)).outcome is TerminalOutcome.UNKNOWN
    assert terminal.until("asked")["amount_minor"] == 650


async def test_terminal_that_loses_its_power_after_it_was_asked_leaves_the_payment_unknown(terminal: Terminal) -> None:
    terminal.set_behaviour("silent")
    answers = []

    async def pay() -> None:
        answers.append(await charge(terminal))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(pay)
        await trio.to_thread.run_sync(terminal.until, "asked")
        terminal.process.kill()
    assert answers[0].outcome is TerminalOutcome.UNKNOWN


async def test_terminal_that_is_off_charged_nobody() -> None:
    with socket.socket() as nobody_listens:
        nobody_listens.bind(("127.0.0.1", 0))
        address = Endpoint(*nobody_listens.getsockname())
        assert await CardTerminal(address).charge(650, EUR) == TerminalResponse(
            TerminalOutcome.DECLINED,
            reason=f"the card terminal at {address} is not responding: check its power and network",
        )


@pytest.mark.parametrize(("code", "why"), [("JPY", "two decimals"), ("KWD", "two decimals"), ("QQQ", "do not support")])
async def test_unsupported_currency_is_declined_without_a_request(terminal: Terminal, code: str, why: str) -> None:
    response = await CardTerminal(terminal.address).charge(650, currency_of(code))
    assert response.outcome is TerminalOutcome.DECLINED and why in response.reason
    assert terminal.taken() == []


async def test_invalid_amount_is_declined_without_a_request(terminal: Terminal) -> None:
    assert (await charge(terminal, 0)).outcome is TerminalOutcome.DECLINED
    assert terminal.taken() == []
