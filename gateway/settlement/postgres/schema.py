"""Creates a venue's schema, and checks that an existing one is this venue's and of this version."""

import secrets
from importlib.resources import files
from typing import Final

from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.postgres.connection import Session
from gateway.settlement.storage.database import WrongVenue
from mesh.errors import LocalError
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES

SCHEMA_VERSION: Final = 1
LEDGER_TABLES: Final = (
    "log log_size head entry set_aside revocation forked refused_fork question shop_order rules "
    "tap abort claim sums line conflict taken"
).split()
"""The tables that SQLite has too."""
_LOCK: Final = """
SET LOCAL lock_timeout = '5s'; SET LOCAL idle_in_transaction_session_timeout = '5s';
SELECT pg_advisory_xact_lock(hashtext('{schema}'))
"""


def has_ledger(session: Session) -> bool:
    """Return whether the venue's ledger exists. Raise if its schema holds anything else."""
    database = session.database
    tables = {name for (name,) in session.execute("SELECT tablename FROM pg_tables WHERE schemaname = '{schema}'")}
    if not tables:
        return False
    where = f"the schema {database.schema} of {database}"
    stores = session.execute("SELECT version, venue_id FROM {schema}.store") if "store" in tables else []
    if len(stores) != 1:
        raise LedgerDamaged(f"{where} is not a complete ledger; nothing was changed")
    ((version, venue_id),) = stores
    if version != SCHEMA_VERSION:
        raise LedgerDamaged(
            f"{where} has version {version}, but this program reads {SCHEMA_VERSION}; nothing was changed"
        )
    if venue_id != database.venue_id:
        raise WrongVenue(f"{where} is the ledger of another venue; nothing was changed. Use another database")
    return True


def create_ledger(session: Session) -> None:
    """Create an empty ledger unless the venue has one. Several processes may try at once."""
    if has_ledger(session):
        return
    session.begin("READ COMMITTED", _LOCK)
    if not has_ledger(session):
        create_tables(session)
    session.commit()


def create_tables(session: Session) -> None:
    """Create an empty ledger in the open transaction."""
    ((encoding,),) = session.execute("SHOW server_encoding")
    if encoding not in {"UTF8", "SQL_ASCII"}:
        raise LocalError(
            f"{session.database} has the encoding {encoding}, which cannot store every name. Nothing was changed: "
            f"create the database with ENCODING 'UTF8'"
        )
    # IF NOT EXISTS would need the privilege to create schemas even if an administrator has created this one.
    if not session.execute("SELECT 1 FROM pg_namespace WHERE nspname = '{schema}'"):
        session.execute("CREATE SCHEMA {schema}")
    session.execute(files(__package__).joinpath("schema.sql").read_text(encoding="utf-8"))
    session.execute(
        "INSERT INTO {schema}.store VALUES (%s, %s, %s, '{schema}.store'::regclass)",
        (SCHEMA_VERSION, session.database.venue_id, secrets.token_bytes(STORE_EPOCH_BYTES)),
    )
