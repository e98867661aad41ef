"""The ledger depends only on the set of entries, not on their order, batching or repetition.

The reference is a ledger with incremental posting disabled. In-memory and SQLite storage must both match it.
"""

import tempfile
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.settlement.accounting.ledger import WristbandPostings
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import encode_batch
from mesh.core.entry import find_bad_signatures
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckVerdict
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log
from tests.support.settlement.memory_rows import MemoryRows
from tests.support.tiers import examples


@cache
def scenario() -> tuple[Venue, tuple[LogWriter, ...]]:
    """Build logs with order-sensitive cases.

    They include a clone and its reimbursement, a fork, a forged entry, a restored intent, an abort, a malformed entry,
    a rogue top-up, a void, and an account that is reissued twice.
    """
    venue = Venue()
    till = LogWriter(venue.device("till", Role.TILL))
    bar_a, bar_b = LogWriter(venue.device("bar A", Role.READER)), LogWriter(venue.device("bar B", Role.READER))
    bands = [Wristband(venue, number) for number in range(4)]
    for band in bands:
        band.issue(till, 1000)
    clone, spent_twice = bands[0].clone(), record_hash(bands[0].sealed)[:16]
    bands[0].sell(bar_a, 700)
    clone_sale = clone.sell(bar_b, 800)
    till.append(Kind.BORNE, ReimbursementBody(clone.card, spent_twice, clone_sale.tap_id, 300).encode())
    reversed_ = bands[1].sell(bar_a, 100)
    bands[1].top_up(bar_b, 5000)
    bar_a.append(Kind.TAP, b"poison")
    fork = bar_a.fork()
    bands[2].sell(bar_a, 50)
    bands[3].sell(fork, 60)
    seen_there_only = Wristband(venue, 10)
    seen_there_only.issue(till, 100)
    seen_there_only.sell(fork, 15)
    restarted = LogWriter(bar_a.device, number=1, known=[bar_a])
    restarted.abort(reversed_.tap_id, reversed_.written)
    forked_restart = restarted.fork(2)
    kept = bands[2].sell(bar_b, 5)
    undo = LogWriter(bar_b.device, number=1, known=[bar_b])
    undo_fork = undo.fork()
    undo.abort(kept.tap_id, kept.written)
    undo_fork.append(999, b"")
    forked_restart.append(999, b"")
    again = bands[2].propose(bar_b.device, Operation.SALE, 70)
    bar_b.append(Kind.TAP, again.encode())
    bar_b.append(Kind.TAP, again.encode())
    bar_c = LogWriter(venue.device("bar C", Role.READER))
    bands[3].sell(bar_c, 10)
    bar_c.append_forged(Kind.TAP, bands[3].propose(bar_c.device, Operation.SALE, 20).encode())
    wrong_drink = bands[3].sell(bar_c, 30)
    bands[3].void(bar_c, wrong_drink, 10)
    new = Wristband(venue, 4)
    new.reissue(till, bands[3], 800)
    mover = LogWriter(venue.device("second till", Role.TILL))
    Wristband(venue, 5).reissue(mover, bands[3], 800)
    control = LogWriter(bar_c.device, Lane.CONTROL)
    overdrawn, logs = add_anomalies(venue, till)
    for band in (clone, new, overdrawn):
        control.append(Kind.CHECK_REQUEST, CheckRequest(band.card, record_hash(band.sealed), Limit.CEILING).encode())
    logs.append(config_log(venue))
    return venue, (till, bar_a, fork, bar_b, restarted, forked_restart, undo, undo_fork, bar_c, mover, control, *logs)


def add_anomalies(venue: Venue, till: LogWriter) -> tuple[Wristband, list[LogWriter]]:
    """Add wristbands with one anomaly each: a clone, a reused tap id, or a void that exceeds its sale.

    Return a further wristband, for an online check, which spent a top-up that was aborted but written anyway.
    """
    bar = LogWriter(venue.device("bar D", Role.READER))
    later = LogWriter(bar.device, number=1, known=[bar])
    copied, sold_again, reversed_, overdrawn = (Wristband(venue, number) for number in range(6, 10))
    for band in (copied, sold_again, reversed_, overdrawn):
        band.issue(till, 100)
    copy = copied.clone()
    copied.sell(bar, 10)
    copy.sell(later, 20)
    sale = sold_again.sell(bar, 30)
    sold_again.tap(later, Operation.SALE, 35, tap_id=sale.tap_id)
    reversed_.void(later, reversed_.sell(bar, 40), 41)
    other_till = LogWriter(venue.device("third till", Role.TILL))
    never_paid = overdrawn.propose(other_till.device, Operation.TOP_UP, 50)
    other_till.abort(never_paid.tap_id, never_paid.written)
    overdrawn.sealed = never_paid.written
    overdrawn.sell(bar, 130)
    return overdrawn, [bar, later, other_till]


def chunks() -> list[OfferedBatch]:
    """Split every log after each valid signature, so that each chunk can be uploaded alone."""
    _, logs = scenario()
    found = []
    for log in logs:
        start = 0
        for end in range(1, len(log.entries) + 1):
            if not find_bad_signatures(0, log.entries[end - 1 : end], log.device.public_key):
                run = log.entries[start:end]
                found.append(OfferedBatch(log.log_id, len(run), encode_batch(run)))
                start = end
    return found


def state_in_sqlite(batches: Sequence[Sequence[OfferedBatch]], verify_after: frozenset[int]) -> dict[str, object]:
    with (
        tempfile.TemporaryDirectory() as directory,
        closing(SqliteLedger(Path(directory) / "settlement.db", scenario()[0].root)) as ledger,
    ):
        return state_after(batches, verify_after, lambda: ledger)


def state_in_memory(batches: Sequence[Sequence[OfferedBatch]], verify_after: frozenset[int]) -> dict[str, object]:
    """Restart the ledger before each upload, to show that its rows contain all its state."""
    rows, root = MemoryRows(), scenario()[0].root
    VenueLedger(rows, root).book_anew()
    return state_after(batches, verify_after, lambda: VenueLedger(rows, root))


def state_after(
    batches: Sequence[Sequence[OfferedBatch]], verify_after: frozenset[int], opened: Callable[[], VenueLedger]
) -> dict[str, object]:
    """Return the ledger's state after these uploads, with resends as needed and interleaved verification."""
    for number, batch in enumerate(batches):
        store = opened()
        store.accept(list(batch))
        if number in verify_after:
            verify(store)
    store = opened()
    for run in chunks():
        store.accept([run])
    verify(store)
    report = ledger_report(store)
    del report["epoch"]
    report["receipts"] = sorted(
        (s.log_id, s.head, s.count, s.sum_minor, s.verified_up_to, s.set_aside) for s in store.changes(0, 1000).heads
    )
    report["answers"] = {one.record_hash: one.judgement for one in store.answered(0, 1000).questions}
    return report


def verify(store: VenueLedger) -> None:
    while work := store.next_unverified(3):
        store.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))


@cache
def expected() -> dict[str, object]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gateway.settlement.accounting.ledger.is_independent", lambda *_: False)
        patch.setattr(WristbandPostings, "is_plain", False)
        return state_in_sqlite([], frozenset())


def test_scenario_contains_order_sensitive_cases():
    state = expected()
    assert state["balanced"]
    assert [state[name] != [] for name in ("conflicts", "contested", "set_aside")] == [True] * 3
    accounts = state["accounts"]
    assert accounts["moved"] == 0, "every transfer is complete"
    assert {name for name, amount in accounts.items() if amount == 0} == {"moved"}
    answers = state["answers"]
    assert {one.verdict for one in answers.values()} == {CheckVerdict.HELD, CheckVerdict.OVERDRAWN}


@pytest.mark.proves("S1.12")
@settings(max_examples=examples(40))
@given(st.data())
@pytest.mark.full
def test_any_order_partition_and_repetition_gives_the_same_ledger(data):
    runs = chunks()
    order = data.draw(st.lists(st.sampled_from(range(len(runs))), max_size=len(runs)))
    # Each log from its beginning, or nearly everything would have to wait for what comes before it.
    of_log = [[n for n, run in enumerate(runs) if run.log_id == log] for log in sorted({run.log_id for run in runs})]
    turns = data.draw(st.permutations([log for log, own in enumerate(of_log) for _ in own]))
    order = [*order, *(of_log[log].pop(0) for log in turns)]
    cuts = sorted(data.draw(st.sets(st.integers(1, len(order) - 1), max_size=8)))
    bounds = [0, *cuts, len(order)]
    batches = [[runs[n] for n in order[a:b]] for a, b in pairwise(bounds)]
    verify_after = data.draw(st.frozensets(st.integers(0, len(batches) - 1), max_size=3))
    assert state_in_sqlite(batches, verify_after) == expected()
    assert state_in_memory(batches, verify_after) == expected()
