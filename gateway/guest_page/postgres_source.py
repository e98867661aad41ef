"""The guest page's connection to a ledger on PostgreSQL. Its role needs only USAGE and SELECT."""

from collections.abc import Iterator
from contextlib import contextmanager

from gateway.guest_page.ledger_source import Snapshot
from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.schema import has_ledger
from gateway.settlement.postgres.transactions import SNAPSHOT
from mesh.errors import LocalError


class PostgresSource:
    """Implements :class:`gateway.guest_page.ledger_source.LedgerSource` with one connection, replaced after errors."""

    def __init__(self, address: str, venue_id: bytes) -> None:
        self._database = VenueDatabase(address, venue_id)
        self._session: Session | None = None

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        def wristbands_between(first: bytes, last: bytes) -> list[bytes]:
            rows = session.execute("SELECT DISTINCT card FROM {schema}.tap WHERE card BETWEEN %s AND %s", (first, last))
            return [wristband for (wristband,) in rows]

        try:
            session = self._begin()
            yield Snapshot(PostgresRows(session), wristbands_between)
            session.execute("ROLLBACK")
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        if self._session is not None:
            self._session.close()
            self._session = None

    def _begin(self) -> Session:
        if self._session is not None:
            try:
                self._session.begin(SNAPSHOT)
            except LedgerUnavailable:
                self.close()  # The server has restarted or failed over since the last request.
            else:
                return self._session
        session = self._session = Session(self._database, allows_read_only=True)
        session.begin(SNAPSHOT)
        if not has_ledger(session):
            raise LocalError(f"this event has no ledger in {self._database}: no settlement service has run there")
        return session
