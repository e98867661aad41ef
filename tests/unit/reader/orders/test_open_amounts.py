"""Open amounts in an order: their lines, their VAT, and their refunds."""

from copy import replace

import pytest

from mesh.errors import LocalError
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.sale import LineKind, open_amount_line
from mesh.payments.views.lists.stock import stock_movements
from tests.support.register.typed_orders import order, refund, sold
from tests.support.wording import Effect

BEER = Product(1, "Beer", "", 650, 2000, staff_minor=400)
BAR = Product(2, "Bar", "", 350, 2000, staff_minor=100, hours=((0, 60, 200),))


def goods(priced):
    lines = priced.to_order(0).lines
    return [(line.product, line.quantity, line.gross_minor, line.rate) for line in lines if line.kind is LineKind.GOODS]


def test_amounts_beside_products_have_no_product_and_no_stock():
    priced = order("2 #1, amount 3.50, amount 1.20, 2 amount 3.50, tip 1.00", BEER, BAR)
    assert goods(priced) == [(1, 2, 1300, 2000), (0, 3, 1050, None), (0, 1, 120, None)]
    assert (priced.total_minor, priced.summary) == (2570, "2 Beer, 3 x EUR 3.50, 1 x EUR 1.20")
    assert [(moved.product, moved.quantity) for moved in stock_movements("bar", sold(priced).sale)] == [(1, 2)]


@pytest.mark.parametrize("products", [(), (BEER,)])
@pytest.mark.parametrize("is_fiscal", [False, True])
def test_amount_alone_is_the_same_as_a_typed_sale(products, is_fiscal):
    priced = order("amount 3.50", *products, is_fiscal=is_fiscal)
    assert (priced.catalogue, priced.summary, priced.to_order(0).lines) == (b"", "", (open_amount_line(350),))


@pytest.mark.parametrize("header", ["@", "@~600"])
def test_page_without_a_price_list_can_order_amounts(header):
    assert order(f"{header} 2 amount 3.50, 1 amount 1.00").total_minor == 800


def test_fiscal_venue_sells_amounts_as_the_open_product():
    assert goods(order("beer, amount 1.20", BEER, BAR, is_fiscal=True)) == [(1, 1, 650, 2000), (2, 1, 120, 2000)]
    with pytest.raises(LocalError, match="no product 'Bar'"):
        order("beer, amount 1.20", BEER, is_fiscal=True)


@pytest.mark.parametrize("is_fiscal", [False, True])
@pytest.mark.parametrize(("reason", "total_minor"), [("staff", 900), ("gift", 0), ("artist", 0), ("spilled", 0)])
def test_only_a_free_order_changes_an_amount(reason, total_minor, is_fiscal):
    assert order(f"beer, amount 5, {reason}", BEER, BAR, is_fiscal=is_fiscal).total_minor == total_minor


@pytest.mark.parametrize("typed", ["amount 0", "amount -1", "amount 1.234", "amount", "999 amount 9999999"])
def test_invalid_amount_is_refused(typed):
    with pytest.raises(LocalError):
        order(f"beer, {typed}", BEER)


def test_product_name_wins_over_the_keyword():
    products = Product(1, "Amount", "", 100, None), Product(2, "Amount 5", "", 200, None)
    priced = order("amount, amount 5, amount 7", *products)
    assert priced.summary == "1 Amount, 1 Amount 5, 1 x EUR 7.00"
    refunds = [refund(sold(priced), typed, *products).total_minor for typed in ("amount", "amount 5", "amount 7")]
    assert refunds == [-100, -200, -700]


@pytest.mark.parametrize("is_fiscal", [False, True])
def test_each_amount_can_be_refunded_by_itself(is_fiscal):
    history = sold(order("beer, 2 amount 3.50, amount 1.20", BEER, BAR, is_fiscal=is_fiscal))
    assert refund(history, "1 amount 3.50", BEER, BAR).total_minor == -350
    assert refund(history, "amount 3.50, amount 1.20", BEER, BAR).total_minor == -820
    with pytest.raises(LocalError, match=Effect.NOTHING_CHANGED):
        refund(history, "amount 6.50", BEER, BAR)


@pytest.mark.parametrize(("reason", "rest_minor"), [("", -350), (", staff", -100)])
def test_amount_that_equals_the_price_of_the_open_product_is_refunded_once(reason, rest_minor):
    bar = replace(BAR, hours=())
    history = sold(order(f"bar, amount 3.50{reason}", bar, is_fiscal=True))
    first = refund(history, "1 amount 3.50", bar)
    history = replace(history, refunds=[replace(history.sale, order=first.content, tenders=())])
    assert (first.total_minor, refund(history, "", bar).total_minor) == (-350, rest_minor)
