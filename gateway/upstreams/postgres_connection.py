"""Connecting to PostgreSQL, for the backend and the ledger. psycopg is optional, so it is imported on first use."""

import logging
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

from gateway.upstreams.postgres import PostgresAddress
from mesh.errors import LocalError
from mesh.redaction import redact
from mesh.shell.system.files import read_secret_lines

if TYPE_CHECKING:
    import psycopg

    from gateway.upstreams.postgres_hosts import HostConnection

CONNECT_S: Final = 10
"""The default time for connecting, divided among the hosts. libpq gives each at least 2 seconds."""


def connection_parameters(address: PostgresAddress, defaults: Mapping[str, str]) -> dict[str, Any]:
    """Return libpq's parameters. The address overrides `defaults`, which override those of this function.

    Raises `LocalError` if the address is invalid or its password file is unusable.
    """
    import psycopg  # noqa: PLC0415

    try:
        given: dict[str, Any] = psycopg.conninfo.conninfo_to_dict(address.libpq_uri)
    except (psycopg.Error, UnicodeError) as error:
        # libpq quotes the bad part, which may be half a password.
        cause = "not UTF-8" if isinstance(error, UnicodeError) else str(error).partition('"')[0].rstrip(": ")
        remedy = "percent-encode special characters, or use password_file"
        raise LocalError(f"{address} is not a valid address ({cause}): {remedy}") from None
    hosts = 1 + max(given.get(name, "").count(",") for name in ("host", "hostaddr"))
    parameters = {"application_name": "tapmesh", "connect_timeout": str(max(2, CONNECT_S // hosts))}
    if hosts > 1:
        parameters["target_session_attrs"] = "read-write"
    parameters |= {**defaults, **given}
    if (path := address.password_file) is not None:
        lines = read_secret_lines(path, meaning=f"the password for {address}")
        if len(lines) != 1:
            raise LocalError(f"{path} must contain one line, with the password for {address}")
        parameters["password"] = lines[0]
    parameters["client_encoding"] = "UTF8"  # The server then rejects only the rows that it cannot convert.
    return parameters


def describe_error(error: psycopg.Error, address: PostgresAddress) -> str:
    """Return an error's cause in one line, without secrets. If several hosts failed, it has the cause of each."""
    lines = redact(error.diag.message_primary or str(error).strip() or "no reason", *address.secrets).split("\n")
    attempts = [line.removeprefix("- ") for line in lines if line.startswith("- host: ")]
    return " ".join("; ".join(attempts or lines[:1]).split())


class InterruptibleConnection:
    """One connection in autocommit mode, which opens on first use and never reconnects.

    One thread may use it at a time; any thread may call :meth:`close`. `defaults` are libpq parameters.
    `allows_read_only` accepts a read-only server if no host is writable.
    """

    def __init__(
        self, address: PostgresAddress, defaults: Mapping[str, str] | None = None, *, allows_read_only: bool = False
    ) -> None:
        self._address = address
        self._defaults = defaults or {}
        self._allows_read_only = allows_read_only
        self._connection: HostConnection | None = None
        self._lock = threading.Lock()
        self._users = 0
        self._is_closed = False

    @property
    def has_connected(self) -> bool:
        return self._connection is not None

    @property
    def is_broken(self) -> bool:
        return self._is_closed or (self._connection is not None and self._connection.closed)

    def is_stale(self) -> bool:
        """Return whether to replace the connection, after asking its server. Call this between transactions.

        An idle connection may have timed out, and a pooler keeps it open after its server has died or was demoted.
        """
        if self.has_connected and not self.is_broken:
            import psycopg  # noqa: PLC0415

            with suppress(psycopg.Error), self.use() as connection:
                connection.check_server()
        return self.is_broken

    @contextmanager
    def use(self) -> Iterator[HostConnection]:
        """Yield the connection. Raises `psycopg.Error`, or `LocalError` as :func:`connection_parameters` does."""
        with self._lock:
            self._users += 1
        try:
            yield self._connect()
        finally:
            with self._lock:
                self._users -= 1
            if self._is_closed:
                self.close()

    def close(self) -> None:
        """Disconnect, which rolls back an open transaction. A thread that waits for the server fails at once."""
        with self._lock:
            self._is_closed = True
            if self._connection is None:
                return
            if self._users:
                self._connection.interrupt()  # The last user frees the connection.
            else:
                self._connection.close()

    def _connect(self) -> HostConnection:
        import psycopg  # noqa: PLC0415

        from gateway.upstreams.postgres_hosts import connect  # noqa: PLC0415

        if self._connection is None and not self._is_closed:
            logging.getLogger("psycopg").setLevel(logging.ERROR)  # Its warnings would duplicate our errors.
            parameters = connection_parameters(self._address, self._defaults)
            try:
                self._connection = connect(parameters, allows_read_only=self._allows_read_only)
            except UnicodeError:
                raise LocalError(f"{self._address} has an invalid host name") from None
            if not self._is_closed:
                self._prepare(self._connection)
        if self._connection is None or self._is_closed:
            raise psycopg.OperationalError("the connection was closed")
        return self._connection

    def _prepare(self, connection: HostConnection) -> None:
        """Set up a new connection. Subclasses may override this."""
