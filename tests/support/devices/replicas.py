"""Devices whose replicas already contain given logs."""

from contextlib import closing

import apsw

from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV
from mesh.core.kinds import Role
from mesh.limits import BATCH_ENTRIES_MAX
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import BUSY_TIMEOUT_MS
from tests.support.devices.office import write_office
from tests.support.factory import LogWriter
from tests.support.histories.clone_case import BARS, TILL, VENUE

OFFLINE = ("--no-mdns", "--interface", "127.0.0.1")


def store_logs(directory, *logs):
    """Put whole logs into a device's replica, as its network would."""
    store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
    with store.transaction():
        for log in logs:
            for first in range(0, len(log.entries), BATCH_ENTRIES_MAX):
                put(store, log, first, first + BATCH_ENTRIES_MAX - 1)
    store.close()


def device_with(scene, directory):
    store_logs(VENUE.device("spare", Role.COURIER).write_directory(directory), *scene.logs)
    return directory


def office_with(scene, directory):
    write_office(VENUE, directory, TILL, *BARS)
    store_logs(directory / "manager", scene.office, scene.till, scene.bar_a, scene.bar_b)
    return directory


def put(store: BatchStore, log: LogWriter, first: int, last: int, branch: int = 0, parent: int | None = None) -> None:
    """Store part of a log as one batch. A nonzero branch without a parent is a detached segment."""
    batch = validate_batch(log.log_id, log.entries[first : last + 1])
    store.add_log(log.log_id, log.entries[0])
    prev = log.ids[first - 1] if first else NO_PREV
    store.add_branch(log.log_id, branch, first, prev, parent=parent, attached=branch == 0 or parent is not None)
    store.append_batch(batch, branch, verified=branch == 0)


def flip_bit(path, content):
    """Damage every copy of `content` in a file."""
    data = path.read_bytes()
    assert content in data
    path.write_bytes(data.replace(content, content[:-1] + bytes([content[-1] ^ 1])))


def damage_entries(path, content):
    """Zero `content` in the entries of a store, which may be in use."""
    with closing(apsw.Connection(str(path))) as db:
        db.set_busy_timeout(BUSY_TIMEOUT_MS)
        db.create_scalar_function("damage", lambda blob: blob.replace(content, bytes(len(content))))
        db.execute("UPDATE run SET entries = damage(entries) WHERE instr(entries, ?)", (content,))
        assert db.changes()
