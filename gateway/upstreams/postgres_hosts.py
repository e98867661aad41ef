"""Selects a host of a PostgreSQL address by querying each server, and limits the wait for a response.

libpq does neither. It trusts what it is told at login, which a pooler answers from a cache even if its server is gone,
and its timeouts detect only a peer whose kernel has stopped responding. This module imports psycopg, which is optional.
"""

import os
import socket
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple, Self

import psycopg
from psycopg.conninfo import conninfo_attempts, timeout_from_conninfo

_STATE: Final = """
SELECT NOT current_setting('transaction_read_only')::bool, pg_is_in_recovery(),
    CASE WHEN pg_is_in_recovery() THEN (pg_last_wal_replay_lsn() - '0/0')::bigint END, pg_backend_pid()
"""


class ServerState(NamedTuple):
    is_writable: bool
    is_replica: bool
    replayed_bytes: int | None
    pid: int


class HostConnection(psycopg.Connection[Any]):
    """A connection to one host, in autocommit mode."""

    parameters: Mapping[str, Any]
    server: ServerState
    """The server's state when the connection was opened."""
    is_stalled: Callable[[float], bool] | None = None
    """Called regularly during a wait, with the seconds since the last traffic. Returning True breaks the connection."""
    _silent_since: float | None = None
    _stalled_s: float | None = None

    @classmethod
    def open(cls, parameters: Mapping[str, Any]) -> Self:
        # Connection poolers may not support prepared statements.
        connection = cls.connect(autocommit=True, prepare_threshold=None, **parameters)
        connection.parameters = parameters
        try:
            connection.server = ServerState(*connection.query_briefly(_STATE))
        except BaseException:
            connection.close()
            raise
        return connection

    @property
    def is_pooled(self) -> bool:
        """True behind a pooler, which announces a process id of its own."""
        return self.info.backend_pid != self.server.pid

    @property
    def silence_s(self) -> float:
        """How long the current wait for the server has had no traffic. Any thread may read this."""
        return 0.0 if (since := self._silent_since) is None else time.monotonic() - since

    def query_briefly(self, query: str, values: tuple[object, ...] | None = None) -> tuple[Any, ...]:
        """Return the only row of a query, which must answer within `connect_timeout`."""
        previous, timeout_s = self.is_stalled, timeout_from_conninfo(dict(self.parameters))
        self.is_stalled = lambda silence_s: silence_s > timeout_s
        try:
            (row,) = self.execute(query.encode(), values)
        finally:
            self.is_stalled = previous
        return tuple(row)

    def check_server(self) -> None:
        """Close the connection and raise, unless the server still answers and has not been promoted or demoted."""
        try:
            if ServerState(*self.query_briefly(_STATE)).is_writable != self.server.is_writable:
                raise psycopg.OperationalError("the server was promoted or demoted")
        except psycopg.Error:
            self.close()
            raise

    def interrupt(self) -> None:
        """End any wait, from any thread. Shut down only the socket: a cancelled COMMIT would report success."""
        with suppress(OSError, psycopg.Error), socket.socket(fileno=os.dup(self.fileno())) as copy:
            copy.shutdown(socket.SHUT_RDWR)

    def wait[Result](self, gen: Generator[Any, Any, Result], *args: Any, **kwargs: Any) -> Result:
        try:
            return super().wait(self._watch(gen), *args, **kwargs)
        except psycopg.OperationalError:
            if self._stalled_s is None:
                raise
            raise psycopg.OperationalError(f"no response for {self._stalled_s:.0f} s") from None
        finally:
            self._silent_since = None

    def _watch[Result](self, steps: Generator[Any, Any, Result]) -> Generator[Any, Any, Result]:
        """Relay psycopg's steps. It resumes them when the socket is ready, and also ten times a second."""
        self._silent_since = time.monotonic()
        try:
            wanted = next(steps)
            while True:
                if ready := (yield wanted):
                    self._silent_since = time.monotonic()
                elif self.is_stalled is not None and self.is_stalled(self.silence_s):
                    self._stalled_s = self.silence_s
                    self.interrupt()
                wanted = steps.send(ready)
        except StopIteration as done:
            result: Result = done.value
            return result


def connect(parameters: Mapping[str, Any], *, allows_read_only: bool) -> HostConnection:
    """Connect to the first host that satisfies `target_session_attrs`, or raise `psycopg.Error`.

    If that asks for a writable server and there is none, `allows_read_only` accepts the most advanced other one.
    """
    needs_writes = parameters.get("target_session_attrs") in {"read-write", "primary"}
    failures: list[tuple[Mapping[str, Any], psycopg.Error]] = []
    read_only: list[HostConnection] = []
    for attempt in conninfo_attempts({**parameters, "target_session_attrs": "any"} if needs_writes else parameters):
        try:
            connection = HostConnection.open(attempt)
        except psycopg.Error as error:
            failures.append((attempt, error))
            continue
        if connection.server.is_writable or not needs_writes:
            return connection
        connection.close()
        read_only.append(connection)
        failures.append((attempt, psycopg.OperationalError("the server is read-only")))
    if allows_read_only and read_only:
        best = max(read_only, key=lambda found: (not found.server.is_replica, found.server.replayed_bytes or 0))
        return HostConnection.open(best.parameters)
    *others, (_, last) = failures
    if not others:
        raise last
    # The format of psycopg's own error for several hosts.
    lines = (f"- host: {host.get('host')!r}, port: {host.get('port')!r}: {error}" for host, error in failures)
    raise type(last)("\n".join(lines))
