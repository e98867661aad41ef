"""Terminal plot of tap latency percentiles.

The x axis is logarithmic (90 %, 99 %, 99.9 %) to give the tail most of the space. ADR 47 explains why plotille.
"""

from __future__ import annotations

from typing import Final

import plotille

from mesh.payments.entries.latency import LatencyStats
from mesh.payments.entries.latency_body import Measure

CURVES: Final = (("whole tap", "t", "cyan", Measure.TOTAL), ("software overhead", "o", "magenta", Measure.OWN))
_AXIS_COLUMNS: Final = 13
"""Width of plotille's y axis labels."""
_TICK_COLUMNS: Final = 10
_COLUMNS_MAX: Final = 90
_ROWS: Final = 12
_STEPS: Final = 120


def latency_plot(latency: LatencyStats, columns: int, *, colours: bool) -> str:
    """Draw the curves in braille dots, at most `columns` wide. Letters identify the curves without colour."""
    # Plot only the percentiles that the sample supports: 100 taps have no p99.9.
    nines = min(3, max(1, len(str(latency.taps)) - 1))
    highest_ms = latency.quantile_us(Measure.TOTAL, _quantile(nines)) / 1000
    figure = plotille.Figure()
    # plotille puts a tick every ten columns. Choose a width that puts 90, 99 and 99.9 % on ticks.
    available = min(columns, _COLUMNS_MAX) - _AXIS_COLUMNS - len("-> (taps)")
    figure.width = max(1, available // (_TICK_COLUMNS * nines)) * _TICK_COLUMNS * nines
    figure.height = _ROWS
    figure.with_colors, figure.color_mode = colours, "names"
    figure.origin = False
    figure.set_x_limits(0, nines)
    figure.set_y_limits(0, max(1.0, 1.1 * highest_ms))
    figure.x_ticks_fkt = lambda value, _next: f"{100 * _quantile(value):.4g} %"
    figure.y_ticks_fkt = lambda value, _next: f"{value:.0f} ms"
    figure.x_label, figure.y_label = "taps", "took"
    steps = [nines * step / _STEPS for step in range(_STEPS + 1)]
    for number, (name, letter, colour, measure) in enumerate(CURVES):
        points = [latency.quantile_us(measure, _quantile(step)) / 1000 for step in steps]
        figure.plot(steps, points, lc=colour, label=name)
        marked = slice(4 + 8 * number, None, 8 * len(CURVES))
        figure.scatter(steps[marked], points[marked], lc=colour, marker=letter)
    legend = [plotille.color(f"{letter} {name}", fg=colour, no_color=not colours) for name, letter, colour, _ in CURVES]
    return "\n".join([figure.show(), *(f"{' ' * _AXIS_COLUMNS}{line}" for line in legend)])


def _quantile(nines: float) -> float:
    """Convert a number of nines to a quantile: 1 is 0.9, 2 is 0.99."""
    return 1.0 - float(10.0**-nines)
