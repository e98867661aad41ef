"""Tries what a service does to become active, without changing the ledger or disturbing its writer."""

import secrets
from collections.abc import Callable
from contextlib import closing
from typing import Final, NamedTuple

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.lease import LEASE_S
from gateway.settlement.postgres.schema import LEDGER_TABLES, create_tables, has_ledger
from gateway.settlement.postgres.transactions import LOCK_TABLES, WRITE, WRITE_SETTINGS
from mesh.errors import LocalError

_SETTINGS: Final = """
SELECT pg_backend_pid(), current_setting('fsync')::bool, current_setting('synchronous_standby_names') <> ''
"""
_MISSING_PRIVILEGES: Final = """
SELECT privilege || ' on ' || name
FROM unnest(%s::text[]) AS name, unnest(ARRAY['SELECT', 'UPDATE', 'INSERT', 'DELETE']) AS privilege
WHERE NOT has_table_privilege('{schema}.' || name, privilege)
AND (name NOT IN ('store', 'lease') OR privilege IN ('SELECT', 'UPDATE'))
UNION ALL SELECT 'EXECUTE on pg_terminate_backend' FROM pg_proc
WHERE proname = 'pg_terminate_backend' AND NOT has_function_privilege(oid, 'EXECUTE')
"""
_END_COMMIT: Final = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = %s AND wait_event = 'SyncRep'"
"""An abandoned commit would occupy a connection until a replica returns."""


class Rehearsal(NamedTuple):
    """Whether the ledger exists, and the server's settings that decide what a commit survives."""

    has_ledger: bool
    syncs_disk: bool
    waits_for_replica: bool


def rehearse_activation(database: VenueDatabase, check_ledger: Callable[[Session], None]) -> Rehearsal:
    """Raise the error that would keep a service from becoming active. `check_ledger` may add its own."""
    # A service needs two connections at once.
    with closing(Session(database)) as session, closing(Session(database)) as second:
        second.server_connection()
        ((pid, syncs_disk, waits_for_replica),) = session.begin(WRITE, f"{WRITE_SETTINGS}; {_SETTINGS}")
        session.execute("SAVEPOINT rehearsal")
        if not (exists := has_ledger(session)):
            create_tables(session)
        require_privileges(session)
        session.execute(LOCK_TABLES)
        check_ledger(session)
        # A transaction that has written WAL waits for the synchronous replicas, even if its changes were undone.
        session.execute("INSERT INTO {schema}.forked VALUES (%s, 0)", (secrets.token_bytes(32),))
        session.execute("ROLLBACK TO rehearsal")
        session.server_connection().is_stalled = lambda silence_s: silence_s > LEASE_S
        try:
            session.commit()
        except LedgerUnavailable as error:
            if not waits_for_replica or not second.execute(_END_COMMIT, (pid,)):
                raise
            raise LedgerUnavailable(
                f"{database} cannot commit, because a synchronous replica is not connected or does not respond. "
                f"Gateways keep every sale meanwhile: start the replica"
            ) from error
    return Rehearsal(exists, syncs_disk, waits_for_replica)


def require_privileges(session: Session) -> None:
    """Raise `LocalError` unless the role can do all that a service does. Call this in a transaction."""
    if missing := [name for (name,) in session.execute(_MISSING_PRIVILEGES, (["store", "lease", *LEDGER_TABLES],))]:
        raise LocalError(
            f"the role of {session.database} lacks a privilege ({', '.join(missing[:5])}). It must own the schema "
            f"{session.database.schema} and its tables"
        )
