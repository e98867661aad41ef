"""Key-value state of the views, which a checkpoint saves incrementally. No I/O.

A view keeps whatever it derives from frequent entries in tables, because those entries are not folded again after a
restart. A table holds in memory its keys and the values that changed since the last checkpoint. It reads other values
from :class:`SavedTables` on demand. Without a checkpoint, all values stay in memory.

Saving takes two steps, so that it can run in another thread while entries are folded: :meth:`Tables.begin_save` freezes
the changes in constant time, and :meth:`Tables.end_save` releases them once they are stored.
"""

from collections.abc import Callable, Collection, Iterator
from typing import Any, Final, Protocol

import cbor2

RELEASED_PER_STEP: Final = 256


class SavedTables(Protocol):
    """The tables as of the last checkpoint."""

    def keys(self, table: str) -> Collection[bytes]: ...

    def read(self, table: str, key: bytes) -> bytes:
        """Return the encoded value of a saved key."""
        ...

    def scan(self, table: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield all keys of a table with their encoded values. This may take as long as reading all tables."""
        ...


def _unchanged(value: Any) -> Any:
    return value


class Table[Value]:
    """A mapping from bytes to values other than None. Create it with :meth:`Tables.open`.

    Only a value returned by :meth:`edit` may be modified in place, and only until the current fold returns.
    """

    def __init__(
        self,
        name: str,
        saved: SavedTables | None,
        encode: Callable[[Value], object],
        decode: Callable[[Any], Value],
        cached: bool,
    ) -> None:
        self._name, self._saved, self._encode, self._decode = name, saved, encode, decode
        self.changed: dict[bytes, Value | None] = {}
        """The values written since the last checkpoint began; None marks a deletion. Hot loops may use it directly."""
        self._saving: dict[bytes, Value | None] = {}
        self._keys = () if saved is None else saved.keys(name)
        self._is_cached = cached
        self._cache: dict[bytes, Value] = {}
        """Saved values. Even an uncached table keeps the last one, because a tap reads its wristband several times."""

    def get(self, key: bytes) -> Value | None:
        if key in self.changed:
            return self.changed[key]
        if key in self._saving:
            return self._saving[key]
        if key not in self._keys:
            return None
        value = self._cache.get(key)
        if value is None:
            assert self._saved is not None, "only a checkpoint takes values out of memory"
            value = self._decode(cbor2.loads(self._saved.read(self._name, key)))
            if not self._is_cached:
                self._cache.clear()
            self._cache[key] = value
        return value

    def edit(self, key: bytes, default: Callable[[], Value]) -> Value:
        """Return the key's value for modification in place, inserting `default()` if there is none."""
        value = self.changed.get(key)
        if value is None:
            value = self.get(key)
            if value is None:
                value = default()
            elif key in self._saving:  # Another thread may be encoding it.
                value = self._decode(cbor2.loads(cbor2.dumps(self._encode(value))))
            self.changed[key] = value
        return value

    def pop(self, key: bytes) -> Value | None:
        """Remove a key, and return its value or None."""
        value = self.get(key)
        if key in self._keys or key in self._saving:
            self.changed[key] = None
        else:
            self.changed.pop(key, None)
        return value

    def __getitem__(self, key: bytes) -> Value:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: bytes, value: Value) -> None:
        self.changed[key] = value

    def __contains__(self, key: object) -> bool:
        for newer in (self.changed, self._saving):
            if key in newer:
                return newer[key] is not None
        return key in self._keys

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over a copy of the keys. Their order is not preserved across restarts."""
        newer = self._saving | self.changed
        unchanged = [key for key in self._keys if key not in newer]
        return iter(unchanged + [key for key, value in newer.items() if value is not None])

    def __len__(self) -> int:
        newer = self._saving | self.changed
        return len(self._keys) + sum((value is not None) - (key in self._keys) for key, value in newer.items())

    def __bool__(self) -> bool:
        return any(key in self for keys in (self.changed, self._saving, self._keys) for key in keys)

    def items(self) -> Iterator[tuple[bytes, Value]]:
        return ((key, self[key]) for key in self)

    def scan(self) -> Iterator[tuple[bytes, Value]]:
        """Like :meth:`items`, but faster for a large table. No checkpoint may be saved meanwhile."""
        newer = self._saving | self.changed
        for key, encoded in () if self._saved is None or not self._keys else self._saved.scan(self._name):
            if key not in newer:
                yield key, self._decode(cbor2.loads(encoded))
        yield from ((key, value) for key, value in newer.items() if value is not None)

    def begin_save(self) -> None:
        # Changes remain from a save that failed, if there was one.
        self._saving = self._saving | self.changed if self._saving else self.changed
        self.changed = {}

    def encoded_changes(self) -> Iterator[tuple[str, bytes, bytes | None]]:
        for key, value in self._saving.items():
            yield self._name, key, None if value is None else cbor2.dumps(self._encode(value))

    def end_save_in_steps(self, saved: SavedTables) -> Iterator[bool]:
        self._saved, self._keys = saved, saved.keys(self._name)
        while self._saving:
            key, value = self._saving.popitem()
            if value is None or not self._is_cached:
                self._cache.pop(key, None)
            else:
                self._cache[key] = value
            if len(self._saving) % RELEASED_PER_STEP == RELEASED_PER_STEP - 1:
                yield True
        self._saving = {}  # An emptied dictionary keeps its memory.


class Tables:
    """All tables of one device. `saved` is the checkpoint that they continue, if any."""

    def __init__(self, saved: SavedTables | None = None) -> None:
        self.saved = saved
        self._tables: dict[str, Table[Any]] = {}

    def open[Value](
        self,
        name: str,
        *,
        decode: Callable[[Any], Value] = _unchanged,
        encode: Callable[[Value], object] = _unchanged,
        cached: bool = False,
    ) -> Table[Value]:
        """Return the table with this name.

        Args:
            decode: Builds a value from its CBOR data, in which tuples have become lists.
            encode: Converts a value to data that CBOR can represent. It runs in another thread.
            cached: Keep saved values in memory once they were used. For small tables that are read often.
        """
        if name not in self._tables:
            self._tables[name] = Table(name, self.saved, encode, decode, cached)
        return self._tables[name]

    def begin_save(self) -> Iterator[tuple[str, bytes, bytes | None]]:
        """Freeze the changes, and return a lazy iterator of (table, key, encoded value or None for a deletion)."""
        tables = list(self._tables.values())
        for table in tables:
            table.begin_save()
        return (change for table in tables for change in table.encoded_changes())

    def end_save(self, saved: SavedTables) -> None:
        """Release the frozen changes, which `saved` now has."""
        for _ in self.end_save_in_steps(saved):
            pass

    def end_save_in_steps(self, saved: SavedTables) -> Iterator[bool]:
        """Like :meth:`end_save`, but yield True between short steps, where the tables may be used."""
        self.saved = saved
        for table in list(self._tables.values()):
            yield from table.end_save_in_steps(saved)
