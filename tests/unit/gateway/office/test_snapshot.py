"""The office reads its replica while its sync writes to it."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace

import pytest
import trio

from gateway.office import replica
from gateway.office.replica import Loader, StillLoading
from mesh.core.kinds import Role
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from mesh.payments.storage.stored_state import open_stored_state
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.wal import wal_bytes
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of


def test_entries_that_arrive_after_a_snapshot_was_opened_are_not_folded(tmp_path):
    venue = Venue()
    office, till = venue.device("office", Role.MANAGER), LogWriter(venue.device("Till", Role.TILL))
    directory, band = office.write_directory(tmp_path / "office"), Wristband(venue, 1)
    band.issue(till, 500)
    store_logs(directory, till)
    with open_stored_state(directory) as state:
        band.top_up(till, 700)
        with closing(BatchStore(directory / REPLICA_FILE, Durability.PROCESS)) as store, store.transaction():
            store.append_batch(*runs_of(till, till.head_seq), 0, verified=True)
        state.fold_money()
        assert state.views.cards.account(band.card).balance_minor == 500


def test_overlapping_snapshots_do_not_let_the_write_ahead_log_grow(tmp_path, monkeypatch):
    venue = tmp_path / "event"
    trio.run(create_venue, venue, "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    path, save_bytes = venue / "manager" / CHECKPOINT_FILE, 100_000
    monkeypatch.setattr(replica, "WAL_GROWTH_BYTES_MAX", 3 * save_bytes)

    def read_after(not_before):
        while time.monotonic() < not_before + DEADLINE_S:
            with suppress(StillLoading), loader.read(not_before) as snapshot:
                return snapshot.holdings.views.tables.saved.read("table", b"key")
        pytest.fail("no snapshot was loaded")

    loader = Loader(venue, SimpleNamespace(synced_at=None))
    with closing(CheckpointFile(path)) as writer, ThreadPoolExecutor() as threads, ExitStack() as stack:
        threads.submit(loader.run)
        stack.callback(loader.stop)
        for turn in range(8):
            value = bytes([turn]) * save_bytes
            list(writer.save(iter([("table", b"key", value)])))
            writer.publish()
            assert wal_bytes(path) < 6 * save_bytes
            assert read_after(time.monotonic()) == value
