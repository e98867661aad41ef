"""Exposure by the offline ceiling, in the terminal or as an SVG, with the libraries of docs/adr/0047.

Where a curve is flat, something else bounds what a copy spends, and a lower ceiling costs honest guests for nothing.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from mesh.core.currency import Currency
from mesh.planning.exposure import CloneExposure
from mesh.planning.plot import AXIS_COLUMNS, COLUMNS_MAX, ROWS, TICK_COLUMNS, write_svg

_STEPS: Final = 240
_STYLES: Final = (("z", "cyan", "#0277bd"), ("r", "magenta", "#ad1457"))
"""A letter and two colours for each situation."""


@dataclass(frozen=True, slots=True)
class _ExposureCurve:
    name: str
    letter: str
    colour: str
    stroke: str
    amounts: tuple[float, ...]
    """In the currency's major unit, one for each ceiling."""


def terminal_plot(found: CloneExposure, currency: Currency, columns: int, *, colours: bool) -> str:
    """The curves in at most `columns` columns of braille dots, each with its letter."""
    import plotille  # noqa: PLC0415 - only this plot needs it

    ceilings, lines = _ceilings(found, currency), _curves(found, currency)
    most = max(1.0, *(max(line.amounts) for line in lines))
    room = min(columns, COLUMNS_MAX) - AXIS_COLUMNS - len("-> (ceiling)")
    figure = plotille.Figure()
    figure.width, figure.height = max(2, room // TICK_COLUMNS) * TICK_COLUMNS, ROWS
    figure.with_colors, figure.color_mode = colours, "names"
    figure.origin = False
    figure.set_x_limits(0, ceilings[-1])
    figure.set_y_limits(0, most * 1.02)
    figure.x_ticks_fkt = lambda value, _next: f"{value:.0f}"
    figure.y_ticks_fkt = lambda value, _next: f"{value:.0f}"
    figure.x_label, figure.y_label = "ceiling", currency.code
    for number, line in enumerate(lines):
        figure.plot(ceilings, line.amounts, lc=line.colour, label=line.name)
        at = slice(4 + 8 * number, None, 8 * len(lines))
        figure.scatter(ceilings[at], line.amounts[at], lc=line.colour, marker=line.letter)
    legend = [plotille.color(f"{line.letter} {line.name}", fg=line.colour, no_color=not colours) for line in lines]
    return "\n".join([figure.show(), *(f"{' ' * AXIS_COLUMNS}{text}" for text in legend)])


def save_plot(found: CloneExposure, currency: Currency, path: Path) -> None:
    """Write the curves as an SVG that loads nothing from anywhere; an earlier one is replaced."""
    import leather  # noqa: PLC0415 - only this plot needs it

    ceilings = _ceilings(found, currency)
    chart = leather.Chart("The most that copied wristbands can cost")
    chart.add_x_axis(name=f"offline ceiling, {currency.code}")
    chart.add_y_axis(name=currency.code)
    for line in _curves(found, currency):
        points = list(zip(ceilings, line.amounts, strict=True))
        chart.add_line(points, name=line.name, stroke_color=line.stroke, width=3)
    write_svg(chart, path)


def _ceilings(found: CloneExposure, currency: Currency) -> list[float]:
    """In the major unit: from nothing to half as much again as the ceiling, or as what a copy could spend without."""
    threat = found.threat
    most = 1.5 * max(1, threat.limits.ceiling_minor, threat.unlimited_minor) / 10**currency.exponent
    return [most * step / _STEPS for step in range(_STEPS + 1)]


def _curves(found: CloneExposure, currency: Currency) -> list[_ExposureCurve]:
    major = 10**currency.exponent
    threats = [
        replace(found.threat, limits=replace(found.threat.limits, ceiling_minor=round(ceiling * major)))
        for ceiling in _ceilings(found, currency)
    ]
    return [
        _ExposureCurve(one.name, *look, tuple(threat.exposure_minor(one.parts) / major for threat in threats))
        for one, look in zip(found.situations, _STYLES, strict=True)
    ]
