"""`doctor`, `status` and `night` read the stores of a running device."""

from contextlib import closing

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.storage.stored_state import open_stored_state
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue
from tests.support.replication.network import runs_of


def test_log_that_grows_while_it_is_read_is_not_reported_as_corrupt(tmp_path, monkeypatch):
    venue = Venue()
    gateway, bar = venue.device("Gateway", Role.GATEWAY), LogWriter(venue.device("Bar", Role.READER), Lane.CONTROL)
    directory = gateway.write_directory(tmp_path / "gateway")
    store_logs(directory, bar)
    read_heads, writer = BatchStore.logs, BatchStore(directory / REPLICA_FILE, Durability.PROCESS)

    def read_heads_and_append(store):
        logs = read_heads(store)
        bar.append(Kind.HEARTBEAT, b"")
        with writer.transaction():
            writer.append_batch(*runs_of(bar, bar.head_seq), 0, verified=True)
        return logs

    monkeypatch.setattr(BatchStore, "logs", read_heads_and_append)
    with closing(writer), open_stored_state(directory) as state:
        assert state.entries == len(bar.entries) - 1  # All but the one after the heads were last read.
