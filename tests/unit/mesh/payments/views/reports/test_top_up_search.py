"""The search for top-ups by till, amount and time."""

from datetime import datetime, time, timedelta, timezone

import pytest

from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.adjustment import Adjustment
from mesh.payments.entries.supplement import Supplement
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.payments.views.reports.top_up_search import TopUpIndex, TopUpQuery, find_top_ups
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import BARS, TILL, VENUE, Replica
from tests.support.night.logs import HeldLogs
from tests.support.rules import config_log

ZONE = timezone(timedelta(hours=2))
CONFIG = config_log(VENUE)
TOP_UPS = {
    "early": ("Till", 2000, "2031-07-04 23:40"),
    "before midnight": ("Till", 2000, "2031-07-04 23:55"),
    "after midnight": ("Café", 2000, "2031-07-05 00:03"),
    "next day": ("Till", 5000, "2031-07-06 00:10"),
    "clock set back": ("Till", 5000, "2031-07-04 23:58"),
}
BANDS = {name: Wristband(VENUE, number) for number, name in enumerate(TOP_UPS)}


@pytest.fixture(scope="module")
def replica():
    logs = {"Till": LogWriter(TILL), "Café": LogWriter(VENUE.device("Café", Role.TILL, Role.READER))}
    for name, (till, amount_minor, when) in TOP_UPS.items():
        logs[till].time_ms = round(datetime.fromisoformat(when).replace(tzinfo=ZONE).timestamp() * 1000)
        BANDS[name].issue(logs[till], amount_minor)
        BANDS[name].sell(logs["Café"], 2000)
        BANDS[name].tap(logs[till], Operation.REFUND, 2000)
    return Replica([CONFIG, *logs.values()])


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({"amount_minor": 2000}, ["after midnight", "before midnight", "early"]),
        ({"till": "CAFÉ"}, ["after midnight"]),
        ({"at": time(0, 0)}, ["clock set back", "after midnight", "before midnight", "next day"]),
        ({"at": time(0, 0), "within_minutes": 2}, ["clock set back"]),
        ({"at": datetime.fromisoformat("2031-07-06"), "till": "Till"}, ["next day"]),
        ({"at": time(23, 50), "till": "Till", "amount_minor": 2000}, ["before midnight", "early"]),
        ({"amount_minor": 2001}, []),
    ],
)
def test_best_matches_come_first(replica, facts, expected):
    query = TopUpQuery(**facts, zone=ZONE)
    assert [match.card for match in find_top_ups(replica, query).best] == [BANDS[name].card for name in expected]
    assert find_top_ups(replica, query, limit=1).has_more == (len(expected) > 1)


def test_allowance_is_found_beside_a_strangers_top_up_but_another_credit_is_not():
    till = LogWriter(TILL)
    stranger, volunteer, refunded = (Wristband(VENUE, number) for number in (7, 8, 9))
    stranger.issue(till, 3000)
    volunteer.tap(till, Operation.REFUND, 3000, tap_id=with_prefix(bytes(16), ALLOWANCE))
    refunded.tap(till, Operation.REFUND, 3000)
    matches = find_top_ups(Replica([CONFIG, till]), TopUpQuery(amount_minor=3000)).best
    assert {match.card: match.is_allowance for match in matches} == {stranger.card: False, volunteer.card: True}


def test_cancelled_top_up_is_marked_and_malformed_entries_are_skipped():
    till, band = LogWriter(TILL), Wristband(VENUE, 9)
    first = band.issue(till, 500)
    cancelled = band.top_up(till, 500)
    till.abort(cancelled.tap_id, cancelled.written)
    for body in (b"", first.encode()[:30]):
        till.append(Kind.TAP, body)
    replica = Replica([CONFIG, till])
    assert [match.is_valid for match in find_top_ups(replica, TopUpQuery(amount_minor=500)).best] == [False, True]


def test_malformed_entries_do_not_displace_matches():
    till = LogWriter(TILL)
    bands = [Wristband(VENUE, number) for number in (8, 9)]
    for band in bands:
        tap = band.issue(till, 500)
        till.time_ms += 1000
    for _ in range(5):
        till.append(Kind.TAP, tap.encode()[:30])
    matches = find_top_ups(Replica([CONFIG, till]), TopUpQuery(amount_minor=500), limit=1)
    assert [match.card for match in matches.best] == [bands[-1].card] and matches.has_more


def test_impossible_time_matches_no_time_of_day():
    till = LogWriter(TILL)
    till.time_ms = 2**52
    Wristband(VENUE, 9).issue(till, 500)
    assert not find_top_ups(Replica([CONFIG, till]), TopUpQuery(at=time(12), within_minutes=720)).best


def test_logs_of_bars_are_not_read():
    till, bar, band = LogWriter(TILL), LogWriter(BARS[0]), Wristband(VENUE, 9)
    band.issue(till, 500)
    band.sell(bar, 500)
    replica = Replica([CONFIG, till, bar])
    bar.entries = None
    assert len(find_top_ups(replica, TopUpQuery(amount_minor=500)).best) == 1


def test_corrected_top_up_is_found_once_by_its_first_and_its_final_amount():
    till, band = LogWriter(TILL), Wristband(VENUE, 9)
    first = band.issue(till, 500)
    for operation, change_minor, corrected_minor in ((Operation.PAYOUT, 450, 50), (Operation.TOP_UP, 20, 70)):
        till.append(Kind.ADJUSTMENT, Adjustment(first.tap_id, corrected_minor).encode())
        till.append(Kind.SUPPLEMENT, Supplement(0).encode())
        band.tap(till, operation, change_minor)
    replica = Replica([CONFIG, till])
    for amount_minor, expected in ((None, [(500, 70)]), (500, [(500, 70)]), (70, [(500, 70)]), (50, []), (20, [])):
        matches = find_top_ups(replica, TopUpQuery(amount_minor=amount_minor)).best
        assert [(match.amount_minor, match.corrected_minor) for match in matches] == expected


def test_index_reads_only_new_entries():
    till, index = LogWriter(TILL), TopUpIndex()
    for number in range(5):
        Wristband(VENUE, number).issue(till, 500)
    index.update(HeldLogs(VENUE, [CONFIG, till]))
    Wristband(VENUE, 9).issue(till, 700)
    held = HeldLogs(VENUE, [CONFIG, till])
    index.update(held)
    assert held.entries_read == 1
    assert find_top_ups(held, TopUpQuery(), index=index) == find_top_ups(held, TopUpQuery())
