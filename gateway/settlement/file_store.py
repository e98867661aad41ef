"""A device directory whose ledger is its SQLite file."""

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, closing, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.accounting.rows import LedgerRows, LedgerUnavailable
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.sqlite_store import SqliteLedger, SqliteRows
from gateway.settlement.storage.backups import LedgerFileState, back_up, inspect_ledger_file, missing_wal_warning
from gateway.settlement.storage.contacts import ContactLog, keep_contacts_saved, read_contacts
from gateway.settlement.storage.database import DATABASE_FILE, open_read_only
from gateway.settlement.storage.fiscal_connection import FileFiscalConnection
from gateway.settlement.storage.schema import create_missing_tables
from gateway.settlement.storage.store import ActiveLedger
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.system.file_identity import identify_file
from mesh.shell.system.log_levels import Level

MIGRATED_FILE: Final = f"{DATABASE_FILE}.migrated"
"""The name of the SQLite ledger after its move to PostgreSQL."""


class FileStore:
    """Implements :class:`gateway.settlement.storage.store.LedgerStore`."""

    kind = "sqlite"

    def __init__(self, directory: Path, root: VenueRoot) -> None:
        self.directory, self.root = directory, root
        self.path = directory / DATABASE_FILE

    def add_collectors(self, monitor: Monitor) -> None:
        """A file has no metrics of its own."""

    @property
    def is_migrated(self) -> bool:
        return (self.directory / MIGRATED_FILE).exists() and not self.path.exists()

    def exists(self) -> bool:
        return inspect_ledger_file(self.path) is not LedgerFileState.ABSENT

    def warning(self) -> str | None:
        return missing_wal_warning(self.path) if inspect_ledger_file(self.path) is LedgerFileState.WAL_MISSING else None

    def read(self) -> AbstractContextManager[VenueLedger]:
        return closing(SqliteLedger(self.path, self.root, read_only=True))

    @contextmanager
    def read_rows(self) -> Iterator[LedgerRows]:
        with closing(open_read_only(self.path, self.root.venue_id)) as db:
            create_missing_tables(db, read_only=True)
            yield SqliteRows(db)

    def connect_fiscal(self, *, allows_read_only: bool = False) -> FileFiscalConnection:
        return FileFiscalConnection(self.directory, self._read_rows_if_present)

    def _read_rows_if_present(self) -> AbstractContextManager[LedgerRows | None]:
        if self.is_migrated:
            raise LedgerUnavailable("the ledger was moved to PostgreSQL")
        return self.read_rows() if self.path.exists() else nullcontext()

    def contacts(self) -> dict[int, int]:
        return read_contacts(self.directory)

    def back_up(self, path: Path) -> int:
        return back_up(self.path, self.root.venue_id, path)

    @asynccontextmanager
    async def write(
        self,
        service: DeviceCertificate,
        report: Callable[[str], None],
        on_waiting: Callable[[str, Level], None],
        *,
        new_epoch: bool,
    ) -> AsyncIterator[ActiveLedger]:
        def open_ledger() -> SqliteLedger:
            if (warning := self.warning()) is not None:
                report(warning)
            is_new = not self.exists()
            ledger = SqliteLedger(self.path, self.root, new_epoch=new_epoch or warning is not None, progress=report)
            # A copy of the file has another identity, and a backup another epoch.
            identity = identify_file(self.path)
            marker = self.directory / f"original-{identity.name}-{ledger.epoch.hex()}"
            if is_new:
                with suppress(OSError):
                    marker.touch(0o600)
            ledger.is_original = identity.is_unique and marker.exists()
            return ledger

        with closing(await trio.to_thread.run_sync(open_ledger)) as ledger:
            contacts = ContactLog(self.contacts())
            async with trio.open_nursery() as nursery:
                nursery.start_soon(keep_contacts_saved, self.directory, contacts)
                yield ActiveLedger(ledger, contacts)
                nursery.cancel_scope.cancel()
