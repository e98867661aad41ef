"""The two ways to use a ledger's schema: a consistent snapshot, and the fenced transactions of its only writer.

The writer keeps part of the ledger in memory, so it must never write after another process has. Each transaction
therefore begins with a compare-and-set on the `store` row. This holds whatever the clocks or the lease say, and also
detects a database that was rolled back behind a connection pooler.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from psycopg import sql

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.schema import LEDGER_TABLES
from mesh.errors import StorageError, TapmeshError

SNAPSHOT: Final = "REPEATABLE READ READ ONLY"
WRITE: Final = "READ COMMITTED"
WRITE_SETTINGS: Final = """
SET LOCAL lock_timeout = '10s'; SET LOCAL synchronous_commit = on; SET LOCAL client_min_messages = warning
"""
LOCK_TABLES: Final = f"LOCK {', '.join(f'{{schema}}.{table}' for table in LEDGER_TABLES)} IN ROW EXCLUSIVE MODE"
"""Fails if another session's lock would block a write."""
_FENCE: Final = "UPDATE {schema}.store SET commits = commits + 1 WHERE writer = %s AND commits = %s RETURNING commits"
_CLAIM: Final = "UPDATE {schema}.store SET writer = %s, commits = commits + 1 RETURNING commits"
_DISCONNECT_WRITERS: Final = """
SELECT pg_terminate_backend(pid) FROM pg_locks
WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
AND relation = '{schema}.store'::regclass AND mode = 'RowExclusiveLock' AND pid <> pg_backend_pid()
"""


class Snapshot(Session):
    """A read-only session. Its statements all see the ledger as it was at the first one.

    It uses a replica only if no server is writable.
    """

    def __init__(self, database: VenueDatabase) -> None:
        super().__init__(database, allows_read_only=True)
        try:
            self.begin(SNAPSHOT)
        except BaseException:
            self.close()
            raise


class WriterSession(Session):
    """The session of the process that writes the ledger. Call :meth:`claim` before reading anything."""

    def __init__(self, database: VenueDatabase, writer: str) -> None:
        """`writer` must differ from that of every other session, past or future."""
        super().__init__(database)
        self._writer, self._quoted_writer = writer, sql.quote(writer)
        self._commits = self._commits_at_heartbeat = -1
        self._is_in_transaction = False
        self._turn = threading.RLock()
        """Keeps the heartbeat's thread out of the ledger's transactions."""

    def claim(self) -> None:
        """Fence all earlier writers.

        This commit waits for the synchronous standby, and with it every earlier one that is visible but unconfirmed.
        """
        self.execute(_DISCONNECT_WRITERS)  # A frozen writer would hold its locks for ever.
        with self._turn:
            self.begin(WRITE, f"{WRITE_SETTINGS}; {LOCK_TABLES}")
            ((self._commits,),) = self.execute(_CLAIM, (self._writer,))
            self.commit()

    def heartbeat(self) -> None:
        """Commit an empty transaction, unless one is open or was committed since the last call. Any thread may call.

        This proves that an idle writer can still commit, and keeps poolers and proxies from closing its connection.
        """
        if self._turn.acquire(blocking=False):
            try:
                if self._commits == self._commits_at_heartbeat >= 0:
                    with self.transaction():
                        pass
                self._commits_at_heartbeat = self._commits
            finally:
                self._turn.release()

    @contextmanager
    def reading(self) -> Iterator[None]:
        with self._turn:
            if self._is_in_transaction or not self.server_connection().is_pooled:
                yield
                return
            try:  # Behind a pooler, the time limits can be disabled only within a transaction.
                self.begin(SNAPSHOT)
                yield
                self.execute("COMMIT")
            except BaseException:
                self.close()
                raise

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commit the block durably, or close the session and raise. A nested block is part of the outer one."""
        with self._turn, self._fenced():
            yield

    @contextmanager
    def _fenced(self) -> Iterator[None]:
        if self._is_in_transaction:
            yield
            return
        self._is_in_transaction = True
        try:
            if not self.begin(WRITE, f"{WRITE_SETTINGS}; {_FENCE % (self._quoted_writer, self._commits)}"):
                raise LedgerUnavailable("another process has taken over the ledger, or the database was rolled back")
            self._commits += 1
            yield
            self.commit()
        except BaseException as error:
            self.close()
            if isinstance(error, TapmeshError) or not isinstance(error, Exception):
                raise
            raise StorageError(
                f"the ledger could not be written ({error!r}). Nothing was acknowledged, and the gateways still have "
                "every sale: start the service again, and report this error"
            ) from error
        finally:
            self._is_in_transaction = False
