"""Collects a transaction's writes, and sends them in few statements."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from gateway.settlement.postgres import arrays
from gateway.settlement.postgres.connection import Row, Session

COPY_ROWS_MIN: Final = 500
"""From this many rows on, COPY saves more than its two round trips cost."""
BUFFERED_ROWS_MAX: Final = 4000
"""The buffer is flushed at this size. Holding all rows of the largest upload would take about 25 MB."""


@dataclass(frozen=True, eq=False)
class Table:
    """A table of schema.sql, and how a row is written to it."""

    name: str
    columns: str
    """The columns' types, separated by spaces."""
    key: slice | None = None
    """The fields that identify a row. None if rows are only appended."""
    on_conflict: str = "DO NOTHING"

    @cached_property
    def types(self) -> list[str]:
        return self.columns.split()

    @cached_property
    def insert(self) -> str:
        insert = f"INSERT INTO {{schema}}.{self.name} SELECT * FROM unnest({arrays.placeholders(self.types)})"
        return insert if self.key is None else f"{insert} ON CONFLICT {self.on_conflict}"


def _update(key: str, columns: str) -> str:
    return f"({key}) DO UPDATE SET {', '.join(f'{column} = excluded.{column}' for column in columns.split())}"


_WHOLE_ROW: Final = slice(None)
LOG: Final = Table(
    "log", "int8 bytea bytea int8 int8 int8", slice(1), _update("number", "contested_from entries changed")
)
LOG_SIZE: Final = Table("log_size", "int8 int8 int8", slice(1), _update("log", "entries size_bytes"))
HEAD: Final = Table(
    "head", "int8 int8 int8 bytea int8 int8", slice(2), _update("log, branch", "seq id sum_minor verified")
)
ENTRY: Final = Table("entry", "int8 int8 bytea bytea")
SET_ASIDE: Final = Table("set_aside", "int8 int8 bytea bytea", _WHOLE_ROW)
REVOCATION: Final = Table("revocation", "bytea", _WHOLE_ROW)
FORKED: Final = Table("forked", "bytea int8", slice(1), _update("log_id", "from_seq"))
REFUSED_FORK: Final = Table("refused_fork", "int8 bytea", slice(1), _update("log", "proof"))
QUESTION: Final = Table(
    "question",
    "bytea bytea int8 int8 int8 int8 int8",
    slice(2),
    _update("card, record", "log verdict allowed_minor entries changed"),
)
SHOP_ORDER: Final = Table(
    "shop_order",
    "int8 text int8 text int8 text int8 int8",
    slice(1, 2),
    _update("id", "place state bar product name quantity still"),
)
RULES: Final = Table("rules", "int8 int8", slice(0), _update("(true)", "number changed"))
TAP: Final = Table("tap", "bytea bytea bytea bytea bytea int8 int8 int8 int8")
ABORT: Final = Table("abort", "bytea int8 int8 bytea")
CLAIM: Final = Table("claim", "bytea bytea bytea int8 bytea int8 int8")
SUMS: Final = Table(
    "sums",
    "bytea int8 int8 int8 int8 bytea",
    slice(1),
    _update("card", "card_liability venue_sales top_up_cash moved seen"),
)
LINE: Final = Table("line", "bytea bytea int8 int8")
CONFLICT: Final = Table("conflict", "bytea bytea int8 bytea")
TAKEN: Final = Table(
    "taken",
    "text int8 bytea int8 int8 bytea",
    slice(3),
    _update("bar, product, nonce", "receipt quantity about")
    + " WHERE (excluded.receipt, excluded.quantity, excluded.about) < (taken.receipt, taken.quantity, taken.about)",
)

_DELETE_POSTINGS: Final = """
WITH wanted AS (SELECT unnest(%b::bytea[]) AS card), lines AS (
    DELETE FROM {schema}.line WHERE ctid = ANY(ARRAY(
        SELECT found.ctid FROM wanted, LATERAL (SELECT ctid FROM {schema}.line WHERE card = wanted.card OFFSET 0) found
    ))
) DELETE FROM {schema}.conflict WHERE card IN (TABLE wanted)
"""


class WriteBuffer:
    """The rows that have not been sent yet. The last row with a key wins."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._appended: defaultdict[Table, list[Row]] = defaultdict(list)
        self._upserted: defaultdict[Table, dict[Row, Row]] = defaultdict(dict)
        self._postings: dict[bytes, tuple[list[Row], list[Row]]] = {}

    def has_upserts(self, table: Table) -> bool:
        return bool(self._upserted.get(table))

    def flush_if_full(self) -> None:
        if sum(map(len, (*self._appended.values(), *self._upserted.values()))) >= BUFFERED_ROWS_MAX:
            self.flush()

    def write(self, table: Table, rows: Iterable[Row]) -> None:
        if (key := table.key) is None:
            self._appended[table] += rows
        else:
            self._upserted[table].update((row[key], row) for row in rows)

    def add_movements(self, movements: Iterable[Row]) -> None:
        """Write stock movements. Of those with one key, the smallest wins."""
        pending = self._upserted[TAKEN]
        for movement in movements:
            key = movement[:3]
            if key not in pending or movement < pending[key]:
                pending[key] = movement

    def replace_postings(self, wristband: bytes, lines: list[Row], conflicts: list[Row]) -> None:
        self._postings[wristband] = lines, conflicts

    def flush(self) -> None:
        if self._postings:
            wristbands = arrays.to_arrays(["bytea"], [(wristband,) for wristband in self._postings])
            arrays.execute(self._session, _DELETE_POSTINGS, wristbands)
            for lines, conflicts in self._postings.values():
                self.write(LINE, lines)
                self.write(CONFLICT, conflicts)
            self._postings.clear()
        inserts: dict[Table, Collection[Row]] = {table: rows.values() for table, rows in self._upserted.items() if rows}
        for table, rows in self._appended.items():
            if len(rows) >= COPY_ROWS_MIN:
                self._session.copy_in(table.name, table.types, rows)
            elif rows:
                inserts[table] = rows
        if inserts:
            steps = ", ".join(f"new_{table.name} AS ({table.insert})" for table in inserts)
            values = [array for table, new in inserts.items() for array in arrays.to_arrays(table.types, new)]
            arrays.execute(self._session, f"WITH {steps} SELECT", values)
        self._appended.clear()
        self._upserted.clear()
