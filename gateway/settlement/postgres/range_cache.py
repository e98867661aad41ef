"""Entries that were read ahead, for ranges of seqs. No I/O."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable
from operator import itemgetter
from typing import Any, Final

from gateway.settlement.accounting.rows import EntryRange

_SEQ: Final = itemgetter(1)


class RangeCache:
    """Holds the rows of the ranges that were loaded last."""

    def __init__(self, fetch: Callable[[list[EntryRange]], list[tuple[Any, ...]]]) -> None:
        """`fetch` returns the rows in disjoint ranges, in any order. A row begins with its log, seq and id."""
        self._fetch = fetch
        self._ranges: dict[int, list[EntryRange]] = {}
        self._rows: defaultdict[int, list[tuple[Any, ...]]] = defaultdict(list)

    def load(self, ranges: Iterable[EntryRange]) -> None:
        """Replace the contents, with at most one call of `fetch`."""
        self._ranges.clear()
        self._rows.clear()
        merged = _merge(ranges)
        for row in sorted(self._fetch(merged)) if merged else ():
            self._rows[row[0]].append(row)
        for covered in merged:
            self._ranges.setdefault(covered[0], []).append(covered)

    def invalidate(self, log: int) -> None:
        self._ranges.pop(log, None)
        self._rows.pop(log, None)

    def get(self, log: int, first_seq: int, last_seq: int) -> list[tuple[Any, ...]] | None:
        """Return the rows in a range, sorted by seq and id, or None unless all of it was loaded."""
        ranges = self._ranges.get(log, [])
        index = bisect_right(ranges, first_seq, key=_SEQ)
        if not index or ranges[index - 1][2] < last_seq:
            return None
        rows = self._rows[log]
        return rows[bisect_left(rows, first_seq, key=_SEQ) : bisect_right(rows, last_seq, key=_SEQ)]


def _merge(ranges: Iterable[EntryRange]) -> list[EntryRange]:
    """Sort ranges, and join those that overlap or touch."""
    merged: list[EntryRange] = []
    for log, first_seq, last_seq in sorted(ranges):
        if merged and merged[-1][0] == log and first_seq <= merged[-1][2] + 1:
            merged[-1] = log, merged[-1][1], max(last_seq, merged[-1][2])
        elif first_seq <= last_seq:
            merged.append((log, first_seq, last_seq))
    return merged
