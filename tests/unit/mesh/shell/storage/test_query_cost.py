"""Queries of a running device cost what they return, measured in SQLite's virtual machine steps."""

from contextlib import closing

import pytest

from mesh.core.chain import PackedBatch, encode_batch
from mesh.core.entry import NO_PREV, Position, entry_id
from mesh.replication.frontier import Segment
from mesh.shell.storage.store import BatchStore, Durability

LOG = bytes(16)
QUERIES = {
    "logs": lambda store, seq: store.logs(),
    "read_batch": lambda store, seq: store.read_batch(LOG, Segment(0, seq - 3, seq)),
    "read_at": lambda store, seq: store.read_at(LOG, seq),
    "locate": lambda store, seq: store.locate(LOG, [Segment(0, 0, seq)], [Position(seq, bytes(32))]) or True,
    "measure": lambda store, seq: store.measure(LOG, [Segment(0, seq - 3, seq)]),
    "stored_batches": lambda store, seq: list(store.stored_batches(LOG, Segment(0, seq - 3, seq))),
    "unverified": lambda store, seq: store.unverified(0, 16),
    "unverified_entries": lambda store, seq: store.unverified_entries(),
    "relabel": lambda store, seq: store.in_transaction(lambda: store.relabel(LOG, 1, 0)) or True,
}


def steps(path, rows, query):
    with closing(BatchStore(path, Durability.PROCESS)) as store:
        with store.transaction():
            store.add_log(LOG, b"genesis")
            store.add_branch(LOG, 0, 0, NO_PREV, parent=None, attached=True)
            prev = NO_PREV
            for seq in range(rows):
                entry = b"after " + prev
                batch = PackedBatch(LOG, seq, seq, prev, entry_id(entry), encode_batch([entry]))
                prev = batch.tip_id
                store.append_batch(batch, 0, verified=seq < rows - 1)
        calls = []
        store._db.set_progress_handler(lambda: calls.append(None) or False, 1)
        assert query(store, rows - 1)
        return len(calls)


@pytest.mark.parametrize("name", QUERIES)
def test_reading_the_end_of_a_log_does_not_depend_on_its_length(tmp_path, name):
    assert steps(tmp_path / "long.db", 500, QUERIES[name]) == steps(tmp_path / "short.db", 10, QUERIES[name])
