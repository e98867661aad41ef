"""The delivery state of each backend in an outbox: its cursor and dead letters.

An outbox is a table with one row per tap or sale, and a change number that increases with every update. A backend
therefore needs only a cursor (the column `told`): rows with higher numbers are queued, in that order, and a row that
changes while queued is delivered once. Rewinding the cursor resends rows. The table `refused` lists dead letters. A
backend has a different `address` key in each outbox, so the outboxes share these tables.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, Protocol

import apsw

from gateway.backends.journal import BatchJournal
from gateway.backends.progress import SNAPSHOT_TABLE, find_cursor, record_snapshot, rewind
from gateway.settlement.storage.database import BUSY_MS, select, transaction
from gateway.upstreams.addresses import display_name
from mesh.errors import LocalError, StorageError
from mesh.shell.system.wal import durability_pragmas

DAMAGE_REMEDY: Final = "the file is rebuilt from the logs, and every event is sent again"
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS backend (address TEXT PRIMARY KEY, told INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS refused (
    address TEXT NOT NULL, name BLOB NOT NULL, answer TEXT NOT NULL, PRIMARY KEY (address, name)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS refused_payload (name BLOB PRIMARY KEY, payload BLOB NOT NULL);
"""


class Change(Protocol):
    """A row of an outbox."""

    @property
    def number(self) -> int: ...

    @property
    def id(self) -> bytes: ...


class Outbox[ChangeT: Change](ABC):
    """The queues of all backends over one `table`, with the columns `change` and `name`. Writes commit at once."""

    def __init__(self, db: apsw.Connection, table: str, schema: str) -> None:
        self._db = db
        self._table = table
        # CROSS JOIN makes SQLite scan the short list, not the outbox.
        self._dead_letters = f"refused CROSS JOIN {table} USING (name) WHERE address = ?"
        with transaction(db):
            db.execute(schema + _TABLES + SNAPSHOT_TABLE)
            self.journal = BatchJournal(db)
        ((newest,),) = select(db, f"SELECT coalesce(max(change), 0) FROM {table}")
        self.newest: int = newest
        """The number of the newest change."""

    @abstractmethod
    def changes_after(self, change: int, limit: int) -> list[ChangeT]:
        """Return up to `limit` changes with a number above `change`, oldest first."""

    def queued(self, address: str, limit: int) -> list[ChangeT]:
        """Return up to `limit` changes after the backend's cursor, oldest first."""
        return self.changes_after(self.cursor(address), limit)

    def newest_up_to(self, address: str, change: int) -> list[ChangeT]:
        """Return the newest change up to `change` that is not a dead letter of this backend, if there is one."""
        query = (
            f"SELECT change FROM {self._table} AS queued WHERE change <= ? AND NOT EXISTS "
            "(SELECT 1 FROM refused WHERE address = ? AND refused.name = queued.name) ORDER BY change DESC LIMIT 1"
        )
        found = select(self._db, query, (change, address))
        return self.changes_after(found[0][0] - 1, 1) if found else []

    def count_dead_letters(self, address: str) -> int:
        """Count a backend's dead letters, except those that are queued for normal delivery again."""
        query = f"SELECT count(*) FROM {self._dead_letters} AND change <= ?"
        return int(select(self._db, query, (address, self.cursor(address)))[0][0])

    def count_undelivered(self, address: str) -> int:
        """Count the events that a backend lacks, including dead letters."""
        return self.count_queued(address) + self.count_dead_letters(address)

    def count_queued(self, address: str) -> int:
        """Count the events after the backend's cursor."""
        query = f"SELECT count(*) FROM {self._table} WHERE change > ?"
        return int(select(self._db, query, (self.cursor(address),))[0][0])

    def first_queued(self, address: str) -> list[tuple[int, int]]:
        """Return the number and first seq of each log with events that are still to be sent."""
        query = f"SELECT log, min(seq) FROM {self._table} WHERE change > ? GROUP BY log"
        return select(self._db, query, (self.cursor(address),))

    def last_rewind(self, address: str) -> tuple[int, int]:
        """Return when the backend's cursor last went back, in Unix milliseconds, and from where. Zeros if never."""
        found = select(self._db, "SELECT unix_ms, told FROM last_rewind WHERE address = ?", (address,))
        return found[0] if found else (0, 0)

    def record_doubt(self, address: str, change: int) -> None:
        """Record that the backend may lack the events from `change` on, until a rewind queues them again."""
        upsert = "INSERT INTO doubt VALUES (?1, ?2) ON CONFLICT (address) DO UPDATE SET change = ?2 WHERE change > ?2"
        with transaction(self._db):
            self._db.execute(upsert, (address, change))

    def is_in_doubt(self, address: str) -> bool:
        return bool(select(self._db, "SELECT 1 FROM doubt WHERE address = ?", (address,)))

    def cursor(self, address: str) -> int:
        """Return the change number up to which the backend has everything except its dead letters."""
        matches = select(self._db, "SELECT told FROM backend WHERE address = ?", (address,))
        return matches[0][0] if matches else 0

    def mark_delivered(self, address: str, since: int, changes: Sequence[Change], checkpoint: str) -> None:
        """Record that a backend committed `changes`. The cursor advances over them if it is still at `since`."""
        with transaction(self._db):
            self._advance_cursor(address, since, changes[-1].number)
            if checkpoint:
                self.journal.append(address, checkpoint, changes[0].number)
            delivered = [(address, change.id) for change in changes]
            self._db.executemany("DELETE FROM refused WHERE address = ? AND name = ?", delivered)

    def add_dead_letter(self, address: str, since: int, change: int, name: bytes, error: str, payload: bytes) -> None:
        """Keep a rejected event for later retries, and advance the cursor past it."""
        with transaction(self._db):
            self._advance_cursor(address, since, change)
            self._db.execute("INSERT OR REPLACE INTO refused VALUES (?, ?, ?)", (address, name, error))
            self._db.execute("INSERT OR REPLACE INTO refused_payload VALUES (?, ?)", (name, payload))

    def dead_letter_ids(self, address: str) -> list[bytes]:
        """Return the ids of a backend's dead letters, oldest first."""
        query = f"SELECT name FROM {self._dead_letters} ORDER BY change"
        return [name for (name,) in select(self._db, query, (address,))]

    def next_dead_letter(self, address: str, after: int) -> list[ChangeT]:
        """Return the first dead letter after change `after`, unless it is queued for normal delivery anyway."""
        query = f"SELECT min(change) FROM {self._dead_letters} AND change > ? AND change <= ?"
        ((change,),) = select(self._db, query, (address, after, self.cursor(address)))
        return [] if change is None else self.changes_after(change - 1, 1)

    def roll_back(self, address: str, checkpoint: str) -> None:
        """Queue again everything that a backend acknowledged after `checkpoint`."""
        with transaction(self._db):
            rewind(self._db, address, self.journal.roll_back(address, checkpoint))

    def reset_cursors(self, addresses: Iterable[str]) -> None:
        with transaction(self._db):
            for address in addresses:
                self._db.execute("INSERT OR IGNORE INTO backend VALUES (?, 0)", (address,))
                rewind(self._db, address, 0)

    def _advance_cursor(self, address: str, since: int, change: int) -> None:
        """Compare and set the cursor, so that a concurrent rewind is not overwritten."""
        if self.cursor(address) == since < change:
            self._db.execute("INSERT OR REPLACE INTO backend VALUES (?, ?)", (address, change))
            record_snapshot(self._db, address, change)


def rewind_cursors(paths: Sequence[Path], names: Collection[str], since_s: float = 0.0) -> list[str]:
    """Rewind the named backends, or all if `names` is empty, to before Unix time `since_s`.

    Return their display names. The forwarding program may have the files open.
    Raises `LocalError` if no backend matches.
    """
    if not any(path.exists() for path in paths):
        raise LocalError(f"this device has not delivered to any backend yet: there is no {paths[0]}")
    known = dict.fromkeys(name for path in paths if path.exists() for name in _rewind_file(path, names, since_s))
    chosen = [name for name in known if not names or name in names]
    if not chosen:
        known_names = ", ".join(known) or "no backend"
        raise LocalError(f"this device delivers to {known_names}, and not to {', '.join(names)}; nothing was changed")
    return chosen


def _rewind_file(path: Path, names: Collection[str], since_s: float) -> list[str]:
    """Return the display names of all backends in the file, rewound or not."""
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)) as db:
            db.set_busy_timeout(BUSY_MS)
            db.execute(durability_pragmas("FULL"))
            known = [address for (address,) in select(db, "SELECT address FROM backend ORDER BY address")]
            chosen = [address for address in known if not names or display_name(address) in names]
            with transaction(db):
                db.execute(SNAPSHOT_TABLE)  # An earlier release's file has none, so everything is resent.
                for address in chosen:
                    rewind(db, address, find_cursor(db, address, since_s))
    except apsw.Error as error:
        raise StorageError(f"{path} cannot be written ({error}); nothing was changed in it") from error
    return list(map(display_name, known))
