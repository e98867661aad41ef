"""The cursor that each sender commits with its rows in PostgreSQL, and how it reveals lost rows.

| Loss | Evidence |
|---|---|
| failover, crash, restored database | `tapmesh_cursor` has an older checkpoint |
| the table of events dropped, truncated or restored alone | the table has another file |
| the newest rows deleted | the checkpoint's sample row is missing, older, or was inserted again |

Another sender that refills the table hides none of these. A role that cannot use `tapmesh_cursor` has only its local
copy of the checkpoint, and must assume a loss whenever the server's start time changes.
"""

import json
import secrets
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from gateway.backends.postgres_tables import EventTable

if TYPE_CHECKING:
    import psycopg

CURSOR_TABLE: Final = """\
CREATE TABLE IF NOT EXISTS tapmesh_cursor (
  sender text PRIMARY KEY, checkpoint text NOT NULL, previous text NOT NULL)"""
_INSPECT: Final = """
SELECT concat_ws('/', oid, '{table.name}'::regclass::oid, pg_relation_filenode('{table.name}')),
  extract(epoch FROM pg_postmaster_start_time())::text,
  (SELECT bool_and(has_table_privilege(to_regclass('tapmesh_cursor'), privilege))
     FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE']) AS privilege)
FROM pg_database WHERE datname = current_database()"""
_SAMPLE: Final = "SELECT revision, extract(epoch FROM received)::text FROM {table.name} WHERE {table.key} = %s"
_READ: Final = "SELECT checkpoint, previous FROM tapmesh_cursor WHERE sender = %s"
_WRITE: Final = """
INSERT INTO tapmesh_cursor (sender, checkpoint, previous) VALUES (%s, %s, %s)
ON CONFLICT (sender) DO UPDATE SET checkpoint = excluded.checkpoint, previous = excluded.previous"""
_NO_ROW: Final = (-1, "")


@dataclass(frozen=True, slots=True)
class _Checkpoint:
    """The state of the database after one batch. `tap`, `revision` and `received` describe the sample row."""

    sender: str
    """Random, and new after every full resend, so that two copies of one device do not share a cursor for long."""
    batch: str
    table_file: str
    server_start: str
    tap: str
    """The row's key, also in the table of sales."""
    revision: int
    received: str
    has_venue: bool = False
    """True if this batch and all earlier ones were written with `venue_id`."""

    def encode(self) -> str:
        fields = {
            "sender": self.sender,
            "batch": self.batch,
            "table_file": self.table_file,
            "server_start": self.server_start,
            "tap": self.tap,
            "revision": self.revision,
            "received": self.received,
            "has_venue": self.has_venue,
        }
        return json.dumps(fields)


def _decode(checkpoint: str) -> _Checkpoint | None:
    try:
        return _Checkpoint(**json.loads(checkpoint))
    except ValueError, TypeError:
        return None


class RemoteCursor:
    """A sender's cursor within one transaction, which must already hold a lock on the table of events."""

    def __init__(self, connection: psycopg.Connection[Any], table: EventTable, expected: str) -> None:
        """`expected` is the checkpoint of the last acknowledged batch, or "" before the first."""
        self._connection = connection
        self._table = table
        self._expected = expected
        self._last = _decode(expected)
        ((self._table_file, self._server_start, self._has_table),) = connection.execute(_INSPECT.format(table=table))

    def read(self) -> str:
        """Return the newest checkpoint whose rows are intact: the expected one, another one, or ""."""
        if self._last is None:
            return ""
        stored = self._connection.execute(_READ, (self._last.sender,)).fetchone() if self._has_table else None
        if stored is None:
            found = self._expected if self._last.server_start == self._server_start else ""
        else:
            # `previous` matches if a batch was committed and its acknowledgement was lost.
            found = self._expected if self._expected in stored else stored[0]
        return found if self._is_intact(_decode(found)) else ""

    @property
    def lacks_venue(self) -> bool:
        """True if some acknowledged rows were written without `venue_id`."""
        return self._last is not None and not self._last.has_venue

    def advance(self, key: str, *, has_venue: bool) -> str:
        """Store and return the checkpoint of the batch just written, with `key` as its sample row."""
        sender = secrets.token_hex(16) if self._last is None else self._last.sender
        batch = secrets.token_hex(8)
        revision, received = self._row(key)
        checkpoint = _Checkpoint(
            sender=sender,
            batch=batch,
            table_file=self._table_file,
            server_start=self._server_start,
            tap=key,
            revision=revision,
            received=received,
            has_venue=has_venue,
        ).encode()
        if self._has_table:
            self._connection.execute(_WRITE, (sender, checkpoint, self._expected))
        return checkpoint

    def _is_intact(self, checkpoint: _Checkpoint | None) -> bool:
        if checkpoint is None or checkpoint.table_file != self._table_file:
            return False
        revision, received = self._row(checkpoint.tap)
        return revision > checkpoint.revision or (revision, received) == (checkpoint.revision, checkpoint.received)

    def _row(self, key: str) -> tuple[int, str]:
        return self._connection.execute(_SAMPLE.format(table=self._table), (key,)).fetchone() or _NO_ROW
