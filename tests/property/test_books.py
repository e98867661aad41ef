"""The ledger agrees with the readers regardless of entry order, batching and duplication.

The oracle is the readers' wristband view. Losses are recomputed from the raw entries.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cache
from typing import Any, Final

import pytest

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.reports.report import ledger_report
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import encode_batch, parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from mesh.payments.entries.wristband_record import decode_record, is_parent, is_writer, key_id, record_hash
from mesh.payments.views.device_views import DeviceViews
from tests.support.choices import SCRIPTED
from tests.support.histories.ledger import Evening
from tests.support.replication.network import runs_of
from tests.support.settlement.memory_rows import MemoryRows
from tests.support.settlement.stores import SqliteLedgers
from tests.support.tiers import script_or_soak

RANDOM_SEEDS: Final = range(20)
SEEDS: Final = (*RANDOM_SEEDS, SCRIPTED)


# -- The readers' side ---------------------------------------------------------------------------------------------


def readers(evening: Evening) -> DeviceViews:
    """Build the views of a reader that has every entry."""
    views, at = DeviceViews(evening.venue.root), dict[tuple[bytes, int], set[bytes]]()
    for log in evening.logs:
        for seq, entry in enumerate(log.entries):
            at.setdefault((log.log_id, seq), set()).add(entry)
    forked = [place for place, entries in at.items() if len(entries) > 1]
    for said in map(decode_entry, evening.control.entries):
        if said.kind == Kind.FORK_PROOF:
            proof = check_fork_proof(said.body, evening.venue.root)
            forked.append((proof.log_id, proof.seq))
    contested = {log_id: min(seq for log, seq in forked if log == log_id) for log_id, _ in forked}
    for log in evening.logs:
        for run in runs_of(log, length=99):
            genesis = parse_genesis(log.entries[0], evening.venue.root)
            views.fold(run, genesis, contested.get(log.log_id))
    return views


def wristbands_with_gaps(evening: Evening, views: DeviceViews) -> set[bytes]:
    """Return the wristbands on which a tap read a record that no known tap or abort wrote."""
    money = [log for log in evening.logs if log is not evening.control]
    written: defaultdict[bytes, set[bytes]] = defaultdict(set)
    read: defaultdict[bytes, set[bytes]] = defaultdict(set)
    aborted: defaultdict[bytes, set[bytes]] = defaultdict(set)
    for log in money:
        for seq, data in enumerate(log.entries):
            entry = decode_entry(data)
            if entry.kind == Kind.ABORT and views.trust.counts(log.log_id, seq, entry.id):
                aborted[decode_abort(entry.body).written_hash].add(key_id(log.device.public_key))
            if entry.kind == Kind.TAP:
                tap = decode_tap(entry.body)
                written[tap.written[1:9]].add(tap.written[:42])
                consumed = [record for record in (tap.witness[:42], tap.about[:42]) if len(record) == 42]
                for record in consumed:
                    read[record[1:9]].add(record)

    def is_explained(card: bytes, record: bytes) -> bool:
        by_its_writer = any(is_writer(record, writer) for writer in aborted[record_hash(record)])
        parents = [record_hash(one) for one in written[card]]
        return by_its_writer and any(is_parent(decode_record(record).parent, parent) for parent in parents)

    return {
        card for card, records in read.items() if not all(is_explained(card, one) for one in records - written[card])
    }


# -- The ledger's side ----------------------------------------------------------------------------------------------


def post_to(ledger: VenueLedger, arriving: Iterable[Sequence[OfferedBatch]]) -> dict[str, Any]:
    for batch in arriving:
        ledger.accept(batch)
    report = ledger_report(ledger)
    del report["epoch"]
    return report


def split_batches(evening: Evening) -> list[OfferedBatch]:
    """Split every log into short, ordered batches."""
    runs = [run for log in evening.logs for run in runs_of(log, length=evening.rng.randint(1, 4))]
    return [OfferedBatch(run.log_id, len(run.entries), encode_batch(run.entries)) for run in runs]


@cache
def post_in_order(seed: int) -> tuple[Evening, list[OfferedBatch], dict[str, Any]]:
    evening = Evening(seed)
    in_order = split_batches(evening)
    with SqliteLedgers().new(evening.venue.root) as ledger:
        return evening, in_order, post_to(ledger, [in_order])


@pytest.mark.proves("S1.12")
@pytest.mark.parametrize("seed", SEEDS)
def test_the_ledger_books_what_readers_count_in_any_order_of_arrival(ledgers, seed):
    evening, in_order, books = post_in_order(seed)
    views = readers(evening)
    # A batch that arrives before its predecessor has to be sent again, so whole logs follow the shuffled batches.
    shuffled = evening.rng.sample([*in_order, *in_order[:5]], len(in_order) + min(5, len(in_order)))
    logs = evening.rng.sample(evening.logs, len(evening.logs))
    by_log = [[OfferedBatch(*run) for run in log.runs()] for log in logs]
    with ledgers.new(evening.venue.root) as ledger:
        assert post_to(ledger, [*([run] for run in shuffled), *by_log]) == books
    accounts = {card: views.cards.account(card) for card in views.cards.cards()}
    unclear = wristbands_with_gaps(evening, views)
    debts = {card: -account.balance_minor for card, account in accounts.items() if account.balance_minor < 0}
    assert books["balanced"]
    assert books["accounts"]["card_liability"] == -sum(max(0, one.balance_minor) for one in accounts.values())
    assert books["accounts"]["loss"] == sum(debt for card, debt in debts.items() if card not in unclear)
    assert books["accounts"]["borne_by_venue"] == sum(b.amount_minor for one in accounts.values() for b in one.borne)
    assert {one["card"] for one in books["conflicts"]} == {c.hex() for c, one in accounts.items() if one.conflicts}
    assert {one["log"]: one["from_seq"] for one in books["contested"]} == {
        log.log_id.hex(): seq for log in evening.logs if (seq := views.trust.contested_from(log.log_id)) is not None
    }


@pytest.mark.parametrize("seeds", script_or_soak(RANDOM_SEEDS))
def test_the_evenings_have_in_them_what_makes_order_matter(seeds):
    every = [post_in_order(seed)[2] for seed in seeds]
    assert {name for books in every for name, amount in books["accounts"].items() if amount} == set(
        every[0]["accounts"]
    ) - {"moved"}
    assert all(any(books[name] for books in every) for name in ("conflicts", "contested", "set_aside", "borne"))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_ledger_without_a_database_books_the_same(seed: int) -> None:
    evening, in_order, books = post_in_order(seed)
    ledger = VenueLedger(MemoryRows(), evening.venue.root)
    ledger.book_anew()
    assert post_to(ledger, [in_order]) == books
