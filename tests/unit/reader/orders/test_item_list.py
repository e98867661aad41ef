"""Product names that contain numbers, commas and keywords, in `order` and in `back`."""

import random
import unicodedata
from collections import Counter
from copy import replace

import pytest

from mesh.errors import LocalError
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.sale import DiscountReason
from reader.orders.pricing import at_current_prices
from tests.support.register.typed_orders import order, refund, sold

NAMES = (
    *("7 Up", "Helles 0,5 l", "Helles 0,3 l", "2 cl Rum", "Tip Top", "Baby Back", "Away", "Gift", "Amount", "Beer"),
    *("3 Tacos", "Tacos", "Weißbier", "Crêpe  sucrée", "\uff23\uff4f\uff4c\uff41", "Wein, rot, 0,2 l"),
    *("1664", "½ Hendl", "Menu 1", "X Wing", "@home", "Tip 5", "0,0 % Pils"),
)


def listed(*names):
    """Return products with these names, and a deposit item called Cup."""
    cup = Product(len(names) + 1, "Cup", "", 200, None)
    return *(Product(at, name, "", 100 + at, None, deposit=cup.number) for at, name in enumerate(names, 1)), cup


PRODUCTS = listed(*NAMES)


@pytest.mark.parametrize(
    ("typed", "summary"),
    [
        ("7 up", "1 7 Up"),
        ("2 7 up", "2 7 Up"),
        ("7up, 2x 7-up, 2 x 7 up, 2*7 up", "7 7 Up"),
        ("7 u", "1 7 Up"),
        ("helles 0,5 l, 2 cl rum", "1 Helles 0,5 l, 1 2 cl Rum"),
        ("helles 0,5 l,2 helles 0.3l", "1 Helles 0,5 l, 2 Helles 0,3 l"),
        ("2 helles 0,5", "2 Helles 0,5 l"),
        ("wein, ro", "1 Wein, rot, 0,2 l"),
        ("tip top, baby back, away, gift", "1 Tip Top, 1 Baby Back, 1 Away, 1 Gift"),
        ("tip to, by back", "1 Tip Top, 1 Baby Back"),
        ("3 tacos", "1 3 Tacos"),
        ("3x tacos, 2 tacos", "5 Tacos"),
        ("WEISSBIER, crepe sucree, cola", "1 Weißbier, 1 Crêpe  sucrée, 1 \uff23\uff4f\uff4c\uff41"),
        ("menu 1,2 beer", "2 Beer, 1 Menu 1"),
        ("#1,2 #10,, 3 cu back,", "1 7 Up, 2 Beer, 3 Cup back"),
        ("2 x wing", "2 X Wing"),
        ("@home", "1 @home"),
    ],
)
def test_whole_name_wins(typed, summary):
    assert order(typed, *PRODUCTS).summary == summary


@pytest.mark.parametrize(
    ("typed", "tip_minor", "total_minor"),
    [
        ("beer, tip 1,50", 150, 460),
        ("tip 1,50,2 beer", 150, 770),
        ("tip 1.50 €,beer", 150, 460),
        ("amount 3,50, beer", 0, 660),
        ("2x amount 3,50,amount 1", 0, 800),
    ],
)
def test_amounts_may_have_a_decimal_comma(typed, tip_minor, total_minor):
    priced = order(typed, *PRODUCTS)
    assert (priced.tip_minor, priced.total_minor) == (tip_minor, total_minor)


@pytest.mark.parametrize(
    ("typed", "names", "cause"),
    [
        ("0 beer", ["Beer"], "quantity of 'beer' must be more than zero"),
        ("beer, 00x beer", ["Beer"], "more than zero"),
        ("1000 beer", ["Beer"], "too large"),
        ("-1 beer", ["Beer"], "not on the price list"),
        ("1,5 beer", ["Beer", "Menu 1 large"], "'1,5 beer' is not on the price list"),
        ("helles 0,4 l", ["Helles 0,5 l", "Limo"], "not on the price list"),
        ("beer, 50", ["Beer", "Wine 50 cl"], "'50' is not on the price list"),
        ("amount 3,50 beer", ["Beer"], "not an amount"),
        ("beer, tip much", ["Beer"], "invalid tip"),
        ("beer back", ["Beer", "Beer backpack"], "has no deposit"),
        ("50 cl", ["Beer 50 cl"], "may be a quantity or a part of Beer 50 cl"),
        ("2 bee", ["2 Beers for 1", "Beer"], "may be a quantity or a part of 2 Beers for 1"),
        ("fish, chips, peas", ["Fish", "Peas", "Fish, chips", "Chips, peas"], "is ambiguous"),
        ("1,2,3,4", ["Beer"], "not on the price list"),
        ("beer," * 800, ["Beer"], "too large"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_unclear_order_is_refused_with_its_cause(typed, names, cause):
    with pytest.raises(LocalError, match=cause):
        order(typed, *listed(*names))


def test_quantity_separates_products_that_together_are_a_name():
    products = listed("Fish", "Chips", "Fish, chips")
    assert order("fish, chips", *products).summary == "1 Fish, chips"
    assert order("fish, 1 chips", *products).summary == "1 Fish, 1 Chips"


def test_keywords_and_numbers_from_the_page_are_never_names():
    products = listed("Beer", "#1", "Gift", "Away", "Tip 1.00")
    repeated = at_current_prices("order @0123456789abcdef~600 2 #1, away, gift, tip 1.00")
    priced = order(repeated.removeprefix("order "), *products)
    assert (priced.summary, priced.minute) == ("2 Beer", 720)
    assert (priced.is_away, priced.reason, priced.tip_minor) == (True, DiscountReason.GIFT, 100)
    assert at_current_prices("order @home brew") == "order @home brew"


def test_refunded_name_is_not_read_as_a_quantity_or_as_another_line():
    products = listed("7 Up", "Soup", "Beer", "Beer large")
    history = sold(order("7 up, 7 soup, beer, beer large", *products))
    first = refund(history, "7 up, beer", *products)
    history = replace(history, refunds=[replace(history.sale, order=first.content, tenders=())])
    for selection in ("7 up", "beer"):
        with pytest.raises(LocalError, match=f"has 0 of '{selection}' left"):
            refund(history, selection, *products)


def spell(rng, name, quantity):
    name = rng.choice([str, str.upper, str.lower, lambda text: unicodedata.normalize("NFD", text)])(name)
    prefixes = [f"{quantity}x ", f"{quantity} x ", f"{quantity}*"]
    if f"{quantity} {name}".casefold() != "3 tacos":
        prefixes.append(f"{quantity} " if quantity > 1 else "")
    return (rng.choice(prefixes) + name).replace(" ", rng.choice([" ", "  "]))


@pytest.mark.proves("C21")
@pytest.mark.parametrize("seed", range(4))
def test_any_list_of_whole_names_is_ordered_and_refunded_as_typed(seed):
    rng = random.Random(seed)
    for _ in range(25):
        wanted = {name: rng.choice([1, 1, 2, 3, 7, 12]) for name in rng.sample(NAMES, rng.randint(1, 6))}
        typed = rng.choice([", ", ",", " , "]).join(spell(rng, *item) for item in wanted.items())
        priced = order(typed, *PRODUCTS)
        assert {product.name: quantity for product, quantity in priced.items} == wanted, typed
        refunded = Counter()
        for line in refund(sold(priced), typed, *PRODUCTS).content.lines:
            refunded[NAMES[line.product - 1]] -= line.quantity
        assert refunded == wanted, typed
