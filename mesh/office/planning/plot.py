"""Cumulative distributions of clone detection time and settlement delay, on a logarithmic time axis.

plotille draws the terminal plot and leather the SVG (docs/adr/0047).
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf, log10
from pathlib import Path
from typing import Any, Final

from mesh.errors import LocalError
from mesh.office.planning.analysis import PlanAnalysis
from mesh.office.planning.plan import format_length
from mesh.shell.system.plot import Axis, Line, draw_plot

SUFFIX: Final = ".svg"
_SHORTEST_S: Final = 0.1
"""Start of the time axis. Shorter delays are included in the first point."""
COLUMNS_MAX: Final = 120
_STEPS: Final = 240
_TICKS_S: Final = (0.1, 1, 10, 60, 300, 900, 1800, 3600, 7200, 14400, 28800, 86400, 345600)


@dataclass(frozen=True, slots=True)
class Curve:
    """The distribution of the sorted `delays_s`. `letter` and `colour` style it in the terminal, `stroke` in SVG."""

    name: str
    letter: str
    colour: str
    stroke: str
    delays_s: Sequence[float]

    def percent(self, seconds: float) -> float:
        return 100.0 * bisect_right(self.delays_s, seconds) / len(self.delays_s)


def curves(analysis: PlanAnalysis) -> tuple[Curve, ...]:
    """Return the three curves. A curve stays below 100 % if some delays are infinite."""
    samples = analysis.samples
    return (
        Curve("clone declined at both bars", "b", "cyan", "#0277bd", sorted(sample.both_bars_s for sample in samples)),
        Curve(
            "clone declined at every reader",
            "e",
            "magenta",
            "#ad1457",
            sorted(sample.every_reader_s for sample in samples),
        ),
        Curve("sale synced to a gateway", "g", "yellow", "#ef6c00", sorted(sample.settled_s for sample in samples)),
    )


def terminal_plot(analysis: PlanAnalysis, columns: int, *, colours: bool) -> str:
    """Draw the curves with braille characters, at most `columns` wide."""
    drawn = curves(analysis)
    x = Axis("time", *_range(drawn), lambda value: _format_tick(10**value))
    y = Axis("share", 0, 100, "{:.0f} %".format)
    steps = [x.low + (x.high - x.low) * step / _STEPS for step in range(_STEPS + 1)]
    lines = [
        Line(curve.name, curve.letter, curve.colour, [_clamp_to_canvas(curve.percent(10**step)) for step in steps])
        for curve in drawn
    ]
    return draw_plot(x, y, steps, lines, ticks=max(2, x.ticks_within(min(columns, COLUMNS_MAX))), colours=colours)


def require_plot_file(path: Path) -> None:
    """Validate the `--plot` path before the simulation starts, or raise `LocalError`."""
    if path.suffix != SUFFIX:
        raise LocalError(f"{path} should end in {SUFFIX}: plots are SVG files. Nothing was done")
    if not path.resolve().parent.is_dir():
        raise LocalError(f"{path} cannot be written: there is no directory {path.resolve().parent}. Nothing was done")


def write_svg(chart: Any, path: Path) -> None:
    """Write a leather chart, or raise `LocalError`."""
    svg: str = chart.to_svg(width=960, height=540)
    try:
        # leather hard-codes a font that only macOS has.
        path.write_text(svg.replace('font-family="Monaco"', 'font-family="sans-serif"'), encoding="utf-8")
    except OSError as error:
        raise LocalError(f"{path} cannot be written: {error.strerror}") from error


def save_plot(analysis: PlanAnalysis, path: Path) -> None:
    """Write a self-contained SVG, replacing any existing file."""
    import leather  # noqa: PLC0415 - only this plot needs it

    drawn = curves(analysis)
    low, high = _range(drawn)
    # leather highlights the tick at zero, so shift the logarithms to put zero at the left edge.
    ticks = [log10(tick) - low for tick in _TICKS_S if log10(tick) <= high]
    chart = leather.Chart("Time until a clone is declined, and until a sale reaches a gateway")
    chart.add_x_scale(0.0, high - low)
    chart.add_y_scale(0, 100)
    chart.add_x_axis(
        ticks, lambda _value, at, _count: format_length(_TICKS_S[at]), "time since the first use or the sale"
    )
    chart.add_y_axis(list(range(0, 101, 10)), lambda value, _at, _count: f"{value} %", "share of clones or sales")
    for curve in drawn:
        corners = [(max(0.0, min(at - low, high - low)), percent) for at, percent in _step_points(curve, low, high)]
        chart.add_line(corners, name=curve.name, stroke_color=curve.stroke, width=3)
    write_svg(chart, path)


def _step_points(curve: Curve, low: float, high: float) -> list[tuple[float, float]]:
    """Sample the curve, keeping only its ends and the points where it changes."""
    steps = [low + (high - low) * step / _STEPS for step in range(_STEPS + 1)]
    points = [(step, curve.percent(10**step)) for step in steps]
    corners = [corner for before, here in pairwise(points) if before[1] != here[1] for corner in (before, here)]
    return sorted({points[0], *corners, points[-1]})


def _clamp_to_canvas(percent: float) -> float:
    """Keep a value just below the top edge, where plotille would drop it."""
    return min(percent, 98.9)


def _range(drawn: Sequence[Curve]) -> tuple[float, float]:
    """Logarithms of the shortest and the longest time shown."""
    longest = max((delay for curve in drawn for delay in curve.delays_s if delay < inf), default=0.0)
    return log10(_SHORTEST_S), log10(next(tick for tick in _TICKS_S if tick > max(longest, 1.0)))


def _format_tick(seconds: float) -> str:
    """Format a duration with about two significant digits."""
    unit_s, unit = (3600, "h") if seconds >= 3600 else (60, "m") if seconds >= 60 else (1, "s")
    value = seconds / unit_s
    return f"{value:.{1 if log10(value) < 1 else 0}f}{unit}"
