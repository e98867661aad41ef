"""Partial refunds by receipt number: selection of lines, and the payments that remain."""

import random
from collections import Counter
from copy import replace

import pytest

from mesh.core.kinds import Operation, Role
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import DiscountReason, SaleBody, Tender, decode_sale
from mesh.payments.formats.currency import Currency
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.pricing import PricedOrder
from reader.register.drawer import RegisterError
from reader.register.own_sales import SaleHistory
from reader.register.refund_selection import RefundRequest, build_refund, open_payments
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.wording import Effect

WRISTBAND, CARD, CASH, VOUCHER, _ = sorted(PAYMENT_METHODS)
BEER = Product(1, "Beer", "", 455, 1900, staff_minor=301)
LARGE = Product(2, "Beer large", "", 700, 1900)
WATER = Product(3, "Water", "", 0, 700)
CUP = Product(4, "Cup", "", 200, 1900)
NAMES = {product.number: product.name for product in (BEER, LARGE, WATER, CUP)}


def sold(priced: PricedOrder, *tenders: Tender) -> SaleHistory:
    tenders = tenders or (Tender(CASH, priced.total_minor, b""),)
    return SaleHistory(SaleBody(1, bytes(16), priced.to_order(1000, cashier=1), tenders), [], {})


def back(history: SaleHistory, selection: str = "") -> CheckoutOrder:
    request = RefundRequest("1", selection, bytes([len(history.refunds) + 1]) * 16, 2, 5000, Currency("EUR", 2))
    return build_refund(history, request, lambda line: NAMES.get(line.product, ""))


def settle(history: SaleHistory, refund: CheckoutOrder, rest_by: PaymentMethod = CASH) -> SaleHistory:
    for due in refund.refunds_due:
        refund = refund.with_payment(due)
    if refund.remaining_minor:
        refund = refund.with_payment(OrderPayment(rest_by, refund.remaining_minor))
    return replace(history, refunds=[*history.refunds, decode_sale(refund.sale_body(len(history.refunds) + 2))])


MIXED = PricedOrder(b"", ((BEER, 2), (LARGE, 1)), cups=((CUP, 3),), returned_cups=((CUP, 4),))


@pytest.mark.parametrize(
    ("selection", "total_minor", "summary"),
    [
        ("beer", -910, "2 Beer"),
        ("1 beer, 1 beer, large", -1610, "2 Beer, 1 Beer large"),
        ("1 cup", -200, "1 Cup"),
        ("1 #4", -200, "1 Cup"),
        ("3 cup back", 600, "3 Cup back"),
    ],
)
def test_lines_of_either_sign_can_be_selected(selection, total_minor, summary):
    refund = back(sold(MIXED), selection)
    assert (refund.total_minor, refund.summary) == (total_minor, summary)
    assert (refund.content.cashier, refund.content.begun_ms) == (2, 5000)


@pytest.mark.parametrize("selection", ["beer, beer", "2 beer, 1 #1", "0 beer", "5 cup back", ",", "wine", "bee"])
def test_selection_that_is_empty_ambiguous_or_excessive_is_refused(selection):
    with pytest.raises(RegisterError, match=Effect.NOTHING_CHANGED):
        back(sold(MIXED), selection)


@pytest.mark.parametrize("seed", range(60))
def test_partial_refunds_sum_exactly_to_the_sale(seed):
    rng = random.Random(seed)
    items = tuple((product, rng.randint(1, 7)) for product in (BEER, WATER))
    reason = rng.choice([DiscountReason.NONE, DiscountReason.STAFF, DiscountReason.GIFT])
    priced = PricedOrder(b"", items, ((CUP, rng.randint(1, 3)),), ((CUP, rng.randint(1, 9)),), reason=reason)
    part = rng.randint(0, max(0, priced.total_minor))
    history = sold(priced, Tender(CASH, part, b""), Tender(CARD, priced.total_minor - part, b"terminal"))
    names = ("beer", "water", "cup", "cup back")
    units = [
        name for name, line in zip(names, history.sale.order.lines, strict=True) for _ in range(abs(line.quantity))
    ]
    for name in rng.sample(units, rng.randrange(len(units))):
        history = settle(history, back(history, f"1 {name}"), rng.choice([CASH, CARD]))
        net_paid = Counter()
        for tender in (tender for sale in (history.sale, *history.refunds) for tender in sale.tenders):
            net_paid[tender.kind] += tender.amount_minor
        for payment in open_payments(history):
            net_paid[payment.kind] -= payment.amount_minor
        assert not any(net_paid.values())
    history = settle(history, back(history))
    totals = Counter()
    for line in (line for sale in (history.sale, *history.refunds) for line in sale.order.lines):
        discount = line.discount_minor if line.quantity > 0 else -line.discount_minor
        for field, amount in enumerate((line.quantity, line.gross_minor, discount)):
            totals[line.kind, line.product, field] += amount
        totals[line.rate] += line.net_minor
    assert not any(totals.values())
    assert sum(payment.amount_minor for payment in open_payments(history)) == 0
    with pytest.raises(RegisterError, match="already been refunded"):
        back(history)


def vat_by_rate(*orders):
    vat = Counter()
    for line in (line for order in orders for line in order.lines):
        vat[line.rate] += line.gross_minor - line.net_minor
    return vat


def remaining_vat(history):
    return vat_by_rate(*(sale.order for sale in (history.sale, *history.refunds)))


THREE_BEERS = PricedOrder(b"", ((replace(BEER, price_minor=500, rate=2000), 3),))


@pytest.mark.parametrize("selections", [["2 beer"], ["1 beer", "1 beer"]])
def test_one_of_three_beers_keeps_the_vat_of_one_beer(selections):
    history = sold(THREE_BEERS)
    for selection in selections:
        history = settle(history, back(history, selection))
    assert remaining_vat(history) == {2000: 83}


@pytest.mark.parametrize(("selection", "vat_minor"), [("1 beer", 83), ("", 0)])
def test_refund_corrects_the_rounding_of_a_stored_refund(selection, vat_minor):
    history = sold(THREE_BEERS)
    first = back(history, "1 beer")
    lines = (replace(first.content.lines[0], net_minor=-418),)
    history = settle(history, replace(first, content=replace(first.content, lines=lines)))
    assert remaining_vat(settle(history, back(history, selection))) == Counter({2000: vat_minor})


@pytest.mark.parametrize("seed", range(100))
def test_every_refund_leaves_the_vat_of_a_sale_of_the_rest(seed):
    rng = random.Random(seed)
    *goods, cup = (
        replace(product, price_minor=rng.choice([1, 2, rng.randint(1, 999)]), rate=rng.choice([2000, 2000, 550]))
        for product in (BEER, LARGE, WATER, CUP)
    )
    reason = rng.choice([DiscountReason.NONE, DiscountReason.STAFF, DiscountReason.STAFF, DiscountReason.GIFT])
    kept = Counter({name: rng.randint(1, 6) for name in ("#1", "#2", "#3", "#4", "#4 back")})

    def sale_of_kept():
        items = tuple((product, kept[f"#{product.number}"]) for product in goods)
        return PricedOrder(b"", items, ((cup, kept["#4"]),), ((cup, kept["#4 back"]),), reason=reason)

    history = sold(sale_of_kept())
    while units := list(kept.elements()):
        chosen = Counter(rng.sample(units, rng.randint(1, min(4, len(units)))))
        history = settle(history, back(history, ", ".join(f"{count} {name}" for name, count in chosen.items())))
        kept -= chosen
        assert remaining_vat(history) == vat_by_rate(sale_of_kept().to_order(0))
        for line in history.refunds[-1].order.lines:  # The fiscal API takes neither a negative net amount nor VAT.
            assert min(0, line.gross_minor) <= line.net_minor <= max(0, line.gross_minor)


def test_owed_rest_counts_as_refunded():
    history = sold(PricedOrder(b"", ((BEER, 2),), returned_cups=((CUP, 1),)))
    refund = back(history, "beer")
    history = settle(
        history, replace(refund, refunds_due=(*refund.refunds_due, OrderPayment(WRISTBAND, -200, bytes(16))))
    )
    assert [(paid.kind, paid.amount_minor) for paid in open_payments(history)] == [(CASH, 0), (WRISTBAND, -200)]
    assert back(history).total_minor == 200


def test_partly_voided_tap_cannot_be_aborted_for_its_rest():
    venue = Venue()
    bar, band = LogWriter(venue.device("bar", Role.READER, Role.TILL)), Wristband(venue, 1)
    band.issue(bar, 2000)
    tap = band.sell(bar, 910)
    history = sold(PricedOrder(b"", ((BEER, 2),)), Tender(WRISTBAND, 910, tap.tap_id))
    with pytest.raises(RegisterError, match="lost the record of that payment"):
        back(history)
    void = band.tap(bar, Operation.VOID, 455, about=tap.tap_id)
    history = replace(history, taps={tap.tap_id: tap, void.tap_id: void})
    assert back(history).refunds_due[0].written_hash
    first = replace(back(history, "1 beer"), refunds_due=(OrderPayment(WRISTBAND, -455, void.tap_id),))
    assert back(settle(history, first)).refunds_due == (OrderPayment(WRISTBAND, -455, tap.tap_id, band.card),)
