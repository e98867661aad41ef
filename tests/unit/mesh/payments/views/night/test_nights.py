"""The division into nights and their completeness, on logs that the readers' own closing code writes."""

import random

import pytest

from mesh.core.chain import KnownHead
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.core.revocation import parse_revocation
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, KNOWN_HEADS_MAX, NIGHTS_MAX
from mesh.payments.entries.night import BadNightEntry, CloseBody, decode_close, decode_night_end, decode_write_off
from mesh.payments.entries.night_mark import (
    NightEvent,
    NightMark,
    SignOff,
    SignOffType,
    decode_night_mark,
    decode_sign_off,
)
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.nights import find_nights
from tests.support.night.event import Bar, Event


@pytest.fixture
def event():
    return Event()


@pytest.fixture
def bars(event):
    bars = [Bar(event, name) for name in "AB"]
    for bar in bars:
        bar.sell()
    return bars


def do(*steps):
    for step in steps:
        step()


def test_night_is_complete_once_every_close_and_sale_is_stored_and_settled(event, bars):
    a, b = bars
    before_crash = b.money
    b.crash()
    last = b.sell()
    a.close()
    assert event.nights(b) == [{"B": "active"}]
    assert event.nights() == [{"B": "silent"}]
    b.close()
    assert event.nights() == [{}]
    for log in (before_crash, last):
        assert event.replica(without=[log]).nights() == [{"B": "closed"}]
    assert event.replica(settled={before_crash.log_id: 1, last.log_id: 1}).nights() == [{"A": "closed"}]


def test_stop_is_never_a_close(event, bars):
    a, b = bars
    do(a.stop, b.stop)
    assert event.nights() == [{"A": "silent", "B": "silent"}]
    do(a.sell, a.close)
    assert event.nights() == [{"B": "silent"}]


def test_last_beer_reopens_the_night_at_that_bar_only(event, bars):
    a, b = bars
    do(a.close, b.close)
    beer = a.sell()
    assert event.nights(a) == [{"A": "active"}]
    assert not a.night.is_closed
    a.stop()
    assert event.replica(without=[beer]).nights() == [{"A": "silent"}], "the shutdown names the log"
    a.close()
    assert event.nights() == [{}]


def test_closing_twice_closes_no_night_in_advance(event, bars):
    a, b = bars
    do(a.close, a.close, b.close, b.sell, b.close, b.close, a.open, a.sell, a.close)
    assert event.nights() == [{}, {"B": "not_opened"}]


def test_closed_bar_follows_another_into_the_next_night_and_an_open_one_stays(event, bars):
    a, b = bars
    forgetful = Bar(event, "C")
    first = forgetful.sell()
    do(a.close, b.close, a.open)
    sales = b.sell(), forgetful.sell()
    assert [event.night_of(log) for log in sales] == [2, 1]
    assert forgetful.money is first
    forgetful.close()
    assert (forgetful.night.number, forgetful.night.is_closed) == (2, False)
    assert event.nights() == [{}, {"A": "silent", "B": "silent", "C": "not_opened"}]


def test_open_night_cannot_be_opened_again(event, bars):
    a, _ = bars
    a.open()
    assert a.night.number == len(event.nights()) == 1


def test_drawer_event_after_the_close_neither_reopens_nor_begins_a_night(event, bars):
    a, b = bars
    do(a.close, b.close)
    b.sell(Kind.TILL)
    assert event.nights() == [{}] and b.night.is_closed
    event.archive(1)
    count = a.sell(Kind.TILL)
    assert event.nights() == [{}] and event.night_of(count) == 1


def test_every_bar_follows_out_of_an_archived_night_and_the_returning_one_completes_the_night(event, bars):
    a, b = bars
    a.close()
    event.archive(1)
    newcomer = Bar(event, "C")
    do(a.open, a.sell, newcomer.sell)
    assert event.nights()[0] == {"B": "silent"}
    b.hear()
    assert b.night.number == 2
    assert event.nights(a) == [{}, {"A": "active", "B": "not_opened", "C": "silent"}]


def test_later_close_covers_the_nights_that_a_bar_skipped_once_its_sales_are_in(event, bars):
    a, b = bars
    spare = Bar(event, "spare")
    do(a.close, b.close, a.open)
    sale = spare.sell()
    assert event.night_of(sale) == 2
    assert event.nights()[0] == {"spare": "silent"}, "the other bar may have opened the night in error"
    spare.close()
    assert event.nights()[0] == {}
    assert event.replica(without=[sale]).nights()[0] == {"spare": "closed"}


def test_write_off_ends_the_wait_but_not_for_settlement_or_a_running_bar(event, bars):
    a, b = bars
    a.close()
    event.write_off(b)
    assert event.nights() == [{}]
    assert event.nights(b) == [{"B": "active"}]
    assert event.replica(settled={a.logs[0].log_id: 1}).nights() == [{"B": "written_off"}]
    do(a.open, a.sell, a.close)
    assert event.nights() == [{}, {}]


@pytest.mark.parametrize("night", [1, None])
def test_write_off_gives_up_only_what_the_bar_had_then(event, bars, night):
    a, b = bars
    a.close()
    event.write_off(b, night)
    b.sell()
    assert event.nights() == [{"B": "silent"}]
    event.write_off(b, night)
    assert event.nights() == [{}]


@pytest.mark.parametrize("night", [1, None])
def test_written_off_bar_that_closes_is_awaited_in_the_next_night(event, bars, night):
    a, b = bars
    a.close()
    event.write_off(b, night)
    do(b.close, a.open, a.sell, a.close)
    assert event.nights() == [{}, {"B": "not_opened"}]


def test_written_off_bar_follows_into_the_next_night(event, bars):
    a, b = bars
    a.close()
    event.write_off(b, 1)
    a.open()
    assert event.night_of(b.sell()) == 2
    assert event.nights() == [{}, {"A": "silent", "B": "silent"}]


def test_restored_bar_closes_the_logs_that_its_peers_return(event, bars):
    a, b = bars
    b.logs, b.money, b.is_offline = [], None, True
    do(b.sell, a.close, b.close)
    assert event.nights() == [{"B": "silent"}]
    b.is_offline = False
    b.close()
    assert event.nights() == [{}]


def test_restored_bar_returns_to_the_night_that_it_was_in(event, bars):
    a, b = bars
    do(a.close, b.close)
    backup = list(b.logs)
    do(b.open, b.sell, b.crash)
    b.logs, b.is_offline = backup, True
    do(b.sell, b.crash)
    assert b.night.number == 1
    b.is_offline = False
    do(b.close, a.close)
    assert event.nights() == [{}, {}]


def test_entries_lost_with_a_disk_need_one_write_off(event, bars):
    a, b = bars
    lost = [b.money]
    do(a.close, b.close)
    assert event.replica(without=lost).nights() == [{"B": "closed"}]
    event.write_off(b, 1, without=lost)
    do(a.open, b.sell, a.close, b.close)
    assert event.replica(without=lost).nights() == [{}, {}]


def test_taps_that_only_wristbands_show_hold_up_the_night_until_a_write_off(event, bars):
    a, b = bars

    def is_complete():
        replica = event.replica()
        return measure_nights(replica, find_nights(replica.views), doubted={b.serial: 1})[0].is_complete

    do(a.close, b.close)
    assert not is_complete()
    event.write_off(b, 1)
    assert is_complete()


def test_bar_whose_taps_only_wristbands_show_is_not_presented_as_unused(event, bars):
    a, b = bars
    do(a.close, b.close, a.open, a.close)
    replica = event.replica()
    second = measure_nights(replica, find_nights(replica.views), doubted={b.serial: 2})[1]
    assert [one.state for one in second.devices] == ["closed", "silent"]


def test_retired_bar_is_awaited_until_it_is_written_off(event, bars):
    a, b = bars
    a.close()
    event.sign_off(b, SignOffType.RETIRED)
    assert event.nights() == [{"B": "retired"}]
    event.write_off(b)
    assert event.nights() == [{}]


def test_entries_after_the_end_of_the_event_are_corrections(event, bars):
    a, b = bars
    do(a.close, b.close, a.open)
    payout = a.sell(Kind.TAP)
    assert event.nights() == [{}, {"A": "silent", "B": "not_opened"}]
    event.mark(NightEvent.EVENT_ENDED, 1)
    assert event.nights() == [{}, {}] and a.night.is_event_over
    corrections = find_nights(event.replica().views)[-1]
    assert corrections.is_corrections and list(corrections.spans) == [payout.log_id]
    assert event.replica(settled={}).nights()[-1] == {"A": "closed"}
    assert event.night_of(b.sell()) == corrections.number
    event.mark(NightEvent.EVENT_RESUMED, 1)
    assert event.nights() == [{}, {"A": "silent", "B": "silent"}]


def test_revoked_bar_is_awaited_up_to_its_cutoff_and_all_its_stored_entries_must_settle(event, bars):
    a, b = bars
    a.close()
    statement = parse_revocation(event.venue.revocation(b.device, (b.money, 1)), event.venue.root)
    cut_log = b.money
    do(b.close, b.open)
    stolen = b.sell()
    unsettled = {log.log_id: log.head_seq for log in event.logs if log is not stolen}
    for options, expected in (
        ({"without": [cut_log]}, {"B": "revoked"}),
        ({"settled": unsettled}, {"B": "revoked"}),
        ({}, {}),
    ):
        replica = event.replica(**options)
        replica.views.cards.revoke(statement)
        assert replica.nights() == [expected], "the thief closes and begins no night"


@pytest.mark.parametrize(("flags", "is_awaited"), [(LogFlag.ACKNOWLEDGES_DECISIONS, True), (LogFlag(0), False)])
def test_night_waits_for_a_managers_decision_if_a_gateway_acknowledges_those(event, bars, flags, is_awaited):
    do(*(bar.close for bar in bars))
    event.open(event.venue.device("gate", Role.GATEWAY), Lane.CONTROL, [], flags=LogFlag.ACKNOWLEDGEMENTS | flags)
    settled = {log.log_id: log.head_seq for log in event.logs}
    event.office.append(Kind.TOP_UP_CREDIT, b"")
    assert event.replica(settled=settled).progress()[0].is_complete is not is_awaited
    assert event.replica().progress()[0].is_complete


def test_only_entitled_roles_decide(event, bars):
    a, b = bars
    a.close()
    control = a.logs[-1]
    control.append(Kind.SIGN_OFF, SignOff(SignOffType.LOST, b.serial, 1, {b.money.log_id: 1}).encode())
    control.append(Kind.NIGHT_END, encode([1, []]))
    control.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())
    event.mark(NightEvent.OPENED, 2)
    assert event.nights() == [{"B": "silent"}] and event.replica().views.closes.last_night() is None


@pytest.mark.full
@pytest.mark.parametrize("seed", range(25))
def test_verdict_with_any_logs_missing_covers_every_sale_before_its_closes(event, seed):
    rng, bars, before_close = random.Random(seed), [Bar(event, name) for name in "ABC"], {}

    def close(bar):
        bar.hear()
        before_close.setdefault((bar.serial, bar.night.number), set(bar.sold_in))
        bar.close()

    for _ in range(14):
        bar = rng.choice(bars)
        bar.is_offline = rng.random() < 0.3
        rng.choice([Bar.sell, Bar.sell, Bar.stop, close, Bar.open, Bar.crash])(bar)
    for bar in bars:
        close(bar)
    for _ in range(8):
        replica = event.replica(without=rng.sample(event.logs[1:], rng.randint(0, 2)))
        for progress in replica.progress():
            if not progress.is_complete:
                break
            for part in progress.night.devices:
                assert all(log.log_id in replica.held for log in before_close[part.device.serial, part.close.night])


@pytest.mark.full
def test_stolen_key_cannot_exceed_the_limit_of_nights(event, bars):
    a, b = bars
    a.close()
    b.open_log(Lane.CONTROL).append(Kind.NIGHT_MARK, NightMark(NightEvent.OPENED, NIGHTS_MAX).encode())
    do(a.close, a.open, a.sell)
    assert a.night.number == len(event.nights()) == NIGHTS_MAX


def test_largest_close_fits_into_an_entry():
    heads = tuple(KnownHead(bytes(16), ENTRY_SEQ_MAX, bytes(32)) for _ in range(KNOWN_HEADS_MAX))
    body = CloseBody(True, heads, True, bytes(16 * 1024)).encode()
    assert len(body) <= ENTRY_BODY_BYTES_MAX
    assert decode_close(body).money == heads


@pytest.mark.parametrize(
    ("decode", "fields"),
    [
        (decode_close, [1, [], False, b""]),
        (decode_close, [True, [], False, b"short"]),
        (decode_night_end, [0, []]),
        (decode_night_end, [1, [[bytes(8), b"x", True]]]),
        (decode_write_off, [b"\0\1", 0, ""]),
        (decode_write_off, [b"\1", 0, "two\nlines"]),
        (decode_night_mark, [6, 1]),
        (decode_night_mark, [1, 0]),
        (decode_night_mark, [1, NIGHTS_MAX + 1]),
        (decode_sign_off, [4, b"\1", 1, [], ""]),
        (decode_sign_off, [1, b"\1", 1, [[bytes(16), 1], [bytes(16), 2]], ""]),
        (decode_sign_off, [1, b"\1", 1, [[b"short", 1]], ""]),
    ],
)
def test_malformed_body_is_rejected(decode, fields):
    with pytest.raises(BadNightEntry):
        decode(encode(fields))
