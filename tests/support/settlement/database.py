"""A PostgreSQL ledger database that several services can open."""

from contextlib import ExitStack, closing

import pytest

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.ledger import load_ledger
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.schema import create_ledger
from gateway.settlement.postgres.transactions import Snapshot, WriterSession
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Role
from tests.support.factory import LogWriter, Venue, Wristband

VENUE = Venue("Fencing")


def upload(number):
    """Return the two entries of a new till."""
    till = LogWriter(VENUE.device(f"till {number}", Role.TILL))
    Wristband(VENUE, number).issue(till, 2000)
    return [OfferedBatch(*run) for run in till.runs()]


class Database(ExitStack):
    def __init__(self, address):
        super().__init__()
        self.database, self._writers = VenueDatabase(address, VENUE.root.venue_id), 0
        self.admin = self.enter_context(closing(Session(self.database)))

    def writer(self):
        create_ledger(self.admin)
        self._writers += 1
        self.session = self.enter_context(closing(WriterSession(self.database, f"writer {self._writers}")))
        self.session.claim()
        return load_ledger(self.session, VENUE.root)

    def snapshot(self):
        return VenueLedger(PostgresRows(self.enter_context(closing(Snapshot(self.database)))), VENUE.root)


@pytest.fixture
def database(database_address):
    with Database(database_address) as opened:
        yield opened
