"""The division into nights and their completeness, on logs that the readers' own closing code writes."""

import random

import pytest

from mesh.core.chain import KnownHead, parse_genesis, validate_batch
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.device.closing import closing_drafts, has_unknown_night_ended, is_close_final, is_close_overdue, is_closed
from mesh.entries.end import EndBody
from mesh.entries.night import (
    EVERY_NIGHT,
    BadNightEntry,
    CloseBody,
    WriteOffBody,
    decode_close,
    decode_night_end,
    decode_write_off,
)
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, KNOWN_HEADS_MAX
from mesh.views.device_views import DeviceViews
from mesh.views.night.completeness import measure_nights
from mesh.views.night.nights import current_night, find_nights
from tests.factory import NOON_MS, LogWriter, Venue


def head(log):
    return KnownHead(log.log_id, log.head_seq, log.head_id)


class Replica:
    """The views of some logs. `settled` is None if the ledger has everything."""

    def __init__(self, venue, logs, settled=None):
        self.views, self.held, self.settled = DeviceViews(venue.root), {}, settled
        for log in logs:
            self.views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], venue.root), None)
            self.held[log.log_id] = log.head_seq

    def held_seq(self, log_id):
        return self.held.get(log_id, -1)

    def settled_seq(self, log_id):
        return (self.held if self.settled is None else self.settled).get(log_id, -1)

    def nights(self, *active):
        """Return for each night the state of every bar that it still waits for."""
        serials = {bar.serial for bar in active}
        return [
            {one.part.device.name: one.state.value for one in night.devices if not one.is_complete}
            for night in measure_nights(self, find_nights(self.views, serials), serials)
        ]


class Event:
    def __init__(self):
        self.venue, self.logs, self.clock_ms = Venue(), [], NOON_MS
        self.office = self.open(self.venue.device("office", Role.MANAGER), Lane.CONTROL, [])
        self.office.append(Kind.DEVICE, self.venue.device("ledger", Role.SETTLEMENT).certificate.der)

    def open(self, device, lane, known):
        self.logs.append(LogWriter(device, lane, number=len(self.logs), known=known, time_ms=self.tick()))
        return self.logs[-1]

    def tick(self):
        self.clock_ms += 60_000
        return self.clock_ms

    def replica(self, *, without=(), settled=None):
        return Replica(self.venue, [log for log in self.logs if log not in without], settled)

    def write_off(self, bar, night=EVERY_NIGHT):
        self.office.time_ms = self.tick()
        self.office.append(Kind.WRITE_OFF, WriteOffBody(bar.serial, night, "").encode())

    def archive(self, night):
        self.office.append(Kind.NIGHT_END, find_nights(self.replica().views)[night - 1].end_body().encode())


class Bar:
    def __init__(self, event, name):
        self.event, self.device = event, event.venue.device(name, Role.READER)
        self.serial, self.logs, self.money, self.is_offline = self.device.certificate.serial, [], None, False
        self.sold_in = set()
        event.office.append(Kind.DEVICE, self.device.certificate.der)

    def _open(self, lane):
        self.logs.append(self.event.open(self.device, lane, self.logs))
        return self.logs[-1]

    def sell(self, kind=Kind.SALE):
        self.money = self.money or self._open(Lane.MONEY)
        self.money.append(kind, b"")
        self.sold_in.add(self.money)
        return self.money

    def views(self):
        logs = [self.event.office, *self.logs] if self.is_offline else self.event.logs
        return Replica(self.event.venue, logs).views

    def stop(self, *, is_final=False):
        earlier = [head(log) for log in self.logs if log is not self.money]
        drafts = closing_drafts(self.views(), self.serial, (), is_final=is_final)
        control = self._open(Lane.CONTROL)
        for draft in drafts(earlier, self.money and head(self.money)):
            control.append(draft.kind, draft.body)
        self.money = None
        return control

    def stop_as_released(self):
        self._open(Lane.CONTROL).append(Kind.END, EndBody(self.money and head(self.money), ()).encode())
        self.money = None

    def close(self):
        if not is_closed(self.views(), self.serial):
            self.stop(is_final=is_close_final(self.views(), self.serial))

    def crash(self):
        self.money = None


@pytest.fixture
def event():
    return Event()


@pytest.fixture
def bars(event):
    bars = [Bar(event, name) for name in "AB"]
    for bar in bars:
        bar.sell()
    return bars


@pytest.mark.parametrize("close", [Bar.close, Bar.stop, Bar.stop_as_released])
def test_night_is_complete_once_every_close_and_sale_is_stored_and_settled(event, bars, close):
    a, b = bars
    before_crash = b.money
    b.crash()
    last = b.sell()
    close(a)
    assert event.replica().nights(b) == [{"B": "active"}]
    assert event.replica().nights() == [{"B": "silent"}]
    close(b)
    assert event.replica().nights() == [{}]
    for log in (before_crash, last):
        assert event.replica(without=[log]).nights() == [{"B": "closed"}]
    assert event.replica(settled={before_crash.log_id: 1, last.log_id: 1}).nights() == [{"A": "closed"}]


@pytest.mark.parametrize("close", [Bar.close, Bar.stop, Bar.stop_as_released])
def test_sale_after_the_last_close_begins_the_next_night(event, bars, close):
    a, b = bars
    for bar in bars:
        close(bar)
    a.sell()
    assert event.replica().nights(a) == [{}, {"A": "active", "B": "silent"}]
    close(a)
    assert event.replica().nights() == [{}, {"B": "silent"}], "yesterday's close says nothing about tonight"
    b.sell()
    close(b)
    assert event.replica().nights() == [{}, {}]


def test_typed_close_holds_while_other_bars_are_open(event, bars):
    a, b = bars
    a.close()
    a.sell()
    nights = find_nights(event.replica().views, {a.serial, b.serial})
    assert current_night(nights, {a.serial, b.serial}).number == 1
    assert nights[0].part_of(a.serial).has_later_sales
    a.close()
    b.close()
    assert event.replica().nights() == [{}, {"B": "silent"}]
    for step in (a.sell, b.sell, b.close, a.close):
        step()
    assert event.replica().nights() == [{}, {}], "closing twice must not put a bar one night ahead"


def test_restarted_bar_rejoins_the_night(event, bars):
    a, b = bars
    a.stop()
    reopened = a.sell()
    assert event.replica().nights(a, b) == [{"A": "active", "B": "active"}]
    b.close()
    assert event.replica().nights() == [{"A": "silent"}]
    assert event.replica(without=[reopened]).nights() == [{"A": "silent"}], "B's close names the log"
    a.close()
    assert event.replica().nights() == [{}]


def test_restart_that_nobody_saw_leaves_the_verdict_standing(event, bars):
    a, b = bars
    a.stop()
    b.is_offline = True
    a.sell()
    b.close()
    assert event.replica().nights() == [{}, {"A": "silent", "B": "silent"}]


def test_idle_start_between_nights_does_not_close_the_next(event, bars):
    a, b = bars
    for step in (a.close, b.close, b.stop, b.close, a.sell, a.close):
        step()
    assert event.replica().nights() == [{}, {"B": "silent"}]
    b.stop()
    assert event.replica().nights() == [{}, {}], "this shutdown has seen the night begin"


def test_count_after_the_close_begins_no_night_and_closes_none(event, bars):
    a, b = bars
    for bar in bars:
        bar.stop()
    b.sell(Kind.TILL)
    assert event.replica().nights() == [{}]
    b.stop()
    a.sell()
    a.close()
    assert event.replica().nights() == [{}, {"B": "silent"}]


def test_rehearsal_without_sales_is_no_night(event):
    a, b, _spare = (Bar(event, name) for name in ("A", "B", "spare"))
    for step in (a.stop, b.stop, a.sell, a.close):
        step()
    assert event.replica().nights() == [{"B": "silent", "spare": "silent"}]


def test_archived_night_is_completed_by_the_returning_bar(event, bars):
    a, b = bars
    a.stop()
    event.archive(1)
    a.sell()
    newcomer = Bar(event, "C")
    newcomer.sell()
    assert [is_close_overdue(bar.views(), bar.serial) for bar in (a, b, newcomer)] == [False, True, False]
    b.stop(is_final=True)
    assert not is_close_overdue(b.views(), b.serial)
    assert event.replica().nights(a) == [{}, {"A": "active", "B": "silent", "C": "silent"}]


def test_idle_bar_learns_of_a_nights_end_before_its_sales(event, bars):
    a, b = bars
    for step in (a.close, b.close, a.sell, a.close):
        step()
    event.archive(2)
    b.is_offline = True
    assert has_unknown_night_ended(b.views()) and not is_close_overdue(b.views(), b.serial)
    b.is_offline = False
    assert not has_unknown_night_ended(b.views()) and is_close_overdue(b.views(), b.serial)


def test_write_off_ends_the_wait_but_not_for_settlement_or_a_running_bar(event, bars):
    a, b = bars
    a.close()
    event.write_off(b)
    assert event.replica().nights() == [{}]
    assert event.replica().nights(b) == [{"B": "active"}]
    assert event.replica(settled={a.logs[0].log_id: 1}).nights() == [{"B": "written_off"}]
    a.sell()
    a.close()
    assert event.replica().nights() == [{}, {}]


def test_write_off_for_one_night_leaves_the_next_to_the_bar(event, bars):
    spare = Bar(event, "spare")
    for bar in bars:
        bar.close()
    event.write_off(spare, 1)
    assert event.replica().nights() == [{}]
    spare.sell()
    assert event.replica().nights()[1] == {"A": "silent", "B": "silent", "spare": "silent"}
    spare.close()
    assert event.replica().nights() == [{}, {"A": "silent", "B": "silent"}]


def test_log_of_a_lost_disk_needs_a_write_off(event, bars):
    a, b = bars
    b.logs, b.money = [], None
    for step in (b.sell, a.close, b.close):
        step()
    assert event.replica().nights() == [{"B": "closed"}]
    event.write_off(b, 1)
    for step in (a.sell, b.sell, a.close, b.close):
        step()
    assert event.replica().nights() == [{}, {}]


def test_revoked_bar_is_awaited_up_to_its_cutoff(event, bars):
    a, b = bars
    a.close()
    statement = parse_revocation(event.venue.revocation(b.device, (b.money, 1)), event.venue.root)
    cut_log = b.money
    b.stop()
    b.sell()
    for without, expected in (([cut_log], {"B": "revoked"}), ([], {})):
        replica = event.replica(without=without)
        replica.views.cards.revoke(statement)
        assert replica.nights() == [expected], "the thief's close and sale have no effect"


def test_only_entitled_roles_write_off_and_end_nights(event, bars):
    a, b = bars
    control = a.stop()
    control.append(Kind.WRITE_OFF, WriteOffBody(b.serial, EVERY_NIGHT, "").encode())
    control.append(Kind.NIGHT_END, encode([1, []]))
    assert event.replica().nights() == [{"B": "silent"}]


@pytest.mark.parametrize("seed", range(25))
def test_verdict_with_any_logs_missing_covers_every_sale_before_its_closes(event, seed):
    rng, bars = random.Random(seed), [Bar(event, name) for name in "ABC"]
    for _ in range(14):
        bar = rng.choice(bars)
        bar.is_offline = rng.random() < 0.3
        rng.choice([bar.sell, bar.sell, bar.stop, bar.close, bar.crash])()
    for bar in bars:
        bar.stop()
    for _ in range(8):
        replica = event.replica(without=rng.sample(event.logs[1:], rng.randint(0, 2)))
        for night in measure_nights(replica, find_nights(replica.views)):
            for bar in bars if night.is_complete else ():
                closed_in = [log.log_id for log in bar.logs].index(night.night.part_of(bar.serial).close.log_id)
                assert all(log.log_id in replica.held for log in bar.logs[:closed_in] if log in bar.sold_in)


def test_closes_beyond_the_limit_begin_no_night(event, bars, monkeypatch):
    monkeypatch.setattr("mesh.views.monitoring.closes.CLOSES_PER_DEVICE_MAX", 3)
    control = bars[0].stop(is_final=True)
    for number in range(10):
        control.append(
            Kind.CLOSE, CloseBody(True, (KnownHead(bytes([number]) * 16, 1, bytes(32)),), True, b"").encode()
        )
    assert len(event.replica().nights()) == 3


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
    ],
)
def test_malformed_body_is_rejected(decode, fields):
    with pytest.raises(BadNightEntry):
        decode(encode(fields))
