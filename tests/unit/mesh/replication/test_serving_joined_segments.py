"""Serving a detached segment that was joined after it was requested."""

from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV, Position
from mesh.core.kinds import Kind, Role
from mesh.replication.frontier import Segment
from mesh.shell.storage.store import BatchStore, Durability
from tests.support.factory import LogWriter, Venue

DETACHED = 1


def test_joined_segment_reads_as_absent(tmp_path):
    log = LogWriter(Venue().device("bar", Role.READER))
    for index in range(5):
        log.append(Kind.ABORT, b"%d" % index)
    beginning, chunk = validate_batch(log.log_id, log.entries[:3]), validate_batch(log.log_id, log.entries[3:])
    store = BatchStore(tmp_path / "replica.db", Durability.PROCESS)
    with store.transaction():
        store.add_log(log.log_id, log.entries[0])
        store.add_branch(log.log_id, 0, 0, NO_PREV, parent=None, attached=True)
        store.add_branch(log.log_id, DETACHED, 3, log.ids[2], parent=None, attached=False)
        store.append_batch(beginning, 0, verified=True)
        store.append_batch(chunk, DETACHED, verified=True)
    asked_for, locator = [Segment(DETACHED, 3, 5)], [Position(4, log.ids[4])]
    assert store.locate(log.log_id, asked_for, locator) == locator[0]
    with store.transaction():
        store.relabel(log.log_id, DETACHED, 0)
    assert store.locate(log.log_id, asked_for, locator) is None
    assert store.read_batch(log.log_id, asked_for[0]) is None
    assert store.locate(log.log_id, [Segment(0, 0, 5)], locator) == locator[0]
    store.close()
