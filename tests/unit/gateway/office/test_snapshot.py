"""The office reads its replica while its sync writes to it."""

from contextlib import closing

from mesh.core.kinds import Role
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.stored_state import open_stored_state
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of


def test_entries_that_arrive_after_a_snapshot_was_opened_are_not_folded(tmp_path):
    venue = Venue()
    office, till = venue.device("office", Role.MANAGER), LogWriter(venue.device("Till", Role.TILL))
    directory, band = office.write_directory(tmp_path / "office"), Wristband(venue, 1)
    band.issue(till, 500)
    store_logs(directory, till)
    with open_stored_state(directory, office.certificate, venue.root) as state:
        band.top_up(till, 700)
        with closing(BatchStore(directory / REPLICA_FILE, Durability.PROCESS)) as store, store.transaction():
            store.append_batch(*runs_of(till, till.head_seq), 0, verified=True)
        state.fold_money()
        assert state.views.cards.account(band.card).balance_minor == 500
