"""The transactional outbox of taps, stored in the local ledger's database.

The table `worth` has one row per tap, with its current posted amount. All rows derive from the logs, so losing the file
only causes a full resend.
"""

from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import apsw

from gateway.backends.cursors import DAMAGE_REMEDY, Outbox
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.managed_amounts import managed_amounts
from gateway.settlement.accounting.posted_amounts import (
    LOSS,
    AdjustmentReason,
    PostedAmount,
    independent_amount,
    posted_amounts,
)
from gateway.settlement.accounting.rebuild import TAP_GENERATION
from gateway.settlement.accounting.revisions import WristbandHistory
from gateway.settlement.accounting.rows import require_unchanged
from gateway.settlement.storage.database import select
from mesh.payments.entries.transaction import Transaction

FIRST_GENERATION: Final = 2
"""The posting generation of the first outbox. All revisions rise whenever taps are posted differently."""
_TABLES: Final = f"""
CREATE TABLE IF NOT EXISTS worth (
    change INTEGER PRIMARY KEY, name BLOB NOT NULL UNIQUE, revision INTEGER NOT NULL, card BLOB NOT NULL,
    operation INTEGER NOT NULL, account INTEGER NOT NULL, holder INTEGER NOT NULL, debit_minor INTEGER NOT NULL,
    reason INTEGER NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL, entry_id BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS tap_reads ON tap (consumed);
CREATE INDEX IF NOT EXISTS worth_losses ON worth (card) WHERE operation = {LOSS};
"""
_WRITE: Final = """
INSERT INTO worth VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET
    change = excluded.change, revision = excluded.revision, account = excluded.account, holder = excluded.holder,
    operation = excluded.operation, debit_minor = excluded.debit_minor, log = excluded.log, seq = excluded.seq,
    entry_id = excluded.entry_id, reason = excluded.reason
WHERE excluded.revision > worth.revision
"""
_COLUMNS: Final = (
    "change, name, revision, worth.card, operation, account, holder, debit_minor, reason, worth.log, worth.seq, "
    "entry_id, entry.data"
)
_WITH_ENTRY: Final = (
    "JOIN entry ON entry.log = worth.log AND entry.seq = worth.seq AND substr(entry.id, 1, 16) = worth.entry_id"
)


@dataclass(frozen=True, slots=True)
class OutboxChange:
    """A tap's current posted amount, with its change number and signed entry."""

    number: int
    posted: PostedAmount
    entry: bytes

    @property
    def id(self) -> bytes:
        return self.posted.id


class BackendOutbox(Outbox[OutboxChange]):
    """The outbox of taps. The `enqueue` methods join the ledger's open transaction."""

    def __init__(self, db: apsw.Connection) -> None:
        super().__init__(db, "worth", _TABLES)
        self.loss_candidates = {
            wristband for (wristband,) in select(db, f"SELECT card FROM worth WHERE operation = {LOSS}")
        }
        """Wristbands that have a loss row, even of zero. Any further tap may change that row."""

    def enqueue_independent(self, taps: Mapping[bytes, Sequence[Transaction]]) -> None:
        """Queue new taps, given by wristband, that affect no other tap."""
        self._write(
            independent_amount(wristband, tx) for wristband, transactions in taps.items() for tx in transactions
        )

    def enqueue_wristband(self, history: WristbandHistory, named: Container[int] = ()) -> None:
        """Queue every amount of a wristband whose revision has increased. `named` has the known devices' serials."""
        amounts = [*managed_amounts(history, named), *posted_amounts(history)]
        if amounts and amounts[-1].operation == LOSS:
            self.loss_candidates.add(history.card)
        self._write(amounts)

    def wristbands_consuming(self, records: Collection[bytes]) -> set[bytes]:
        """Return the wristbands with a tap that consumed one of these records, given as 16-byte hash prefixes."""
        matches = self._db.executemany("SELECT card FROM tap WHERE consumed = ?", [(record,) for record in records])
        return {wristband for (wristband,) in matches}

    def _write(self, amounts: Iterable[PostedAmount]) -> None:
        rows = [_encode_change(number, posted) for number, posted in enumerate(amounts, self.newest + 1)]
        self._db.executemany(_WRITE, rows)
        self.newest += len(rows)

    def changes_after(self, change: int, limit: int) -> list[OutboxChange]:
        query = f"SELECT {_COLUMNS} FROM worth {_WITH_ENTRY} WHERE change > ? ORDER BY change LIMIT ?"
        return list(_decode_changes(select(self._db, query, (change, limit))))


def _encode_change(number: int, posted: PostedAmount) -> tuple[bytes | int, ...]:
    return (
        number,
        posted.id,
        posted.revision + TAP_GENERATION - FIRST_GENERATION,
        posted.wristband,
        posted.operation,
        posted.account,
        posted.holder,
        posted.debit_minor,
        posted.reason,
        posted.log,
        posted.seq,
        posted.entry_id,
    )


def _decode_changes(rows: Iterable[tuple[Any, ...]]) -> Iterator[OutboxChange]:
    for number, name, revision, wristband, operation, account, holder, debit_minor, reason, *position, entry in rows:
        log, seq, entry_id = position
        require_unchanged(entry, entry_id, DAMAGE_REMEDY)
        posted = PostedAmount(
            id=name,
            revision=revision,
            wristband=wristband,
            operation=operation,
            account=Account(account),
            holder=Account(holder),
            debit_minor=debit_minor,
            reason=AdjustmentReason(reason),
            log=log,
            seq=seq,
            entry_id=entry_id,
        )
        yield OutboxChange(number, posted, entry)
