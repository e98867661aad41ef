"""A lease in the venue's schema, which elects one process at a time.

Expiry follows the database's clock. The holder counts from before its request on its own monotonic clock, so it gives
up before another process can succeed it. Each request is one statement that never waits for a lock, so a frozen
process blocks nobody.
"""

import math
import os
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, NoReturn

import trio
from psycopg.types.json import Jsonb

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import LoginRefused, Session, VenueDatabase
from gateway.settlement.postgres.schema import create_ledger, has_ledger
from mesh.errors import LocalError, StorageError
from mesh.shell.system.log_levels import Level

LEASE_S: Final = 10.0
RENEW_S: Final = 1.0
POLL_S: Final = 0.5
_RELEASE_S: Final = 2.0
_ACQUIRE: Final = """
UPDATE {schema}.lease
SET generation = generation + 1, holder = %s, identity = %s, expires = clock_timestamp() + make_interval(secs => %s)
WHERE name = (
    SELECT name FROM {schema}.lease WHERE name = %s AND (expires < clock_timestamp() OR holder = %s)
    FOR UPDATE SKIP LOCKED
) RETURNING generation, details
"""
_EXTEND: Final = """
UPDATE {schema}.lease SET expires = clock_timestamp() + make_interval(secs => %s), details = %s
WHERE name = (SELECT name FROM {schema}.lease WHERE name = %s AND holder = %s FOR UPDATE SKIP LOCKED) RETURNING name
"""


def read_details(session: Session, name: str) -> dict[str, Any]:
    """Return what the last holder of a lease has published."""
    ((details,),) = session.execute("SELECT details FROM {schema}.lease WHERE name = %s", (name,))
    return dict(details)


def _process_name(holder: str) -> str:
    return holder.rpartition(" (")[0]


def _require_ledger(session: Session) -> None:
    if not has_ledger(session):
        raise LedgerUnavailable(f"this venue has no ledger in {session.database} yet")


class Lease:
    """One process's claim to the lease `name`. Call :meth:`acquire`, :meth:`keep` and :meth:`release`, repeatedly."""

    def __init__(self, database: VenueDatabase, name: str) -> None:
        self._database, self._name = database, name
        self._session = Session(database)
        self._holder = f"process {os.getpid()} on {socket.gethostname()} ({secrets.token_hex(8)})"
        self._is_prepared = self._has_logged_in = False
        self._expires = -math.inf
        self.identity = ""
        """The device identity of this process. Processes that run at the same time must agree on it."""
        self.generation = 0
        """The number of times that any process has acquired the lease, as of this one's turn."""
        self.details: Callable[[], dict[str, Any]] = dict
        """Returns JSON data to publish with each renewal, for reports and for the next holder."""

    @property
    def token(self) -> str:
        """A name for the current turn that no other turn has."""
        return f"{self._holder}, generation {self.generation}"

    @property
    def is_valid(self) -> bool:
        return trio.current_time() < self._expires

    def check(self) -> None:
        """Raise `LedgerUnavailable` unless the lease is certainly still this process's."""
        if not self.is_valid:
            raise LedgerUnavailable(f"the lease was not renewed within {LEASE_S:.0f} s")

    async def acquire(self, on_waiting: Callable[[str, Level], None], *, creates_ledger: bool = True) -> None:
        """Wait for the lease, through outages of the database. `on_waiting` gets each attempt's reason and level."""
        while True:
            try:
                if (holder := await self.try_acquire(creates_ledger=creates_ledger)) is None:
                    return
                on_waiting(f"{holder} is active", Level.INFO)
            except LedgerUnavailable as error:
                if isinstance(error, LoginRefused) and not self._has_logged_in:
                    raise LocalError(f"{error}. Nothing was started") from error
                on_waiting(str(error), Level.WARNING)
            await trio.sleep(POLL_S)

    async def try_acquire(self, *, creates_ledger: bool = True) -> str | None:
        """Acquire the lease and return None, or return its holder. `creates_ledger` applies if the venue has none."""
        if self._session.is_broken:
            self._session.close()
            self._session, self._is_prepared = Session(self._database), False
        session = self._session
        try:
            if not self._is_prepared:
                prepare = create_ledger if creates_ledger else _require_ledger
                await session.run(partial(prepare, session), 3 * LEASE_S)  # Long enough to try many hosts.
                self._is_prepared = self._has_logged_in = True
            began, values = trio.current_time(), (self._holder, self.identity, LEASE_S, self._name, self._holder)
            if acquired := await session.run(partial(session.execute, _ACQUIRE, values), LEASE_S):
                ((self.generation, details),) = acquired
                self._expires, self.details = began + LEASE_S, details.copy
                return None
            query = "SELECT holder, identity, expires < clock_timestamp() FROM {schema}.lease WHERE name = %s"
            ((holder, identity, is_expired),) = await session.run(
                partial(session.execute, query, (self._name,)), LEASE_S
            )
        except LedgerUnavailable:
            session.close()  # The address may lead to a new primary by now.
            raise
        if is_expired or holder == self._holder:  # The row is locked by a commit in progress.
            raise LedgerUnavailable(f"a takeover is in progress, or {self._database} waits for a synchronous standby")
        self._require_same_identity(holder, identity)
        return _process_name(holder)

    def check_holder(self, session: Session) -> None:
        """Raise `LocalError` if a process with another identity has the lease now."""
        query = "SELECT holder, identity FROM {schema}.lease WHERE name = %s AND expires > clock_timestamp()"
        for holder, identity in session.execute(query, (self._name,)):
            self._require_same_identity(holder, identity)

    def _require_same_identity(self, holder: str, identity: str) -> None:
        if identity and self.identity and identity != self.identity:
            raise LocalError(
                f"{_process_name(holder)} uses this ledger as {identity}, but this directory is {self.identity}. "
                f"Nothing was started: a standby must run on a copy of the active service's directory"
            )

    async def keep(self) -> NoReturn:
        """Renew the lease until cancelled, or raise `LedgerUnavailable`."""
        try:
            while True:
                await trio.sleep(RENEW_S)
                self.check()
                began = trio.current_time()
                if not await self._extend(LEASE_S, timeout_s=self._expires - began):
                    raise LedgerUnavailable("another process has taken over the lease")
                self._expires = began + LEASE_S
        finally:
            self._expires = -math.inf

    async def release(self) -> None:
        """Let a standby take over at once if the database answers, and disconnect. Works while cancelled."""
        self._expires = -math.inf
        with trio.CancelScope(shield=True), suppress(StorageError):
            if self._session.is_broken:
                self._session.close()
                self._session = Session(self._database)
            if self.generation:
                await self._extend(0.0, timeout_s=_RELEASE_S)
        self._session.close()

    async def _extend(self, duration_s: float, *, timeout_s: float) -> bool:
        values = (duration_s, Jsonb(self.details()), self._name, self._holder)
        return bool(await self._session.run(partial(self._session.execute, _EXTEND, values), max(0.0, timeout_s)))
