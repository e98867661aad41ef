"""The geometry of the chart of sales over time. Templates draw it as SVG."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from mesh.payments.formatting.labels import format_local_minute

_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 60 * _MINUTE_MS
_GAP_COLUMNS_MAX: Final = 3
"""Longer breaks are shortened, so that the days between nights or a wrong clock do not squeeze the columns."""
_COLUMNS_MIN: Final = 12
_HOUR_LABELS_MAX: Final = 36
_MINUTE_LABELS_MAX: Final = 15
_DAY_LABELS_MAX: Final = 12
_GRID_LINES_MAX: Final = 5
_PHONE_CHARACTER_PERCENT: Final = 4


@dataclass(frozen=True, slots=True)
class Column:
    """Positions and lengths are percentages of the plot, from its top left corner."""

    x: float
    y: float
    height: float
    title: str
    amount_minor: int
    time_label: str
    day_label: str


@dataclass(frozen=True, slots=True)
class ColumnChart:
    columns: Sequence[Column]
    column_width: float
    grid: Sequence[tuple[float, int]]
    """The position and amount of each horizontal line."""

    def labelled_on_phones(self, label: str) -> list[Column]:
        """Return the columns whose `label`, which names a field, has room in a narrow plot."""
        kept = []
        free_x = 0.0
        for column in self.columns:
            if (text := getattr(column, label)) and column.x >= free_x:
                kept.append(column)
                free_x = column.x + (len(text) + 1) * _PHONE_CHARACTER_PERCENT
        return kept


def chart_by_hour(amounts: Sequence[tuple[int, int]]) -> ColumnChart:
    """Lay out (start of the hour in Unix milliseconds, amount) pairs, which must be in order and not empty."""
    return _chart(amounts, _HOUR_MS, _HOUR_LABELS_MAX)


def chart_by_minute(amounts: Sequence[tuple[int, int]]) -> ColumnChart:
    return _chart(amounts, _MINUTE_MS, _MINUTE_LABELS_MAX)


def _chart(amounts: Sequence[tuple[int, int]], column_ms: int, labels_max: int) -> ColumnChart:
    slots = [0]
    for (earlier_ms, _), (start_ms, _) in pairwise(amounts):
        slots.append(slots[-1] + max(1, min(_GAP_COLUMNS_MAX + 1, (start_ms - earlier_ms) // column_ms)))
    count, ticks = max(_COLUMNS_MIN, slots[-1] + 1), _ticks([amount for _, amount in amounts])

    def y_of(amount_minor: int) -> float:
        return round(100 * (ticks[-1] - amount_minor) / (ticks[-1] - ticks[0]), 2)

    columns, labelled_day, next_day_slot = [], "", 0.0
    for slot, (start_ms, amount_minor) in zip(slots, amounts, strict=True):
        title = format_local_minute(start_ms)
        day, _, time = title.partition(" ")
        if has_day_label := day != labelled_day and slot >= next_day_slot:
            labelled_day, next_day_slot = day, slot + count / _DAY_LABELS_MAX
        top, bottom = sorted((y_of(0), y_of(amount_minor)))
        time = time[:2] if column_ms == _HOUR_MS else time
        labels = "" if slot % math.ceil(count / labels_max) else time, day if has_day_label else ""
        columns.append(Column(round(100 * slot / count, 2), top, round(bottom - top, 2), title, amount_minor, *labels))
    return ColumnChart(columns, round(100 / count, 2), [(y_of(tick), tick) for tick in ticks])


def _ticks(amounts: Sequence[int]) -> range:
    """Return round amounts that span zero and all of `amounts`."""
    low, high = min(0, *amounts), max(1, *amounts)
    steps = (digit * 10**power for power in range(len(str(high - low)) + 1) for digit in (1, 2, 5))
    step = next(step for step in steps if step * _GRID_LINES_MAX >= high - low)
    return range(low // step * step, high + step, step)
