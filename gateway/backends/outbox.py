"""The transactional outbox for backends, stored in the local ledger's database.

The table `worth` has one row per tap, with its current posted amount and a change number that increases with every
update. A backend therefore needs only a cursor (the column `told`): rows with higher numbers are queued, in that order,
and a tap that changes while queued is delivered once. Rewinding the cursor resends taps. The table `refused` lists dead
letters. All rows derive from the logs, so losing the file only causes a full resend.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import apsw

from gateway.backends.journal import BatchJournal
from gateway.settlement.database import BUSY_MS, select, transaction
from gateway.settlement.ledger import Account
from gateway.settlement.posted_amounts import (
    LOSS,
    AdjustmentReason,
    PostedAmount,
    WristbandHistory,
    independent_amount,
    posted_amounts,
)
from gateway.settlement.rebuild import POSTING_RULES_VERSION
from gateway.upstreams.addresses import display_name
from mesh.entries.transaction import Transaction
from mesh.errors import LocalError, StorageError

FIRST_RULES: Final = 2
"""The posting rules version of the first outbox. Each later version raises all revisions by one."""
_TABLES: Final = f"""
CREATE TABLE IF NOT EXISTS worth (
    change INTEGER PRIMARY KEY, name BLOB NOT NULL UNIQUE, revision INTEGER NOT NULL, card BLOB NOT NULL,
    operation INTEGER NOT NULL, account INTEGER NOT NULL, holder INTEGER NOT NULL, debit_minor INTEGER NOT NULL,
    reason INTEGER NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL, entry_id BLOB NOT NULL
);
CREATE TABLE IF NOT EXISTS backend (address TEXT PRIMARY KEY, told INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS progress (
    address TEXT NOT NULL, unix_s REAL NOT NULL, told INTEGER NOT NULL, PRIMARY KEY (address, unix_s)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS refused (
    address TEXT NOT NULL, name BLOB NOT NULL, answer TEXT NOT NULL, PRIMARY KEY (address, name)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS tap_reads ON tap (consumed);
CREATE INDEX IF NOT EXISTS worth_losses ON worth (card) WHERE operation = {LOSS};
"""
PROGRESS_INTERVAL_S: Final = 60.0
"""The interval between cursor snapshots, which is the resolution of `resend --since`."""
_REWIND: Final = """
UPDATE backend SET told = coalesce((
    SELECT told FROM progress WHERE progress.address = backend.address AND unix_s <= ? ORDER BY unix_s DESC LIMIT 1
), 0) WHERE address = ?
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
# CROSS JOIN makes SQLite scan the short list, not every tap.
_DEAD_LETTERS: Final = "refused CROSS JOIN worth USING (name) WHERE address = ?"
_WITH_ENTRY: Final = (
    "JOIN entry ON entry.log = worth.log AND entry.seq = worth.seq AND substr(entry.id, 1, 16) = worth.entry_id"
)


@dataclass(frozen=True, slots=True)
class OutboxChange:
    """A tap's current posted amount, with its change number and signed entry."""

    number: int
    posted: PostedAmount
    entry: bytes


class BackendOutbox:
    """The outbox tables. The `enqueue` methods join the ledger's open transaction; other writes open their own."""

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        with transaction(db):
            db.execute(_TABLES)
            self.journal = BatchJournal(db)
        ((newest,),) = select(db, "SELECT coalesce(max(change), 0) FROM worth")
        self.newest: int = newest
        """The number of the newest change."""
        self.loss_candidates = {
            wristband for (wristband,) in select(db, f"SELECT card FROM worth WHERE operation = {LOSS}")
        }
        """Wristbands that have a loss row, even of zero. Any further tap may change that row."""

    # -- Taps ------------------------------------------------------------------------------------------------------

    def enqueue_independent(self, taps: Mapping[bytes, Sequence[Transaction]]) -> None:
        """Queue new taps, given by wristband, that affect no other tap."""
        self._write(
            independent_amount(wristband, tx) for wristband, transactions in taps.items() for tx in transactions
        )

    def enqueue_wristband(self, history: WristbandHistory) -> None:
        """Queue every amount of a wristband whose revision has increased."""
        amounts = list(posted_amounts(history))
        if amounts and amounts[-1].operation == LOSS:
            self.loss_candidates.add(history.card)
        self._write(amounts)

    def wristbands_consuming(self, records: Collection[bytes]) -> set[bytes]:
        """Return the wristbands with a tap that consumed one of these records, given as 16-byte hash prefixes."""
        matches = self._db.executemany("SELECT card FROM tap WHERE consumed = ?", [(record,) for record in records])
        return {wristband for (wristband,) in matches}

    def _write(self, amounts: Iterable[PostedAmount]) -> None:
        rows = []
        for change, posted in enumerate(amounts, self.newest + 1):
            rows.append((change, *posted._replace(revision=posted.revision + POSTING_RULES_VERSION - FIRST_RULES)))
        self._db.executemany(_WRITE, rows)
        self.newest += len(rows)

    # -- Backends --------------------------------------------------------------------------------------------------

    def queued(self, address: str, limit: int) -> list[OutboxChange]:
        """Return up to `limit` changes after the backend's cursor, oldest first."""
        return self.changes_after(self.cursor(address), limit)

    def changes_after(self, change: int, limit: int) -> list[OutboxChange]:
        """Return up to `limit` changes with a number above `change`, oldest first."""
        query = f"SELECT {_COLUMNS} FROM worth {_WITH_ENTRY} WHERE change > ? ORDER BY change LIMIT ?"
        return list(_decode_changes(select(self._db, query, (change, limit))))

    def newest_up_to(self, address: str, change: int) -> list[OutboxChange]:
        """Return the newest change up to `change` that is not a dead letter of this backend, if there is one."""
        query = (
            f"SELECT {_COLUMNS} FROM worth {_WITH_ENTRY} WHERE change <= ? AND NOT EXISTS "
            "(SELECT 1 FROM refused WHERE address = ? AND refused.name = worth.name) ORDER BY change DESC LIMIT 1"
        )
        return list(_decode_changes(select(self._db, query, (change, address))))

    def count_dead_letters(self, address: str) -> int:
        """Count a backend's dead letters, except those that are queued for normal delivery again."""
        query = f"SELECT count(*) FROM {_DEAD_LETTERS} AND change <= ?"
        return int(select(self._db, query, (address, self.cursor(address)))[0][0])

    def count_undelivered(self, address: str) -> int:
        """Count the taps that a backend lacks, including dead letters."""
        return self.count_queued(address) + self.count_dead_letters(address)

    def count_queued(self, address: str) -> int:
        """Count the taps after the backend's cursor."""
        ((count,),) = select(self._db, "SELECT count(*) FROM worth WHERE change > ?", (self.cursor(address),))
        assert isinstance(count, int)
        return count

    def cursor(self, address: str) -> int:
        """Return the change number up to which the backend has everything except its dead letters."""
        matches = select(self._db, "SELECT told FROM backend WHERE address = ?", (address,))
        return matches[0][0] if matches else 0

    def mark_delivered(self, address: str, since: int, changes: Sequence[OutboxChange], checkpoint: str) -> None:
        """Record that a backend committed `changes`. The cursor advances over them if it is still at `since`."""
        with transaction(self._db):
            self._advance_cursor(address, since, changes[-1].number)
            if checkpoint:
                self.journal.append(address, checkpoint, changes[0].number)
            delivered = [(address, change.posted.id) for change in changes]
            self._db.executemany("DELETE FROM refused WHERE address = ? AND name = ?", delivered)

    def add_dead_letter(self, address: str, since: int, change: int, posting_id: bytes, error: str) -> None:
        """Keep a rejected tap for later retries, and advance the cursor past it."""
        with transaction(self._db):
            self._advance_cursor(address, since, change)
            self._db.execute("INSERT OR REPLACE INTO refused VALUES (?, ?, ?)", (address, posting_id, error))

    def dead_letter_ids(self, address: str) -> list[bytes]:
        """Return the posting ids of a backend's dead letters, oldest first."""
        return [name for (name,) in select(self._db, f"SELECT name FROM {_DEAD_LETTERS} ORDER BY change", (address,))]

    def next_dead_letter(self, address: str, after: int) -> list[OutboxChange]:
        """Return the first dead letter after change `after`, unless it is queued for normal delivery anyway."""
        query = f"SELECT min(change) FROM {_DEAD_LETTERS} AND change > ? AND change <= ?"
        ((change,),) = select(self._db, query, (address, after, self.cursor(address)))
        return [] if change is None else self.changes_after(change - 1, 1)

    def roll_back(self, address: str, checkpoint: str) -> None:
        """Queue again everything that a backend acknowledged after `checkpoint`."""
        with transaction(self._db):
            cursor = self.journal.roll_back(address, checkpoint)
            for table in ("backend", "progress"):  # Also `progress`, or `resend --since` could skip the lost taps.
                self._db.execute(f"UPDATE {table} SET told = min(told, ?) WHERE address = ?", (cursor, address))

    def reset_cursors(self, addresses: Iterable[str]) -> None:
        with transaction(self._db):
            self._db.executemany("INSERT OR REPLACE INTO backend VALUES (?, 0)", [(key,) for key in addresses])

    def _advance_cursor(self, address: str, since: int, change: int) -> None:
        """Compare and set the cursor, so that a concurrent rewind is not overwritten."""
        if self.cursor(address) == since < change:
            self._db.execute("INSERT OR REPLACE INTO backend VALUES (?, ?)", (address, change))
            now_s = time.time()
            matches = select(self._db, "SELECT max(unix_s) FROM progress WHERE address = ?", (address,))
            if matches[0][0] is None or not 0 <= now_s - matches[0][0] < PROGRESS_INTERVAL_S:
                self._db.execute("INSERT OR REPLACE INTO progress VALUES (?, ?, ?)", (address, now_s, change))


def _decode_changes(rows: Iterable[tuple[Any, ...]]) -> Iterator[OutboxChange]:
    for number, name, revision, wristband, operation, account, holder, debit_minor, reason, *position, entry in rows:
        accounts = (Account(account), Account(holder))
        posted = PostedAmount(
            name, revision, wristband, operation, *accounts, debit_minor, AdjustmentReason(reason), *position
        )
        yield OutboxChange(number, posted, entry)


def rewind_cursors(path: Path, names: Collection[str], since_s: float = 0.0) -> list[str]:
    """Rewind the named backends, or all if `names` is empty, to Unix time `since_s`. Return their display names.

    The forwarding program may have the file open. Raises `LocalError` if no backend matches.
    """
    if not path.exists():
        raise LocalError(f"this device has not delivered to any backend yet: there is no {path}")
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)) as db:
            db.set_busy_timeout(BUSY_MS)
            known = [address for (address,) in select(db, "SELECT address FROM backend ORDER BY address")]
            chosen = [address for address in known if not names or display_name(address) in names]
            db.executemany(_REWIND, [(since_s, address) for address in chosen])
    except apsw.Error as error:
        raise StorageError(f"{path} cannot be written ({error}); nothing was changed") from error
    if not chosen:
        known_names = ", ".join(map(display_name, known)) or "no backend"
        raise LocalError(f"this device delivers to {known_names}, and not to {', '.join(names)}; nothing was changed")
    return [display_name(address) for address in chosen]
