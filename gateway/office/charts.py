"""The geometry of the chart of sales over time. Templates draw it as SVG."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from gateway.office.sales_reader import Sales
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.terms import DeviceState

_MINUTE_MS: Final = 60_000
_HOUR_MS: Final = 60 * _MINUTE_MS
_GAP_COLUMNS_MAX: Final = 3
"""Longer breaks are shortened, so that the days between nights or a wrong clock do not squeeze the columns."""
_COLUMNS_MIN: Final = 10
_TIME_LABELS_MAX: Final = 12
_DAY_LABELS_MAX: Final = 6
_GRID_LINES_MAX: Final = 4
_PHONE_CHARACTER_PERCENT: Final = 2.75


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
    is_incomplete: bool
    """True if more of its sales may arrive."""


@dataclass(frozen=True, slots=True)
class ColumnChart:
    unit: str
    """The length of a column: "hour" or "minute"."""
    columns: Sequence[Column]
    column_width: float
    grid: Sequence[tuple[float, int]]
    """The position and amount of each horizontal line."""

    def grid_labels(self, currency: Currency) -> list[tuple[float, str]]:
        """Return each line's position and amount, without decimals unless some line needs them."""
        unit = 10**currency.exponent
        if any(amount_minor % unit for _, amount_minor in self.grid):
            return [(y, currency.format_plain(amount_minor)) for y, amount_minor in self.grid]
        return [(y, f"{minor // unit:,}".replace(",", "\N{NARROW NO-BREAK SPACE}")) for y, minor in self.grid]

    def labelled_on_phones(self, label: str) -> list[Column]:
        """Return the columns whose `label`, which names a field, has room in a narrow plot."""
        kept = []
        free_x = 0.0
        for column in self.columns:
            if (text := getattr(column, label)) and column.x >= free_x:
                kept.append(column)
                free_x = column.x + (len(text) + 1) * _PHONE_CHARACTER_PERCENT
        return kept


def chart_sales(sales: Sales, night: str, report: NightReport) -> ColumnChart | None:
    """Chart a night, or the event for "". Managers' adjustments have no time, so the columns lack them."""
    period, takings = sales.select(night)
    complete_until_ms = _complete_until_ms(report) if period.scope.night in {None, report.night} else math.inf
    if not any(hour.sales or hour.turnover_minor for hour in takings.hours.values()):
        return None
    if minutes := sales.index.by_minute(period.scope.night):
        return chart_by_minute(minutes, complete_until_ms)
    return chart_by_hour([(start_ms, hour.turnover_minor) for start_ms, hour in takings.by_hour()], complete_until_ms)


def _complete_until_ms(report: NightReport) -> float:
    """Return the time before which all of the current night's sales have arrived."""
    times_ms = [math.inf if report.is_complete else report.unix_ms]
    for device in report.devices:
        if device.has_unknown_payments:
            # Entries that are known to be missing may be of any age.
            has_gaps = bool(device.missing_entries) or device.state is DeviceState.CLOSED
            times_ms.append(0 if has_gaps else device.presence.heard_ms or 0)
    return min(times_ms)


def chart_by_hour(amounts: Sequence[tuple[int, int]], complete_until_ms: float = math.inf) -> ColumnChart:
    """Lay out (start of the hour in Unix milliseconds, amount) pairs, which must be in order and not empty."""
    return _chart(amounts, "hour", _HOUR_MS, complete_until_ms)


def chart_by_minute(amounts: Sequence[tuple[int, int]], complete_until_ms: float = math.inf) -> ColumnChart:
    return _chart(amounts, "minute", _MINUTE_MS, complete_until_ms)


def _chart(amounts: Sequence[tuple[int, int]], unit: str, column_ms: int, complete_until_ms: float) -> ColumnChart:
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
        labels = "" if slot % math.ceil(count / _TIME_LABELS_MAX) else time, day if has_day_label else ""
        place = round(100 * slot / count, 2), top, round(bottom - top, 2)
        columns.append(Column(*place, title, amount_minor, *labels, start_ms + column_ms > complete_until_ms))
    return ColumnChart(unit, columns, round(100 / count, 2), [(y_of(tick), tick) for tick in ticks])


def _ticks(amounts: Sequence[int]) -> range:
    """Return round amounts that span zero and all of `amounts`."""
    low, high = min(0, *amounts), max(1, *amounts)
    steps = (digit * 10**power for power in range(len(str(high - low)) + 1) for digit in (1, 2, 5))
    step = next(step for step in steps if step * _GRID_LINES_MAX >= high - low)
    return range(low // step * step, high + step, step)
