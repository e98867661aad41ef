"""A large set of fixed-size rows in a table. No I/O.

A table keeps all its keys in memory, and reads them at every start. Rows are therefore grouped under a few short keys.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from mesh.core.tables import Table

_GROUP_MASK: Final = 0xFFC0
"""The first ten bits of a row select its group."""


class PackedRows:
    """Rows in a `struct` format. The first field is their key, which must be a hash, and need not be unique."""

    def __init__(self, table: Table[bytes], layout: str) -> None:
        self._table, self._layout = table, struct.Struct(layout)

    def __bool__(self) -> bool:
        return bool(self._table)

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        """Yield all rows, ordered by key."""
        for group in sorted(self._table):
            yield from self._layout.iter_unpack(self._table[group])

    def add(self, rows: Iterable[tuple[Any, ...]]) -> None:
        """Add the rows that are new."""
        by_group, size = defaultdict[bytes, set[bytes]](set), self._layout.size
        for row in rows:
            by_group[_group_of(row[0])].add(self._layout.pack(*row))
        for group, packed in by_group.items():
            stored = self._table.get(group) or b""
            packed.update(stored[start : start + size] for start in range(0, len(stored), size))
            self._table[group] = b"".join(sorted(packed))

    def find(self, key: bytes) -> list[tuple[Any, ...]]:
        stored, rows, start = self._table.get(_group_of(key)) or b"", [], -1
        while (start := stored.find(key, start + 1)) >= 0:
            if start % self._layout.size == 0:
                rows.append(self._layout.unpack_from(stored, start))
        return rows


def _group_of(key: bytes) -> bytes:
    return (int.from_bytes(key[:2]) & _GROUP_MASK).to_bytes(2)
