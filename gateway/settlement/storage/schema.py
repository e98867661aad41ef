"""The tables added since the ledger's first version, and their migration."""

from typing import Final

import apsw

from gateway.settlement.accounting.rows import DERIVED_TABLES
from gateway.settlement.storage.database import SCHEMA_VERSION, TAP_SCHEMA, select

_TABLES: Final = {
    "revocation": "(body BLOB PRIMARY KEY) WITHOUT ROWID",
    "forked": "(log_id BLOB PRIMARY KEY, from_seq INTEGER NOT NULL) WITHOUT ROWID",
    "refused_fork": "(log INTEGER PRIMARY KEY, proof BLOB NOT NULL)",
    "claim": "(card BLOB NOT NULL, consumed BLOB NOT NULL, tap_id BLOB NOT NULL, amount_minor INTEGER NOT NULL, "
    "entry_id BLOB PRIMARY KEY, log INTEGER NOT NULL, seq INTEGER NOT NULL) WITHOUT ROWID",
    "sums": "(card BLOB PRIMARY KEY, card_liability INTEGER NOT NULL, venue_sales INTEGER NOT NULL, "
    "top_up_cash INTEGER NOT NULL, moved INTEGER NOT NULL, seen BLOB) WITHOUT ROWID",
    "log_size": "(log INTEGER PRIMARY KEY, entries INTEGER NOT NULL, size_bytes INTEGER NOT NULL)",
    "rules": "(number INTEGER NOT NULL, changed INTEGER NOT NULL)",
    "taken": "(bar TEXT NOT NULL, product INTEGER NOT NULL, nonce BLOB NOT NULL, receipt INTEGER NOT NULL, "
    "quantity INTEGER NOT NULL, about BLOB NOT NULL, PRIMARY KEY (bar, product, nonce)) WITHOUT ROWID",
    "shop_order": "(place INTEGER NOT NULL, id TEXT PRIMARY KEY, state INTEGER NOT NULL, bar TEXT NOT NULL, "
    "product INTEGER NOT NULL, name TEXT NOT NULL, quantity INTEGER NOT NULL, still INTEGER NOT NULL) WITHOUT ROWID",
    "question": """(
    card BLOB NOT NULL, record BLOB NOT NULL, log INTEGER NOT NULL, verdict INTEGER, allowed_minor INTEGER NOT NULL,
    entries INTEGER NOT NULL, changed INTEGER NOT NULL, PRIMARY KEY (card, record)
) WITHOUT ROWID""",
}


def create_missing_tables(db: apsw.Connection, *, read_only: bool) -> None:
    """Create the tables that an older ledger lacks. A read-only ledger gets temporary tables instead."""
    existing = {name for (name,) in select(db, "SELECT name FROM sqlite_schema WHERE type = 'table'")}
    for name, columns in _TABLES.items():
        if name not in existing:
            db.execute(f"CREATE {'TEMP ' if read_only else ''}TABLE {name} {columns}")


def clear_derived_tables(db: apsw.Connection) -> None:
    """Delete the data derived from entries and upgrade the schema, in the open transaction."""
    db.execute(f"DROP TABLE tap; {TAP_SCHEMA}; PRAGMA user_version={SCHEMA_VERSION}")
    for table in DERIVED_TABLES:
        db.execute(f"DELETE FROM {table}")
