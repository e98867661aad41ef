"""Bars in the configuration, the price list, the ledger's stock, the office's index and the traders' book."""

from contextlib import closing
from copy import replace

import pytest

from gateway.settlement.accounting.stock import ShopOrderRequest, ShopOrderState
from gateway.settlement.reports.stock_report import stock_lines
from gateway.settlement.reports.takings_index import TakingsIndex
from gateway.settlement.reports.takings_report import start_of_hour, takings_by_label, takings_rows
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Role
from mesh.errors import LocalError
from mesh.office.lists import build_catalogue
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import ALL_NIGHTS
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.entries.trader import Assignment, Commission
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.config.bars import ALL_METHODS, NO_BARS, Bar, Bars, Placement, bar_serial, bar_tag, decode_bars
from mesh.payments.views.config.own_settings import OwnSettings, Terminal
from mesh.payments.views.lists.stock import StockPlaces
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from tests.support.factory import Venue
from tests.support.night.logs import HeldLogs
from tests.support.register.stock import Office, Register, offered
from tests.support.rules import make_config

EUR = Currency("EUR", 2)
MAIN, BEACH = Bar("Main", frozenset()), Bar("Beach")
IN_MAIN = Placement(1, "one", "Main"), Placement(1, "Two", "Main"), Placement(1, "Desk", "Main")
COLA = "product;price;bars\nCola;3;\nCola;3,50;Beach\nCola;4;Two\nTaco;7;Beach\n"


def prices(text, *known):
    return build_catalogue(read_prices(text.encode(), EUR), known[:1], known)


def test_a_till_takes_cash_even_at_a_bar_without_it():
    venue, bars = Venue(), Bars((MAIN,), IN_MAIN)
    reader, till = venue.device("One", Role.READER).certificate, venue.device("Desk", Role.TILL).certificate
    assert bars.methods(till) - bars.methods(reader) == {PaymentMethod.CASH}
    assert PaymentMethod.WRISTBAND in bars.methods(reader) and NO_BARS.methods(reader) == ALL_METHODS


def test_invalid_fields_are_ignored():
    bars = Bars((MAIN, replace(BEACH, is_removed=True)), IN_MAIN)
    invalid = [None, "text", b"\xff", encode(["", [], False]), encode([0, "Two", "Main"])]
    assert decode_bars([*invalid, *(value for _, value in bars.encode())]) == bars


@pytest.mark.parametrize(
    ("names", "menu"),
    [(["Other"], [300]), (["One", "beach"], [350, 700]), (["Two", "Beach"], [400, 700]), (["Two", "Main"], [400])],
)
def test_the_most_specific_price_applies(names, menu):
    assert [one.price_minor for one in prices(COLA).at(*names).products] == menu


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        ("Cola;3;A, B;\nCola;4;b;", "Cola has several rows for B"),
        ("Cola;3;;\nCola;4;;", "duplicates line 2"),
        ("Cola;3;;Cup\nCup;1;;\nCup;2;A;", "Cup is a deposit"),
    ],
)
def test_ambiguous_prices_are_refused(rows, message):
    with pytest.raises(LocalError, match=message):
        prices(f"product;price;bars;deposit\n{rows}\n")


def test_a_products_first_row_keeps_its_number():
    before = prices(COLA)
    after = prices("product;price;bars\nTaco;7;\nCola;4;Two\nCola;3;\n", before)
    assert [one.number for one in after.products] == [4, 1, 2]


@pytest.fixture
def evening(tmp_path):
    """One and Two sell 2 and 3 Cola at Main. One then moves to Beach, and sells 4 at that bar's price."""
    venue = Venue()
    office, one, two = Office(venue), Register(venue, "One"), Register(venue, "Two")
    catalogue = build_catalogue(read_prices(COLA.encode(), EUR), (), ())
    office.log.append(Kind.CATALOGUE, replace(catalogue, replaces=(office.prices.digest,)).encode())
    office.deliver({("Main", 1): 4, ("beach", 1): 10})
    for register in (one, two):
        register.restart(night=1, bar=bar_tag("Main"))
    one.sell({1: 2})
    two.sell({1: 3})
    moves = (*IN_MAIN, Placement(2, "One", "Beach"))
    one.restart(night=1, bar=bar_tag("Beach"))
    one.sell({2: 4})
    fields = make_config("Field", zones=("main",), event=venue.root.venue_id[:4])
    office.log.append(Kind.VENUE_CHANGE, first := make_initial_change(office.log.log_id, fields))
    before = HeldLogs(venue, logs := [office.log, *one.logs, *two.logs])
    edit = ConfigEdit(bars=Bars((MAIN, BEACH), moves))
    office.log.append(Kind.VENUE_CHANGE, make_change([first], office.log.log_id, edit))
    with closing(SqliteLedger(tmp_path / "ledger.db", venue.root)) as ledger:
        ledger.accept(offered(logs))
        yield ledger, before, HeldLogs(venue, logs)


def test_registers_share_their_bars_stock(evening):
    ledger, _, _ = evening
    stocks = ledger.reports.stock()
    assert [(one.bar, one.sold, one.left) for one in stocks] == [("Beach", 4, 6), ("Main", 5, 0)]
    assert "Oversold at Main: 1 x Cola (receipt 1 at Two)" in stock_lines(stocks, [])
    orders = [ledger.order(ShopOrderRequest(str(count), "Beach", "cola", count)) for count in (7, 6)]
    assert [one.state for one in orders] == [ShopOrderState.REFUSED, ShopOrderState.TAKEN]


@pytest.mark.parametrize("is_setting", [False, True])
def test_the_shop_cannot_order_a_row_that_is_sold_out(tmp_path, is_setting):
    venue = Venue()
    office = Office(venue)
    office.log.append(Kind.CATALOGUE, replace(prices(COLA), replaces=(office.prices.digest,)).encode())
    office.deliver({("Main", 1): 4, ("Beach", 1): 4})
    fields = make_config("Field", zones=("main",), event=venue.root.venue_id[:4])
    office.log.append(Kind.VENUE_CHANGE, first := make_initial_change(office.log.log_id, fields))
    with closing(SqliteLedger(tmp_path / "ledger.db", venue.root)) as ledger:
        ledger.accept(offered([office.log]))
        earlier = ledger.order(request := ShopOrderRequest("earlier", "Beach", "Cola", 1))
        if is_setting:
            edit = ConfigEdit(sold_out_switches=((2, True),))
            office.log.append(Kind.VENUE_CHANGE, make_change([first], office.log.log_id, edit))
        else:
            office.log.append(Kind.SOLD_OUT, SoldOutSwitch(2, 1, is_sold_out=True).encode())
        ledger.accept(offered([office.log]))
        states = [ledger.order(ShopOrderRequest(bar, bar, "Cola", 1)).state for bar in ("Main", "Beach")]
        assert states == [ShopOrderState.TAKEN, ShopOrderState.REFUSED]
        assert ledger.order(request) == earlier and earlier.state == ShopOrderState.TAKEN


def test_a_stored_bar_that_allows_cards_gives_no_register_a_terminal():
    (stored,) = decode_bars([encode(["Main", [int(PaymentMethod.CARD)], False])])
    (chosen,) = decode_bars(value for _, value in Bars((replace(stored, has_terminals=True),)).encode())
    assert [OwnSettings().terminal_at(bar) for bar in (None, stored, chosen)] == ["none", "none", "by hand"]
    assert OwnSettings(Terminal.NONE).terminal_at(chosen) is Terminal.NONE


def test_the_offices_index_follows_a_move_that_arrives_after_the_sales(evening, tmp_path):
    ledger, before, after = evening
    index = TakingsIndex(tmp_path / "cache")
    for held, expected in ((before, {"One": 600, "Two": 300}), (after, {"Beach": 400, "Main": 500})):
        list(index.update_in_steps(held, {}, NightIndex(find_nights(held.views))))
        report = index.report(None, lambda *_: "")
        assert {label: one.turnover_minor for label, one in takings_by_label(report)} == expected
    rows = list(takings_rows(report, EUR, str))
    assert rows == list(takings_rows(ledger.reports.takings(start_of_hour), EUR, str))
    assert sorted((row[0], row[-1]) for row in rows[1:]) == [("One", "Beach"), ("One", "Main"), ("Two", "Main")]
    receipts = ledger.reports.takings().bar_receipts
    assert sorted((bar, total.minor) for (_, bar), total in receipts.items()) == [
        ("Beach", 400),
        ("Main", 200),
        ("Main", 300),
    ]
    places = StockPlaces(after.views.stock, after.views.venue.bars(), after.views.catalogue)
    assert index.quantities_sold(places.key) == {("main", 1): 5, ("beach", 1): 4}
    assert places.reduced_only_by("Two") == []


def test_only_the_bars_trader_counts_while_a_register_is_in_it():
    register = Venue().device("One", Role.READER).certificate
    records = [
        Assignment(1, "Marie", Commission(), ALL_NIGHTS, frozenset({bar_serial("beach")})),
        Assignment(2, "Ben", Commission(), ALL_NIGHTS, frozenset({register.serial})),
    ]
    book = TraderBook(records, (), Bars((MAIN, BEACH)), [register])
    assert [book.holder(register.serial, 1, bar=bar) for bar in ("", "Beach", "Main")] == ["Ben", "Marie", None]
