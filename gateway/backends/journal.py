"""The local journal of delivered batches, from which a restored backend is brought up to date."""

from typing import Final

import apsw

from gateway.settlement.storage.database import select

JOURNAL_BATCHES_MAX: Final = 20_000
"""Batches kept per backend. A backend that loses more than this is sent everything again."""
_JOURNAL_TABLE: Final = """
CREATE TABLE IF NOT EXISTS delivered_batch (
    address TEXT NOT NULL, number INTEGER NOT NULL, checkpoint TEXT NOT NULL, first_change INTEGER NOT NULL,
    PRIMARY KEY (address, number)
) WITHOUT ROWID
"""


class BatchJournal:
    """The batches that each backend committed, to find what it lost. The caller owns the transaction.

    A backend with a cursor returns a unique checkpoint for each batch. If it later reports an older checkpoint, the
    batches after that one are lost. A plain position would not do: dead letters are delivered out of order, and a power
    cut on this device can reuse change numbers.
    """

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        db.execute(_JOURNAL_TABLE)

    def latest(self, address: str) -> str:
        """Return the checkpoint that the backend should have, or "" if there is none."""
        query = "SELECT checkpoint FROM delivered_batch WHERE address = ? ORDER BY number DESC LIMIT 1"
        found = select(self._db, query, (address,))
        return found[0][0] if found else ""

    def append(self, address: str, checkpoint: str, first_change: int) -> None:
        """Record a committed batch and the lowest change number in it."""
        query = "SELECT coalesce(max(number), 0) + 1 FROM delivered_batch WHERE address = ?"
        ((number,),) = select(self._db, query, (address,))
        self._db.execute("INSERT INTO delivered_batch VALUES (?, ?, ?, ?)", (address, number, checkpoint, first_change))
        expired = (address, number - JOURNAL_BATCHES_MAX)
        self._db.execute("DELETE FROM delivered_batch WHERE address = ? AND number <= ?", expired)

    def roll_back(self, address: str, checkpoint: str) -> int:
        """Forget the batches after `checkpoint`, and return the cursor from which to resend: 0 if it is unknown."""
        query = "SELECT number FROM delivered_batch WHERE address = ? AND checkpoint = ?"
        found = select(self._db, query, (address, checkpoint))
        later = (address, found[0][0] if found else 0)
        query = "SELECT coalesce(min(first_change) - 1, 0) FROM delivered_batch WHERE address = ? AND number > ?"
        ((cursor,),) = select(self._db, query, later)
        self._db.execute("DELETE FROM delivered_batch WHERE address = ? AND number > ?", later)
        return cursor if found else 0
