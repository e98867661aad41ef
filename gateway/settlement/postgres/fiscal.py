"""The fiscal agent's access to a venue's schema."""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from functools import partial
from typing import Final

import trio

from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.lease import LEASE_S, Lease
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.schema import has_ledger
from gateway.settlement.postgres.transactions import SNAPSHOT
from gateway.settlement.storage.fiscal_connection import FiscalLease, decode_acks, storage_errors_as_unavailable
from mesh.payments.formats.fiscal_mark import FiscalMark
from mesh.shell.system.log_levels import Level

FISCAL_LEASE: Final = "fiscal"
_HISTORY: Final = "SELECT extract(epoch FROM pg_postmaster_start_time()) || ' ' || '{schema}.lease'::regclass::oid"
"""Changes with a restart, a promotion, and a restore from a dump."""
_WRITE: Final = """
INSERT INTO {schema}.fiscal_acknowledgement AS stored
SELECT * FROM unnest(%s::text[], %s::bigint[], %s::bigint[], %s::bytea[])
ON CONFLICT (register) DO UPDATE SET receipt = excluded.receipt, turn = excluded.turn, body = excluded.body
WHERE (stored.receipt, stored.turn) < (excluded.receipt, excluded.turn)
"""
"""One statement, so that a frozen agent holds no lock. The condition discards its write if it wakes too late."""


def write_acks(session: Session, acks: Sequence[FiscalMark]) -> None:
    if acks:
        rows = [(f"{ack.register:x}", ack.receipt, ack.turn, ack.encode()) for ack in acks]
        session.execute(_WRITE, [list(column) for column in zip(*rows, strict=True)])


class PostgresFiscalConnection:
    """Implements :class:`gateway.settlement.storage.fiscal_connection.FiscalConnection`. Reconnects after a failure."""

    def __init__(self, database: VenueDatabase, *, allows_read_only: bool = False) -> None:
        self._new_session = partial(Session, database, allows_read_only=allows_read_only)
        self._session = self._new_session()
        self._lease = Lease(database, FISCAL_LEASE)
        self._has_ledger = False

    @contextmanager
    def snapshot(self) -> Iterator[LedgerRows | None]:
        with self._connected() as session:
            self._has_ledger = self._has_ledger or has_ledger(session)
            session.begin(SNAPSHOT)
            yield PostgresRows(session) if self._has_ledger else None
            session.execute("COMMIT")

    def read_acks(self) -> dict[int, FiscalMark]:
        with self._connected() as session:
            return decode_acks(session.execute("SELECT body FROM {schema}.fiscal_acknowledgement", ()))

    def write_acks(self, acks: Sequence[FiscalMark]) -> None:
        with self._connected() as session:
            write_acks(session, acks)

    @asynccontextmanager
    async def hold_lease(
        self, on_waiting: Callable[[str, Level], None], *, creates_ledger: bool
    ) -> AsyncIterator[FiscalLease]:
        lease = self._lease
        try:
            with storage_errors_as_unavailable():
                await lease.acquire(on_waiting, creates_ledger=creates_ledger)
            with storage_errors_as_unavailable(), closing(self._new_session()) as session:
                ((history,),) = await session.run(partial(session.execute, _HISTORY), LEASE_S)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_keep, lease)
                yield FiscalLease(lease.generation, history, lease.check)
                nursery.cancel_scope.cancel()
        finally:
            await lease.release()

    def close(self) -> None:
        self._session.close()

    @contextmanager
    def _connected(self) -> Iterator[Session]:
        if self._session.is_stale():
            self._session.close()
            self._session, self._has_ledger = self._new_session(), False
        session = self._session
        try:
            with storage_errors_as_unavailable():
                yield session
        except BaseException:
            session.close()  # It may be inside a transaction, or connected to a former primary.
            raise


async def _keep(lease: Lease) -> None:
    with storage_errors_as_unavailable():
        await lease.keep()
