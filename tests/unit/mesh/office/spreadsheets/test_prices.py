"""Price lists, from prices.csv to an order's totals."""

import random
import re
from copy import replace
from itertools import permutations

import pytest

from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError, PeerError
from mesh.limits import PRODUCTS_MAX
from mesh.office.lists import assign_numbers
from mesh.office.spreadsheets.prices import BadPrices, read_prices
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.sale import DiscountReason, LineKind
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.register.vat import net_amount, net_amounts
from reader.orders.pricing import parse_order
from tests.support.factory import LogWriter, Venue

EUR = Currency("EUR", 2)
VENUE = Venue()
BEER, WHEAT, FRIES = (
    Product(1, "Beer", "Drinks", 650, 2000),
    Product(2, "Wheat beer", "Drinks", 700, 2000),
    Product(3, "Fries", "", 435, 1000),
)


def views_of(*logs):
    views = DeviceViews(VENUE.root)
    for log in logs:
        for log_id, count, blob in log.runs():
            views.fold(
                validate_batch(log_id, split_batch(count, blob)), parse_genesis(log.entries[0], VENUE.root), None
            )
    return views


@pytest.mark.parametrize(
    "text",
    [
        "product,price,vat,category\nBeer,6.50,20,Drinks\nFries,4.35,10,\n",
        "Prices 2031;;;\n\nProduct;PRICE;Vat;Category\nBeer;6,50 €;20 %;Drinks\n;;;\nFries;4,35;10,0;\n",
        'category\tvat\tprice\tproduct\tours\nDrinks\t20.0%\t"6,5"\tBeer\tx\n\t10\tEUR 4.35\tFries\t\n',
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_list_is_read_as_spreadsheets_save_it(text, encoding):
    beer, fries = read_prices(text.encode(encoding), EUR)
    assert (beer.name, beer.category, beer.price_minor, beer.rate) == ("Beer", "Drinks", 650, 2000)
    assert (fries.name, fries.category, fries.price_minor, fries.rate) == ("Fries", "", 435, 1000)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("product,prise\nBeer,1", "line 1: unknown column 'prise' (did you mean 'price'?)"),
        ("product,price\nBeer,cheap\nBeer,1\n", "line 2: 'cheap' is not an amount of EUR"),
        ("product,price\nBeer,1\nBEER,1\n", "line 3: the name duplicates line 2"),
        ("product,price\nBeer,6,50\n", "or use semicolons"),
        ("product,price,vat\nBeer,1,0.2\n", "VAT must be a percentage like 20 or 5.5, not '0.2'"),
        ("product,price\n", "the list has no products"),
        ("product,price\n" + "".join(f"{n},1\n" for n in range(PRODUCTS_MAX + 1)), f"limit is {PRODUCTS_MAX}"),
    ],
)
def test_errors_have_line_numbers(text, expected):
    with pytest.raises(BadPrices, match=r"Nothing was published") as refused:
        read_prices(text.encode(), EUR)
    assert expected in str(refused.value)


def test_product_numbers_are_stable_and_never_reused():
    before = Catalogue((BEER, WHEAT))
    new = assign_numbers(read_prices(b"product,price\nFries,4\nBEER,7\n", EUR), [before])
    assert [(one.number, one.name, one.price_minor) for one in new] == [(3, "Fries", 400), (1, "BEER", 700)]


def test_concurrent_price_lists_converge():
    first, second, reader = (
        LogWriter(VENUE.device(name, role), Lane.CONTROL)
        for name, role in (("Ann", Role.MANAGER), ("Bob", Role.MANAGER), ("bar", Role.READER))
    )
    old = Catalogue((BEER,)).encode()
    first.append(Kind.CATALOGUE, old)
    rivals = [Catalogue((product,), (decode_catalogue(old).digest,)).encode() for product in (WHEAT, FRIES)]
    for log, body in zip((first, second), rivals, strict=True):
        log.append(Kind.CATALOGUE, body)
    reader.append(Kind.CATALOGUE, Catalogue((Product(9, "Free beer", "", 0, None),)).encode())
    sold = {views_of(*order).catalogue.current() for order in permutations((first, second, reader))}
    assert len(sold) == 1, "in whatever order they came; and a bar makes no prices"
    picked = Catalogue((FRIES,), tuple(decode_catalogue(body).digest for body in rivals)).encode()
    second.append(Kind.CATALOGUE, picked)
    assert [one.products for one in views_of(first, second).catalogue.rivals()] == [(FRIES,)]


BAR = """Friday;;;;;;;
Product;Price;VAT;VAT away;Deposit;Staff;23:00-01:00;Category
Beer 50 cl;6,50;20;;Cup;3,25;5;Drinks
Bottle to go;5;20;20;0,50;;;Drinks
Lemonade;3,20;10;5,5;Cup;;;Drinks
Cup;2;;;;;;
Total;16,70;;;;;;
"""
"""A realistic list: timed prices, deposits by name and by amount, and a total row."""


def test_optional_columns():
    beer, bottle, lemonade, cup, deposit = assign_numbers(read_prices(BAR.encode(), EUR), [])
    assert (beer.staff_minor, beer.deposit, beer.price_at(12 * 60), beer.price_at(30)) == (325, cup.number, 650, 500)
    assert (lemonade.rate, lemonade.away_rate, lemonade.deposit) == (1000, 550, cup.number)
    assert (deposit.name, deposit.price_minor, bottle.deposit, bottle.away_rate) == (
        "Deposit",
        50,
        deposit.number,
        None,
    )
    listed = Catalogue((beer, bottle, replace(lemonade, bars=("Beach bar",)), cup, deposit))
    assert len(listed.at("Beach bar").products) == 5 and lemonade.name not in str(listed.at("Forest bar"))
    assert decode_catalogue(listed.encode()).products == listed.products
    assert [one.name for one in listed.deposits] == ["Cup", "Deposit"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("product,price,deposit\nBeer,1,Glass\n", "line 2: the deposit 'Glass' is neither an amount nor a product"),
        ("product,price,25:00-26:00\nBeer,1,1\n", "is not a time range like 17:00-18:30"),
        ("product,price,staff\nBeer,1,2\n", "line 2: the staff price exceeds"),
        ("product,price,17-18\nBeer,1,cheap\n", "line 2: 'cheap' is not an amount"),
    ],
)
def test_optional_column_errors(text, expected):
    with pytest.raises(BadPrices, match=re.escape(expected)):
        read_prices(text.encode(), EUR)


def test_cups_go_out_and_come_back_in_one_order_with_one_sum():
    prices = selling(*assign_numbers(read_prices(BAR.encode(), EUR), []))
    order = parse_order("2 beer, lemonade, 4 cup back, tip 1", prices, EUR, 12 * 60)
    assert order.summary == "2 Beer 50 cl, 1 Lemonade, 4 Cup back"
    lines = [(line.kind, line.quantity, line.gross_minor) for line in order.to_order(0).lines]
    assert lines == [
        (LineKind.GOODS, 2, 1300),
        (LineKind.GOODS, 1, 320),
        (LineKind.CUP_OUT, 3, 600),
        (LineKind.CUP_BACK, -4, -800),
        (LineKind.TIP, 1, 100),
    ]
    assert order.total_minor == 1520
    assert parse_order("3 cup back", prices).total_minor == -600
    with pytest.raises(LocalError, match="has no deposit"):
        parse_order("1 beer back", prices)


def test_discounts_and_timed_prices():
    prices = selling(*assign_numbers(read_prices(BAR.encode(), EUR), []))

    def goods(typed, minute=0):
        line = parse_order(typed, prices, EUR, minute).to_order(0).lines[0]
        return line.gross_minor, line.discount_minor, DiscountReason(line.reason), line.rate

    assert goods("2 beer, staff", 700) == (650, 650, DiscountReason.STAFF, 2000)
    assert goods("beer, gift", 700) == (0, 650, DiscountReason.GIFT, 2000)
    assert goods("lemonade, staff", 700) == (320, 0, DiscountReason.NONE, 1000)
    assert goods("lemonade, away", 700) == (320, 0, DiscountReason.NONE, 550)
    assert goods("beer", 1435) == goods("beer", 59) == (500, 0, DiscountReason.NONE, 2000) != goods("beer", 60)
    known = prices.current()
    assert known is not None
    assert goods(f"@{known.digest.hex()[:16]}~59 1 #1", 61)[0] == 500


@pytest.mark.parametrize(
    "body",
    [
        [1, [], []],
        [2, [], [[1, "Beer", "", 650, None, None, 7, None, []]]],
        [2, [], [[1, "Beer", "", 650, None, None, 0, None, [[0, 1441, 1]]]]],
        [2, [], [[1, "Beer", "", 650, None, 10_001, 0, None, []]]],
        [2, [], [[1, "Beer", "", 650, None]]],
        [1, [b"short"], [[1, "Beer", "", 650, None]]],
        [1, [], [[0, "Beer", "", 650, None]]],
        [1, [], [[1, "", "", 650, None]]],
        [1, [], [[1, "Beer\n", "", 650, None]]],
        [1, [], [[1, "Beer", "", -1, None]]],
        [1, [], [[1, "Beer", "", 650, 10_001]]],
        [1, [], [[True, "Beer", "", 650, None]]],
        [1, [], [[1, "Beer", "", 650, None], [1, "Fries", "", 1, None]]],
    ],
)
def test_list_that_breaks_a_rule_is_invalid(body):
    with pytest.raises(PeerError):
        decode_catalogue(encode(body))


def test_vat_is_that_of_the_worked_example_and_sums_are_exact():
    assert net_amounts([(350, 2000), (350, 2000), (350, 2000), (320, 1000), (435, 1000)]) == [292, 292, 291, 291, 395]
    assert net_amounts([(650, 2000), (-435, 1000), (100, None)]) == [542, -395, None]
    rng = random.Random(3)
    for _ in range(500):
        lines = [(rng.randint(1, 5000), rng.choice((550, 1000, 2000))) for _ in range(rng.randint(1, 9))]
        found = net_amounts(lines)
        for rate in {rate for _, rate in lines}:
            places = [at for at, (_, one) in enumerate(lines) if one == rate]
            assert sum(found[at] or 0 for at in places) == net_amount(sum(lines[at][0] for at in places), rate)
            assert all(abs((found[at] or 0) - net_amount(lines[at][0], rate)) <= 1 for at in places)


def selling(*products):
    office = LogWriter(VENUE.device("Ann", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.CATALOGUE, Catalogue(products).encode())
    return views_of(office).catalogue


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("2 beer, fries", "2 Beer, 1 Fries"),
        ("beer, fr, 2x beer", "3 Beer, 1 Fries"),
        ("wheat", "1 Wheat beer"),
        ("3 #2, 1 #3", "3 Wheat beer, 1 Fries"),
    ],
)
def test_order_notations(typed, expected):
    order = parse_order(typed, selling(BEER, WHEAT, FRIES))
    assert order.summary == expected
    lines = order.to_order(0).lines
    assert sum(line.gross_minor for line in lines) == order.total_minor
    assert [line.net_minor for line in lines] == net_amounts([(line.gross_minor, line.rate) for line in lines])


def test_order_is_never_guessed_and_keeps_the_prices_that_staff_saw():
    prices = selling(BEER, WHEAT, FRIES)
    for typed, expected in (
        ("ee", "matches Beer, Wheat beer"),
        ("wine", "not on the price list"),
        ("", "enter the items"),
    ):
        with pytest.raises(LocalError, match=expected):
            parse_order(typed, prices)
    with pytest.raises(LocalError, match="no longer on the price list"):
        parse_order("1 #7", prices)
    known = prices.current()
    assert known is not None
    office = LogWriter(VENUE.device("Bob", Role.MANAGER), Lane.CONTROL)
    dearer = Catalogue((Product(1, "Beer", "", 900, 2000),), (known.digest,)).encode()
    prices.fold(office.log_id, 1, bytes(32), frozenset({Role.MANAGER}), dearer)
    assert parse_order("beer", prices).total_minor == 900
    assert parse_order(f"@{known.digest.hex()[:16]} 1 #1", prices).total_minor == 650


@pytest.mark.parametrize("typed", ["2 gold, gift", "2 gold, 2 cup back"])
def test_order_is_refused_if_a_line_would_not_fit_a_sale_entry(typed):
    rows = read_prices(b"product,price,deposit\nGold,20000000,\nBeer,5,Cup\nCup,19000000,\n", EUR)
    with pytest.raises(LocalError, match="total is too high"):
        parse_order(typed, selling(*assign_numbers(rows, [])), EUR)
