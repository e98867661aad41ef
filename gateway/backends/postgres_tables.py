"""The PostgreSQL tables for taps and sales, and the idempotent upsert that writes them. No I/O."""

from __future__ import annotations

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

    def upsert(self, events: Sequence[AnyEvent], currency: str) -> tuple[str, list[object]]:
        """Return the statement and values that keep the highest revisions. Without events, it writes no row.

        One statement needs only one timeout. Its rows are in key order, so that senders cannot deadlock.
        """
        newest = {event.key: event for event in sorted(events, key=lambda event: (event.key, event.revision))}
        columns = (self.key, "at", "currency", *self.fields)
        names, row = ", ".join(columns), f"({', '.join(['%s'] * len(columns))})"
        rows = f"VALUES {', '.join([row] * len(newest))}" if newest else f"SELECT {names} FROM {self.name} WHERE false"
        updates = ", ".join(f"{column} = excluded.{column}" for column in columns[1:])
        statement = (
            f"INSERT INTO {self.name} ({names}) {rows} ON CONFLICT ({self.key}) DO UPDATE SET {updates}, "
            f"received = now() WHERE excluded.revision > {self.name}.revision"
        )
        return statement, [value for event in newest.values() for value in self._row(event, currency)]

    def _row(self, event: AnyEvent, currency: str) -> list[object]:
        values = (getattr(event, field) for field in self.fields)
        encoded = (json.dumps(value, ensure_ascii=False) if isinstance(value, list) else value for value in values)
        return [event.key, event.time, currency, *encoded]


TAPS: Final = EventTable(
    "tap",
    """\
CREATE TABLE IF NOT EXISTS tapmesh_tap (
  tap text PRIMARY KEY, revision bigint NOT NULL, type text NOT NULL, account text NOT NULL, against text NOT NULL,
  amount bigint NOT NULL, currency char(3) NOT NULL, bar text NOT NULL, wristband text NOT NULL,
  at timestamptz NOT NULL, about text, reason text, entry bytea NOT NULL,
  received timestamptz NOT NULL DEFAULT now())""",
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
  received timestamptz NOT NULL DEFAULT now())""",
    (
        *("revision", "bar", "register", "receipt", "receipt_id", "cashier", "cashier_name", "about"),
        *("total", "rounding", "lines", "discounts", "payments"),
    ),
)
