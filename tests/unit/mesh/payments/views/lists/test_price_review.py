"""The comparison of two price lists, the warnings about suspicious prices, and the matching of bar names."""

from copy import replace

import pytest

from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.bar_names import BarNames
from mesh.payments.views.lists.price_review import review_prices

EUR = Currency("EUR", 2)
BARS = BarNames(["Bar A", "Bar B", "Bar A/B", "Food + Drinks", "Beach, north", "Fish and Chips"])
BEER = Product(1, "Beer", "Drinks", 650, 2000, 1000, 2, 325, ((1380, 60, 500),), ("Bar A",))
CUP = Product(2, "Cup", "", 200, None)


def review(before, after):
    return review_prices(before and Catalogue(tuple(before)), Catalogue(tuple(after)), EUR, BARS)


def priced(*prices, category="", first=1):
    return [Product(number, f"P{number}", category, price, None) for number, price in enumerate(prices, first)]


def test_a_first_list_is_shown_with_every_field():
    result = review(None, [BEER, CUP])
    assert result.changes == (
        (
            "new: Beer, EUR 6.50; VAT 20 %; takeaway VAT 10 %; category Drinks; deposit Cup (EUR 2.00); "
            "staff price EUR 3.25; 23:00-01:00 price EUR 5.00; bars Bar A"
        ),
        "new: Cup, EUR 2.00; returnable yes",
    )
    assert (result.summary, result.warnings) == ("2 products: 2 new, 0 changed, 0 removed.", ())


@pytest.mark.parametrize(
    ("change", "shown"),
    [
        ({"rate": 550}, "VAT 5.5 %, was 20 %"),
        ({"rate": 0}, "VAT 0 %, was 20 %"),
        ({"away_rate": None}, "takeaway VAT none, was 10 %"),
        ({"category": "Tap"}, "category Tap, was Drinks"),
        ({"deposit": 0}, "deposit none, was Cup (EUR 2.00)"),
        ({"staff_minor": 300}, "staff price EUR 3.00, was EUR 3.25"),
        ({"hours": ((1020, 1110, 500),)}, "17:00-18:30 price EUR 5.00, was none; 23:00-01:00 price none, was EUR 5.00"),
        ({"bars": ()}, "bars all, was Bar A"),
    ],
)
def test_a_changed_field_is_shown_with_its_old_value(change, shown):
    after = [replace(BEER, **change), replace(CUP, deposit=CUP.number)]  # As the office keeps a deposit.
    assert review([BEER, CUP], after).changes == (f"Beer: EUR 6.50 as before; {shown}",)


def test_new_changed_and_removed_products_are_listed_and_counted():
    same, changed, removed = priced(400, 650, 200)
    result = review(
        [same, changed, removed], [same, replace(changed, name="p2", price_minor=700), *priced(300, first=4)]
    )
    assert result.changes == (
        "p2: EUR 7.00, was EUR 6.50; renamed from 'P2'",
        "new: P4, EUR 3.00",
        "removed: P3, was EUR 2.00",
    )
    assert result.summary == "3 products: 1 new, 1 changed, 1 removed."
    assert review([BEER, CUP], [BEER, CUP]).changes == ()
    assert review([BEER, CUP], [CUP, BEER]).changes == ("The order of the products changed.",)


@pytest.mark.parametrize(
    ("change", "warning"),
    [
        ({"price_minor": 6500}, "the price of Beer, EUR 65.00, is 10 times the previous EUR 6.50"),
        ({"price_minor": 6000}, "the price of Beer, EUR 60.00, is 9 times the previous EUR 6.50"),
        ({"price_minor": 65}, "the price of Beer, EUR 0.65, is 1/10 of the previous EUR 6.50"),
        ({"price_minor": 0}, "the price of Beer, EUR 0.00, makes it free, instead of the previous EUR 6.50"),
        ({"staff_minor": 32}, "the staff price of Beer, EUR 0.32, is 1/10 of the previous EUR 3.25"),
        ({"hours": ((1380, 60, 5000),)}, "23:00-01:00 price of Beer, EUR 50.00, is 10 times the previous EUR 5.00"),
        ({"hours": ((60, 120, 5000),)}, "01:00-02:00 price of Beer, EUR 50.00, is 8 times its regular price, EUR 6.50"),
    ],
)
def test_a_tenfold_change_of_any_price_causes_a_warning(change, warning):
    (printed,) = review([BEER, CUP], [replace(BEER, **change), CUP]).warnings
    assert warning in printed


@pytest.mark.parametrize(
    ("products", "suspicious"),
    [
        (priced(650, 65000, 400), ["P2"]),
        (priced(650, 6500, 400, 550), ["P2"]),
        (priced(650, 65, 700, 800), ["P2"]),
        (priced(650, 65000, 400, 40000, 550), ["P2", "P4"]),
        (priced(65000), []),
        (priced(650, 0, 150, 2400), []),
        ([*priced(400, 450, 500, 550), *priced(9000, 12000, 8000, category="Champagne", first=5)], []),
        ([replace(BEER, staff_minor=0), replace(CUP, price_minor=25)], []),
        ([BEER, replace(CUP, price_minor=20000)], ["Cup"]),
    ],
)
def test_new_prices_are_compared_with_the_other_products(products, suspicious):
    warnings = review(None, products).warnings
    assert [warning.split(" of ")[1].split(",")[0] for warning in warnings] == suspicious


def test_ordinary_changes_and_accepted_outliers_cause_no_warning():
    assert review(priced(650, 65000, 400), priced(1950, 65000, 100)).warnings == ()


@pytest.mark.parametrize(
    ("cell", "bars"),
    [
        *((f"bar a{between}BAR B", ("Bar A", "Bar B")) for between in (", ", ";", " / ", "+", " & ", "|", " and ")),
        ("Bar A/B", ("Bar A/B",)),
        ("Bar B / bar a/b + food + drinks", ("Bar B", "Bar A/B", "Food + Drinks")),
        ("beach,north, Fish and Chips and Bar A", ("Beach, north", "Fish and Chips", "Bar A")),
        ("Bar A;; bar a;", ("Bar A",)),
        ("Bar A / Bra B", ("Bar A", "Bra B")),
        ("Gin + Tonic; Tent", ("Gin + Tonic", "Tent")),
        ("All", ()),
        ("", ()),
    ],
)
def test_bars_are_read_with_their_enrolled_spelling(cell, bars):
    assert BARS.parse(cell) == bars


def test_a_register_may_be_called_all():
    assert BarNames(["All"]).parse("all") == ("All",)


def test_an_unknown_bar_is_named_with_the_closest_match_and_its_products():
    products = [replace(product, bars=("Bar A", "Fish n Chips")) for product in priced(*[400] * 7)]
    assert review(products, products).warnings == (
        (
            "WARNING: no register is called 'Fish n Chips' (did you mean 'Fish and Chips'?). It is "
            "listed as a bar for P1, P2, P3, P4, P5 and 2 more."
        ),
    )


def test_a_register_enrolled_after_publishing_ignores_the_case_of_its_name():
    catalogue = Catalogue((replace(BEER, bars=("bar a",)), CUP))
    assert len(catalogue.at("Bar A").products) == 2
    assert catalogue.at("Bar B").products == (CUP,)
