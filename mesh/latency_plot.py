"""The tail of the taps as a curve for the terminal: how long the slowest tenth, hundredth and thousandth took.

Across, each step is ten times fewer taps, so that the tail has most of the room (docs/adr/0047 says why plotille).
"""

from __future__ import annotations

from typing import Final

import plotille

from mesh.entries.latency import LatencyStats
from mesh.entries.latency_body import Measure

CURVES: Final = (("whole tap", "t", "cyan", Measure.TOTAL), ("our share", "o", "magenta", Measure.OWN))
_AXIS_COLUMNS: Final = 13
"""What plotille puts to the left of its canvas."""
_TICK_COLUMNS: Final = 10
_COLUMNS_MAX: Final = 90
_ROWS: Final = 12
_STEPS: Final = 120


def latency_plot(latency: LatencyStats, columns: int, *, colours: bool) -> str:
    """The curves in at most `columns` columns of braille dots, each with its letter."""
    # Beyond the last whole tap there is nothing to see: a hundred taps have no thousandth.
    nines = min(3, max(1, len(str(latency.taps)) - 1))
    highest_ms = latency.quantile_us(Measure.TOTAL, _quantile(nines)) / 1000
    figure = plotille.Figure()
    # Whole steps of ten columns, where the marks are: so that 90, 99 and 99.9 % have one.
    room = min(columns, _COLUMNS_MAX) - _AXIS_COLUMNS - len("-> (taps)")
    figure.width = max(1, room // (_TICK_COLUMNS * nines)) * _TICK_COLUMNS * nines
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
        apart = slice(4 + 8 * number, None, 8 * len(CURVES))
        figure.scatter(steps[apart], points[apart], lc=colour, marker=letter)
    legend = [plotille.color(f"{letter} {name}", fg=colour, no_color=not colours) for name, letter, colour, _ in CURVES]
    return "\n".join([figure.show(), *(f"{' ' * _AXIS_COLUMNS}{line}" for line in legend)])


def _quantile(nines: float) -> float:
    """0 is none of the taps, 1 is 90 %, 2 is 99 %."""
    return 1.0 - float(10.0**-nines)
