"""The incremental takings equal those of `settlement takings`, however the entries arrive."""

import zlib
from collections import Counter
from random import Random

import cbor2
import pytest

from gateway.settlement.accounting.takings import compute_takings
from gateway.settlement.reports.takings_index import TakingsIndex
from gateway.settlement.reports.takings_report import start_of_hour
from mesh.core.kinds import Kind
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Tender
from mesh.payments.entries.till import TillAction
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import WHOLE_EVENT, NightIndex, Scope
from mesh.payments.views.night.shifts import stored_shifts
from mesh.payments.views.night.terms import ScopeKind
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from tests.support.factory import Venue, Wristband
from tests.support.histories.night import Evening, split_at_random
from tests.support.night.logs import HeldLogs
from tests.support.register.money_log import RegisterLog, by_tap, cash, line
from tests.support.register.stock import sold_at_register
from tests.support.tiers import seed_sweep
from tests.support.workers import worker_replies

__all__ = ["worker_replies"]


def no_name(catalogue, product):
    return ""


def hold(evening, logs, revocations=()):
    """Like a node, distrust each log from its first fork."""
    entries = {(log.log_id, seq, entry) for log in logs for seq, entry in enumerate(log.entries)}
    forks = [position for position, count in Counter(entry[:2] for entry in entries).items() if count > 1]
    return HeldLogs(evening.venue, logs, revocations=revocations, contested=dict(sorted(forks, reverse=True)).items())


def updated(directory, held, nights=None):
    """Each call starts from the files, as after a restart."""
    index, unposted = TakingsIndex(directory), examine_wristbands(held, TapReader(held)).unposted
    list(index.update_in_steps(held, unposted, NightIndex(nights or find_nights(held.views))))
    return index


def by_date(report):
    totals = Counter()
    for serial, days in report.days.items():
        for key, one in ((key, one) for key, postings in days.items() for one in postings):
            group = serial, key.day, one.account, one.method, one.rate
            totals.update({(group, "gross"): one.amount_minor, (group, "net"): one.net_minor or 0})
    return totals


def assert_current(directory, held, scope=WHOLE_EVENT, nights=None):
    index = updated(directory, held, nights)
    found, expected = index.report(scope.night, no_name), compute_takings(stored_shifts(held, scope), start_of_hour)
    assert (found.hours, found.products) == (expected.hours, expected.products)
    assert by_date(found) == by_date(expected)
    assert index.by_cashier(scope.night) == expected.by_cashier()
    if scope.night is None:
        listed = [(register, one.z, one.receipts, one.sold_minor) for register, one in index.shifts(None) if one.z]
        trust = held.views.trust
        doubted = {trust.author(log) for log in held.geneses if trust.is_revoked(log) or trust.contested_from(log)}
        assert [row for row in listed if row[0].serial not in doubted] == [
            (register, signed.z, day.receipts, day.sold_minor)
            for register, day, signed in expected.shifts
            if signed and register.serial not in doubted
        ]
    hours, minutes = dict(expected.by_hour()), index.by_minute(scope.night)
    is_short = bool(hours) and max(hours) - min(hours) <= 3_600_000
    assert (bool(minutes), sum(dict(minutes).values())) == (is_short, expected.total().turnover_minor * is_short)


@pytest.mark.parametrize("seed", seed_sweep(range(16), quick=2))
def test_faulty_logs_that_grow_in_random_steps(tmp_path, seed):
    evening, rng = Evening(seed), Random(seed)
    lengths = dict.fromkeys(evening.logs, 1)
    while any(length < len(log.entries) for log, length in lengths.items()):
        lengths = {log: min(len(log.entries), length + rng.randint(0, 5)) for log, length in lengths.items()}
        assert_current(tmp_path, hold(evening, [log.fork(length) for log, length in lengths.items()]))
    held = hold(evening, [*evening.logs, evening.office], revocations=evening.revocations)
    assert_current(tmp_path, held)
    nights = split_at_random(held, rng)
    for night in nights:
        assert_current(tmp_path, held, Scope(ScopeKind.NIGHT, night.number, NightIndex(nights).night_of), nights)
    assert_current(tmp_path, hold(evening, [log.fork(1 + len(log.entries) // 2) for log in evening.logs]))


@pytest.mark.full
@pytest.mark.parametrize("seed", range(2))
def test_workers_give_the_same_takings_and_the_next_entries_extend_them(tmp_path, seed, worker_replies):
    evening = Evening(seed)
    assert_current(tmp_path, hold(evening, [log.fork(1 + len(log.entries) // 2) for log in evening.logs]))
    assert worker_replies
    assert_current(tmp_path, hold(evening, [*evening.logs, evening.office], revocations=evening.revocations))


def test_quantities_sold_equal_the_stock_movements(tmp_path):
    venue = Venue()
    bar, card = RegisterLog(venue), Tender(PaymentMethod.CARD, 100, b"")
    beer, cup = line(500, product=1), line(200, kind=LineKind.CUP_OUT, product=2)
    sales = [bar.sell([beer, cup], cash(600), card) for _ in range(4)]
    sales += [bar.sell([line(-200, kind=LineKind.CUP_BACK, product=2)], cash(-200)) for _ in range(2)]
    sales.append(bar.sell([line(-500, product=1)], cash(-500), refunds=sales[0]))
    sold = updated(tmp_path, HeldLogs(venue, [bar.log])).quantities_sold(
        lambda name, _, product: (name.lower(), product)
    )
    assert sold == {key: sold_at_register(venue, [bar.log], key) for key in sold} == {("bar", 1): 3, ("bar", 2): 2}


def test_sales_are_kept_by_minute_until_a_third_hour(tmp_path):
    venue = Venue()
    bar = RegisterLog(venue)
    start_ms = start_of_hour(bar.log.time_ms)

    def sell_at(second, price):
        bar.log.time_ms = start_ms + 1000 * second
        bar.sell([line(price)], cash(price))
        minutes = updated(tmp_path, HeldLogs(venue, [bar.log])).by_minute(None)
        return {(time_ms - start_ms) // 60_000: minor for time_ms, minor in minutes}

    assert sell_at(0, 300) == {0: 300}
    assert sell_at(59, 450) == {0: 750}
    assert sell_at(7199, 200) == {0: 750, 119: 200}
    assert sell_at(7200, 100) == sell_at(60, 100) == {}


def test_only_new_entries_are_read_unless_they_refer_to_earlier_ones(tmp_path):
    venue = Venue()
    bar, band = RegisterLog(venue), Wristband(venue, 1)
    band.issue(bar.log, 5000)

    def entries_read():
        held = HeldLogs(venue, [bar.log])
        updated(tmp_path, held)
        count = held.entries_read
        assert_current(tmp_path, held)
        return count

    first = bar.sell([line(300)], cash(300))
    assert (entries_read(), entries_read()) == (2, 0)
    bar.sell([line(450, rate=1900)], by_tap(band.sell(bar.log, 450)))
    assert entries_read() == 2
    bar.log.append(Kind.SALE, first.encode())
    assert entries_read() == 1 + 5
    for file in tmp_path.iterdir():
        file.write_bytes(file.read_bytes()[:-9])
    assert entries_read() == 5
    for file in tmp_path.iterdir():  # The layout of format 2, which had no cashiers.
        file.write_bytes(zlib.compress(cbor2.dumps([bytes(32), 5, True, b"", [], [], []])))
    assert (entries_read(), entries_read()) == (5, 0)


def test_revocation_takes_later_receipts_out_of_a_cached_shift(tmp_path):
    venue = Venue()
    bar = RegisterLog(venue)
    bar.sell([line(300)], cash(300))
    bar.sell([line(450)], cash(450))
    bar.count(750)
    for revocations, expected in (((), (1, 750)), ([venue.revocation(bar.log.device, (bar.log, 1))], (0, 300))):
        ((_, shift),) = updated(tmp_path, HeldLogs(venue, [bar.log], revocations=revocations)).shifts(None)
        assert (shift.z, shift.sold_minor) == expected


def test_running_index_remembers_the_cashier_and_the_receipts_that_it_has_seen(tmp_path):
    venue, index = Venue(), TakingsIndex(tmp_path)
    bar = RegisterLog(venue)

    def cashiers():
        held = HeldLogs(venue, [bar.log])
        list(index.update_in_steps(held, {}, NightIndex(find_nights(held.views))))
        return {number: (one.minor, one.top_ups_minor) for (_, number), one in index.by_cashier(None).items()}

    bar.till(TillAction.SIGN_IN, cashier=7)
    sale = bar.sell([line(300)], cash(300), cashier=7)
    assert cashiers() == {7: (300, 0)}
    Wristband(venue, 1).issue(bar.log, 5000)
    assert cashiers() == {7: (300, 5000)}
    bar.log.append(Kind.SALE, sale.encode())
    assert cashiers() == {7: (300, 5000)}
