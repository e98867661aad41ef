"""The contract that every payment handler must meet. A new method is covered as soon as it is in the table."""

import pytest

from mesh.messages import Message
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from reader.display.panels import steady_panel
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.table import HANDLERS, HANDLERS_BY_COMMAND, offered_payments
from reader.screen.command_parser import parse_command
from reader.tap.events import CardCharged
from reader.tap.phases import AwaitingTerminal
from tests.support.register.checkout import EUR, Counter
from tests.support.register.orders import order, tenders

OFFERED = offered_payments(Abilities())


@pytest.mark.parametrize("method", PAYMENT_METHODS)
def test_every_method_has_a_handler_with_translatable_texts(method: PaymentMethod) -> None:
    handler = HANDLERS[method]
    assert handler.manner and "{amount}" in handler.amount_text
    assert all(isinstance(text, Message) for text in (handler.label, handler.amount_text, handler.refund_notice.staff))


@pytest.mark.parametrize("command", HANDLERS_BY_COMMAND)
def test_command_and_help_example_select_their_method(command: str) -> None:
    handler = HANDLERS_BY_COMMAND[command]
    for line in (command, handler.example or command):
        parsed = parse_command(line, EUR)
        assert isinstance(parsed, Pay) and parsed.method is handler.method


@pytest.mark.parametrize("command", OFFERED)
def test_offered_method_pays_an_order_and_takes_its_refund(command: str, bar: Counter) -> None:
    method = HANDLERS_BY_COMMAND[command].method
    for begin in (lambda: order(bar, 650), bar.void_last):
        begin()
        assert command in steady_panel(bar.machine, EUR, Abilities(has_antenna=False)).choices
        bar.happens(Pay(method))
        if isinstance(bar.machine.phase, AwaitingTerminal):
            bar.happens(CardCharged())
    assert tenders(bar) == [[(method, 650)], [(method, -650)]]
