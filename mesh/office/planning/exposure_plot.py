"""Terminal and SVG plots of clone exposure against the offline ceiling (libraries: docs/adr/0047).

A flat section means that another limit bounds the loss, so a lower ceiling there would only hinder honest guests.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from mesh.office.planning.exposure import CloneExposure
from mesh.office.planning.plot import AXIS_COLUMNS, COLUMNS_MAX, ROWS, TICK_COLUMNS, write_svg
from mesh.payments.formats.currency import Currency

_STEPS: Final = 240
_STYLES: Final = (("z", "cyan", "#0277bd"), ("r", "magenta", "#ad1457"))
"""Marker letter, terminal colour and SVG colour for each scenario."""


@dataclass(frozen=True, slots=True)
class _ExposureCurve:
    name: str
    letter: str
    colour: str
    stroke: str
    amounts: tuple[float, ...]
    """In the currency's major unit, one for each ceiling."""


def terminal_plot(exposure: CloneExposure, currency: Currency, columns: int, *, colours: bool) -> str:
    """Draw the curves with braille characters, at most `columns` wide."""
    import plotille  # noqa: PLC0415 - only this plot needs it

    ceilings, curves = _ceilings(exposure, currency), _curves(exposure, currency)
    maximum = max(1.0, *(max(curve.amounts) for curve in curves))
    room = min(columns, COLUMNS_MAX) - AXIS_COLUMNS - len("-> (ceiling)")
    figure = plotille.Figure()
    figure.width, figure.height = max(2, room // TICK_COLUMNS) * TICK_COLUMNS, ROWS
    figure.with_colors, figure.color_mode = colours, "names"
    figure.origin = False
    figure.set_x_limits(0, ceilings[-1])
    figure.set_y_limits(0, maximum * 1.02)
    figure.x_ticks_fkt = lambda value, _next: f"{value:.0f}"
    figure.y_ticks_fkt = lambda value, _next: f"{value:.0f}"
    figure.x_label, figure.y_label = "ceiling", currency.code
    for number, curve in enumerate(curves):
        figure.plot(ceilings, curve.amounts, lc=curve.colour, label=curve.name)
        markers = slice(4 + 8 * number, None, 8 * len(curves))
        figure.scatter(ceilings[markers], curve.amounts[markers], lc=curve.colour, marker=curve.letter)
    legend = [plotille.color(f"{curve.letter} {curve.name}", fg=curve.colour, no_color=not colours) for curve in curves]
    return "\n".join([figure.show(), *(f"{' ' * AXIS_COLUMNS}{text}" for text in legend)])


def save_plot(exposure: CloneExposure, currency: Currency, path: Path) -> None:
    """Write a self-contained SVG, replacing any existing file."""
    import leather  # noqa: PLC0415 - only this plot needs it

    ceilings = _ceilings(exposure, currency)
    chart = leather.Chart("Maximum loss from cloned wristbands")
    chart.add_x_axis(name=f"offline ceiling, {currency.code}")
    chart.add_y_axis(name=currency.code)
    for curve in _curves(exposure, currency):
        points = list(zip(ceilings, curve.amounts, strict=True))
        chart.add_line(points, name=curve.name, stroke_color=curve.stroke, width=3)
    write_svg(chart, path)


def _ceilings(exposure: CloneExposure, currency: Currency) -> list[float]:
    """Return x values in major units, up to 1.5 times the larger of the ceiling and the uncapped spending."""
    threat = exposure.threat
    maximum = 1.5 * max(1, threat.limits.ceiling_minor, threat.unlimited_minor) / 10**currency.exponent
    return [maximum * step / _STEPS for step in range(_STEPS + 1)]


def _curves(exposure: CloneExposure, currency: Currency) -> list[_ExposureCurve]:
    major = 10**currency.exponent
    threats = [
        replace(exposure.threat, limits=replace(exposure.threat.limits, ceiling_minor=round(ceiling * major)))
        for ceiling in _ceilings(exposure, currency)
    ]
    return [
        _ExposureCurve(
            scenario.name, *style, tuple(threat.exposure_minor(scenario.parts) / major for threat in threats)
        )
        for scenario, style in zip(exposure.situations, _STYLES, strict=True)
    ]
