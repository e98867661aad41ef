"""The switches for sold-out products in a real office."""

import pytest
import trio

from mesh.errors import LocalError
from mesh.office import sold_out
from mesh.office.lists import record_prices
from mesh.office.manager import as_manager
from mesh.office.sold_out import set_sold_out, sold_out_products
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.state import load_office
from mesh.office.venue import edit_document
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import INTRODUCED_IN
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.history import field_values
from tests.support.devices.joining import make_event

MENU = "product;price;deposit\nBeer;5;Cup\nWine;6;\nCup;2;\n"
BEER, WINE, CUP = 1, 2, 3
RULES_ENTRIES = INTRODUCED_IN["has_sold_out_entries"]


def publish(venue, menu):
    return trio.run(record_prices, venue, read_prices(menu.encode(), Currency("EUR", 2)))


def switch(venue, *numbers, is_sold_out=True):
    return as_manager(venue, lambda manager: set_sold_out(manager, numbers, is_sold_out=is_sold_out))


def refused(message):
    return pytest.RaisesGroup(pytest.RaisesExc(LocalError, match=message), flatten_subgroups=True, allow_unwrapped=True)


@pytest.fixture
def venue(tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    publish(venue, MENU)
    return venue


def test_a_switch_changes_neither_the_price_list_nor_a_setting(venue):
    before = trio.run(load_office, venue).views
    assert switch(venue, BEER)[0] == "Sold out: Beer."
    assert "already recorded" in switch(venue, BEER)[0]
    after = trio.run(load_office, venue)
    assert after.sold_out == {BEER}
    assert after.views.catalogue.known() == before.catalogue.known()
    assert field_values(after.views.venue.changes()) == field_values(before.venue.changes())
    assert switch(venue, BEER, WINE, is_sold_out=False)[0] == "Back on sale: Beer."
    assert not trio.run(load_office, venue).sold_out


def test_a_product_stays_sold_out_in_a_new_list(venue):
    switch(venue, WINE)
    products = publish(venue, "product;price\nCider;4\nWINE;7\nBeer;5\n").products
    numbers = trio.run(load_office, venue).sold_out
    assert [product.name for product in products if product.number in numbers] == ["WINE"]


def test_a_product_that_becomes_a_deposit_is_no_longer_listed_as_sold_out(venue):
    switch(venue, BEER, WINE)
    publish(venue, "product;price;deposit\nBeer;5;Wine\nWine;6;\n")
    office = trio.run(load_office, venue)
    assert [row.name for row in sold_out_products(office.views.catalogue.current(), office.sold_out)] == ["Beer"]


@pytest.mark.parametrize(("number", "message"), [(CUP, "Cup is a deposit"), (9, "not on the price list")])
def test_only_products_for_sale_have_a_switch(venue, number, message):
    with refused(message):
        switch(venue, BEER, number)
    assert not trio.run(load_office, venue).sold_out


@pytest.mark.parametrize("quota", ["DOCUMENT_CHANGES_MAX", "DOCUMENT_OPERATIONS_MAX"])
def test_switches_under_earlier_rules_leave_room_for_settings_and_can_be_undone(venue, monkeypatch, quota):
    trio.run(edit_document, venue, ConfigEdit(rules=RULES_ENTRIES - 1))
    switch(venue, BEER)
    monkeypatch.setattr(sold_out, quota, 4)
    with refused("too many changes"):
        switch(venue, WINE)
    switch(venue, BEER, is_sold_out=False)
    assert not trio.run(load_office, venue).sold_out


def test_newest_rules_keep_earlier_switches_and_add_no_change_to_the_configuration(venue):
    trio.run(edit_document, venue, ConfigEdit(rules=RULES_ENTRIES - 1))
    switch(venue, BEER, WINE)
    trio.run(edit_document, venue, ConfigEdit(rules=RULES_ENTRIES))
    before = trio.run(load_office, venue)
    assert before.sold_out == {BEER, WINE}
    for is_sold_out in (False, True, False):
        switch(venue, BEER, is_sold_out=is_sold_out)
        assert (BEER in trio.run(load_office, venue).sold_out) == is_sold_out
    after = trio.run(load_office, venue)
    assert after.sold_out == {WINE} and after.views.venue.changes() == before.views.venue.changes()
