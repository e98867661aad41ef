"""What a payment panel lists adds up to the amount that it shows."""

import random
from collections import Counter
from copy import replace

from mesh.core.kinds import Operation, Role
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.sale import DiscountReason
from reader.display.breakdown import break_down
from reader.display.panels import steady_panel
from reader.display.prompts import RECONNECT
from reader.orders.intent import Basket, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.pricing import PricedOrder
from reader.payments.abilities import ALL_ABILITIES
from reader.screen.command_parser import parse_command
from reader.tap import events
from tests.support.register.checkout import EUR, World
from tests.support.register.orders import CASH

GIN = Product(1, "Gin", "", 903, None, staff_minor=451)
CUP, AMOUNT = Product(2, "Cup", "", 200, None), Product(0, "", "", 0, None)
STEPS = ("part 1.01", "cash 2", "card", "charged", "not charged", "wristband", "tap", "poor", "cash", "void")
SPLIT_AND_REFUNDED = ("part 1.01", "tap", "cash", "void", "tap", "cash", "tap")


def enter(bar, priced, increment=1):
    order = CheckoutOrder(bytes(range(16)), priced.to_order(0), summary=priced.summary, cash_increment=increment)
    bar.happens(events.Arm(next_basket(order)))


def listed(bar):
    panel = steady_panel(bar.machine, EUR, ALL_ABILITIES)
    return panel, {label: round(100 * float(amount)) for label, amount in panel.breakdown}


def random_order(rng):
    def some(product):
        return ((product, rng.randint(1, 4)),) if rng.random() < 0.6 else ()

    return PricedOrder(
        bytes(32),
        ((GIN, rng.randint(1, 3)),),
        some(CUP),
        some(replace(CUP, price_minor=rng.choice((200, 900)))),
        reason=rng.choice(list(DiscountReason)),
        tip_minor=rng.choice((0, 1, 325)),
        amounts=some(replace(AMOUNT, price_minor=rng.randint(1, 700))),
    )


def test_every_part_of_an_order_is_named(bar):
    parts = ((GIN, 2),), ((CUP, 2),), ((CUP, 1),)
    amounts = ((replace(AMOUNT, price_minor=150), 1),)
    enter(bar, PricedOrder(bytes(32), *parts, reason=DiscountReason.STAFF, tip_minor=500, amounts=amounts))
    bar.happens(parse_command("cash 2", EUR))
    bar.happens(parse_command("part 10", EUR))
    panel, lines = listed(bar)
    assert panel.amount == "EUR 10.00"
    assert lines == {
        "Items": 1806,
        "Amount": 150,
        "Deposit": 400,
        "Deposit back": -200,
        "Tip": 500,
        "Discount": -904,
        "Paid": -200,
        "Later": -552,
    }


def test_the_lines_add_up_to_the_amount_at_every_step():
    rng, world, seen = random.Random(69), World(), Counter()
    for number in range(100):
        bar, priced, chip = world.counter(f"bar {number}", Role.READER, Role.TILL), random_order(rng), world.chip(9000)
        enter(bar, priced, rng.choice((1, 5)))
        for step in rng.choice([rng.choices(STEPS, k=6), SPLIT_AND_REFUNDED]):
            panel, lines = listed(bar)
            if lines:
                assert sum(lines.values()) == EUR.parse(panel.amount), panel
            if "cancel" in panel.choices or "charged" in panel.choices:
                assert abs(lines.get("Tip", 0)) == priced.tip_minor or not lines, panel
                assert lines or not priced.tip_minor or not panel.amount, panel
            seen.update([*lines, panel.title] if lines else ())
            if step in {"tap", "poor"}:
                bar.hold(chip if step == "tap" else world.chip(1))
            elif step == "void":
                bar.void_last()
            else:
                bar.happens(parse_command(step, EUR))
    labels = {"Items", "Amount", "Deposit", "Deposit back", "Tip", "Discount", "Paid", "Refunded", "Later"}
    assert labels | {"TO PAY", "STILL TO PAY", "NOT PAID", "BY CARD", "REFUND"} <= seen.keys()


def test_rounded_cash_is_listed_as_it_changed_hands():
    priced = PricedOrder(bytes(32), ((GIN, 1),), tip_minor=100)
    order = CheckoutOrder(bytes(16), priced.to_order(0)).with_payment(OrderPayment(CASH, 503, rounding_minor=2))
    assert break_down(next_basket(order)) == [("Items", 903), ("Tip", 100), ("Rounding", 2), ("Paid", -505)]


def test_items_alone_need_no_list(bar):
    enter(bar, PricedOrder(bytes(32), ((GIN, 2),)))
    panel, lines = listed(bar)
    assert (panel.staff, lines) == ("2 Gin", {})


def test_a_declined_top_up_names_no_button_that_it_lacks(world):
    till = world.counter("till", Role.TILL)
    till.happens(events.Arm(Basket(Operation.TOP_UP, 2000, bytes(16))))
    for line in ("card", "not charged"):
        till.happens(parse_command(line, EUR))
    panel = steady_panel(till.machine, EUR, replace(ALL_ABILITIES, has_antenna=False, is_antenna_lost=True))
    assert (panel.staff, "wristband" in panel.choices) == (RECONNECT, False)
