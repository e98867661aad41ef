"""Where the fiscal agent leaves its marks, and the settlement service finds them.

A file of its own beside the ledger, because the agent may be another process, and an earlier program that opens the
ledger must find in it what it knows. There is no file before the first mark. The service signs a mark when it gives it
out: the agent needs no key.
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
    """A mark would say less than is said already; it was not kept."""


@dataclass(frozen=True, slots=True)
class FiscalAckPage:
    """Marks that changed after some moment of this file's life, and the moment to ask from next."""

    epoch: bytes
    marks: tuple[FiscalMark, ...]
    next_since: int
    more: bool


class FiscalAckStore:
    """What the fiscal API has of each register's sales. For the agent; its process may be another than the service's.

    ::

        marks = FiscalMarks(directory, identity.root)       # the settlement service's directory
        known = marks.newest()                              # once, at the start: by serial number of the register
        marks.put(FiscalMark(register=..., receipt=..., ...))   # after each record that was acknowledged

    `put` returns when the mark is on the disk; gateways then bring it to the registers by themselves, also by couriers.
    It may be called as often as there is something to say: only the newest mark of a register travels.

    A new machine begins with what its settlement service has from the mesh. Wait until a gateway has forwarded
    everything before you ask, and go on from there: sales behind the mark are the ones to send.

    Errors are `LocalError`; `StorageError` where the disk fails, and then nothing was kept.
    """

    def __init__(self, directory: Path, root: VenueRoot) -> None:
        self._directory, self._root = directory, root
        self._path = directory / FISCAL_ACKS_FILE

    def put(self, mark: FiscalMark) -> None:
        """Keep the newest mark of a register; its `turn` is counted here.

        :class:`FiscalAckRegression` where its receipt number is lower than the one that is kept, and `BadMark` where a
        field
        is out of its range.
        """
        decode_stored_mark(mark.encode())
        with self._open() as db, _transaction(db):
            _put(db, mark)

    def newest(self) -> dict[int, FiscalMark]:
        """The newest mark of each register, by its serial number: of those put here, and those in the mesh.

        Reads all control logs of the ledger: some seconds after a long event.
        """
        found = self._read_from_ledger()
        if found or self._path.exists():
            with self._open() as db, _transaction(db):
                kept = _read_all(db)
                for mark in found:
                    if mark.register not in kept or kept[mark.register].place < mark.place:
                        _write(db, mark)
                return _read_all(db)
        return {}

    def page(self, since: int) -> FiscalAckPage:
        """For the service: what changed after `since`, which is 0 or what an earlier page of this epoch gave."""
        if not self._path.exists():
            return FiscalAckPage(bytes(STORE_EPOCH_BYTES), (), 0, more=False)
        with self._open() as db:
            query = "SELECT changed, body FROM mark WHERE changed > ? ORDER BY changed LIMIT ?"
            rows = select(db, query, (since, ACKS_PER_RESPONSE_MAX + 1))
            page = rows[:ACKS_PER_RESPONSE_MAX]
            ((epoch,),) = select(db, "SELECT epoch FROM life")
            next_since = page[-1][0] if page else since
            marks = tuple(decode_stored_mark(body) for _, body in page)
            return FiscalAckPage(epoch, marks, next_since, len(rows) > len(page))

    def _read_from_ledger(self) -> list[FiscalMark]:
        ledger = self._directory / DATABASE_FILE
        if not ledger.exists():
            return []
        with closing(SqliteLedger(ledger, self._root, read_only=True)) as store:
            view = FiscalAcknowledgementsView(self._root, store.revoked_serials().__contains__)
            for _, entry in store.entries_of(Lane.CONTROL, Kind.FISCAL_MARK):
                view.fold(entry.body)
        newest = [view.newest(register) for register in sorted(view.registers())]
        return [mark for mark in newest if mark is not None]

    @contextmanager
    def _open(self) -> Iterator[apsw.Connection]:
        try:
            flags = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
            with closing(apsw.Connection(f"file:{quote(str(self._path))}?psow=0", flags=flags)) as db:
                db.set_busy_timeout(BUSY_MS)
                # The directory too: a rollback journal that comes back after a power cut would undo what was said.
                db.execute("PRAGMA synchronous=EXTRA")
                if not select(db, "SELECT count(*) FROM sqlite_schema")[0][0]:
                    with _transaction(db):
                        db.execute(_SCHEMA)
                        if not select(db, "SELECT epoch FROM life"):
                            db.execute("INSERT INTO life VALUES (?)", (secrets.token_bytes(STORE_EPOCH_BYTES),))
                yield db
        except (apsw.Error, PeerError) as error:
            raise StorageError(
                f"{self._path} cannot be used ({error}). Registers do not hear what the fiscal API has until this is "
                f"mended: check the disk. If the file is damaged, move it away and start the agent again: it goes on "
                f"from the marks in the mesh"
            ) from error


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    """Durable when this returns; undone where anything in it fails."""
    db.execute("BEGIN IMMEDIATE")
    try:
        yield
    except BaseException:
        db.execute("ROLLBACK")
        raise
    db.execute("COMMIT")


def _read_all(db: apsw.Connection) -> dict[int, FiscalMark]:
    marks = [decode_stored_mark(body) for (body,) in select(db, "SELECT body FROM mark")]
    return {mark.register: mark for mark in marks}


def _put(db: apsw.Connection, mark: FiscalMark) -> None:
    known = None
    for (body,) in select(db, "SELECT body FROM mark WHERE register = ?", (f"{mark.register:x}",)):
        known = decode_stored_mark(body)
    turn = 0
    if known is not None:
        if mark.receipt < known.receipt:
            raise FiscalAckRegression(
                f"receipts up to {known.receipt} of this register are with the fiscal API already, so a mark cannot "
                f"say {mark.receipt}. Nothing was changed: read newest() first, and go on from there"
            )
        if replace(mark, turn=known.turn) == known:
            return
        turn = known.turn + 1 if mark.receipt == known.receipt else 0
    _write(db, replace(mark, turn=turn))


def _write(db: apsw.Connection, mark: FiscalMark) -> None:
    query = "INSERT OR REPLACE INTO mark SELECT ?, coalesce(max(changed), 0) + 1, ? FROM mark"
    db.execute(query, (f"{mark.register:x}", mark.encode()))
