"""A connection to one venue's schema, which translates psycopg's errors.

Statements name the schema as ``{schema}``. No state outlives a transaction, as PgBouncer's transaction mode requires.
"""

from __future__ import annotations

import logging
import os
import re
import socket
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final, TypeAlias, TypeVar

import psycopg
import trio
from psycopg.conninfo import conninfo_to_dict

from gateway.settlement.rows import LedgerUnavailable
from mesh.errors import LocalError, StorageError, TapmeshError
from mesh.redaction import redact, redact_address

Row: TypeAlias = tuple[Any, ...]
_Result = TypeVar("_Result")

_DEFAULTS: Final = {
    "application_name": "tapmesh",
    "connect_timeout": "2",
    "target_session_attrs": "read-write",
    "keepalives_idle": "5",
    "keepalives_interval": "2",
    "tcp_user_timeout": "15000",
}
_TRANSIENT: Final = ("08", "25", "40", "53", "55", "57", "58")
"""SQLSTATE classes that may pass: connection, read-only or timed-out transaction, resources, locks, shutdown, I/O."""
_REFUSED_LOGIN: Final = re.compile(r"authentication failed|no password supplied|pg_hba\.conf|\" does not exist")


class LoginRefused(LedgerUnavailable):
    """The server rejected the role, its password or the database name."""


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

    def parameters(self) -> dict[str, Any]:
        """Return the connection parameters, or raise `LocalError`."""
        try:
            return {**_DEFAULTS, **conninfo_to_dict(self.address), "client_encoding": "UTF8"}
        except (psycopg.Error, UnicodeError) as error:
            cause = str(error).partition('"')[0].rstrip(": ")  # libpq quotes the bad part, perhaps half a password.
            raise LocalError(
                f"the setting ledger = {self} is not a valid address ({cause}): percent-encode special characters"
            ) from None


class Session:
    """A connection in autocommit mode that opens on first use, and never reconnects.

    One thread may use it at a time; any thread may call :meth:`close`. Methods raise `LedgerUnavailable` if trying
    again on a new session may help, `LocalError` if the role lacks a privilege, and `StorageError` otherwise.
    """

    def __init__(self, database: VenueDatabase) -> None:
        self.database = database
        self._parameters = database.parameters()
        self._connection: psycopg.Connection[Row] | None = None
        self._lock = threading.Lock()
        self._users = 0
        self._is_closed = False
        self._warnings: list[str] = []

    @property
    def is_broken(self) -> bool:
        return self._is_closed or (self._connection is not None and self._connection.closed)

    def execute(self, statement: str, values: Sequence[object] | None = None) -> list[Row]:
        """Return the rows of a statement. Without `values` there may be several statements."""
        with self.cursor() as cursor:
            cursor.execute(self.qualify(statement), values, binary=values is not None)
            return cursor.fetchall() if cursor.description else []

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
        with self._lock:
            self._users += 1
        try:
            with self._connect().cursor() as cursor:
                yield cursor
        except psycopg.Error as error:
            raise self._translate(error) from error
        finally:
            with self._lock:
                self._users -= 1
            if self._is_closed:
                self.close()

    async def run(self, work: Callable[[], _Result], timeout_s: float) -> _Result:
        """Call `work`, which uses this session, in a thread. A timeout or cancellation closes the session."""
        try:
            with trio.fail_after(timeout_s):
                return await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        except trio.TooSlowError:
            self.close()
            raise LedgerUnavailable(f"{self.database} does not answer, or waits for a synchronous standby") from None
        except trio.Cancelled:
            self.close()
            raise

    def close(self) -> None:
        """Disconnect, which rolls back an open transaction. A thread that waits for the server fails at once."""
        with self._lock:
            self._is_closed = True
            if self._connection is None:
                return
            if not self._users:
                self._connection.close()
                return
            # Only the socket: a cancelled COMMIT would report success. The last user frees the connection.
            with suppress(OSError, psycopg.Error), socket.socket(fileno=os.dup(self._connection.fileno())) as copy:
                copy.shutdown(socket.SHUT_RDWR)

    def _connect(self) -> psycopg.Connection[Row]:
        if self._connection is None and not self._is_closed:
            logging.getLogger("psycopg").setLevel(logging.ERROR)  # Its warnings would duplicate our errors.
            self._connection = psycopg.connect(autocommit=True, prepare_threshold=None, **self._parameters)
            self._connection.add_notice_handler(self._on_notice)
        if self._connection is None or self._is_closed:
            raise LedgerUnavailable(f"the connection to {self.database} was closed")
        return self._connection

    def _on_notice(self, notice: psycopg.errors.Diagnostic) -> None:
        if notice.severity_nonlocalized == "WARNING":
            self._warnings.append(notice.message_primary or "a warning")

    def _translate(self, error: psycopg.Error) -> TapmeshError:
        message = redact(error.diag.message_primary or str(error), self._parameters.get("password", ""))
        detail = " ".join(message.partition("\n")[0].split())
        if isinstance(error, psycopg.errors.InsufficientPrivilege):
            return LocalError(
                f"the role of {self.database} lacks a privilege ({detail}). It must own the schema "
                f"{self.database.schema}, or be allowed to create it: GRANT CREATE ON DATABASE ... TO ..."
            )
        if self._connection is None and _REFUSED_LOGIN.search(message):
            return LoginRefused(f"{self.database} refused the login ({detail}): check the setting 'ledger'")
        if isinstance(error, psycopg.OperationalError) or (error.sqlstate or "").startswith(_TRANSIENT):
            return LedgerUnavailable(f"{self.database} is not available ({detail})")
        return StorageError(f"the ledger in {self.database} cannot be used ({detail}); nothing was changed")
