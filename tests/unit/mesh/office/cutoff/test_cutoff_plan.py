"""A cutoff is one moment in a device's history, whatever a thief signs later and whatever the office lacks."""

from copy import replace
from itertools import count
from random import Random

import pytest

from mesh.core.chain import KnownHead, parse_genesis
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.limits import REVOCATION_CUT_LOGS_MAX
from mesh.office.cutoff.history import DeviceHistory, LogHistory
from mesh.office.cutoff.plan import BadCutoffPosition, CutoffPosition, CutoffPreset, IncompleteHistory, plan_cutoff
from mesh.office.cutoff.timeline import build_timeline
from mesh.payments.device.nonces import LogNonces
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.night import CloseBody
from mesh.testing.virtual.authority import InMemorySigner
from tests.support.factory import NOON_MS, LogWriter, Venue

VENUE = Venue()
TILL = VENUE.device("till", Role.TILL)
HOUR_MS = 3_600_000
NUMBERS = count()


def log(lane=Lane.MONEY, entries=3, *, known=(), hour=0):
    writer = LogWriter(TILL, lane, number=next(NUMBERS), known=known, time_ms=NOON_MS + int(hour * HOUR_MS))
    for _ in range(entries):
        writer.append(Kind.TILL if lane is Lane.MONEY else Kind.RULES, b"")
    return writer


def close(control, *money):
    heads = tuple(KnownHead(one.log_id, one.head_seq, one.head_id) for one in money)
    control.append(Kind.CLOSE, CloseBody(True, heads, True, b"").encode())
    control.append(Kind.END, EndBody(heads[-1] if heads else None, ()).encode())


def stored(*writers, forks=()):
    logs = {}
    for writer in writers:
        genesis = parse_genesis(writer.entries[0], VENUE.root)
        history = LogHistory(writer.log_id, genesis, dict(forks).get(writer.log_id))
        logs.setdefault(writer.log_id, history).add(writer.entries)
    return DeviceHistory(logs)


def at(writer, seq):
    return CutoffPosition(writer.log_id.hex(), seq, writer.ids[seq].hex())


def cutoff(*places):
    return {writer.log_id: Position(seq, writer.ids[seq]) for writer, seq in places}


class Register:
    """Signs with the production code, and records the order in which it did."""

    def __init__(self, rng):
        self.rng, self.now_ms = rng, NOON_MS
        self.logs, self.order, self.money = {}, [], {}
        self.restart()

    def restart(self):
        heads = {log_id: KnownHead(log_id, seq, identifier) for log_id, seq, identifier, _ in self.order}
        self.open = OpenLogs(TILL.certificate.der, InMemorySigner(TILL), heads.values())
        LogNonces(self.open)
        self.open.prepare(Lane.MONEY, self.now_ms, self.rng.randbytes)

    def append(self, lane, kind, body=b""):
        self.now_ms += 1000
        batches = self.open.sign([EntryDraft(lane, kind, body)], self.now_ms, self.rng.randbytes)
        self.open.committed(batches)
        for batch in batches.values():
            if batch.log_id not in self.logs:
                self.logs[batch.log_id] = LogHistory(batch.log_id, parse_genesis(batch.entries[0], VENUE.root))
            self.logs[batch.log_id].add(batch.entries)
            self.order.append((batch.log_id, batch.last_seq, batch.tip_id, kind))
            if lane is Lane.MONEY:
                self.money[batch.log_id] = self.open.heads[lane]

    def close(self):
        self.append(Lane.CONTROL, Kind.CLOSE, CloseBody(True, tuple(self.money.values()), True, b"").encode())
        self.open.finish(Lane.MONEY)
        self.open.prepare(Lane.MONEY, self.now_ms, self.rng.randbytes)

    def run(self, steps):
        for _ in range(steps):
            match self.rng.randrange(10):
                case 0:
                    self.restart()
                case 1:
                    self.close()
                case 2:
                    self.append(Lane.CONTROL, Kind.CHECK_REQUEST)
                case 3:
                    self.append(Lane.CONTROL, Kind.ACK_BATCH)
                case 4 | 5:
                    self.append(Lane.TELEMETRY, Kind.HEARTBEAT)
                case _:
                    self.append(Lane.MONEY, Kind.TAP)


def kept_by(history, log_id, seq):
    plan = plan_cutoff(history, [CutoffPosition(log_id.hex(), seq)])
    return {log_id: position for log_id, position in plan.cutoff.items() if position.seq}


@pytest.mark.proves("M7")
@pytest.mark.parametrize("seed", range(25))
def test_every_entry_keeps_exactly_what_was_signed_before_it(seed):
    register = Register(Random(seed))
    register.run(40)
    signed = {}
    for log_id, seq, identifier, _ in register.order:
        signed[log_id] = Position(seq, identifier)
        assert kept_by(DeviceHistory(register.logs), log_id, seq) == signed


@pytest.mark.proves("M7")
@pytest.mark.parametrize("seed", range(25))
def test_thief_with_a_false_clock_and_false_heads_changes_no_money_before_the_cutoff(seed):
    rng = Random(seed)
    register = Register(rng)
    register.run(30)
    honest = list(register.order)
    for _ in range(6):
        register.now_ms = NOON_MS + rng.randrange(30_000)
        register.run(4)
        false_heads = [KnownHead(*row[:3]) for row in rng.sample(register.order, rng.randrange(6))]
        register.open = OpenLogs(TILL.certificate.der, InMemorySigner(TILL), false_heads)
        LogNonces(register.open)
    money = {}
    for log_id, seq, identifier, kind in honest:
        if kind == Kind.TAP:
            money[log_id] = Position(seq, identifier)
        if kind in {Kind.TAP, Kind.CLOSE}:
            kept = kept_by(DeviceHistory(register.logs), log_id, seq)
            assert {one: kept[one] for one in kept.keys() & register.money.keys()} == money


def test_earlier_nights_are_kept_even_if_the_clock_restarted_in_the_past():
    control, first = log(Lane.CONTROL, 0, hour=24), log(hour=24)
    close(control, first)
    second = log(known=[control, first], hour=0)
    plan = plan_cutoff(stored(control, first, second), [at(second, 1)])
    assert plan.cutoff == cutoff((control, 2), (first, 3), (second, 1))


def test_backdated_closes_are_excluded():
    control = log(Lane.CONTROL, 0)
    money = log(known=[control])
    forged = log(Lane.CONTROL, 0, known=[control, money.fork(2)])
    close(control, money)
    close(forged)
    kept = plan_cutoff(stored(control, money, forged), [at(money, 3)]).cutoff
    assert kept == cutoff((control, 0), (money, 3), (forged, 0))


def test_logs_are_found_through_the_lists_of_earlier_logs():
    first = log()
    second = log(known=[first])
    third = log(known=[second])
    plan = plan_cutoff(stored(first, second, third), [at(third, 1)])
    assert plan.cutoff == cutoff((first, 3), (second, 3), (third, 1))


def test_log_from_before_a_restore_is_reported_and_can_be_added():
    first = log()
    forgotten, restored = log(known=[first], hour=1), log(known=[first], hour=2)
    history = stored(first, forgotten, restored)
    plan = plan_cutoff(history, [at(restored, 2)])
    assert forgotten.log_id not in plan.cutoff
    assert plan.unordered == (KnownHead(forgotten.log_id, 3, forgotten.head_id),)
    both = plan_cutoff(history, [at(restored, 2), at(forgotten, 3)])
    assert (both.cutoff, both.unordered) == (cutoff((first, 3), (forgotten, 3), (restored, 2)), ())


def test_each_position_ends_its_own_log():
    first = log()
    second = log(known=[first], hour=1)
    history = stored(first, second)
    assert plan_cutoff(history, [at(first, 1), at(second, 2)]).cutoff == cutoff((first, 1), (second, 2))
    with pytest.raises(BadCutoffPosition, match="two different"):
        plan_cutoff(history, [at(first, 1), at(first, 2)])


def test_money_kept_by_the_clock_alone_is_reported():
    money = log(entries=0)
    telemetry = log(Lane.TELEMETRY, known=[money])
    money.append(Kind.TILL, b"")
    assert plan_cutoff(stored(money, telemetry), [at(telemetry, 3)]).by_clock == 1


def test_missing_earlier_log_is_kept_and_reported():
    control, first = log(Lane.CONTROL, 0), log()
    close(control, first)
    second = log(known=[control, first], hour=24)
    for request in ([at(second, 3)], None):
        plan = plan_cutoff(stored(control, second), request)
        assert (plan.cutoff, plan.unstored) == (cutoff((control, 2), (first, 3), (second, 3)), 3)


def test_partly_stored_log_needs_an_acknowledgement_or_a_choice():
    first = log()
    second = log(known=[first], hour=1)
    history, complete = stored(first.fork(2), second), cutoff((first, 3), (second, 3))
    with pytest.raises(IncompleteHistory, match="lacks 2 earlier entries") as refusal:
        plan_cutoff(history, [at(second, 3)])
    assert plan_cutoff(history, [at(second, 3), *refusal.value.stored]).cutoff == cutoff((first, 1), (second, 3))
    assert plan_cutoff(history, [at(second, 3), at(first, 3)]).cutoff == complete
    default = plan_cutoff(history, None)
    assert (default.cutoff, default.lacking) == (cutoff((first, 1), (second, 3)), 2)
    for request in ([at(second, 3)], None):
        assert plan_cutoff(replace(history, settled={first.log_id: 3}), request).cutoff == complete


def test_default_cutoff_reports_settled_entries_that_the_office_lacks():
    money = log()
    plan = plan_cutoff(replace(stored(money), settled={money.log_id: 8}), None)
    assert (plan.cutoff, plan.lacking) == (cutoff((money, 3)), 5)


def test_false_head_cannot_move_the_default_cutoff_off_the_stored_entries():
    first = log()
    invented = first.fork(2)
    for _ in range(5):
        invented.append(Kind.TAP, b"")
    history = replace(stored(first, log(known=[invented])), settled={first.log_id: 3})
    assert plan_cutoff(history, None).cutoff[first.log_id] == Position(3, first.head_id)


def test_fork_in_an_earlier_night_undoes_neither_a_position_nor_an_earlier_cutoff():
    first = log()
    second = log(known=[first], hour=24)
    branch = first.fork(1)
    branch.append(Kind.TAP, b"")
    history, complete = stored(first, branch, second, forks={first.log_id: 1}), cutoff((first, 3), (second, 3))
    assert plan_cutoff(history, [at(second, 3)]).cutoff == complete
    assert plan_cutoff(history, CutoffPreset.HELD, complete).cutoff == complete
    default = plan_cutoff(history, None)
    assert (default.cutoff, default.forked) == (cutoff((first, 0), (second, 3)), 1)


def test_oversized_cutoff_gives_up_telemetry_before_money_and_closes():
    earlier = [log(), log(Lane.CONTROL), *(log(Lane.TELEMETRY, 1) for _ in range(REVOCATION_CUT_LOGS_MAX - 2))]
    last = log(known=earlier, hour=1)
    plan = plan_cutoff(stored(*earlier, last), [at(last, 1)])
    assert plan.left_out == 1 and {earlier[0].log_id, earlier[1].log_id, last.log_id} <= plan.cutoff.keys()


def test_timeline_follows_hash_links_and_marks_what_a_thief_may_have_signed():
    first = log(entries=1, hour=2)
    backdated = log(entries=1, known=[first], hour=1)
    unlinked = log(entries=1, known=[first], hour=3)
    rows = build_timeline(stored(unlinked, backdated, first))
    assert [(row.entry.id, row.is_backdated, row.is_unlinked) for row in rows] == [
        (first.head_id, False, False),
        (backdated.head_id, True, False),
        (unlinked.head_id, False, True),
    ]
