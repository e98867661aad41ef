"""The ledger and the office show what is on the shelves, however late the sales from before a count arrive.

The truth is a number for each shelf, which a count sets, and which deliveries, sales and refunds change as they happen.
"""

from collections import Counter
from copy import copy
from random import Random

import pytest

from gateway.office.sales_reader import stock_levels
from gateway.settlement.accounting.stock import ShopOrderRequest
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.takings_index import TakingsIndex
from mesh.core.kinds import Kind
from mesh.office.lists import ListRejected
from mesh.office.stock import StockSurvey, book_to_bars, expected_stock, mark_devices, plan_count
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.config.bars import Bar, Bars, Placement, bar_tag
from mesh.payments.views.lists.stock_counts import SalesSinceCounts
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from tests.support.devices import telemetry
from tests.support.devices.telemetry import GATE, A, Site, party
from tests.support.factory import NOON_MS, Venue
from tests.support.night.logs import HeldLogs
from tests.support.register.stock import PRODUCTS, Office, Register, cash_sale, offered
from tests.support.rules import make_config
from tests.support.settlement.memory_rows import MemoryRows

HOUR_MS = 3_600_000
NUMBERS = {product.name: product.number for product in PRODUCTS}
SHELVES = {"One": "Main", "Two": "Main", "Solo": "Solo"}


def up_to(log, length):
    part = copy(log)
    part.entries, part.ids = log.entries[:length], log.ids[:length]
    return part


class Night:
    """Registers and offices whose clocks are wrong by amounts that the offices have measured."""

    def __init__(self, directory):
        self.venue, self.now_ms, self.errors_ms = Venue(), NOON_MS, Counter()
        self.offices = [Office(self.venue, name) for name in ("Ann", "Bob")]
        self.registers = {name: Register(self.venue, name) for name in SHELVES}
        self.retired, self.receipts, self.deliveries = [], 0, 0
        self.known = {office: {} for office in self.offices}
        """The number of entries that an office holds of each other log."""
        self.index, self.since_counts = TakingsIndex(directory), SalesSinceCounts(self.venue.root)
        log, fields = self.offices[0].log, make_config("Field", zones=("main",), event=self.venue.root.venue_id[:4])
        self.changes = [make_initial_change(log.log_id, fields)]
        log.append(Kind.VENUE_CHANGE, self.changes[0])

    @property
    def logs(self):
        registers = (*self.registers.values(), *self.retired)
        return [*(office.log for office in self.offices), *(log for one in registers for log in one.logs)]

    def clock(self, log):
        self.now_ms += 60_000
        log.time_ms = self.now_ms + self.errors_ms[log.device.certificate.serial]
        return log.time_ms

    def place(self, *registers):
        edit = ConfigEdit(bars=Bars((Bar("Main"),), tuple(Placement(1, name, "Main") for name in registers)))
        self.changes.append(make_change(self.changes, self.offices[0].log.log_id, edit))
        self.offices[0].log.append(Kind.VENUE_CHANGE, self.changes[-1])

    def restart(self, name):
        self.registers[name].restart(night=1, bar=bar_tag("Main") if SHELVES[name] == "Main" else b"")

    def replace(self, name):
        self.retired.append(self.registers[name])
        self.registers[name] = Register(self.venue, name)
        self.restart(name)

    def sell(self, name, goods, about=b""):
        self.receipts += 1
        log, sale = self.registers[name].logs[-1], cash_sale(name, self.receipts, goods, about)
        self.clock(log)
        log.append(Kind.SALE, sale.encode())
        return sale.nonce

    def deliver(self, office, numbers):
        self.deliveries += 1
        self.clock(office.log)
        office.deliver(book_to_bars(self.held_by(office).views, numbers), again=self.deliveries)

    def sync(self, office, logs):
        self.known[office] |= {log.log_id: len(log.entries) for log in logs}

    def held_by(self, office):
        self.sync(office, [office.log])
        return HeldLogs(self.venue, [up_to(log, self.known[office].get(log.log_id, 1)) for log in self.logs])

    def count(self, office, numbers):
        held = self.held_by(office)
        held.certificate, now_ms = office.log.device.certificate, self.clock(office.log)
        offsets = {one: error - self.errors_ms[held.certificate.serial] for one, error in self.all_errors().items()}
        survey = StockSurvey(now_ms, mark_devices(held, now_ms, offsets), held.views.stock.deliveries(), {}, ())
        office.log.append(Kind.STOCK_COUNT, (count := plan_count(held.views, numbers, survey)).encode())
        return count

    def all_errors(self):
        return {log.device.certificate.serial: self.errors_ms[log.device.certificate.serial] for log in self.logs}

    def levels(self):
        held = HeldLogs(self.venue, [up_to(log, len(log.entries)) for log in self.logs])
        list(self.index.update_in_steps(held, {}, NightIndex(find_nights(held.views))))
        return stock_levels(held, self.index, self.since_counts)

    def at_office(self):
        return {key: level.left - level.oversold for key, level in self.levels().items()}

    def at_ledger(self, ledger=None):
        ledger = ledger or VenueLedger(MemoryRows(), self.venue.root)
        ledger.accept(offered(self.logs))
        stocks = ledger.reports.stock()
        return {(one.bar.lower(), NUMBERS[one.product]): one.left - sum(one.lacked) for one in stocks}


def play(night, rng):
    """Yield the truth after each step."""
    ann, bob = night.offices
    for log in night.logs:
        night.errors_ms[log.device.certificate.serial] = rng.choice((0, -2 * HOUR_MS, 2 * HOUR_MS))
    night.place("One", "Two")
    for name in SHELVES:
        night.restart(name)
    night.deliver(ann, first := {(bar, product): 5 for bar in ("Main", "Solo") for product in (1, 2)})
    night.sync(bob, [ann.log])
    truth, sales, counted_by = Counter(first), [], ann
    for _ in range(40):
        name, office, product = rng.choice(list(SHELVES)), rng.choice(night.offices), rng.choice((1, 2))
        shelf, quantity = (SHELVES[name], product), rng.randint(1, 4)
        match rng.choice(("sell",) * 5 + ("refund", "deliver", "count", "count", "sync", "sync", "restart", "replace")):
            case "sell":
                sales.append((name, product, night.sell(name, {product: quantity})))
                truth[shelf] -= quantity
            case "refund" if sales:
                name, product, nonce = sales.pop(rng.randrange(len(sales)))
                night.sell(name, {product: -1}, about=nonce)
                truth[SHELVES[name], product] += 1
            case "deliver":
                night.deliver(office, {(rng.choice((name, SHELVES[name])), product): quantity})
                truth[shelf] += quantity
            case "count" if name != SHELVES[name] and rng.random() < 0.3:
                with pytest.raises(ListRejected, match="count Main instead"):
                    night.count(office, {(name, product): quantity})
            case "count":
                if len({night.errors_ms[one.log.device.certificate.serial] for one in night.offices}) > 1:
                    night.sync(
                        office, [counted_by.log]
                    )  # Only their clocks can order counts that know nothing of each other.
                truth[shelf], counted_by = rng.randint(0, 9), office
                night.count(office, {shelf: truth[shelf]})
            case "sync":
                night.sync(office, rng.sample(night.logs, 3))
            case "restart":
                night.restart(name)
            case "replace":
                night.replace(name)
                night.errors_ms[night.registers[name].device.certificate.serial] = rng.choice((0, -9 * HOUR_MS))
            case _:
                pass
        yield {(bar.lower(), product): left for (bar, product), left in truth.items()}


@pytest.mark.full
@pytest.mark.parametrize("seed", range(20))
def test_stock_is_what_is_on_the_shelves(new_ledger, tmp_path, seed):
    night, rng = Night(tmp_path), Random(seed)
    with new_ledger(night.venue.root) as ledger:
        for step, truth in enumerate(play(night, rng), 1):
            if step % 10 == 0:
                pieces = offered(night.logs, entries_max=3)
                for piece in rng.sample(pieces, len(pieces) // 2):
                    ledger.accept([piece])
                ledger.reports.stock()  # What it remembers of a partial history must not spoil the result.
                assert night.at_ledger(ledger) == night.at_office() == truth


@pytest.fixture
def night(tmp_path):
    return Night(tmp_path)


def test_count_of_a_bar_covers_the_stock_of_its_registers(night):
    office, ledger = night.offices[0], VenueLedger(MemoryRows(), night.venue.root)
    night.deliver(office, {("One", 1): 100, ("Two", 2): 7})
    night.place("One", "Two")
    night.restart("One")
    night.deliver(office, {("Main", 1): 50})
    night.sell("One", {1: 10})
    before = StockSurvey(0, {}, (), night.levels(), ())
    night.at_ledger(ledger)
    ledger.order(ShopOrderRequest("web", "One", "Beer", 1))
    assert expected_stock(night.count(office, {("Main", 1): 140}), before, "Main", 1) == 140
    assert night.at_office() == night.at_ledger() == {("main", 1): 140, ("two", 2): 7}
    night.sell("One", {1: 1})
    night.sell("Two", {1: 2})  # It has not heard of its move.
    assert night.at_office() == night.at_ledger() == {("main", 1): 137, ("two", 2): 7}
    assert night.at_ledger(ledger)["main", 1] == 136, "the reservation stands"


@pytest.fixture
def counted_bar(night):
    """Main has 177 left, after its count took over the stock of One, and Two sold 4."""
    night.deliver(night.offices[0], {("One", 1): 100})
    night.place("One", "Two")
    night.restart("Two")
    night.count(night.offices[0], {("Main", 1): 181})
    night.sell("Two", {1: 4})
    return night


def test_register_that_sells_its_bars_stock_is_counted_only_together_with_the_bar(counted_bar):
    night, office = counted_bar, counted_bar.offices[0]
    with pytest.raises(ListRejected, match="One sells Beer from the stock of Main"):
        night.count(office, {("One", 1): 90})
    night.count(office, {("One", 1): 90, ("Main", 1): 87})
    assert night.at_office() == night.at_ledger() == {("main", 1): 87, ("one", 1): 90}


def test_delivery_to_a_register_is_booked_to_the_bar_whose_stock_it_sells(counted_bar):
    night, office = counted_bar, counted_bar.offices[0]
    night.deliver(office, {("Two", 1): 24, ("Main", 1): 6, ("Two", 2): 5})
    assert night.at_office() == night.at_ledger() == {("main", 1): 207, ("two", 2): 5}
    with pytest.raises(ListRejected, match="only moves goods"):
        night.deliver(office, {("Two", 1): 24, ("Main", 1): -24})


def test_delivery_by_an_office_that_knows_of_no_bar_does_not_raise_its_stock(counted_bar):
    night = counted_bar
    night.deliver(night.offices[1], {("Two", 1): 24})
    assert night.at_office() == night.at_ledger() == {("main", 1): 177, ("two", 1): 24}


def test_register_that_leaves_a_counted_bar_takes_none_of_its_sales_along(counted_bar):
    night, office = counted_bar, counted_bar.offices[0]
    edit = ConfigEdit(bars=Bars(placements=(Placement(2, "Two", "Two"),)))
    office.log.append(Kind.VENUE_CHANGE, make_change(night.changes, office.log.log_id, edit))
    night.registers["Two"].restart(night=1, bar=b"")
    night.deliver(office, {("Two", 1): 24})
    night.sell("Two", {1: 1})
    assert night.at_office() == night.at_ledger() == {("main", 1): 177, ("two", 1): 23}
    night.count(office, {("Two", 1): 20})
    assert night.at_office() == night.at_ledger() == {("main", 1): 177, ("two", 1): 20}


def test_refund_after_a_move_returns_goods_to_the_new_bar(night):
    night.deliver(night.offices[0], {("Main", 1): 5})
    sale = night.sell("One", {1: 1})
    night.place("One")
    night.restart("One")
    night.sell("One", {1: -1}, about=sale)
    assert night.at_office() == night.at_ledger() == {("main", 1): 6}


@pytest.mark.parametrize("sells_first", [False, True])
def test_sales_after_a_count_are_deducted_when_the_clock_falls_back(night, sells_first):
    night.sell("Solo", {1: 30})
    night.count(night.offices[0], {("Solo", 1): 70})
    if sells_first:
        night.sell("Solo", {1: 1})
    night.errors_ms[night.registers["Solo"].device.certificate.serial] = -3 * 60_000 if sells_first else -HOUR_MS
    night.restart("Solo")
    night.sell("Solo", {1: 9})
    assert night.at_office() == night.at_ledger() == {("solo", 1): 61 - sells_first}


def test_office_that_reads_no_clock_goes_by_the_ledgers():
    site = Site(clocks={"bar A": -3600})
    site.beat(GATE, 0, A, reads={LEDGER: 0, party(A): -3600})
    site.beat(A, 0, GATE, knows_skew=False, reads={party(GATE): 0})
    held = HeldLogs(telemetry.VENUE, list(site.logs.values()))
    assert mark_devices(held, NOON_MS, {})[A.certificate.serial].now_ms == NOON_MS - HOUR_MS


def test_count_stands_before_the_ledger_has_the_sales_that_the_office_had(night):
    office, ledger = night.offices[0], VenueLedger(MemoryRows(), night.venue.root)
    night.deliver(office, {("Solo", 1): 100})
    night.sell("Solo", {1: 30})
    night.sync(office, night.logs)
    night.count(office, {("Solo", 1): 70})
    ledger.accept(offered([office.log]))
    assert [stock.left for stock in ledger.reports.stock()] == [70]


def test_unmeasured_clock_error_leaves_the_same_entries_as_a_sale_after_the_count(tmp_path):
    """Nothing tells these two nights apart, so the sale is deducted in both."""
    honest, fast = Night(tmp_path / "honest"), Night(tmp_path / "fast")
    honest.now_ms += 60_000
    honest.count(honest.offices[0], {("Solo", 1): 70})
    honest.sell("Solo", {1: 30})
    serial = fast.registers["Solo"].device.certificate.serial
    fast.errors_ms[serial] = 2 * 60_000
    fast.sell("Solo", {1: 30})
    del fast.errors_ms[serial]
    fast.count(fast.offices[0], {("Solo", 1): 70})
    assert [log.entries for log in honest.logs] == [log.entries for log in fast.logs]
    assert fast.at_office() == {("solo", 1): 40}
