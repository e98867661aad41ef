"""The fiscal agent's SQLite database: configuration, chain states, requests with responses, and processed sales.

Submission state can be rebuilt from the signed logs and the API (see `takeover.py`). The database shares a directory
next to the ledger with the API key and a lock that excludes a second agent on this machine.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import apsw

from gateway.fiscal.client import Answer
from gateway.fiscal.state import Chain, decode_chain, encode_chain
from gateway.settlement.storage.fiscal_connection import FiscalLease
from mesh.core.row_format import RowFormat
from mesh.errors import LocalError, StorageError
from mesh.shell.system.files import make_new_directory
from mesh.shell.system.lock import StoreInUse, lock_directory
from mesh.shell.system.wal import durability_pragmas
from mesh.values import replace

DIRECTORY: Final = "fiscal"
FILE: Final = "outbox.db"
_BUSY_MS: Final = 5_000
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS fact (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS system (
    id TEXT PRIMARY KEY, register TEXT NOT NULL, turn INTEGER NOT NULL, is_over INTEGER NOT NULL, rates TEXT NOT NULL,
    chain BLOB NOT NULL
);
CREATE TABLE IF NOT EXISTS request (
    key TEXT PRIMARY KEY, system TEXT NOT NULL, sent_ms INTEGER NOT NULL, tries INTEGER NOT NULL, headers TEXT NOT NULL,
    body BLOB NOT NULL, status INTEGER, answer TEXT, trace TEXT, answered_ms INTEGER
);
CREATE TABLE IF NOT EXISTS sale (
    nonce BLOB PRIMARY KEY, serial TEXT NOT NULL, log_id BLOB NOT NULL, seq INTEGER NOT NULL, receipt INTEGER NOT NULL,
    system TEXT NOT NULL, record TEXT NOT NULL, at_ms INTEGER NOT NULL
);
"""
_UPGRADE_TO_2: Final = """
ALTER TABLE sale ADD COLUMN rejection TEXT NOT NULL DEFAULT '';
ALTER TABLE sale ADD COLUMN copy INTEGER NOT NULL DEFAULT 0;
PRAGMA user_version = 2;
"""
_SAVE_REQUEST: Final = """
INSERT INTO request (key, system, sent_ms, tries, headers, body) VALUES (?, ?, ?, 1, ?, ?)
ON CONFLICT (key) DO UPDATE SET tries = tries + 1, headers = excluded.headers, body = excluded.body
"""
_SAVE_RESPONSE: Final = "UPDATE request SET status = ?, answer = ?, trace = ?, answered_ms = ? WHERE key = ?"
_SAVE_SALE: Final = """
INSERT INTO sale VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (nonce) DO UPDATE
SET system = excluded.system, record = excluded.record, rejection = excluded.rejection WHERE rejection != ''
"""
type Row = tuple[Any, ...]


class AgentAlreadyRunning(LocalError):
    """Another process has locked the outbox."""


class NotSetUp(LocalError):
    """`tapmesh fiscal setup` has not been run in this directory."""


@dataclass(frozen=True, slots=True)
class FiscalSystem:
    """A register's system (record chain) at the fiscal API."""

    id: str
    register: str
    """The name in the register's certificate."""
    generation: int
    """Number of earlier systems of this register. Stored in the column `turn`."""
    rates: str
    """JSON of its `vat_rates` and `vat_exemptions`."""
    chain: Chain
    is_decommissioned: bool = False


@dataclass(frozen=True, slots=True)
class ProcessedSale:
    """A sale or receipt copy that the API accepted or rejected, or that a reset left to the accountant."""

    nonce: bytes
    serial: int
    """Serial number of the register's certificate."""
    log_id: bytes
    seq: int
    receipt: int
    system: str
    record: str
    """The API's transaction id, or empty if the sale was not declared."""
    at_ms: int
    rejection: str = ""
    """The reason why the API rejected it, if it did."""
    copy: int = 0
    """The number of the copy, or 0 for the sale itself."""


class FiscalOutbox:
    """An open outbox. Writes are durable on return, except :meth:`queue_response`. `StorageError` is fatal."""

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        self._deferred_writes: list[Callable[[], None]] = []
        self.lease: FiscalLease | None = None
        """The most recent lease, if the ledger's store has leases. See `exclusion.py`."""

    def check_lease(self) -> None:
        """Raise `LedgerUnavailable` if a process on another machine may be sending."""
        if self.lease is not None:
            self.lease.check()

    def fact(self, name: str) -> str | None:
        """Return a configuration value that :meth:`keep_fact` stored, or None."""
        rows = self._select("SELECT value FROM fact WHERE name = ?", (name,))
        return rows[0][0] if rows else None

    def keep_fact(self, name: str, value: str) -> None:
        with self._transaction():
            self._db.execute("INSERT OR REPLACE INTO fact VALUES (?, ?)", (name, value))

    def read_set(self, name: str) -> set[str]:
        """Return a configuration value that :meth:`write_set` stored, or an empty set."""
        return set(json.loads(self.fact(name) or "[]"))

    def write_set(self, name: str, values: Iterable[str]) -> None:
        self.keep_fact(name, json.dumps(sorted(values)))

    def systems(self) -> list[FiscalSystem]:
        """Return all systems, including decommissioned ones."""
        rows = self._select("SELECT id, register, turn, rates, chain, is_over FROM system ORDER BY register, turn")
        return [
            FiscalSystem(id_, register, generation, rates, decode_chain(chain), bool(is_decommissioned))
            for id_, register, generation, rates, chain, is_decommissioned in rows
        ]

    def active_systems(self) -> list[FiscalSystem]:
        return [system for system in self.systems() if not system.is_decommissioned]

    def keep_system(self, system: FiscalSystem) -> None:
        with self._transaction():
            self._write_system(system)

    def replace_system(self, old: FiscalSystem, new: FiscalSystem, sales: Sequence[ProcessedSale]) -> None:
        """Atomically decommission `old`, add `new`, and record the pending `sales` of `old` as processed."""
        with self._transaction():
            self._write_system(replace(old, is_decommissioned=True))
            self._write_system(new)
            self._write_sales(sales)

    def save_request(self, chain: Chain, now_ms: int) -> None:
        """Persist the chain and its request. Must be called before the request is sent."""
        assert chain.request is not None, "the chain must have a request"
        headers = dict(chain.request.headers)
        with self._transaction():
            self._write_chain(chain)
            row = (headers["X-Idempotency-Key"], chain.system, now_ms, json.dumps(headers), chain.request.body)
            self._db.execute(_SAVE_REQUEST, row)

    def queue_response(
        self, before: Chain, chain: Chain, response: Answer | None, now_ms: int, sale: ProcessedSale | None
    ) -> None:
        """Record the response to the request of `before`, the resulting `chain` and any completed `sale`.

        The write joins the next transaction or :meth:`flush`, so each record costs one disk sync instead of two. If a
        power cut loses the response, the request is retried.
        """

        def write() -> None:
            self._write_chain(chain)
            if before.sending is not None and response is not None:
                key = before.sending.request.headers["X-Idempotency-Key"]
                body = json.dumps(response.body, ensure_ascii=False)
                self._db.execute(_SAVE_RESPONSE, (response.status, body, response.trace, now_ms, key))
            if sale is not None:
                self._write_sales([sale])

        self._deferred_writes.append(write)

    def flush(self) -> None:
        """Commit the queued responses."""
        if self._deferred_writes:
            with self._transaction():
                pass

    def save_chain(self, chain: Chain, sales: Sequence[ProcessedSale] = ()) -> None:
        with self._transaction():
            self._write_chain(chain)
            self._write_sales(sales)

    def forget_rejected(self) -> None:
        """Make the rejected sales pending again. Their requests and responses are kept."""
        with self._transaction():
            self._db.execute("DELETE FROM sale WHERE rejection != ''")

    def sales(self) -> list[ProcessedSale]:
        """Return all processed sales in processing order."""
        rows = self._select("SELECT * FROM sale ORDER BY rowid")
        return [_decode_sale(row) for row in rows]

    def requests(self) -> list[Row]:
        """Return all requests with their responses, oldest first."""
        columns = "key, system, sent_ms, tries, headers, body, status, answer, trace, answered_ms"
        return self._select(f"SELECT {columns} FROM request ORDER BY rowid")

    def _write_system(self, system: FiscalSystem) -> None:
        row = (
            system.id,
            system.register,
            system.generation,
            system.is_decommissioned,
            system.rates,
            encode_chain(system.chain),
        )
        self._db.execute("INSERT OR REPLACE INTO system VALUES (?, ?, ?, ?, ?, ?)", row)

    def _write_chain(self, chain: Chain) -> None:
        self._db.execute("UPDATE system SET chain = ? WHERE id = ?", (encode_chain(chain), chain.system))

    def _write_sales(self, sales: Sequence[ProcessedSale]) -> None:
        rows = [_encode_sale(sale) for sale in sales]
        self._db.executemany(_SAVE_SALE, rows)

    def _select(self, query: str, values: tuple[apsw.SQLiteValue, ...] = ()) -> list[Row]:
        with _storage_errors():
            return self._db.execute(query, values).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with _storage_errors():
            self._db.execute("BEGIN IMMEDIATE")
            try:
                for write in self._deferred_writes:
                    write()
                yield
                self._db.execute("COMMIT")
                self._deferred_writes.clear()
            except BaseException:
                with suppress(apsw.Error):
                    self._db.execute("ROLLBACK")
                raise


@contextmanager
def _storage_errors() -> Iterator[None]:
    try:
        yield
    except apsw.Error as error:
        raise StorageError(
            f"the fiscal outbox cannot be read or written ({error}), so submission has stopped. All sales are safe in "
            "the signed logs: check the disk, then restart the agent"
        ) from error


@contextmanager
def open_outbox(directory: Path) -> Iterator[FiscalOutbox]:
    """Lock and open the outbox in the settlement service's `directory`, or raise :class:`AgentAlreadyRunning`."""
    fiscal_directory = directory / DIRECTORY
    if not fiscal_directory.exists():
        make_new_directory(fiscal_directory)
    flags = apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
    try:
        with lock_directory(fiscal_directory), closing(_connect(fiscal_directory / FILE, flags)) as db:
            with _storage_errors():
                db.execute("PRAGMA journal_mode=wal")
                db.execute(durability_pragmas("FULL"))
                with db:
                    if not db.pragma("user_version"):
                        db.execute(_SCHEMA + _UPGRADE_TO_2)
            yield FiscalOutbox(db)
    except StoreInUse as error:
        raise AgentAlreadyRunning(
            f"another 'tapmesh fiscal' is using {fiscal_directory}. Only one may run, or sales would be sent "
            "twice. Stop the other first; nothing was changed"
        ) from error


@contextmanager
def open_outbox_read_only(directory: Path) -> Iterator[FiscalOutbox]:
    """Open the outbox without locking it, or raise :class:`NotSetUp`."""
    path = directory / DIRECTORY / FILE
    if not path.exists():
        raise NotSetUp(f"there is no fiscal agent in {directory} yet: run 'tapmesh fiscal setup' first")
    with closing(_connect(path, apsw.SQLITE_OPEN_READONLY)) as db:
        yield FiscalOutbox(db)


def _connect(path: Path, flags: int) -> apsw.Connection:
    with _storage_errors():
        db = apsw.Connection(f"file:{quote(str(path))}?psow=0", flags=flags | apsw.SQLITE_OPEN_URI)
        db.set_busy_timeout(_BUSY_MS)
        return db


_SALE_ROW: Final = RowFormat(
    ProcessedSale, ("nonce", "serial", "log_id", "seq", "receipt", "system", "record", "at_ms", "rejection", "copy")
)
_VERSION_1_SALE_COLUMNS: Final = 8


def _encode_sale(sale: ProcessedSale) -> Row:
    nonce, serial, *rest = _SALE_ROW.encode(sale)
    return nonce, f"{serial:x}", *rest


def _decode_sale(row: Row) -> ProcessedSale:
    nonce, serial, *rest = row
    if len(row) == _VERSION_1_SALE_COLUMNS:
        rest += ["", 0]  # It lacks `rejection` and `copy`.
    return _SALE_ROW.decode((nonce, int(serial, 16), *rest))
