"""A device directory whose ledger is in PostgreSQL."""

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.accounting.rows import LedgerRows, LedgerUnavailable
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.fiscal import PostgresFiscalConnection
from gateway.settlement.postgres.lease import RENEW_S, Lease, read_details
from gateway.settlement.postgres.ledger import load_ledger, require_known_generation
from gateway.settlement.postgres.metrics import ReplicationCollector
from gateway.settlement.postgres.rehearsal import Rehearsal, rehearse_activation, require_privileges
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.schema import has_ledger
from gateway.settlement.postgres.transactions import Snapshot, WriterSession
from gateway.settlement.postgres.transfer import export_ledger
from gateway.settlement.storage.contacts import ContactLog, decode_contacts, encode_contacts
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement.storage.store import ActiveLedger
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.errors import LocalError
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.system.log_levels import Level

SETTLEMENT_LEASE: Final = "settlement"


class PostgresStore:
    """Implements :class:`gateway.settlement.storage.store.LedgerStore`."""

    kind = "postgresql"

    def __init__(self, directory: Path, root: VenueRoot, address: str) -> None:
        self.directory, self.root = directory, root
        self.database = VenueDatabase(address, root.venue_id)
        self._lease = Lease(self.database, SETTLEMENT_LEASE)

    def __str__(self) -> str:
        return f"the schema {self.database.schema} of {self.database}"

    def add_collectors(self, monitor: Monitor) -> None:
        monitor.add_collector("database", ReplicationCollector(self.database).collect)

    def exists(self) -> bool:
        with closing(Snapshot(self.database)) as snapshot:
            return has_ledger(snapshot)

    def rehearse(self, service: DeviceCertificate) -> Rehearsal:
        """Raise the error that would keep `service` from becoming active. Changes nothing."""

        def check_ledger(session: Session) -> None:
            self._lease.check_holder(session)
            require_known_generation(PostgresRows(session), self.database)
            self._require_migrated(has_entries=bool(session.execute("SELECT 1 FROM {schema}.entry LIMIT 1")))

        self._lease.identity = _identity(service)
        return rehearse_activation(self.database, check_ledger)

    def warning(self) -> str | None:
        with closing(Snapshot(self.database)) as snapshot:
            if snapshot.server_connection().server.is_replica:
                return f"the ledger was read from a replica in {self.database}, which may lack the newest entries"
        return None

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        with closing(Snapshot(self.database)) as snapshot:
            if not has_ledger(snapshot):
                raise LocalError(f"there is no ledger in {self}: no settlement service has run there")
            yield snapshot

    @contextmanager
    def read_rows(self) -> Iterator[LedgerRows]:
        with self.snapshot() as snapshot:
            yield PostgresRows(snapshot)

    @contextmanager
    def read(self) -> Iterator[VenueLedger]:
        with self.read_rows() as rows:
            yield VenueLedger(rows, self.root, read_only=True)

    def connect_fiscal(self, *, allows_read_only: bool = False) -> PostgresFiscalConnection:
        return PostgresFiscalConnection(self.database, allows_read_only=allows_read_only)

    def contacts(self) -> dict[int, int]:
        with self.snapshot() as snapshot:
            return decode_contacts(read_details(snapshot, SETTLEMENT_LEASE))

    def back_up(self, path: Path) -> int:
        with self.snapshot() as snapshot:
            return export_ledger(snapshot, path)

    @asynccontextmanager
    async def sole_writer(self, on_waiting: Callable[[str, Level], None]) -> AsyncIterator[WriterSession]:
        """Hold the lease during the block. Losing it closes the session, and raises `LedgerUnavailable`."""
        try:
            await self._lease.acquire(on_waiting)
            with closing(WriterSession(self.database, self._lease.token)) as session:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._lease.keep)
                    nursery.start_soon(_watch, session)
                    yield session
                    nursery.cancel_scope.cancel()
        finally:
            await self._lease.release()

    @asynccontextmanager
    async def write(
        self,
        service: DeviceCertificate,
        report: Callable[[str], None],
        on_waiting: Callable[[str, Level], None],
        *,
        new_epoch: bool,
    ) -> AsyncIterator[ActiveLedger]:
        # Sales would not count as settled after a takeover by another service: the first one's signature is awaited.
        self._lease.identity = _identity(service)
        async with self.sole_writer(on_waiting) as session:
            contacts = ContactLog(decode_contacts(self._lease.details()))
            self._lease.details = lambda: encode_contacts(contacts.last_ms)
            await trio.to_thread.run_sync(_claim, session)
            ledger = await trio.to_thread.run_sync(
                partial(load_ledger, session, self.root, new_epoch=new_epoch, progress=report)
            )
            self._require_migrated(has_entries=ledger.count_entries() > 0)

            def check() -> None:
                self._lease.check()
                session.check_responsive()

            yield ActiveLedger(ledger, contacts, check)

    def _require_migrated(self, *, has_entries: bool) -> None:
        if not has_entries and (self.directory / DATABASE_FILE).exists():
            raise LocalError(
                f"{self} is empty, but {self.directory / DATABASE_FILE} has this service's ledger. Nothing was "
                f"started: move the ledger with 'tapmesh settlement migrate --dir {self.directory}'"
            )


def _claim(session: WriterSession) -> None:
    """A service that lacks a privilege would be ready, and then fail at its first upload."""
    session.claim()
    with session.reading():
        require_privileges(session)


def _identity(service: DeviceCertificate) -> str:
    return f"{service.name!r}, serial {service.serial}"


async def _watch(session: WriterSession) -> None:
    """Raise once the session cannot commit. If cancelled, close it, so that no thread waits for the server."""
    try:
        while True:
            await trio.sleep(RENEW_S)
            if session.is_broken:
                raise LedgerUnavailable(f"the connection to {session.database} was lost")
            await trio.to_thread.run_sync(session.heartbeat, abandon_on_cancel=True)
    finally:
        session.close()
