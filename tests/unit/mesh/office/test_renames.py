"""Which rows of a new price list continue which products."""

from copy import replace

import pytest

from mesh.office.lists import build_catalogue
from mesh.office.spreadsheets.prices import read_prices
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.catalogue import current_product_names

FIRST = "Beer;5;Cup;\nBeer;6;Cup;Beach\nCola;3;;\nCup;2;;"


def publish(rows, *known, **renames):
    text = f"product;price;deposit;bars\n{rows}\n"
    return build_catalogue(read_prices(text.encode(), Currency("EUR", 2)), known[:1], known, renames)


def numbers(catalogue):
    return [product.number for product in catalogue.products]


@pytest.mark.parametrize(
    ("rows", "renames", "expected"),
    [
        (FIRST.replace("Beer", "Lager"), {"Lager": "Beer"}, [1, 2, 3, 4]),
        (FIRST.replace("Cola", "Small cola") + "\nCola;4;;", {"Small cola": "Cola"}, [1, 2, 3, 4, 5]),
        ("Cola;5;Cup;\nBeer;3;;\nCup;2;;", {"Cola": "Beer", "Beer": "Cola"}, [1, 3, 4]),
        (FIRST.replace("Cola", "Fanta"), {}, [1, 2, 5, 4]),
        (FIRST.replace("Cup", "Glass"), {}, [1, 2, 3, 4]),
        (FIRST.replace("Cup;2", "Cup;3").replace("Cup", "Glass"), {}, [1, 2, 3, 5]),
        (FIRST.replace(";Cup;", ";Glass;") + "\nGlass;2;;", {}, [1, 2, 3, 4, 5]),
    ],
)
def test_a_product_keeps_its_number_where_its_rename_is_known(rows, renames, expected):
    assert numbers(publish(rows, publish(FIRST), **renames)) == expected


def test_an_old_file_brings_back_the_old_name_of_the_same_product():
    first = publish(FIRST)
    renamed = publish(FIRST.replace("Cola", "Coke"), first, Coke="Cola")
    assert numbers(publish(FIRST, renamed, first)) == [1, 2, 3, 4]
    assert numbers(publish(FIRST + "\nCoke;3;;", renamed, first)) == [1, 2, 5, 4, 3]


def test_reports_use_the_latest_name_even_after_a_removal():
    known = [publish("Beer;5;;\nCola;3;;")]
    known.insert(0, publish("Cola;3;;", *known))
    known.insert(0, publish("Beer;5;;\nCola;3;;", *known))
    known.insert(0, publish("Lager;5;;\nCola;3;;", *known, Lager="Beer"))
    known.insert(0, publish("Cola;3;;", *known))
    assert {current_product_names(known)(one.digest, 1) for one in known if one.product(1)} == {"Lager"}


def test_concurrent_products_with_one_number_keep_their_names():
    first = publish("Beer;5;;")
    cola, tea = publish("Beer;5;;\nCola;3;;", first), publish("Beer;5;;\nTea;3;;", first)
    name_of = current_product_names(
        [replace(cola, replaces=(cola.digest, tea.digest), digest=b"both"), cola, tea, first]
    )
    assert (name_of(cola.digest, 2), name_of(tea.digest, 2)) == ("Cola", "Tea")
