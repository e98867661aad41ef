"""Opens ledgers on either store, so that a test can run on both."""

import secrets
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

from gateway.settlement.postgres.connection import VenueDatabase
from gateway.settlement.postgres.ledger import load_ledger
from gateway.settlement.postgres.schema import create_ledger
from gateway.settlement.postgres.transactions import WriterSession
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.payments.service.settings import SETTINGS_FILE

_LEDGER_TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = '{schema}' AND tablename NOT IN ('store', 'lease')"


class SqliteLedgers:
    def open(self, directory, root):
        """Open or create a directory's ledger for writing. The commands find it there."""
        return closing(SqliteLedger(directory / DATABASE_FILE, root))

    @contextmanager
    def new(self, root):
        """Yield an empty ledger."""
        with tempfile.TemporaryDirectory() as directory, self.open(Path(directory), root) as ledger:
            yield ledger


class PostgresLedgers(SqliteLedgers):
    """A venue has one schema, so each new directory replaces the venue's previous ledger."""

    def __init__(self, address):
        self.address = address

    @contextmanager
    def open(self, directory, root):
        with closing(WriterSession(VenueDatabase(self.address, root.venue_id), secrets.token_hex())) as session:
            if not (settings := directory / SETTINGS_FILE).exists():
                settings.write_text(f'ledger = "{self.address}"\n', encoding="utf-8")
                if tables := session.execute(_LEDGER_TABLES):  # Much quicker than creating the schema again.
                    session.execute("; ".join(f"DELETE FROM {{schema}}.{table}" for (table,) in tables))
            create_ledger(session)
            session.claim()
            yield load_ledger(session, root)
