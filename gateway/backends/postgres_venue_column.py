"""The column `venue_id`, which the tables of earlier versions lack: whether it can be written, and its migration.

The column is nullable and has no default. Adding it therefore rewrites no row.
It needs an exclusive lock, however, and other sessions queue behind a request for one. So the migration has its own
transaction, waits only briefly, and is retried rarely. Delivery never depends on it.
"""

import time
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from gateway.backends.postgres_tables import EventTable

if TYPE_CHECKING:
    import psycopg

ALTER_LOCK_MS: Final = 100
RETRY_S: Final = 60.0
_INSPECT: Final = """
SELECT attname IS NOT NULL,
  coalesce(atttypid <> 'text'::regtype OR atthasdef, false),
  (SELECT coalesce(bool_and(has_column_privilege(class.oid, attnum, privilege)), false)
     FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE']) AS privilege),
  relkind = 'v',
  pg_has_role(relowner, 'USAGE'),
  attname IS NULL AND (
    EXISTS (SELECT FROM pg_trigger WHERE tgrelid = class.oid AND NOT tgisinternal)
    OR EXISTS (SELECT FROM pg_publication_tables WHERE tablename = relname AND schemaname = nspname)),
  quote_ident(current_user)
FROM pg_class AS class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  LEFT JOIN pg_attribute ON attrelid = class.oid AND attname = 'venue_id'
WHERE class.oid = to_regclass(%s)"""
_ADD: Final = "ALTER TABLE {table} ADD COLUMN IF NOT EXISTS venue_id text;"
_GRANT: Final = "GRANT SELECT (venue_id), INSERT (venue_id), UPDATE (venue_id) ON {table} TO {role};"
_LIMITS: Final = "SELECT set_config('lock_timeout', %s, true), set_config('synchronous_commit', 'local', true)"
"""A commit that waited for a synchronous replica would keep the table locked meanwhile."""


class _State(NamedTuple):
    """The result of `_INSPECT`."""

    exists: bool
    is_foreign: bool
    """True if the column has another type or a default, so that the operator must have added it for another use."""
    is_granted: bool
    is_view: bool
    is_owner: bool
    has_dependants: bool
    """True if a trigger or a logical replica may copy whole rows, which an added column would break."""
    role: str

    @property
    def may_add(self) -> bool:
        return self.is_owner and not (self.exists or self.is_view or self.has_dependants)


class VenueColumn:
    """The column `venue_id` of one table."""

    def __init__(self, table: EventTable) -> None:
        self._table = table.name
        self._tried_s = float("-inf")

    def migrate(self, connection: psycopg.Connection[Any]) -> None:
        """Add the column if that is possible and safe, at most once in `RETRY_S`. No transaction may be open."""
        import psycopg  # noqa: PLC0415  (optional dependency)

        if time.monotonic() < self._tried_s + RETRY_S:
            return
        row = connection.execute(_INSPECT, (self._table,)).fetchone()
        if row is not None and _State(*row).may_add:
            try:
                with connection.transaction():
                    connection.execute(_LIMITS, (str(ALTER_LOCK_MS),))
                    connection.execute(_ADD.format(table=self._table))
            except psycopg.Error:
                if connection.broken:
                    raise
        self._tried_s = time.monotonic()

    def problem(self, connection: psycopg.Connection[Any]) -> str:
        """Return why the column cannot be written, with the remedy, or "" if it can. The table must be locked."""
        (row,) = connection.execute(_INSPECT, (self._table,))
        state, table = _State(*row), self._table
        add, grant = _ADD.format(table=table), _GRANT.format(table=table, role=state.role)
        if state.is_foreign:
            cause, remedy = "its column venue_id has a default or is not text", f"rename that column, and run:\n{add}"
        elif state.exists:
            if state.is_granted:
                return ""
            cause, remedy = "this user may not write its column venue_id", "run:"
        elif state.is_view:
            cause, remedy = "it is a view without the column venue_id", "add that text column to it, and run:"
        elif state.has_dependants:
            cause = "it lacks the column venue_id, and has triggers or is published for logical replication"
            remedy = f"check that they tolerate a new column, and run:\n{add}"
        elif state.is_owner:
            cause, remedy = "adding the column venue_id failed, and is retried", f"run this when it is idle:\n{add}"
        else:
            cause, remedy = "it lacks the column venue_id, which this user may not add", f"run:\n{add}"
        remedy += "" if state.is_owner else f"\n{grant}"
        return f"rows in {table} are stored without the venue's id: {cause}. Ask the owner to {remedy}"
