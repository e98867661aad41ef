"""Stored rows whose layout does not depend on the order or the number of a class's fields."""

from collections.abc import Iterable
from operator import attrgetter
from typing import Any, Final


class RowFormat[Record]:
    """Converts between instances of `cls` and rows that have the attributes `names`, in that order.

    It neither validates nor converts values, and decodes more slowly than a constructor call. Signed bytes and per-tap
    paths therefore have handwritten codecs.
    """

    def __init__(self, cls: type[Record], names: tuple[str, ...]) -> None:
        self.cls: Final = cls
        self.names: Final = names
        # `attrgetter` is faster than a loop, but returns a tuple only for two or more names.
        self._getter = attrgetter(*names) if len(names) > 1 else None

    def encode(self, record: Record) -> tuple[Any, ...]:
        if self._getter is None:
            return tuple(getattr(record, name) for name in self.names)
        return tuple(self._getter(record))

    def decode(self, row: Iterable[Any]) -> Record:
        """Build a record, or raise `ValueError` if the row has the wrong length."""
        return self.cls(**dict(zip(self.names, row, strict=True)))
