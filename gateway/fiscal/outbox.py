"""What the agent remembers, in one small SQLite file: the row before the request, the answer after it.

Everything in it can be made again: sales are in the signed logs, and what the API has can be read from it. The file
saves asking. It lies in a directory of its own beside the ledger, with the API key, and with the lock that keeps a
second agent out.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import quote

import apsw

from gateway.fiscal.client import Answer
from gateway.fiscal.serialisation import decode_chain, encode_chain
from gateway.fiscal.state import Chain
from mesh.errors import LocalError, StorageError
from mesh.shell.system.files import make_new_directory
from mesh.shell.system.lock import StoreInUse, lock_directory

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
_SAVE_REQUEST: Final = """
INSERT INTO request (key, system, sent_ms, tries, headers, body) VALUES (?, ?, ?, 1, ?, ?)
ON CONFLICT (key) DO UPDATE SET tries = tries + 1, headers = excluded.headers, body = excluded.body
"""
_SAVE_RESPONSE: Final = "UPDATE request SET status = ?, answer = ?, trace = ?, answered_ms = ? WHERE key = ?"
Row: TypeAlias = tuple[Any, ...]


class AgentAlreadyRunning(LocalError):
    """Another agent has this file: two would send the same chain."""


class NotSetUp(LocalError):
    """`tapmesh fiscal setup` was not run here yet."""


@dataclass(frozen=True, slots=True)
class FiscalSystem:
    """A system of the API that stands for a register."""

    id: str
    register: str
    """The name in the register's certificate."""
    generation: int
    """How many systems the register had before."""
    rates: str
    """JSON of its `vat_rates` and `vat_exemptions`."""
    chain: Chain
    is_decommissioned: bool = False
    """It was decommissioned."""


@dataclass(frozen=True, slots=True)
class ProcessedSale:
    """A sale that needs no more: the API has it, or, without a record, it was left to the accountant."""

    nonce: bytes
    serial: int
    """Of the certificate that signed it."""
    log_id: bytes
    seq: int
    receipt: int
    system: str
    record: str
    """The API's id of its transaction."""
    at_ms: int


class FiscalOutbox:
    """The open file. What is written is durable when a call returns, but for answers; after a `StorageError` end."""

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        self._later: list[Callable[[], None]] = []
        """Answers, written with whatever is written next."""

    # -- What was set up -------------------------------------------------------------------------------------------

    def fact(self, name: str) -> str | None:
        """Something that `setup` or `probe` wrote down."""
        found = self._select("SELECT value FROM fact WHERE name = ?", (name,))
        return found[0][0] if found else None

    def keep_fact(self, name: str, value: str) -> None:
        with self._transaction():
            self._db.execute("INSERT OR REPLACE INTO fact VALUES (?, ?)", (name, value))

    def systems(self) -> list[FiscalSystem]:
        """All that there ever were, those that are over too."""
        rows = self._select("SELECT id, register, turn, rates, chain, is_over FROM system ORDER BY register, turn")
        return [
            FiscalSystem(id_, register, turn, rates, decode_chain(chain), bool(is_over))
            for id_, register, turn, rates, chain, is_over in rows
        ]

    def keep_system(self, system: FiscalSystem) -> None:
        with self._transaction():
            self._write_system(system)

    def replace_system(self, old: FiscalSystem, new: FiscalSystem, left: Sequence[ProcessedSale]) -> None:
        """A register gets another system; `left` are the sales that the old one never got."""
        with self._transaction():
            self._write_system(replace(old, is_decommissioned=True))
            self._write_system(new)
            self._write_sales(left)

    # -- What is sent ----------------------------------------------------------------------------------------------

    def save_request(self, chain: Chain, now_ms: int) -> None:
        """Before the request of this chain leaves the machine."""
        assert chain.request is not None, "there is something to send"
        headers = dict(chain.request.headers)
        with self._transaction():
            self._write_chain(chain)
            row = (headers["X-Idempotency-Key"], chain.system, now_ms, json.dumps(headers), chain.request.body)
            self._db.execute(_SAVE_REQUEST, row)

    def queue_response(
        self, before: Chain, chain: Chain, answer: Answer | None, now_ms: int, sent: ProcessedSale | None
    ) -> None:
        """What became of the request of the chain `before`; `sent` is the sale that the API has now.

        Durable with the next request of any system, or with :meth:`flush`: an answer that a power cut takes along is
        asked for again, and each record costs one write to the disk instead of two.
        """

        def write() -> None:
            self._write_chain(chain)
            if before.sending is not None and answer is not None:
                key = before.sending.request.headers["X-Idempotency-Key"]
                said = json.dumps(answer.body, ensure_ascii=False)
                self._db.execute(_SAVE_RESPONSE, (answer.status, said, answer.trace, now_ms, key))
            if sent is not None:
                self._write_sales([sent])

        self._later.append(write)

    def flush(self) -> None:
        """Write what waits for that, when nothing is sent for a while."""
        if self._later:
            with self._transaction():
                pass

    def save_chain(self, chain: Chain) -> None:
        with self._transaction():
            self._write_chain(chain)

    def save_sales(self, sales: Sequence[ProcessedSale]) -> None:
        with self._transaction():
            self._write_sales(sales)

    def sales(self) -> list[ProcessedSale]:
        """Every sale that needs no more, in the order in which that became known."""
        rows = self._select("SELECT * FROM sale ORDER BY rowid")
        return [ProcessedSale(nonce, int(serial, 16), *rest) for nonce, serial, *rest in rows]

    def requests(self) -> list[Row]:
        """Everything that was sent, for the export: key, system, time, tries, headers, body, status, answer, trace."""
        columns = "key, system, sent_ms, tries, headers, body, status, answer, trace, answered_ms"
        return self._select(f"SELECT {columns} FROM request ORDER BY rowid")

    # -- Below -----------------------------------------------------------------------------------------------------

    def _write_system(self, one: FiscalSystem) -> None:
        row = (one.id, one.register, one.generation, one.is_decommissioned, one.rates, encode_chain(one.chain))
        self._db.execute("INSERT OR REPLACE INTO system VALUES (?, ?, ?, ?, ?, ?)", row)

    def _write_chain(self, chain: Chain) -> None:
        self._db.execute("UPDATE system SET chain = ? WHERE id = ?", (encode_chain(chain), chain.system))

    def _write_sales(self, sales: Sequence[ProcessedSale]) -> None:
        rows = [
            (one.nonce, f"{one.serial:x}", one.log_id, one.seq, one.receipt, one.system, one.record, one.at_ms)
            for one in sales
        ]
        self._db.executemany("INSERT OR IGNORE INTO sale VALUES (?, ?, ?, ?, ?, ?, ?, ?)", rows)

    def _select(self, query: str, values: tuple[apsw.SQLiteValue, ...] = ()) -> list[Row]:
        with _storage_errors():
            return self._db.execute(query, values).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with _storage_errors():
            self._db.execute("BEGIN IMMEDIATE")
            try:
                for write in self._later:
                    write()
                yield
                self._db.execute("COMMIT")
                self._later.clear()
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
            f"what was sent to the fiscal API cannot be written down or read ({error}), so nothing more is sent. Every "
            f"sale is in the signed logs: check the disk, then start the agent again"
        ) from error


@contextmanager
def open_outbox(directory: Path) -> Iterator[FiscalOutbox]:
    """The file for writing; `directory` is the settlement service's. :class:`AgentAlreadyRunning` where somebody has
    it."""
    own = directory / DIRECTORY
    if not own.exists():
        make_new_directory(own)
    flags = apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
    try:
        with lock_directory(own), closing(_connect(own / FILE, flags)) as db:
            with _storage_errors():
                db.execute("PRAGMA journal_mode=wal")
                db.execute("PRAGMA synchronous=FULL")
                db.execute(_SCHEMA)
            yield FiscalOutbox(db)
    except StoreInUse as error:
        raise AgentAlreadyRunning(
            f"another 'tapmesh fiscal' works with {own}. Exactly one may: two would send each sale twice. Stop that "
            f"one first; nothing was changed"
        ) from error


@contextmanager
def open_outbox_read_only(directory: Path) -> Iterator[FiscalOutbox]:
    """To read, also while the agent runs."""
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
