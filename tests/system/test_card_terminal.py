"""A till and the simulated card terminal, two programs on one machine: the money is taken once, or staff is asked."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest
import trio

from mesh.core.currency import currency_of
from mesh.shell.net.network import Endpoint
from reader.bank_cards import terminal as card_terminal
from reader.bank_cards.terminal import CardTerminal, TerminalOutcome, TerminalResponse
from tests.programs import Program

EUR = currency_of("EUR")


class Terminal(Program):
    """The simulator on a port of its own."""

    def __init__(self) -> None:
        super().__init__("reader.simulated_terminal:simulated_terminal", "--port", "0", "--json")
        self.address = Endpoint("127.0.0.1", self.until("listening")["port"])

    def does(self, behaviour: str) -> None:
        self.type(behaviour)
        assert self.until("does")["behaviour"] == behaviour

    def taken(self) -> list[int]:
        """Cents, as the terminal counts them."""
        self.type("taken")
        amounts: list[int] = self.until("taken")["amounts_minor"]
        return amounts


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    with Terminal() as started:
        yield started


async def take(terminal: Terminal, amount_minor: int = 650, *, is_refund: bool = False) -> TerminalResponse:
    return await CardTerminal(terminal.address).charge(amount_minor, EUR, is_refund=is_refund)


async def test_card_pays_and_gets_money_back(terminal: Terminal) -> None:
    assert await take(terminal) == TerminalResponse(TerminalOutcome.PAID, b"************1234 123456")
    assert (await take(terminal, 200, is_refund=True)).outcome is TerminalOutcome.PAID
    assert terminal.taken() == [650, -200]


async def test_card_that_is_refused_is_not_charged(terminal: Terminal) -> None:
    terminal.does("declines")
    assert await take(terminal) == TerminalResponse(TerminalOutcome.DECLINED, reason="the card was refused")
    assert terminal.taken() == []


async def test_guest_who_takes_long_pays(terminal: Terminal) -> None:
    terminal.does("late 0.7")
    assert (await take(terminal)).outcome is TerminalOutcome.PAID
    assert terminal.taken() == [650]


async def test_terminal_that_takes_the_money_and_hangs_up_is_asked_once(terminal: Terminal) -> None:
    terminal.does("drops")
    answer = await take(terminal)
    assert answer.outcome is TerminalOutcome.UNKNOWN and answer.reason.endswith("what does the terminal show?")
    assert terminal.taken() == [650]


async def test_answer_that_nobody_can_read_leaves_the_payment_unknown(terminal: Terminal) -> None:
    terminal.does("garbage")
    assert (await take(terminal)).outcome is TerminalOutcome.UNKNOWN


async def test_silent_terminal_leaves_the_payment_unknown(terminal: Terminal, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(card_terminal, "CARD_TERMINAL_ANSWER_S_MAX", 0.1)
    terminal.does("silent")
    assert (await take(terminal)).outcome is TerminalOutcome.UNKNOWN
    assert terminal.until("asked")["amount_minor"] == 650


async def test_terminal_that_loses_its_power_after_it_was_asked_leaves_the_payment_unknown(terminal: Terminal) -> None:
    terminal.does("silent")
    answers = []

    async def pay() -> None:
        answers.append(await take(terminal))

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
            reason=f"the card terminal at {address} does not answer: is it on, and on this network?",
        )


@pytest.mark.parametrize(("code", "why"), [("JPY", "two decimals"), ("KWD", "two decimals"), ("QQQ", "do not know")])
async def test_currency_that_would_come_out_wrong_is_never_asked_for(terminal: Terminal, code: str, why: str) -> None:
    answer = await CardTerminal(terminal.address).charge(650, currency_of(code))
    assert answer.outcome is TerminalOutcome.DECLINED and why in answer.reason
    assert terminal.taken() == []


async def test_till_with_an_impossible_number_asks_for_nothing(terminal: Terminal) -> None:
    assert (await CardTerminal(terminal.address, till=100).charge(650, EUR)).outcome is TerminalOutcome.DECLINED
    assert terminal.taken() == []
