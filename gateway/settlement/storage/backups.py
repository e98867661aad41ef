"""Creates ledger backups, and detects incomplete copies.

``settlement.db`` may be copied while the service is stopped. While it runs, the newest entries are in the write-ahead
log (WAL), so a copy of the main file alone is stale or empty. A clean shutdown leaves WAL mode, which lets the SQLite
header distinguish the cases:

| Header | ``settlement.db-wal`` | Meaning |
|---|---|---|
| not WAL | absent | a cleanly closed ledger, or a backup |
| WAL | present | the service is running, or crashed |
| WAL | absent | copied while the service was running: entries are missing |
| not WAL | present | a backup placed next to another ledger's WAL |
"""

import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager
from enum import Enum, auto
from pathlib import Path
from typing import Final

import apsw

from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.storage.database import BACKUP_EPOCH, open_read_only
from mesh.errors import LocalError, StorageError
from mesh.progress import show_step
from mesh.shell.system.files import AlreadyExists, replace_path, require_absent, sync_directory, sync_file

_HEADER_BYTES: Final = 100
_READ_VERSION: Final = 19
"""Offset in SQLite's header: 1 for a rollback journal, 2 for WAL."""
_APPLICATION: Final = slice(68, 72)


class LedgerFileState(Enum):
    ABSENT = auto()
    COMPLETE = auto()
    WAL_MISSING = auto()


def inspect_ledger_file(path: Path) -> LedgerFileState:
    """Classify the file before SQLite opens it. Raises :class:`LedgerDamaged` if opening it would be unsafe."""
    if not path.exists():
        return LedgerFileState.ABSENT
    wal = path.with_name(f"{path.name}-wal")
    has_wal = wal.exists()
    with path.open("rb") as file:
        header = file.read(_HEADER_BYTES)
    if not has_wal and (len(header) < _HEADER_BYTES or header[_APPLICATION] == bytes(4)):
        raise LedgerDamaged(
            f"{path} exists, but there is no ledger in it. Either it was copied without {wal.name} while the service "
            f"ran, or the first start was interrupted. Nothing was changed, and every sale is still on the devices. "
            f"Put {wal.name} beside it, restore a backup (from 'tapmesh settlement backup'), or move it away to start "
            f"a new ledger: gateways then resend everything"
        )
    if has_wal and wal.stat().st_size and header[_READ_VERSION] == 1:
        raise LedgerDamaged(
            f"{wal} does not belong to the ledger {path.name}, and would corrupt it. This happens when a backup is "
            f"restored over a ledger. Nothing was changed. Move {wal.name} away, and start again"
        )
    return LedgerFileState.COMPLETE if has_wal or header[_READ_VERSION] == 1 else LedgerFileState.WAL_MISSING


def missing_wal_warning(path: Path) -> str:
    return (
        f"{path.name}-wal is missing. This is normal after an upgrade of tapmesh. If {path.name} was copied while the "
        f"service ran, it lacks the newest entries: gateways resend them once the service runs"
    )


def back_up(ledger: Path, venue_id: bytes, path: Path) -> int:
    """Write a durable snapshot of the ledger to the new file `path`, and return its entry count.

    The service may keep running. Raises :class:`AlreadyExists`, :class:`LedgerDamaged` or another `TapmeshError`,
    without creating the file.
    """
    with (
        closing(open_read_only(ledger, venue_id)) as source,
        new_backup_file(path) as partial,
        closing(apsw.Connection(str(partial))) as copy,
    ):
        with copy.backup("main", source, "main") as backup:
            backup.step()
        return finish_backup(copy, str(ledger))


def finish_backup(copy: apsw.Connection, ledger: str) -> int:
    """Check a complete copy of `ledger`, mark it as a backup, and return its entry count."""
    _check_integrity(copy, ledger)
    copy.execute("PRAGMA journal_mode=delete").fetchall()
    copy.execute("UPDATE store SET epoch = ?", (BACKUP_EPOCH,))
    ((entries,),) = copy.execute("SELECT count(*) FROM entry").fetchall()
    assert isinstance(entries, int)
    return entries


def _check_integrity(copy: apsw.Connection, ledger: str) -> None:
    try:
        faults = [str(row[0]) for row in copy.execute("PRAGMA integrity_check(3)") if row[0] != "ok"]
    except (apsw.CorruptError, apsw.NotADBError) as error:
        faults = [str(error)]
    if faults:
        raise LedgerDamaged(
            f"{ledger} is damaged ({'; '.join(faults)}); no backup was written. Keep the existing backups and restore "
            f"the newest: gateways then resend the later entries"
        )


@contextmanager
def new_backup_file(path: Path) -> Iterator[Path]:
    """Yield a temporary path, then sync it and rename it to `path`, which must not exist."""
    require_absent(path)
    partial = path.with_name(f".{path.name}.{secrets.token_hex(8)}.partial")
    try:
        partial.touch(0o600, exist_ok=False)
        try:
            with show_step("Writing the backup"):
                yield partial
            with partial.open("r+b") as file:
                sync_file(file.fileno())
            # Reserve the name with O_EXCL. This excludes a concurrent backup even on a USB stick without hard links.
            path.touch(0o600, exist_ok=False)
            replace_path(partial, path)
        finally:
            # Include SQLite's journal files, which remain if the disk was full.
            for leftover in [file for file in path.parent.iterdir() if file.name.startswith(partial.name)]:
                leftover.unlink()
        sync_directory(path.parent)
    except FileExistsError as error:
        raise AlreadyExists(f"{path} already exists and was not changed; choose another name") from error
    except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
        raise LocalError(f"{path} cannot be written: {error.strerror}; there is no backup") from error
    except (OSError, apsw.Error) as error:
        cause = "the disk is full" if isinstance(error, apsw.FullError) else error
        raise StorageError(
            f"no backup was written to {path} ({cause}). The ledger is unchanged: check the free space on both disks, "
            f"and try again"
        ) from error
