"""Backups of a ledger, and files that look like one.

``settlement.db`` may be copied whenever no service runs. While one runs, the newest entries are in the WAL beside it,
and a copy of the file alone is an old ledger, or an empty one. SQLite's header tells the cases apart, because a service
that ends leaves its file whole and out of WAL mode:

| header says | ``settlement.db-wal`` | what it is |
|---|---|---|
| no WAL | is not there | a ledger at rest, or a backup |
| WAL | is there | the ledger of a service that runs, or was cut off |
| WAL | is not there | copied while the service ran: entries are missing |
| no WAL | is there | a backup that was put beside the WAL of another ledger |
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager
from enum import Enum, auto
from pathlib import Path
from typing import Final

import apsw

from gateway.settlement.database import BACKUP_EPOCH, open_read_only
from gateway.settlement.rows import LedgerDamaged
from mesh.errors import LocalError, StorageError
from mesh.shell.system.files import AlreadyExists, require_absent, sync_directory

_HEADER_BYTES: Final = 100
_READ_VERSION: Final = 19
"""Offset in SQLite's header: 1 for a rollback journal, 2 for WAL."""
_APPLICATION: Final = slice(68, 72)


class LedgerFileState(Enum):
    """What lies where a ledger should be."""

    ABSENT = auto()
    COMPLETE = auto()
    WAL_MISSING = auto()


def inspect_ledger_file(path: Path) -> LedgerFileState:
    """What the file at `path` is, before anything opens it; :class:`LedgerDamaged` where it must not be opened."""
    if not path.exists():
        return LedgerFileState.ABSENT
    log = path.with_name(f"{path.name}-wal")
    has_log = log.exists()
    with path.open("rb") as file:
        header = file.read(_HEADER_BYTES)
    if not has_log and (len(header) < _HEADER_BYTES or header[_APPLICATION] == bytes(4)):
        raise LedgerDamaged(
            f"{path} is there, and there is no ledger in it. Either it was copied while the service ran: then nearly "
            f"everything is in {log.name}, which has to lie beside it. Or the very first start was cut off. Nothing "
            f"was changed, and every sale is still on the devices. Put a backup in its place ('tapmesh settlement "
            f"backup' makes them), or move it away to begin a new ledger: gateways then send everything again"
        )
    if has_log and log.stat().st_size and header[_READ_VERSION] == 1:
        raise LedgerDamaged(
            f"{log} belongs to another ledger than {path.name}: together they would be damaged. That happens where a "
            f"backup is put in the place of a ledger. Nothing was changed. Move {log.name} away, and start again"
        )
    return LedgerFileState.COMPLETE if has_log or header[_READ_VERSION] == 1 else LedgerFileState.WAL_MISSING


def missing_wal_warning(path: Path) -> str:
    """For people: what :attr:`LedgerFileState.WAL_MISSING` means."""
    return (
        f"{path.name}-wal is not there. After an update of tapmesh that is as it should be. If {path.name} was copied "
        f"while the service ran, its newest entries are missing: gateways send them again once the service runs"
    )


def back_up(ledger: Path, venue_id: bytes, path: Path) -> int:
    """Write the ledger as it is now to a new file, whole and durable; returns how many entries it has.

    The service may go on meanwhile. Raises :class:`AlreadyExists`, :class:`LedgerDamaged` or another `TapmeshError`;
    then there is no new file.
    """
    require_absent(path)
    with closing(open_read_only(ledger, venue_id)) as source, _new_file(path) as partial:
        copy = apsw.Connection(str(partial))
        try:
            with copy.backup("main", source, "main") as backup:
                backup.step()
            _check_integrity(copy, ledger)
            copy.execute("PRAGMA journal_mode=delete").fetchall()
            copy.execute("UPDATE store SET epoch = ?", (BACKUP_EPOCH,))
            ((entries,),) = copy.execute("SELECT count(*) FROM entry").fetchall()
        finally:
            copy.close()
    assert isinstance(entries, int)
    return entries


def _check_integrity(copy: apsw.Connection, ledger: Path) -> None:
    try:
        faults = [str(row[0]) for row in copy.execute("PRAGMA integrity_check(3)") if row[0] != "ok"]
    except (apsw.CorruptError, apsw.NotADBError) as error:
        faults = [str(error)]
    if faults:
        raise LedgerDamaged(
            f"{ledger} is damaged ({'; '.join(faults)}); no backup was written. Keep the backups that there are: put "
            f"the newest in its place, and gateways send again what came after it"
        )


@contextmanager
def _new_file(path: Path) -> Iterator[Path]:
    """A place to write to; what is there at the end gets the name `path` if nothing else has it."""
    partial = path.with_name(f".{path.name}.{secrets.token_hex(8)}.partial")
    try:
        os.close(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
        try:
            yield partial
            with partial.open("rb") as file:
                os.fsync(file.fileno())
            # The name first, then what belongs there: so two commands cannot take it, on a USB stick neither.
            os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
            partial.replace(path)
        finally:
            # With SQLite's own files beside it, which stay where the disk was full.
            for left in [file for file in path.parent.iterdir() if file.name.startswith(partial.name)]:
                left.unlink()
        sync_directory(path.parent)
    except FileExistsError as error:
        raise AlreadyExists(f"{path} is there already and was not touched; give another name") from error
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        raise LocalError(f"{path} cannot be written: {error.strerror}; there is no backup") from error
    except (OSError, apsw.Error) as error:
        what = "no space is left" if isinstance(error, apsw.FullError) else error
        raise StorageError(
            f"no backup was written to {path} ({what}). The ledger was only read, and is as it was: look at the space "
            f"on both disks, and try again"
        ) from error
