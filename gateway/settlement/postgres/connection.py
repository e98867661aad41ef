"""A connection to one venue's schema, which translates psycopg's errors.

Statements name the schema as ``{schema}``. No state outlives a transaction behind a pooler, as PgBouncer's transaction
mode requires. The server's time limits are disabled, and :class:`StallDetector` ends a wait that makes no progress.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any, Final

import psycopg
import trio

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.stalls import UNRESPONSIVE_S, StallDetector
from gateway.upstreams.postgres import parse_postgres_address
from gateway.upstreams.postgres_connection import InterruptibleConnection, describe_error
from gateway.upstreams.postgres_hosts import HostConnection
from mesh.errors import LocalError, StorageError, TapmeshError
from mesh.redaction import redact_address

type Row = tuple[Any, ...]

_DEFAULTS: Final = {
    "connect_timeout": "2",
    "target_session_attrs": "read-write",
    "keepalives_idle": "5",
    "keepalives_interval": "2",
    "tcp_user_timeout": "15000",
}
_DISABLE_TIMEOUTS: Final = """
SELECT set_config(name, '0', {is_local}) FROM unnest(ARRAY[
    'statement_timeout', 'lock_timeout', 'transaction_timeout', 'idle_in_transaction_session_timeout',
    'idle_session_timeout'
]) AS name WHERE current_setting(name, true) IS NOT NULL
"""
"""Reports, rebuilds and restores take long, and quiet periods too. Older servers lack some of these settings."""
_TRANSIENT: Final = ("08", "25", "40", "53", "55", "57", "58")
"""SQLSTATE classes that may pass: connection, read-only or timed-out transaction, resources, locks, shutdown, I/O."""
_REFUSED_LOGIN: Final = re.compile(r"authentication failed|no password supplied|pg_hba\.conf|\" does not exist")


class LoginRefused(LedgerUnavailable):
    """The server rejected the role, its password or the database name, or the address or password file is unusable."""


@dataclass(frozen=True, slots=True, repr=False)
class VenueDatabase:
    """The place of one venue's ledger: a libpq address, and the venue whose schema is meant."""

    address: str
    venue_id: bytes

    @property
    def schema(self) -> str:
        return f"tapmesh_{self.venue_id.hex()[:16]}"

    def __str__(self) -> str:
        return redact_address(self.address)


class Session(InterruptibleConnection):
    """A connection to a ledger.

    Methods raise `LedgerUnavailable` if trying again on a new session may help, `LocalError` if the role lacks a
    privilege, and `StorageError` otherwise.
    """

    def __init__(self, database: VenueDatabase, *, allows_read_only: bool = False) -> None:
        super().__init__(parse_postgres_address(database.address), _DEFAULTS, allows_read_only=allows_read_only)
        self.database = database
        self._warnings: list[str] = []

    def execute(self, statement: str, values: Sequence[object] | None = None) -> list[Row]:
        """Return the rows of a statement. Without `values` there may be several, and the last one's are returned."""
        with self.cursor() as cursor:
            cursor.execute(self.qualify(statement), values, binary=values is not None)
            return cursor.fetchall() if cursor.set_result(-1).description else []

    def copy_in(self, table: str, types: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
        """Append rows that have all the table's columns, with these PostgreSQL types."""
        statement = self.qualify(f"COPY {{schema}}.{table} FROM STDIN (FORMAT binary)")
        with self.cursor() as cursor, cursor.copy(statement) as copy:
            copy.set_types(types)
            for row in rows:
                copy.write_row(row)

    def copy_out(self, table: str, types: Sequence[str]) -> Iterator[Row]:
        """Yield a table's rows without holding them all in memory."""
        statement = self.qualify(f"COPY {{schema}}.{table} TO STDOUT (FORMAT binary)")
        with self.cursor() as cursor, cursor.copy(statement) as copy:
            copy.set_types(types)
            yield from copy.rows()

    def begin(self, mode: str, then: str = "") -> list[Row]:
        """Begin a transaction without the server's time limits. Run `then` in the same round trip, for its rows."""
        no_limits = _DISABLE_TIMEOUTS.format(is_local=True) if self.server_connection().is_pooled else ""
        return self.execute(f"BEGIN ISOLATION LEVEL {mode}; {no_limits}; {then}")

    def reading(self) -> AbstractContextManager[None]:
        """Return the context for a query that may be slow. Only the writer runs these outside a transaction."""
        return nullcontext()

    def server_connection(self) -> HostConnection:
        """Connect if necessary, and return the connection to inspect it."""
        with self._translating_errors(), self.use() as connection:
            return connection

    def check_responsive(self) -> None:
        """Raise `LedgerUnavailable` if a statement has had no response for long. Any thread may call this."""
        if self._connection is not None and self._connection.silence_s > UNRESPONSIVE_S:
            raise LedgerUnavailable(f"{self.database} has been running one statement for over {UNRESPONSIVE_S:.0f} s")

    def commit(self) -> None:
        """Commit, and raise if the synchronous standby may lack the transaction.

        If an administrator cancels the wait for the standby, PostgreSQL reports success with only a warning.
        """
        self._warnings.clear()
        with self.cursor() as cursor:
            status = cursor.execute(b"COMMIT").statusmessage
        if status != "COMMIT" or self._warnings:
            raise LedgerUnavailable(f"{self.database} did not confirm a commit ({'; '.join(self._warnings) or status})")

    def qualify(self, statement: str) -> bytes:
        return statement.replace("{schema}", self.database.schema).encode()

    @contextmanager
    def cursor(self) -> Iterator[psycopg.Cursor[Row]]:
        with self._translating_errors(), self.use() as connection, connection.cursor() as cursor:
            yield cursor

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except psycopg.Error as error:
            raise self._translate(error) from error
        except LocalError as error:
            if self.has_connected:
                raise
            raise LoginRefused(f"{error}. Check the setting 'ledger'") from error

    async def run[Result](self, work: Callable[[], Result], timeout_s: float) -> Result:
        """Call `work`, which uses this session, in a thread. A timeout or cancellation closes the session."""
        try:
            with trio.fail_after(timeout_s):
                return await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        except trio.TooSlowError:
            self.close()
            raise LedgerUnavailable(
                f"{self.database} is not responding, or is waiting for a synchronous standby"
            ) from None
        except trio.Cancelled:
            self.close()
            raise

    def _prepare(self, connection: HostConnection) -> None:
        connection.add_notice_handler(self._on_notice)
        connection.is_stalled = StallDetector(connection.parameters, connection.server.pid, self.database.schema)
        if not connection.is_pooled:
            connection.execute(_DISABLE_TIMEOUTS.format(is_local=False).encode())

    def _on_notice(self, notice: psycopg.errors.Diagnostic) -> None:
        if notice.severity_nonlocalized == "WARNING":
            self._warnings.append(notice.message_primary or "a warning")

    def _translate(self, error: psycopg.Error) -> TapmeshError:
        detail = describe_error(error, self._address)
        if isinstance(error, psycopg.errors.InsufficientPrivilege):
            return LocalError(
                f"the role of {self.database} lacks a privilege ({detail}). It must own the schema "
                f"{self.database.schema}, or be allowed to create it: GRANT CREATE ON DATABASE ... TO ..."
            )
        if not self.has_connected and _REFUSED_LOGIN.search(detail):
            return LoginRefused(f"{self.database} refused the login ({detail}): check the setting 'ledger'")
        if isinstance(error, psycopg.OperationalError) or (error.sqlstate or "").startswith(_TRANSIENT):
            return LedgerUnavailable(f"{self.database} is not available ({detail})")
        return StorageError(f"the ledger in {self.database} cannot be used ({detail}); nothing was changed")
