"""The store through which the fiscal agent passes fiscal acknowledgements to the settlement service.

A fiscal acknowledgement (`mark` in the schema) states which sales of a register the tax authority's API has accepted.
The store is a separate file, created on first use, because the agent may be another process and older versions must
still be able to open the ledger. The service signs each acknowledgement when serving it, so the agent needs no key.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final
from urllib.parse import quote

import apsw

from gateway.settlement.database import BUSY_MS, DATABASE_FILE, select
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.acknowledgement import STORE_EPOCH_BYTES
from mesh.core.certificate import VenueRoot
from mesh.core.fiscal_mark import FiscalMark, decode_stored_mark
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError, PeerError, StorageError
from mesh.limits import ACKS_PER_RESPONSE_MAX
from mesh.views.settlement.fiscal_acknowledgements import FiscalAcknowledgementsView

FISCAL_ACKS_FILE: Final = "fiscal-marks.db"
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS life (epoch BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS mark (register TEXT PRIMARY KEY, changed INTEGER NOT NULL UNIQUE, body BLOB NOT NULL)
WITHOUT ROWID;
"""


class FiscalAckRegression(LocalError):
    """An acknowledgement was rejected because it covers fewer receipts than the stored one."""


@dataclass(frozen=True, slots=True)
class FiscalAckPage:
    """A page of changed acknowledgements. The cursor `next_since` is valid only within `epoch`."""

    epoch: bytes
    marks: tuple[FiscalMark, ...]
    next_since: int
    more: bool


class FiscalAckStore:
    """The newest fiscal acknowledgement of each register, in the settlement service's directory.

    The agent calls :meth:`newest` at startup and :meth:`put` after each accepted record. Frequent calls are cheap for
    the mesh, because gateways relay only the newest acknowledgement. On a replacement machine, wait until a gateway has
    forwarded everything before calling :meth:`newest`.

    Methods raise `LocalError`, or `StorageError` if the disk fails; nothing is stored in either case.
    """

    def __init__(self, directory: Path, root: VenueRoot) -> None:
        self._directory, self._root = directory, root
        self._path = directory / FISCAL_ACKS_FILE

    def put(self, ack: FiscalMark) -> None:
        """Durably store a register's acknowledgement, assigning its `turn` (the revision within one receipt number).

        Raises :class:`FiscalAckRegression` if the receipt number decreases, or `PeerError` if a field is out of range.
        """
        decode_stored_mark(ack.encode())
        with self._open() as db, _transaction(db):
            _put(db, ack)

    def newest(self) -> dict[int, FiscalMark]:
        """Merge in the acknowledgements replicated through the mesh, and return the newest by register serial.

        This scans all control logs in the ledger, which takes a few seconds after a long event.
        """
        replicated = self._read_from_ledger()
        if replicated or self._path.exists():
            with self._open() as db, _transaction(db):
                stored = _read_all(db)
                for ack in replicated:
                    if ack.register not in stored or stored[ack.register].place < ack.place:
                        _write(db, ack)
                return _read_all(db)
        return {}

    def page(self, since: int) -> FiscalAckPage:
        """Return the changes after `since`, which is 0 or the `next_since` of an earlier page in this epoch."""
        if not self._path.exists():
            return FiscalAckPage(bytes(STORE_EPOCH_BYTES), (), 0, more=False)
        with self._open() as db:
            query = "SELECT changed, body FROM mark WHERE changed > ? ORDER BY changed LIMIT ?"
            rows = select(db, query, (since, ACKS_PER_RESPONSE_MAX + 1))
            page = rows[:ACKS_PER_RESPONSE_MAX]
            ((epoch,),) = select(db, "SELECT epoch FROM life")
            next_since = page[-1][0] if page else since
            acks = tuple(decode_stored_mark(body) for _, body in page)
            return FiscalAckPage(epoch, acks, next_since, len(rows) > len(page))

    def _read_from_ledger(self) -> list[FiscalMark]:
        ledger = self._directory / DATABASE_FILE
        if not ledger.exists():
            return []
        with closing(SqliteLedger(ledger, self._root, read_only=True)) as store:
            view = FiscalAcknowledgementsView(self._root, store.revoked_serials().__contains__)
            for _, entry in store.entries_of(Lane.CONTROL, Kind.FISCAL_MARK):
                view.fold(entry.body)
        newest = [view.newest(register) for register in sorted(view.registers())]
        return [ack for ack in newest if ack is not None]

    @contextmanager
    def _open(self) -> Iterator[apsw.Connection]:
        try:
            flags = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
            with closing(apsw.Connection(f"file:{quote(str(self._path))}?psow=0", flags=flags)) as db:
                db.set_busy_timeout(BUSY_MS)
                # EXTRA also syncs the directory. A journal that reappeared after a power cut would undo the commit.
                db.execute("PRAGMA synchronous=EXTRA")
                if not select(db, "SELECT count(*) FROM sqlite_schema")[0][0]:
                    with _transaction(db):
                        db.execute(_SCHEMA)
                        if not select(db, "SELECT epoch FROM life"):
                            db.execute("INSERT INTO life VALUES (?)", (secrets.token_bytes(STORE_EPOCH_BYTES),))
                yield db
        except (apsw.Error, PeerError) as error:
            raise StorageError(
                f"{self._path} cannot be used ({error}). Registers receive no fiscal acknowledgements until this is "
                f"fixed: check the disk. If the file is damaged, move it away and restart the agent, which writes "
                f"the acknowledgements again"
            ) from error


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    db.execute("BEGIN IMMEDIATE")
    try:
        yield
    except BaseException:
        db.execute("ROLLBACK")
        raise
    db.execute("COMMIT")


def _read_all(db: apsw.Connection) -> dict[int, FiscalMark]:
    acks = [decode_stored_mark(body) for (body,) in select(db, "SELECT body FROM mark")]
    return {ack.register: ack for ack in acks}


def _put(db: apsw.Connection, ack: FiscalMark) -> None:
    previous = None
    for (body,) in select(db, "SELECT body FROM mark WHERE register = ?", (f"{ack.register:x}",)):
        previous = decode_stored_mark(body)
    turn = 0
    if previous is not None:
        if ack.receipt < previous.receipt:
            raise FiscalAckRegression(
                f"the fiscal API has already accepted this register's receipts up to {previous.receipt}, so the "
                f"acknowledgement cannot go back to {ack.receipt}. Nothing was changed: resume from newest()"
            )
        if replace(ack, turn=previous.turn) == previous:
            return
        turn = previous.turn + 1 if ack.receipt == previous.receipt else 0
    _write(db, replace(ack, turn=turn))


def _write(db: apsw.Connection, ack: FiscalMark) -> None:
    query = "INSERT OR REPLACE INTO mark SELECT ?, coalesce(max(changed), 0) + 1, ? FROM mark"
    db.execute(query, (f"{ack.register:x}", ack.encode()))
