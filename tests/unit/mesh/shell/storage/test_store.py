"""Stored batches are read back byte for byte, from any position and after reopening."""

import sqlite3
from contextlib import ExitStack, closing

import apsw
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.core.chain import PackedBatch, parse_genesis, split_batch, validate_batch
from mesh.core.entry import Position
from mesh.core.kinds import Lane, Role
from mesh.device.chunks import read_chunk
from mesh.errors import LocalError, StorageError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX
from mesh.replication.events import Accepted, Attached, Relabel
from mesh.replication.frontier import Frontier, Segment
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.storage.store_file import APPLICATION_ID, SCHEMA_VERSION, StoreDamaged
from tests.support.devices.replicas import damage_entries
from tests.support.factory import LogWriter, Venue
from tests.support.replication.network import MemoryHost, Puppet, World, runs_of
from tests.support.tiers import examples

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER)
KIND = 99


def make_log(count, *, body=b"body", number=0):
    log = LogWriter(BAR, Lane.MONEY, number=number)
    for _ in range(count - 1):
        log.append(KIND, body)
    return log


LOG = make_log(24)


@pytest.fixture
def open_store(tmp_path):
    """Open stores by file name, and close them after the test."""
    with ExitStack() as stack:
        yield lambda name, *args, **kwargs: stack.enter_context(closing(BatchStore(tmp_path / name, *args, **kwargs)))


@pytest.fixture
def store(open_store):
    return open_store("replica.db", Durability.PROCESS)


def store_range(store, log, first, last, branch=0, *, length=5):
    """Store part of a log as batches of one branch."""
    batches = runs_of(log, first, last, length=length)
    with store.transaction():
        store.add_log(log.log_id, log.entries[0])
        store.add_branch(log.log_id, branch, first, batches[0].prev, parent=None, attached=branch == 0)
        for batch in batches:
            store.append_batch(batch, branch, verified=False)


def read_chunks(store, log, segment):
    """Read a segment chunk by chunk, as when serving a peer."""
    entries: list[bytes] = []
    while (chunk := store.read_batch(log.log_id, segment)) is not None:
        assert 1 <= chunk.count <= BATCH_ENTRIES_MAX
        assert chunk.next_seq == segment.first_seq + chunk.count
        entries += split_batch(chunk.count, chunk.blob)
        segment = Segment(segment.branch, chunk.next_seq, segment.last_seq)
    return entries


@pytest.mark.proves("M2")
def test_any_part_of_a_log_is_read_back_byte_for_byte(store):
    store_range(store, LOG, 0, LOG.head_seq)
    for first in range(len(LOG.entries)):
        for last in range(first, len(LOG.entries)):
            segment = Segment(0, first, last)
            assert read_chunks(store, LOG, segment) == LOG.entries[first : last + 1]
            assert store.read_entries(LOG.log_id, segment) == LOG.entries[first : last + 1]


def test_entries_at_one_seq_are_found_in_every_branch(store):
    store_range(store, LOG, 0, 9)
    fork = LOG.fork(5)
    fork.append(99, b"another")
    assert store.read_at(LOG.log_id, 9) == [LOG.entries[9]]
    assert store.read_at(LOG.log_id, 10) == []
    with store.transaction():
        batch = validate_batch(fork.log_id, fork.entries[5:])
        store.add_branch(fork.log_id, 1, 5, batch.prev, parent=0, attached=True)
        store.append_batch(batch, 1, verified=True)
    assert sorted(store.read_at(LOG.log_id, 5)) == sorted([LOG.entries[5], fork.entries[5]])
    assert store.read_at(LOG.log_id, 4) == [LOG.entries[4]]


@given(lengths=st.lists(st.integers(1, 9), min_size=1, max_size=8), data=st.data())
def test_served_entries_do_not_depend_on_batching(lengths, data, tmp_path_factory):
    store = BatchStore(tmp_path_factory.mktemp("store") / "replica.db", Durability.PROCESS)
    with store.transaction():
        store.add_log(LOG.log_id, LOG.entries[0])
        store.add_branch(LOG.log_id, 0, 0, bytes(32), parent=None, attached=True)
        seq = 0
        for length in lengths:
            if seq < len(LOG.entries):
                batch = runs_of(LOG, seq, min(seq + length - 1, LOG.head_seq))[0]
                store.append_batch(batch, 0, verified=False)
                seq = batch.last_seq + 1
    first = data.draw(st.integers(0, seq - 1))
    assert read_chunks(store, LOG, Segment(0, first, seq - 1)) == LOG.entries[first:seq]
    assert [entry for batch in store.runs(LOG.log_id) for entry in batch] == LOG.entries[:seq]
    store.close()


@pytest.mark.parametrize("forged", [{11}, {9, 10, 11}], ids=["one", "more than fit beside the next batch"])
def test_no_chunk_ends_at_a_bad_signature_that_ends_a_stored_batch(store, forged):
    """A received batch is stored in parts where it meets a detached segment."""
    log, key = make_log(1), BAR.certificate.log_key
    for seq in range(1, 24):
        (log.append_forged if seq in forged else log.append)(KIND, bytes(20_000))
    store_range(store, log, 0, log.head_seq, length=12)
    served = []
    while chunk := read_chunk(store, log.log_id, [Segment(0, len(served), log.head_seq)], key):
        served += split_batch(chunk.count, chunk.blob)
        assert len(served) - 1 not in forged and len(chunk.blob) <= BATCH_BYTES_MAX
    assert served == log.entries


def test_served_chunks_respect_batch_limits(store):
    log = make_log(40, body=bytes(20_000))
    store_range(store, log, 0, log.head_seq)
    chunk = store.read_batch(log.log_id, Segment(0, 0, log.head_seq))
    assert 5 <= chunk.count < 40
    assert len(chunk.blob) <= BATCH_BYTES_MAX
    assert read_chunks(store, log, Segment(0, 0, log.head_seq)) == log.entries


def test_small_batches_are_merged_when_served(store):
    log = make_log(BATCH_ENTRIES_MAX + 100, body=b"")
    store_range(store, log, 0, log.head_seq, length=1)
    chunk = store.read_batch(log.log_id, Segment(0, 0, log.head_seq))
    assert chunk.count == BATCH_ENTRIES_MAX


def test_reading_an_absent_range_or_log(store):
    store_range(store, LOG, 0, 9)
    assert store.read_batch(LOG.log_id, Segment(0, 10, 12)) is None
    assert store.read_batch(LOG.log_id, Segment(7, 0, 3)) is None
    with pytest.raises(StoreDamaged, match="missing the entry at seq 10"):
        store.read_entries(LOG.log_id, Segment(0, 8, 12))
    with pytest.raises(LocalError):
        store.read_batch(bytes(16), Segment(0, 0, 0))


def test_locate_returns_the_first_known_position(store):
    store_range(store, LOG, 0, LOG.head_seq)
    segments = [Segment(0, 0, LOG.head_seq)]
    at_nine, genesis = Position(9, LOG.ids[9]), Position(0, LOG.ids[0])
    unknown, beyond = Position(12, bytes(32)), Position(99, LOG.ids[3])
    assert store.locate(LOG.log_id, segments, [beyond, unknown, at_nine, genesis]) == at_nine
    assert store.locate(LOG.log_id, segments, [unknown]) is None
    assert store.locate(LOG.log_id, segments, []) is None
    assert store.locate(LOG.log_id, [Segment(0, 0, 5)], [at_nine, genesis]) == genesis
    assert store.locate(LOG.log_id, [Segment(7, 0, 99)], [at_nine]) is None


def test_merged_detached_segment_is_read_as_one_chain(store):
    store_range(store, LOG, 0, 9)
    store_range(store, LOG, 10, 19, branch=1)
    (log,) = store.logs()
    assert [(b.number, b.from_seq, b.attached) for b in log.branches] == [(0, 0, True), (1, 10, False)]
    with store.transaction():
        store.relabel(LOG.log_id, 1, 0)
    (log,) = store.logs()
    assert [(branch.number, branch.head) for branch in log.branches] == [(0, Position(19, LOG.ids[19]))]
    assert store.read_entries(LOG.log_id, Segment(0, 0, 19)) == LOG.entries[:20]


def test_detached_segment_can_be_attached_as_a_fork(store):
    branch = LOG.fork(6)
    branch.append(KIND, b"other")
    store_range(store, LOG, 0, 9)
    store_range(store, branch, 6, 6, branch=1)
    with store.transaction():
        store.attach(LOG.log_id, 1, 0)
    (log,) = store.logs()
    assert [(b.number, b.parent, b.attached) for b in log.branches] == [(0, None, True), (1, 0, True)]


def test_signatures_that_were_checked_are_not_checked_again(store):
    store_range(store, LOG, 0, 19)
    assert store.unverified_entries() == 20
    first = store.unverified(0, 2)
    assert first == [(1, LOG.log_id, Segment(0, 0, 4)), (2, LOG.log_id, Segment(0, 5, 9))]
    with store.transaction():
        store.mark_verified([number for number, _, _ in first])
    assert store.unverified_entries() == 10
    assert [place for _, _, place in store.unverified(0, 9)] == [Segment(0, 10, 14), Segment(0, 15, 19)]
    assert [place for _, _, place in store.unverified(first[-1][0], 1)] == [Segment(0, 10, 14)]


# -- Opening -------------------------------------------------------------------------------------------------------


class StoringHost(MemoryHost):
    """A node in memory that carries its effects out on disk as well."""

    disk: BatchStore

    def carry_out(self, effect):
        super().carry_out(effect)
        with self.disk.transaction():
            match effect:
                case Accepted(batch, branch, genesis, parent=parent, attached=attached):
                    self.disk.add_log(batch.log_id, genesis.entry)
                    self.disk.add_branch(
                        batch.log_id, branch, batch.first_seq, batch.prev, parent=parent, attached=attached
                    )
                    self.disk.append_batch(batch, branch, verified=False)
                case Relabel(log_id, branch, into):
                    self.disk.relabel(log_id, branch, into)
                case Attached(log_id, branch, parent):
                    self.disk.attach(log_id, branch, parent)


def reopened(path):
    store = BatchStore(path, Durability.PROCESS)
    frontier = Frontier()
    for stored in store.logs():
        frontier.open_log(stored.log_id, parse_genesis(stored.genesis, VENUE.root))
        for branch in stored.branches:
            frontier.restore_branch(stored.log_id, branch)
    store.close()
    return frontier


@pytest.mark.full
@given(order=st.permutations([(0, 0, 4), (0, 5, 9), (0, 10, 19), (1, 11, 14), (1, 15, 18), (0, 25, 29), (2, 0, 11)]))
@settings(max_examples=examples(25))
def test_frontier_with_forks_and_detached_segments_survives_reopening(order, tmp_path_factory):
    log, other = make_log(30), make_log(12, number=1)
    branch = log.fork(11)
    for _ in range(8):
        branch.append(KIND, b"other")
    path = tmp_path_factory.mktemp("store") / "replica.db"
    host = StoringHost(World(), VENUE.device("host", Role.COURIER), "")
    host.disk = BatchStore(path, Durability.PROCESS)
    for number, first, last in [(0, 0, 0), *order]:
        Puppet(host, BAR).send_run(runs_of((log, branch, other)[number], first, last)[0])
        while host.questions:
            host.answer()
    host.disk.close()
    frontier = reopened(path)
    assert frontier.digest() == host.node.frontier.digest()
    for log_id, state in host.node.frontier.logs.items():
        again = frontier.logs[log_id]
        assert again.summary() == state.summary()
        for loaded, live in zip(again.branches.values(), state.branches.values(), strict=True):
            assert (loaded.number, loaded.from_seq, loaded.prev, loaded.parent) == (
                live.number,
                live.from_seq,
                live.prev,
                live.parent,
            )
            assert loaded.tips[0] == live.tips[0]


def test_own_and_replica_stores_are_independent(open_store):
    own = open_store("own.db", Durability.POWER_CUT)
    replica = open_store("replica.db", Durability.PROCESS)
    other = make_log(3, number=1)
    store_range(own, LOG, 0, 5)
    store_range(replica, other, 0, 2)
    assert [stored.log_id for stored in own.logs()] == [LOG.log_id]
    assert [stored.log_id for stored in replica.logs()] == [other.log_id]


def test_read_only_store_sees_commits_and_cannot_write(open_store):
    writer = open_store("own.db", Durability.POWER_CUT)
    reader = open_store("own.db", Durability.POWER_CUT, read_only=True)
    store_range(writer, LOG, 0, 5)
    assert reader.read_entries(LOG.log_id, Segment(0, 0, 5)) == LOG.entries[:6]
    with pytest.raises(StorageError), reader.transaction():
        reader.put_intent(b"tap", b"body")


def foreign_file(path):
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE photos (name TEXT)")
        database.execute(f"PRAGMA user_version={SCHEMA_VERSION}")
        database.commit()


def newer_version(path):
    BatchStore(path, Durability.PROCESS).close()
    with closing(apsw.Connection(str(path))) as database:
        database.execute(f"PRAGMA user_version={SCHEMA_VERSION + 1}")
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()


def not_a_database(path):
    path.write_bytes(b"These are holiday pictures, not money. " * 100)


@pytest.mark.parametrize("read_only", [False, True])
@pytest.mark.parametrize("make", [foreign_file, newer_version, not_a_database], ids=lambda make: make.__name__)
def test_foreign_file_is_refused_and_not_modified(make, read_only, tmp_path):
    path = tmp_path / "own.db"
    make(path)
    before = path.read_bytes()
    with pytest.raises(StoreDamaged, match="was not modified"):
        BatchStore(path, Durability.POWER_CUT, read_only=read_only)
    assert path.read_bytes() == before


def test_integrity_check_detects_corruption(tmp_path):
    path = tmp_path / "replica.db"
    store = BatchStore(path, Durability.PROCESS)
    store_range(store, make_log(60, body=bytes(3000)), 0, 59)
    store.close()
    BatchStore(path, Durability.PROCESS).close()
    content = bytearray(path.read_bytes())
    content[4096 : 4096 * 3] = bytes(4096 * 2)
    path.write_bytes(content)
    store = BatchStore(path, Durability.PROCESS)
    with pytest.raises(StorageError):
        store.check()
    store.close()


def test_every_file_has_the_application_id(tmp_path):
    BatchStore(tmp_path / "own.db", Durability.POWER_CUT).close()
    with closing(sqlite3.connect(tmp_path / "own.db")) as database:
        assert database.execute("PRAGMA application_id").fetchone() == (APPLICATION_ID,)


# -- Transactions --------------------------------------------------------------------------------------------------


def test_local_error_rolls_back_the_transaction(store):
    def ask():
        store.put_intent(b"tap", b"body")
        raise LocalError("the operator changed their mind")

    with pytest.raises(LocalError):
        store.in_transaction(ask)
    assert store.intents() == []
    with store.transaction():
        store.put_intent(b"tap", b"body")
    assert store.intents() == [(b"tap", b"body")]


class RecordingVfs(apsw.VFS):
    """Records the names of the files that SQLite opens. A temporary file has none."""

    def __init__(self):
        super().__init__("recording", "")
        self.names = []

    def xOpen(self, name, flags):  # noqa: N802
        self.names.append(name)
        return super().xOpen(name, flags)


def test_commit_to_many_logs_writes_no_temporary_file(open_store):
    vfs = RecordingVfs()
    store = open_store("replica.db", Durability.PROCESS, vfs="recording")
    logs = [make_log(1, number=number) for number in range(40)]
    for log in logs:
        store_range(store, log, 0, 0)

    def append(seqs):
        with store.transaction():
            for log in logs:
                for seq in seqs:
                    store.append_batch(PackedBatch(log.log_id, seq, seq, b"", bytes(32), b""), 0, verified=True)

    append(range(1, 400))  # Each log now ends on an index page of its own.
    append([400])
    assert vfs.names and None not in vfs.names


def test_duplicate_batch_is_a_storage_error(store):
    store_range(store, LOG, 0, 9)
    with pytest.raises(StorageError), store.transaction():
        store.append_batch(validate_batch(LOG.log_id, LOG.entries[:5]), 0, verified=False)


def test_batch_and_intent_commit_atomically(tmp_path):
    path = tmp_path / "own.db"
    store = BatchStore(path, Durability.POWER_CUT)
    store_range(store, LOG, 0, 4)
    store.put_intent(b"tap", b"body")

    def commit():
        store.drop_intent(b"tap")
        for _ in range(2):
            store.append_batch(runs_of(LOG, 5, 5)[0], 0, verified=True)

    with pytest.raises(StorageError):
        store.in_transaction(commit)
    store.close()
    again = BatchStore(path, Durability.POWER_CUT)
    assert again.intents() == [(b"tap", b"body")]
    assert again.read_batch(LOG.log_id, Segment(0, 5, 5)) is None
    again.close()


def test_intent_is_replaced_and_evidence_is_kept_once(store):
    with store.transaction():
        store.put_intent(b"tap", b"written")
        store.put_intent(b"tap", b"committed")
        store.put_evidence(b"digest", b"case")
        store.put_evidence(b"digest", b"case")
    assert store.intents() == [(b"tap", b"committed")]
    assert store.evidence() == [(b"digest", b"case")]
    with store.transaction():
        store.drop_intent(b"tap")
    assert store.intents() == []


def test_insert_that_fails_during_a_read_blocks_further_writes(store):
    store_range(store, LOG, 0, 4)

    def insert_duplicate():
        store.append_batch(runs_of(LOG, 0, 4)[0], 0, verified=False)
        store.size()

    with pytest.raises(StorageError, match="disk write failed"):
        store.in_transaction(insert_duplicate)
    with pytest.raises(StorageError, match="an earlier write failed"):
        store.in_transaction(lambda: store.drop_intent(b""))


@pytest.mark.parametrize("statement", ["", "PRAGMA journal_mode=wal"])
def test_store_that_is_being_created_reads_as_empty(tmp_path, open_store, statement):
    with closing(apsw.Connection(str(tmp_path / "own.db"))) as creating:
        creating.execute(statement).fetchall()
        early = open_store("own.db", Durability.PROCESS, read_only=True)
        assert early.logs() == [] and not list(early.statements())
    store_range(open_store("own.db", Durability.POWER_CUT), LOG, 0, LOG.head_seq)
    assert [log.log_id for log in open_store("own.db", Durability.PROCESS, read_only=True).logs()] == [LOG.log_id]


@pytest.mark.parametrize("damaged_seq", [2, 3])
def test_changed_entry_is_neither_read_nor_blamed_on_its_author(store, damaged_seq):
    log = LogWriter(Venue().device("Bar", Role.READER))
    for seq in range(1, 4):
        log.append(999, b"entry %d" % seq)
    store_range(store, log, 0, 3)
    damage_entries(store.path, b"entry %d" % damaged_seq)
    with pytest.raises(StoreDamaged, match="has a damaged entry"):
        store.read_batch(log.log_id, Segment(0, 0, 3))
    with pytest.raises(StoreDamaged, match="has a damaged entry"):
        store.read_at(log.log_id, damaged_seq)
    damaged_files = []
    store.on_damage = lambda path, error: damaged_files.append(path)
    chunk = store.read_batch(log.log_id, Segment(0, 0, 3))
    assert chunk is None or chunk.next_seq <= damaged_seq
    assert set(damaged_files) == {store.path}
