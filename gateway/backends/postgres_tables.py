"""The PostgreSQL tables for taps and sales, and the idempotent upsert that writes them. No I/O."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from gateway.backends.sale_event import AnyEvent


@dataclass(frozen=True, slots=True)
class EventTable:
    """A table with one row per tap or sale. The key column is named `key`, and the table `tapmesh_` + `key`."""

    key: str
    definition: str
    fields: tuple[str, ...]
    """The event's attributes that have a column of the same name, apart from the key."""

    @property
    def name(self) -> str:
        return f"tapmesh_{self.key}"

    def upsert(self, events: Sequence[AnyEvent], currency: str, *, has_venue: bool = False) -> tuple[str, list[object]]:
        """Return the statement and values that keep the highest revisions. Without events, it writes no row.

        One statement needs only one timeout. Its rows are in key order, so that senders cannot deadlock. `has_venue`
        says whether new rows get a `venue_id`.
        """
        newest = {event.key: event for event in sorted(events, key=lambda event: (event.key, event.revision))}
        fields = (*self.fields, "venue_id") if has_venue else self.fields
        columns = (self.key, "at", "currency", *fields)
        names, row = ", ".join(columns), f"({', '.join(['%s'] * len(columns))})"
        rows = f"VALUES {', '.join([row] * len(newest))}" if newest else f"SELECT {names} FROM {self.name} WHERE false"
        updates = ", ".join(f"{column} = excluded.{column}" for column in ("at", "currency", *self.fields))
        statement = (
            f"INSERT INTO {self.name} ({names}) {rows} ON CONFLICT ({self.key}) DO UPDATE SET {updates}, "
            f"received = now() WHERE excluded.revision > {self.name}.revision"
        )
        return statement, [value for event in newest.values() for value in _row(event, currency, fields)]

    def backfill(self, events: Sequence[AnyEvent]) -> tuple[str, list[object]]:
        """Return the statement and values that set `venue_id` in those rows of one venue's events that lack it.

        The upsert cannot do this: the stored revision may be higher, and a change of `received` signals a loss to other
        senders. Run it after the upsert, which has locked the rows in key order.
        """
        statement = f"UPDATE {self.name} SET venue_id = %s WHERE {self.key} = ANY(%s) AND venue_id IS NULL"
        return statement, [events[0].venue_id, [event.key for event in events]]


def _row(event: AnyEvent, currency: str, fields: Sequence[str]) -> list[object]:
    values = (getattr(event, field) for field in fields)
    encoded = (json.dumps(value, ensure_ascii=False) if isinstance(value, list) else value for value in values)
    return [event.key, event.time, currency, *encoded]


TAPS: Final = EventTable(
    "tap",
    """\
CREATE TABLE IF NOT EXISTS tapmesh_tap (
  tap text PRIMARY KEY, revision bigint NOT NULL, type text NOT NULL, account text NOT NULL, against text NOT NULL,
  amount bigint NOT NULL, currency char(3) NOT NULL, bar text NOT NULL, wristband text NOT NULL,
  at timestamptz NOT NULL, about text, reason text, entry bytea NOT NULL,
  received timestamptz NOT NULL DEFAULT now(), venue_id text)""",
    ("revision", "type", "account", "against", "amount", "bar", "wristband", "about", "reason", "entry"),
)
SALES: Final = EventTable(
    "sale",
    """\
CREATE TABLE IF NOT EXISTS tapmesh_sale (
  sale text PRIMARY KEY, revision bigint NOT NULL, bar text NOT NULL, register text NOT NULL, receipt bigint NOT NULL,
  receipt_id text NOT NULL, at timestamptz NOT NULL, cashier bigint NOT NULL, cashier_name text, about text,
  total bigint NOT NULL, rounding bigint NOT NULL, currency char(3) NOT NULL,
  lines jsonb NOT NULL, discounts jsonb NOT NULL, payments jsonb NOT NULL,
  received timestamptz NOT NULL DEFAULT now(), venue_id text)""",
    (
        *("revision", "bar", "register", "receipt", "receipt_id", "cashier", "cashier_name", "about"),
        *("total", "rounding", "lines", "discounts", "payments"),
    ),
)
