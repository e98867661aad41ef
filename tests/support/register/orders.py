"""Enters orders and refunds at a checkout, and reads back their payments."""

from copy import replace

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine
from reader.display.lines import format_line
from reader.display.panel_parts import Panel
from reader.display.panels import transient_panel
from reader.orders.intent import next_basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.refunds import plan_refund
from reader.tap import events
from tests.support.register.checkout import EUR, Counter

CASH, CARD, WRISTBAND = PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.WRISTBAND


def tenders(bar: Counter) -> list[list[tuple[PaymentMethod, int]]]:
    """Return the (method, amount) payments of each sale, after checking that they cover its lines."""
    for sale in bar.sales:
        assert sum(item.gross_minor for item in sale.order.lines) == sum(item.amount_minor for item in sale.tenders)
    return [[(item.kind, item.amount_minor) for item in sale.tenders] for sale in bar.sales]


def settled(screens: list[events.Screen]) -> list[events.OrderSettled]:
    return [screen for screen in screens if isinstance(screen, events.OrderSettled)]


def order(bar: Counter, *amounts: int) -> list[events.Screen]:
    """Enter an order with these line amounts. A negative amount is a returned cup."""
    bar.world.tap_ids += 1
    kinds = [LineKind.GOODS if amount >= 0 else LineKind.CUP_BACK for amount in amounts]
    lines = [OrderLine(kind, 1, 1, item, 0, 0, 2000, item, item) for kind, item in zip(kinds, amounts, strict=True)]
    checkout = CheckoutOrder(
        bar.world.tap_ids.to_bytes(16, "big"), Order(bytes(32), 0, 0, 0, tuple(lines)), summary="a beer"
    )
    return bar.happens(events.Arm(next_basket(checkout)))


def line(kind: LineKind, amount_minor: int) -> OrderLine:
    return OrderLine(kind, 1, -1 if amount_minor < 0 else 1, abs(amount_minor), 0, 0, None, amount_minor, None)


BEER, FRIES, TIP = line(LineKind.GOODS, 500), line(LineKind.GOODS, 300), line(LineKind.TIP, 100)
CUP, CUP_BACK, CUPS_BACK = line(LineKind.CUP_OUT, 200), line(LineKind.CUP_BACK, -200), line(LineKind.CUP_BACK, -1200)


def sale_of(lines: list[OrderLine], payments: list[tuple[PaymentMethod, int]]) -> CheckoutOrder:
    paid = tuple(OrderPayment(kind, amount, bytes([index])) for index, (kind, amount) in enumerate(payments))
    return CheckoutOrder(bytes(16), Order(bytes(32), 0, 0, 0, tuple(lines)), payments=paid)


def ring(bar: Counter, *lines: OrderLine) -> list[events.Screen]:
    bar.world.tap_ids += 1
    order = replace(sale_of(list(lines), []), nonce=bar.world.tap_ids.to_bytes(16, "big"), summary="beer")
    return bar.happens(events.Arm(next_basket(order)))


def refund_lines(bar: Counter, *lines: OrderLine) -> list[events.Screen]:
    assert bar.machine.last_sale is not None
    return bar.happens(events.Arm(next_basket(plan_refund(bar.machine.last_sale, b"r" * 16, lines))))


def told(screens: list[events.Screen]) -> str:
    return " ".join(format_line(screen, EUR) for screen in screens)


def shown(screen: events.Screen) -> Panel:
    transient = transient_panel(screen, EUR)
    assert transient is not None
    return transient[0]
