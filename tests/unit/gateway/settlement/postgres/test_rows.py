"""PostgreSQL stores whatever SQLite does, reads its own buffered writes, and keeps using its indexes."""

from contextlib import closing

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.settlement.accounting.rows import LogRow, OrderRow, QuarantineRow
from gateway.settlement.accounting.stock import ShopOrderState
from gateway.settlement.postgres.connection import VenueDatabase
from gateway.settlement.postgres.range_cache import RangeCache
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.schema import create_ledger
from gateway.settlement.postgres.transactions import WriterSession
from gateway.settlement.postgres.transfer import export_ledger, import_ledger
from gateway.settlement.sqlite_store import SqliteRows
from gateway.settlement.storage import database
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.lists.stock import StockMovement

VENUE_ID = bytes(range(16))
CARD = b"card 001"


@pytest.fixture
def session(database_address):
    with closing(WriterSession(VenueDatabase(database_address, VENUE_ID), "writer")) as opened:
        create_ledger(opened)
        opened.claim()
        yield opened


def tap(number, log=1):
    return Transaction(*[number.to_bytes(16)] * 4, log, number, 100, 1, b"")


def test_any_quarantine_reason_survives_a_backup_and_a_restore(session, tmp_path):
    incompressible = "".join(chr(0x4E00 + pow(7, power, 20_011)) for power in range(5000))
    quarantined = [QuarantineRow(1, 2, b"id", reason) for reason in ("", "Z", "a\0b", "\u00e4'\\%s", incompressible)]
    rows = PostgresRows(session)
    for _ in range(2):
        with rows.transaction():
            for row in reversed(quarantined):
                rows.keep(row)
    export_ledger(session, tmp_path / "backup")
    with closing(database.open_read_only(tmp_path / "backup", VENUE_ID)) as db, session.transaction():
        assert SqliteRows(db).set_aside(1) == quarantined
        import_ledger(db, session)
    assert PostgresRows(session).set_aside(1) == quarantined


def test_last_write_wins_and_smallest_movement_wins(session):
    rows, bar = PostgresRows(session), "\ufdfa" * 21
    log = LogRow(1, b"log", b"genesis", None, 2**63 - 1, 1)
    order = OrderRow(0, "a", ShopOrderState.TAKEN, 'B\u00e4r "{1}"', 2**32 - 1, "NULL", 1, -(2**63))
    small, middle, large = (StockMovement(bar, 1, b"nonce", receipt, -1) for receipt in (1, 2, 3))
    with rows.transaction():
        for row in (log._replace(contested_from=3), log, LogRow(2, b"", b"", 0, 0, 2), order):
            rows.keep(row)
        rows.add_taken([middle, large])
        assert rows.taken(bar, 1) == [middle]
        rows.add_taken([large, small, middle])
    with rows.transaction():
        rows.add_taken([large])
    reopened = PostgresRows(session)
    assert (reopened.held(LogRow)[0], reopened.held(OrderRow), reopened.taken(bar, 1)) == (log, [order], [small])


def test_prefetched_rows_follow_later_writes(session):
    rows = PostgresRows(session)
    with rows.transaction():
        rows.prefetch_entries([(1, 0, 9)])
        rows.prefetch_ids([(1, 0, 9)])
        rows.add_entries(1, 0, [b"id"], [b"entry"])
        assert (rows.entries(1, 0, 0), rows.ids(1, 0, 9)) == ([(b"id", b"entry")], {b"id"})
        for wristband in rows.prefetch_taps([CARD]):
            rows.add_taps([(wristband, tap(1))])
            assert rows.taps(wristband) == [tap(1)]
        rows.write_sums([(CARD, [1, 2, 3, 4], None)])
        assert rows.sums([CARD, b"unknown"]) == [(CARD, [1, 2, 3, 4], None)]


@pytest.mark.full
@pytest.mark.parametrize("maintenance", ["SELECT", "ANALYZE", "VACUUM ANALYZE"])
def test_lookups_use_indexes_whatever_autovacuum_saw(session, maintenance):
    rows = PostgresRows(session)

    def add(numbers, key_of):
        with rows.transaction():
            for number in numbers:
                key = key_of(number)
                rows.add_entries(key, number, [b"id"], [bytes(200)])
                rows.add_taps([(key.to_bytes(8), tap(number, key))])
                rows.add_taken([StockMovement(f"bar {key}", key, number.to_bytes(16), 1, 1)])
                rows.write_sums([(key.to_bytes(8), [0] * 4, b"")])

    add(range(100), lambda number: 1)
    session.execute(maintenance)
    add(range(100, 5000), lambda number: number)
    keys = range(1, 400)
    with session.transaction():
        query = "SELECT sum(seq_tup_read) FROM pg_stat_xact_user_tables"
        scanned = session.execute(query)
        rows.prefetch_entries((key, 0, 10_000) for key in keys)
        rows.prefetch_ids((key, 0, 10_000) for key in keys)
        assert list(rows.prefetch_taps(key.to_bytes(8) for key in keys))
        assert list(rows.prefetch_taken((f"bar {key}", key) for key in keys))
        assert rows.cards_of_taps([(key, key.to_bytes(16)) for key in keys])
        assert rows.sums(key.to_bytes(8) for key in keys)
        assert rows.entries(1) and rows.cards_of_log(1, 0)
        assert session.execute(query) == scanned


RANGES = st.tuples(st.integers(1, 2), st.integers(-1, 12), st.integers(-1, 12))


@given(st.lists(RANGES, max_size=6), RANGES)
def test_range_cache_answers_exactly_what_it_loaded(loaded, wanted):
    def places(log, first_seq, last_seq):
        return [(log, seq, branch) for seq in range(first_seq, last_seq + 1) for branch in (b"a", b"b")]

    cache = RangeCache(lambda ranges: [row for one in ranges for row in places(*one)][::-1])
    cache.load(loaded)
    if expected := places(*wanted):
        is_covered = set(expected) <= {row for one in loaded for row in places(*one)}
        assert cache.get(*wanted) == (expected if is_covered else None)
    else:
        assert not cache.get(*wanted)
