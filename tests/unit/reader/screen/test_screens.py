"""Two screens at one checkout: whose order it is, what became of it, and who sees which reply."""

import itertools
import json

import pytest
import trio
import trio.testing

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.display.panel_parts import Choice
from reader.orders.order_id import nonce_with_id
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.screen.live import LiveScreen
from reader.screen.origin import CONSOLE
from reader.screen.outcomes import Outcome
from reader.screen.page_protocol import OutcomeQuery, PageCommand, PageProtocolError, parse_page_message
from reader.screen.touch_queue import TOUCHES_WAITING_MAX, TouchQueue
from reader.tap import events
from reader.tap.commands import NewOrder
from tests.support.register.checkout import EUR

ANNA, BEN = "0/anna", "1/ben"
FIRST, SECOND = b"1" * 8, b"2" * 8


class Bar:
    def __init__(self, world):
        self.world, self.counter, self.seconds, self._nonces = world, world.counter("Bar A"), 0, itertools.count(1)
        self.live = LiveScreen(lambda: self.counter.machine, lambda: EUR, Abilities, lambda: self.seconds * 1_000_000)

    def show(self, screens):
        for screen in screens:
            self.live.show(screen, {})

    def do(self, screen, event):
        self.live.payments.operator = screen
        self.show(self.counter.happens(event))

    def order(self, screen, order_id, amount_minor, amends=b""):
        nonce = nonce_with_id(bytes([next(self._nonces)]) * 16, order_id)
        self.do(screen, events.Arm(NewOrder(Operation.SALE, amount_minor).to_basket(nonce, 0), amends))

    def tap(self, balance_minor):
        self.show(self.counter.hold(self.world.chip(balance_minor)))


@pytest.fixture
def bar(world):
    return Bar(world)


@pytest.mark.parametrize("ending", [events.Cancel(), events.OrderTimedOut(), events.InvalidCommand("unknown")])
def test_order_that_ends_without_a_payment_is_unpaid(bar, ending):
    bar.order(ANNA, FIRST, 650)
    assert bar.live.outcome(FIRST) is Outcome.OPEN
    bar.do(ANNA, ending)
    assert bar.live.outcome(FIRST) is Outcome.UNPAID


def test_declined_order_stays_open_until_it_is_paid(bar):
    bar.order(ANNA, FIRST, 650)
    bar.tap(100)
    assert bar.live.outcome(FIRST) is Outcome.OPEN
    bar.do(ANNA, Pay(PaymentMethod.CASH))
    bar.order(BEN, SECOND, 300)
    bar.tap(1000)
    assert [bar.live.outcome(order_id) for order_id in (FIRST, SECOND)] == [Outcome.PAID] * 2


def test_order_whose_torn_tap_may_have_charged_a_wristband_is_not_unpaid(bar):
    chip = bar.world.chip(1000)
    bar.order(ANNA, FIRST, 650)
    bar.show(bar.counter.hold(chip, away_after_write=True))
    assert bar.live.outcome(FIRST) is Outcome.OPEN
    bar.order(CONSOLE, SECOND, 300)
    assert bar.live.outcome(FIRST) is Outcome.UNRESOLVED
    bar.show(bar.counter.hold(chip))
    assert bar.live.outcome(FIRST) is Outcome.PAID


@pytest.mark.parametrize(("is_declined", "outcome"), [(False, Outcome.PAID), (True, Outcome.UNPAID)])
def test_earlier_torn_tap_pays_an_identical_order_only_while_that_is_armed(bar, is_declined, outcome):
    chip = bar.world.chip(1000)
    bar.order(ANNA, FIRST, 650)
    bar.show(bar.counter.hold(chip, away_after_write=True))
    bar.order(CONSOLE, SECOND, 650)
    if is_declined:
        bar.tap(100)
    bar.show(bar.counter.hold(chip))
    assert (bar.live.outcome(FIRST), bar.live.outcome(SECOND)) == (Outcome.PAID, outcome)


def test_resumed_order_keeps_its_id_and_gets_a_new_tap_id(bar):
    tap_ids = set()
    for _ in range(2):
        bar.order(ANNA, FIRST, 650)
        assert bar.live.current(ANNA).checkout.open_order == FIRST
        tap_ids.add(bar.counter.machine.tap_id)
        bar.do(ANNA, events.Cancel())
    assert len(tap_ids) == 2


def test_amendment_replaces_its_order_without_a_warning(bar):
    bar.order(ANNA, FIRST, 650)
    bar.order(ANNA, SECOND, 850, amends=FIRST)
    panel = bar.live.current(ANNA).panel
    assert (panel.amount, panel.staff, bar.live.outcome(SECOND)) == ("EUR 8.50", "", Outcome.OPEN)


@pytest.mark.parametrize("meanwhile", ["tap", "cash", "part", "cancel", "another order"])
def test_amendment_is_not_armed_once_its_order_has_moved_on(bar, meanwhile):
    bar.order(ANNA, FIRST, 650)
    {
        "tap": lambda: bar.tap(1000),
        "cash": lambda: bar.do(ANNA, Pay(PaymentMethod.CASH)),
        "part": lambda: bar.do(ANNA, Pay(PaymentMethod.CASH, 500)),
        "cancel": lambda: bar.do(ANNA, events.Cancel()),
        "another order": lambda: bar.order(BEN, b"3" * 8, 650),
    }[meanwhile]()
    before = bar.counter.machine
    bar.order(ANNA, SECOND, 850, amends=FIRST)
    assert bar.counter.machine == before and bar.live.outcome(SECOND) is Outcome.UNPAID


def test_change_stays_until_the_same_screen_takes_another_payment(bar):
    bar.order(ANNA, FIRST, 850)
    bar.do(ANNA, Pay(PaymentMethod.CASH, 5000))
    bar.order(BEN, SECOND, 300)
    bar.do(BEN, Pay(PaymentMethod.CASH, 500))
    bar.seconds += 3600
    assert [bar.live.current(screen).checkout.change_minor for screen in (ANNA, BEN)] == [4150, 200]
    bar.order(ANNA, b"3" * 8, 300)
    bar.tap(1000)
    assert [bar.live.current(screen).checkout.change_minor for screen in (ANNA, BEN)] == [0, 200]


def test_order_and_last_sale_belong_to_the_screen_that_entered_them(bar):
    bar.order(ANNA, FIRST, 850)
    assert [bar.live.current(screen).checkout.is_own for screen in (ANNA, BEN)] == [True, False]
    bar.tap(1000)
    bar.seconds += 10
    assert all(bar.live.current(screen).checkout.is_own for screen in (ANNA, BEN))
    assert [Choice.VOID in bar.live.current(screen).panel.choices for screen in (ANNA, BEN)] == [True, False]


def test_reply_reaches_one_screen_and_leaves_the_amount_due(bar):
    bar.order(ANNA, FIRST, 850)
    before = bar.live.current(BEN)
    bar.live.show_rejection("nobody has this PIN", ANNA)
    shown = bar.live.current(ANNA)
    assert (shown.panel.staff, shown.panel.amount) == ("Nobody has this PIN.", "EUR 8.50")
    assert shown.checkout.cash_due_minor == 850
    assert bar.live.current(BEN) == before and bar.live.number_at(BEN) == before.number != shown.number


async def test_second_of_two_simultaneous_orders_is_missed(bar, nursery):
    async def handle(command, origin):
        bar.order(origin.screen, origin.order_id, 650)

    touches, responses = TouchQueue(bar.live), []
    touches.put(PageCommand(0, "sale 6.50", FIRST), ANNA, responses.append)
    touches.put(PageCommand(0, "sale 6.50", SECOND), BEN, responses.append)
    touches.put(OutcomeQuery((FIRST, SECOND)), BEN, responses.append)
    nursery.start_soon(touches.run, handle)
    await trio.testing.wait_all_tasks_blocked()
    outcomes = {FIRST.hex(): "open", SECOND.hex(): "unpaid"}
    assert list(map(json.loads, responses)) == [{"missed": 0}, {"outcomes": outcomes}]


async def test_page_learns_that_a_full_queue_rejected_its_order(bar, nursery):
    async def handle(command, origin):
        assert command == "report"

    touches, responses = TouchQueue(bar.live), []
    for _ in range(TOUCHES_WAITING_MAX):
        touches.put(PageCommand(0, "report"), BEN, responses.append)
    touches.put(PageCommand(0, "sale 6.50", FIRST), ANNA, responses.append)
    touches.put(OutcomeQuery((FIRST,)), ANNA, responses.append)
    nursery.start_soon(touches.run, handle)
    await trio.testing.wait_all_tasks_blocked()
    assert list(map(json.loads, responses)) == [{"outcomes": {FIRST.hex(): "unpaid"}}]
    assert "busy" in bar.live.current(ANNA).panel.staff


def test_order_ids_are_parsed_strictly():
    first, second = FIRST.hex(), SECOND.hex()
    assert parse_page_message(f"new 7 {second}+{first} sale 1") == PageCommand(7, "sale 1", SECOND, FIRST)
    assert parse_page_message(f"ask {first} {second}") == OutcomeQuery((FIRST, SECOND))
    for ids in ("", "zz" * 8, first * 2, f"{first}+", f"{first}+{first}+{first}", f"{first}\n"):
        for text in (f"new 7 {ids} sale 1", f"ask {ids}"):
            with pytest.raises(PageProtocolError):
                parse_page_message(text)
