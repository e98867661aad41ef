"""Moves a SQLite ledger, or restores a backup, into PostgreSQL.

The copy is one transaction. It commits only after every row was read back and the new ledger passed an audit, so a
failure or an interruption leaves the database as it was. The SQLite file is only read.
"""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import trio

from gateway.settlement.audit import audit_ledger
from gateway.settlement.file_store import MIGRATED_FILE
from gateway.settlement.postgres.fiscal import write_acks
from gateway.settlement.postgres.ledger import load_ledger
from gateway.settlement.postgres.store import PostgresStore
from gateway.settlement.postgres.transactions import WriterSession
from gateway.settlement.postgres.transfer import import_ledger
from gateway.settlement.storage import database
from gateway.settlement.storage.backups import LedgerFileState, inspect_ledger_file, missing_wal_warning
from gateway.settlement.storage.fiscal_connection import FISCAL_ACKS_FILE, read_acks_file
from gateway.settlement.storage.schema import create_missing_tables
from gateway.settlement.storage.store import wait_briefly
from mesh.errors import LocalError, StorageError
from mesh.shell.system.files import require_absent, sync_directory
from mesh.shell.system.lock import lock_directory


async def migrate(store: PostgresStore, backup: Path | None, *, replace: bool, report: Callable[[str], None]) -> int:
    """Copy `backup`, or else the directory's own ledger, which is then renamed. Return the number of entries.

    `replace` allows discarding a ledger that has entries. `report` receives progress messages, from another thread.
    """
    source = backup or store.directory / database.DATABASE_FILE
    with lock_directory(store.directory):
        state = inspect_ledger_file(source)
        if state is LedgerFileState.ABSENT:
            raise LocalError(f"there is no ledger at {source}; nothing was changed")
        if state is LedgerFileState.WAL_MISSING:
            report(missing_wal_warning(source))
        if backup is None:
            require_absent(source.with_name(MIGRATED_FILE))
        is_restore = replace or backup is not None or state is LedgerFileState.WAL_MISSING
        on_waiting = wait_briefly(
            "Nothing was changed: the database must be running, and every settlement service of this venue stopped"
        )
        async with store.sole_writer(on_waiting) as session:
            entries = await trio.to_thread.run_sync(
                lambda: _copy(store, session, source, replace=replace, is_restore=is_restore, report=report)
            )
        if backup is None:
            _retire(source)
    return entries


def _copy(
    store: PostgresStore,
    session: WriterSession,
    source: Path,
    *,
    replace: bool,
    is_restore: bool,
    report: Callable[[str], None],
) -> int:
    with closing(database.open_read_only(source, store.root.venue_id)) as db:
        create_missing_tables(db, read_only=True)
        session.claim()
        with session.transaction():
            ((stored,),) = session.execute("SELECT coalesce(sum(entries), 0) FROM {schema}.log")
            if stored and not replace:
                raise LocalError(
                    f"{store} already has a ledger with {stored:,} entries. Nothing was changed. To discard it, back "
                    f"it up with 'tapmesh settlement backup', then add --replace"
                )
            report(f"copying {source} to {store}")
            import_ledger(db, session)
            try:
                fiscal_acks = read_acks_file(store.directory / FISCAL_ACKS_FILE)
            except StorageError:
                report(f"{FISCAL_ACKS_FILE} is unreadable and was skipped; the fiscal agent writes its contents again")
            else:
                write_acks(session, list(fiscal_acks.values()))
            ledger = load_ledger(session, store.root, new_epoch=is_restore, progress=report)
            report(f"every row was read back; replaying {ledger.count_entries():,} entries")
            result = audit_ledger(ledger)
            if result.differences:
                raise StorageError(
                    f"the copy of {source} differs from its own entries: {'; '.join(result.differences)}. Nothing "
                    f"was changed. Migrate a backup with --from; gateways then resend the later entries"
                )
    return result.entries


def _retire(ledger: Path) -> None:
    """Rename the ledger and its write-ahead log, so that no service uses them by mistake."""
    for suffix in ("", "-wal", "-shm"):
        if (path := ledger.with_name(ledger.name + suffix)).exists():
            path.rename(ledger.with_name(MIGRATED_FILE + suffix))
    sync_directory(ledger.parent)
