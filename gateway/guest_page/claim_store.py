"""The page's SQLite file of sealed claims, and of the lists that the office sends.

Deleted rows are overwritten, and there is no write-ahead log that could keep a copy of them.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

import apsw

from mesh.core.row_format import RowFormat
from mesh.errors import LocalError, StorageError
from mesh.office.payouts.claim import CLAIM_ID_BYTES
from mesh.office.payouts.guest_page import HOLDS
from mesh.office.payouts.page_holds import OfficeClaim, decode_office_claim
from mesh.shell.system.files import open_descriptor
from mesh.shell.system.wal import durability_pragmas

CLAIMS_FILE: Final = "claims.db"
_APPLICATION_ID: Final = 0x74617067  # "tapg"
_SCHEMA_VERSION: Final = 1
_BUSY_MS: Final = 5_000
_SCHEMA: Final = f"""
CREATE TABLE store (venue_id BLOB NOT NULL);
CREATE TABLE claim (
    number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB NOT NULL UNIQUE, wristband BLOB NOT NULL,
    time_ms INTEGER NOT NULL, original BLOB NOT NULL, is_donation INTEGER NOT NULL, is_contested INTEGER NOT NULL,
    browser BLOB NOT NULL, submission BLOB NOT NULL, sealed BLOB NOT NULL
);
CREATE INDEX claim_of_wristband ON claim (wristband);
CREATE TABLE erased (id BLOB PRIMARY KEY) WITHOUT ROWID;
PRAGMA application_id={_APPLICATION_ID}; PRAGMA user_version={_SCHEMA_VERSION};
"""
_ADDITIONS: Final = """
CREATE TABLE IF NOT EXISTS list (name TEXT PRIMARY KEY, version TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS list_row (
    name TEXT NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, version TEXT NOT NULL, PRIMARY KEY (name, key)
) WITHOUT ROWID;
"""
"""Added to an existing store when it is opened."""
_ERASE: Final = """
DELETE FROM claim WHERE number IN (
    SELECT earlier.number FROM claim AS erased JOIN claim AS earlier USING (wristband, original)
    WHERE erased.id = ? AND earlier.number <= erased.number
) RETURNING id
"""


class StoredClaim(NamedTuple):
    """What the page knows about a claim without opening it."""

    id: bytes
    wristband: bytes
    time_ms: int
    original: bytes
    is_donation: bool
    is_contested: bool
    browser: bytes
    """A hash of the sender's cookie. Only that browser may correct the claim."""
    submission: bytes
    """Identifies the confirmation form, so that sending it twice makes one claim."""
    account_ending: str
    """Empty for a donation, and for a claim that an earlier release stored."""


_CLAIM_ROW: Final = RowFormat(
    StoredClaim,
    (
        "id",
        "wristband",
        "time_ms",
        "original",
        "is_donation",
        "is_contested",
        "browser",
        "submission",
        "account_ending",
    ),
)
_COLUMNS: Final = ", ".join(_CLAIM_ROW.names)


def _decode_claim(row: tuple[Any, ...]) -> StoredClaim:
    claim = _CLAIM_ROW.decode(row)
    return claim._replace(is_donation=bool(claim.is_donation), is_contested=bool(claim.is_contested))


def check_claim_store(directory: Path, venue_id: bytes) -> None:
    """Raise what :class:`ClaimStore` would raise, without creating the directory or the file."""
    if os.path.lexists(path := directory / CLAIMS_FILE) and path.stat().st_size:
        ClaimStore(directory, venue_id).close()
    elif not os.access(parent := next(filter(Path.exists, (directory, *directory.parents))), os.W_OK | os.X_OK):
        raise StorageError(f"{path} cannot be created: this user may not write to {parent}")


class ClaimStore:
    """Not thread-safe. Writes are durable on return. Methods raise `StorageError` and leave the store usable."""

    def __init__(self, directory: Path, venue_id: bytes) -> None:
        self._path = directory / CLAIMS_FILE
        with self._translating_errors():
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            os.close(open_descriptor(self._path, os.O_CREAT | os.O_RDWR))
            self._db = apsw.Connection(str(self._path))
        try:
            self._prepare(venue_id)
        except BaseException:
            self._db.close()
            raise

    def _prepare(self, venue_id: bytes) -> None:
        self._db.set_busy_timeout(_BUSY_MS)
        self._query(f"{durability_pragmas('EXTRA')}; PRAGMA secure_delete=ON")
        if not self._query("SELECT 1 FROM sqlite_schema"):
            with self._translating_errors(), self._db:
                self._db.execute(_SCHEMA)
                self._db.execute("INSERT INTO store VALUES (?)", (venue_id,))
        if self._query("PRAGMA application_id; PRAGMA user_version") != [(_APPLICATION_ID,), (_SCHEMA_VERSION,)]:
            raise LocalError(f"{self._path} is not a claims file of this version of tapmesh: use another directory")
        if self._query("SELECT venue_id FROM store") != [(venue_id,)]:
            raise LocalError(f"{self._path} has the claims of another event: use another directory")
        self._query(_ADDITIONS)
        if not self._query("SELECT 1 FROM pragma_table_info('claim') WHERE name = 'account_ending'"):
            self._query("ALTER TABLE claim ADD COLUMN account_ending TEXT NOT NULL DEFAULT ''")

    def of_wristband(self, wristband: bytes) -> list[StoredClaim]:
        """Return a wristband's claims, oldest first."""
        rows = self._query(f"SELECT {_COLUMNS} FROM claim WHERE wristband = ? ORDER BY number", wristband)
        return [_decode_claim(row) for row in rows]

    def from_office(self, wristband: bytes) -> list[OfficeClaim]:
        """Return the wristband's claims that the office has entered, decided or compared."""
        query = "SELECT key, value FROM list_row WHERE name = ? AND key > ? AND key <= ?"
        rows = self._query(query, HOLDS, wristband, wristband + b"\xff" * CLAIM_ID_BYTES)
        return [decode_office_claim(key.removeprefix(wristband), value) for key, value in rows]

    def add(self, claim: StoredClaim, sealed: bytes, dropped: Iterable[bytes]) -> None:
        """Store a claim, and atomically delete those with the ids `dropped`."""
        row = *_CLAIM_ROW.encode(claim), sealed
        with self._translating_errors(), self._db:
            self._db.executemany("DELETE FROM claim WHERE id = ?", [(claim_id,) for claim_id in dropped])
            self._db.execute(f"INSERT INTO claim ({_COLUMNS}, sealed) VALUES (?,?,?,?,?,?,?,?,?,?)", row)

    def sealed_after(self, cursor: int, limit: int) -> list[tuple[int, bytes, bytes]]:
        """Return (cursor, id, sealed claim) in order of arrival. Cursors are positive and never reused."""
        query = "SELECT number, id, sealed FROM claim WHERE number > ? ORDER BY number LIMIT ?"
        return self._query(query, cursor, limit)

    def erase(self, ids: Sequence[bytes]) -> int:
        """Delete claims with their earlier versions, which would otherwise apply again. Return the number deleted.

        Their random ids are kept, so that another copy of the office can learn that it must not pay them.
        """
        count = 0
        with self._translating_errors(), self._db:
            for claim_id in ids:
                deleted = self._query(_ERASE, claim_id)
                self._db.executemany("INSERT OR IGNORE INTO erased VALUES (?)", [(claim_id,), *deleted])
                count += len(deleted)
            # The office's next list would drop these rows too, but it may never arrive.
            listed = f"name = ? AND substr(key, -{CLAIM_ID_BYTES}) IN ({','.join('?' * len(ids))})"
            if self._query(f"DELETE FROM list_row WHERE {listed} RETURNING 1", HOLDS, *ids):
                self._query("DELETE FROM list WHERE name = ?", HOLDS)
        return count

    def find_erased(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return those of the ids that an office has erased."""
        return [claim_id for claim_id in ids if self._query("SELECT 1 FROM erased WHERE id = ?", claim_id)]

    def look_up(self, name: str, key: bytes) -> bytes | None:
        """Return a value from one of the office's lists."""
        rows = self._query("SELECT value FROM list_row WHERE name = ? AND key = ?", name, key)
        return rows[0][0] if rows else None

    def has_rows(self, name: str) -> bool:
        return bool(self._query("SELECT 1 FROM list_row WHERE name = ? LIMIT 1", name))

    def list_version(self, name: str) -> str | None:
        """Return None unless the list has arrived whole."""
        rows = self._query("SELECT version FROM list WHERE name = ?", name)
        return rows[0][0] if rows else None

    def add_to_list(self, name: str, version: str, rows: Iterable[tuple[bytes, bytes]], *, is_last: bool) -> None:
        """Store a part of a list. The rows of other versions stay in use until the last part has arrived."""
        values = [(name, key, value, version) for key, value in rows]
        with self._translating_errors(), self._db:
            self._db.executemany("INSERT OR REPLACE INTO list_row VALUES (?, ?, ?, ?)", values)
            if is_last:
                self._db.execute("DELETE FROM list_row WHERE name = ? AND version != ?", (name, version))
                self._db.execute("INSERT OR REPLACE INTO list VALUES (?, ?)", (name, version))
            elif values:
                self._db.execute("DELETE FROM list WHERE name = ?", (name,))

    def close(self) -> None:
        self._db.close()

    def _query(self, statement: str, *values: apsw.SQLiteValue) -> list[tuple[Any, ...]]:
        with self._translating_errors():
            return self._db.execute(statement, values).fetchall()

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except (apsw.Error, OSError) as error:
            raise StorageError(
                f"{self._path} cannot be used ({error}): check the disk, its free space and the permissions"
            ) from error
