"""Curves in braille dots for the terminal, drawn by plotille (docs/adr/0047)."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

_AXIS_COLUMNS: Final = 13
"""Width of plotille's y-axis labels."""
_TICK_COLUMNS: Final = 10
_ROWS: Final = 12


class Axis(NamedTuple):
    label: str
    low: float
    high: float
    format_tick: Callable[[float], str]

    def ticks_within(self, columns: int) -> int:
        """Return how many intervals between ticks fit into a terminal, if this is the x axis."""
        return (columns - _AXIS_COLUMNS - len(f"-> ({self.label})")) // _TICK_COLUMNS


class Line(NamedTuple):
    name: str
    letter: str
    """Identifies the line without colour."""
    colour: str
    values: Sequence[float]


def draw_plot(x: Axis, y: Axis, steps: Sequence[float], lines: Sequence[Line], *, ticks: int, colours: bool) -> str:
    """Draw lines that have a value for each of `steps`, and their legend."""
    import plotille  # noqa: PLC0415 - only plots need it

    figure = plotille.Figure()
    figure.width, figure.height = ticks * _TICK_COLUMNS, _ROWS
    figure.with_colors, figure.color_mode = colours, "names"
    figure.origin = False
    figure.set_x_limits(x.low, x.high)
    figure.set_y_limits(y.low, y.high)
    figure.x_ticks_fkt = lambda value, _next: x.format_tick(value)
    figure.y_ticks_fkt = lambda value, _next: y.format_tick(value)
    figure.x_label, figure.y_label = x.label, y.label
    for number, line in enumerate(lines):
        figure.plot(steps, line.values, lc=line.colour, label=line.name)
        markers = slice(4 + 8 * number, None, 8 * len(lines))
        figure.scatter(steps[markers], line.values[markers], lc=line.colour, marker=line.letter)
    legend = [plotille.color(f"{line.letter} {line.name}", fg=line.colour, no_color=not colours) for line in lines]
    return "\n".join([figure.show(), *(" " * _AXIS_COLUMNS + text for text in legend)])
