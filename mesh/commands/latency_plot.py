"""Terminal plot of tap latency percentiles.

The x axis is logarithmic (90 %, 99 %, 99.9 %) to give the tail most of the space. ADR 47 explains why plotille.
"""

from __future__ import annotations

from typing import Final

from mesh.payments.entries.latency import LatencyStats
from mesh.payments.entries.latency_body import Measure
from mesh.shell.system.plot import Axis, Line, draw_plot

CURVES: Final = (("approved taps", "t", "cyan", Measure.TOTAL), ("software overhead", "o", "magenta", Measure.OWN))
_COLUMNS_MAX: Final = 90
_STEPS: Final = 120


def latency_plot(latency: LatencyStats, columns: int, *, colours: bool) -> str:
    """Draw the curves in braille dots, at most `columns` wide. Letters identify the curves without colour."""
    # Plot only the percentiles that the sample supports: 100 taps have no p99.9.
    nines = min(3, max(1, len(str(latency.taps)) - 1))
    highest_ms = latency.quantile_us(Measure.TOTAL, _quantile(nines)) / 1000
    x = Axis("taps", 0, nines, lambda value: f"{100 * _quantile(value):.4g} %")
    y = Axis("took", 0, max(1.0, 1.1 * highest_ms), "{:.0f} ms".format)
    # Choose a width that puts 90, 99 and 99.9 % on ticks.
    ticks = max(1, x.ticks_within(min(columns, _COLUMNS_MAX)) // nines) * nines
    steps = [nines * step / _STEPS for step in range(_STEPS + 1)]
    lines = [
        Line(name, letter, colour, [latency.quantile_us(measure, _quantile(step)) / 1000 for step in steps])
        for name, letter, colour, measure in CURVES
    ]
    return draw_plot(x, y, steps, lines, ticks=ticks, colours=colours)


def _quantile(nines: float) -> float:
    """Convert a number of nines to a quantile: 1 is 0.9, 2 is 0.99."""
    return 1.0 - float(10.0**-nines)
