"""The PostgreSQL backend: each batch is one transaction in a worker thread, committed with the sender's cursor.

The server enforces lock and statement timeouts, because a waiting server process does not notice a closed socket and
would keep its connection slot. If the server itself stalls, the socket is shut down after `BATCH_TIMEOUT_S`, which ends
the thread. All state is local to the transaction, as PgBouncer's transaction mode requires.
"""

import secrets
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from gateway.backends.delivery import BackendResponse, DeliveryStatus
from gateway.backends.postgres_cursor import CURSOR_TABLE, RemoteCursor
from gateway.backends.postgres_tables import TAPS, EventTable
from gateway.backends.postgres_venue_column import VenueColumn
from gateway.backends.sale_event import AnyEvent
from gateway.upstreams.postgres import PostgresAddress
from gateway.upstreams.postgres_connection import InterruptibleConnection, describe_error
from mesh.errors import LocalError
from mesh.payments.views.config.document import VenueConfig

if TYPE_CHECKING:
    import psycopg

BATCH_TIMEOUT_S: Final = 30.0
LOCK_MS: Final = 5_000
STATEMENT_MS: Final = 20_000
_THREADS_MAX: Final = 4
"""The limit per backend, including abandoned threads that are still running."""
_BEGIN: Final = """
SELECT set_config('lock_timeout', %s, true), set_config('statement_timeout', %s, true),
  set_config('idle_in_transaction_session_timeout', '30s', true),
  set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'local'), true),
  CASE WHEN current_setting('transaction_timeout', true) <> '0' THEN set_config('transaction_timeout', '0', true) END,
  pg_try_advisory_xact_lock(%s), to_regclass(%s) IS NULL,
  to_regclass('tapmesh_cursor') IS NULL AND has_schema_privilege(current_schema(), 'CREATE')"""
_KEEPALIVE: Final = """
SELECT set_config('tcp_keepalives_idle', '60', false), set_config('tcp_keepalives_interval', '10', false)
WHERE pg_backend_pid() = %s"""
"""Lets the server drop the session of a device that lost its network. Behind a pooler the process ids differ."""
_GRANT: Final = "GRANT SELECT, INSERT, UPDATE ON {tables} TO ...;"
_OUTAGES: Final = ("25", "40", "53", "58")
"""SQLSTATE prefixes that no row is to blame for: transaction state, rollback, lack of resources, I/O."""
_REJECTIONS: Final = ("0A", "22", "23", "42501", "44", "P0")
"""Unsupported or invalid data, constraints, row security, view checks, and exceptions raised by triggers."""
_TIMEOUTS: Final = ("55P03", "57014")
_KEPT: Final = "Undelivered data stays queued on this device"


class _Session(InterruptibleConnection):
    has_sent_rows = False
    """True if the current transaction got as far as its rows. An earlier failure is an outage."""
    has_keepalive = False

    def connect(self) -> BackendResponse:
        with self.use():
            return BackendResponse(DeliveryStatus.ACCEPTED)


class PostgresBackend:
    """Writes one batch at a time to the table of taps, or to that of sales."""

    keeps_cursor = True
    probe_s = 5.0

    def __init__(self, address: PostgresAddress, table: EventTable = TAPS) -> None:
        self._address = address
        self._table = table
        self._venue_column = VenueColumn(table)
        self._session = _Session(address)
        self._threads = trio.CapacityLimiter(_THREADS_MAX)
        self._lock_id = secrets.randbits(63)
        """An advisory lock that allows one transaction at a time: no timeout ends a COMMIT that waits for a replica."""

    async def deliver(
        self, config: VenueConfig, events: Sequence[AnyEvent], nonce: int, clock_s: float, checkpoint: str = ""
    ) -> BackendResponse:
        """Write one batch if the database is still at `checkpoint`. Failures are returned, not raised."""
        was_connected = self._session.has_connected
        while True:
            session = self._session
            response = await self._attempt(session, partial(self._transact, session, events, config, checkpoint))
            is_stale = was_connected and session.is_broken and response.kind is not DeliveryStatus.TIMED_OUT
            if session.is_broken or response.is_outage or response.kind is DeliveryStatus.MISCONFIGURED:
                await self.close()  # The address may lead to a new primary by now.
            if not is_stale:
                return response
            was_connected = False

    async def close(self) -> None:
        """Close the connection, aborting any transaction in progress."""
        session, self._session = self._session, _Session(self._address)
        session.close()

    async def _attempt(self, session: _Session, transact: Callable[[], BackendResponse]) -> BackendResponse:
        """Connect if necessary, and write. The time spent on dead hosts does not count towards the deadline."""
        session.has_sent_rows = False
        if not session.has_connected:
            connected = await self._run(session, session.connect)
            if connected.kind is not DeliveryStatus.ACCEPTED:
                return connected
        with trio.move_on_after(BATCH_TIMEOUT_S):
            return await self._run(session, transact)
        session.close()
        text = f"{self._address} is not responding. {_KEPT}, and is retried automatically"
        return BackendResponse(DeliveryStatus.TIMED_OUT, text, is_outage=not session.has_sent_rows)

    async def _run(self, session: _Session, work: Callable[[], BackendResponse]) -> BackendResponse:
        call = partial(self._catch_errors, session, work)
        return await trio.to_thread.run_sync(call, abandon_on_cancel=True, limiter=self._threads)

    def _catch_errors(self, session: _Session, work: Callable[[], BackendResponse]) -> BackendResponse:
        try:
            import psycopg  # noqa: PLC0415  (optional dependency)
        except ImportError:
            return self._misconfigured(
                f"needs a library that is not installed: pip install 'tapmesh[postgres]', and start "
                f"this program again. {_KEPT}"
            )
        try:
            return work()
        except LocalError as error:
            return BackendResponse(DeliveryStatus.MISCONFIGURED, f"{error}. {_KEPT}")
        except UnicodeError:
            return self._misconfigured(f"has an invalid encoding. {_KEPT}")
        except psycopg.Error as error:
            return self._classify_error(error, has_sent_rows=session.has_sent_rows)

    def _transact(
        self, session: _Session, events: Sequence[AnyEvent], config: VenueConfig, checkpoint: str
    ) -> BackendResponse:
        table, currency = self._table, config.currency.code
        with session.use() as connection:
            if connection.is_pooled:
                connection.check_server()  # Otherwise a pooler without a server holds the batch until its deadline.
            if not session.has_keepalive:
                connection.execute(_KEEPALIVE, (connection.info.backend_pid,))
                session.has_keepalive = True
            self._venue_column.migrate(connection)
        with session.use() as connection, connection.transaction():
            begun = connection.execute(_BEGIN, (str(LOCK_MS), str(STATEMENT_MS), self._lock_id, table.name))
            ((*_, has_lock, lacks_table, may_add_cursor),) = begun
            if not has_lock:
                text = f"{self._address} is still busy with an earlier batch. {_KEPT}"
                return BackendResponse(DeliveryStatus.FAILED, text, is_outage=True)
            if lacks_table:
                connection.execute(table.definition)
            if may_add_cursor:
                connection.execute(CURSOR_TABLE)
            # An empty write checks privileges, columns and read-only mode, and locks out TRUNCATE and DROP.
            connection.execute(*table.upsert((), currency))
            cursor = RemoteCursor(connection, table, checkpoint)
            if (found := cursor.read()) != checkpoint:
                return BackendResponse(DeliveryStatus.ROLLED_BACK, checkpoint=found)
            warning = self._venue_column.problem(connection)
            has_venue = not warning
            if has_venue and cursor.lacks_venue:
                return BackendResponse(DeliveryStatus.ROLLED_BACK, is_backfill=True)
            if events:
                session.has_sent_rows = True
                connection.execute(*table.upsert(events, currency, has_venue=has_venue))
                if has_venue:
                    connection.execute(*table.backfill(events))
                checkpoint = cursor.advance(events[-1].key, has_venue=has_venue)
        return BackendResponse(DeliveryStatus.ACCEPTED, checkpoint=checkpoint, warning=warning)

    def _misconfigured(self, problem: str) -> BackendResponse:
        return BackendResponse(DeliveryStatus.MISCONFIGURED, f"{self._address} {problem}")

    def _classify_error(self, error: psycopg.Error, *, has_sent_rows: bool) -> BackendResponse:
        """Classify an error, and say what the operator can do."""
        import psycopg  # noqa: PLC0415

        state, detail = error.sqlstate or "", describe_error(error, self._address)
        table, is_outage = self._table, not has_sent_rows or state.startswith(_OUTAGES)
        if has_sent_rows and (state.startswith(_REJECTIONS) or isinstance(error, psycopg.DataError)):
            text = f"{self._address} rejected the batch ({detail}). {_KEPT}"
            return BackendResponse(DeliveryStatus.REFUSED, text)
        match error:
            case psycopg.ProgrammingError() if is_outage and not state:
                return self._misconfigured(f"is not a valid address ({detail}). {_KEPT}")
            case psycopg.errors.InsufficientPrivilege() if "schema" in detail or "database" in detail:
                grant = _GRANT.format(tables=f"{table.name}, tapmesh_cursor")
                remedy = f"ask the owner to run this once:\n{table.definition};\n{CURSOR_TABLE};\n{grant}"
                return self._misconfigured(f"has no table for {table.key}s ({detail}): {remedy}")
            case psycopg.errors.InsufficientPrivilege():
                grant = _GRANT.format(tables=table.name)
                remedy = f"this user lacks privileges. Ask the owner to run:\n{grant}"
                return self._misconfigured(f"is not writable ({detail}): {remedy}")
            case psycopg.errors.UndefinedColumn() | psycopg.errors.InvalidColumnReference() if is_outage:
                remedy = (
                    f"the table {table.name} has different columns. Rename it, or give it these columns:\n"
                    f"{table.definition};"
                )
                return self._misconfigured(f"cannot store {table.key}s ({detail}): {remedy}")
            case _:
                kind = DeliveryStatus.TIMED_OUT if state in _TIMEOUTS else DeliveryStatus.FAILED
                text = f"{self._address} is temporarily not writable: {detail}. {_KEPT}"
                return BackendResponse(kind, text, is_outage=is_outage)
