"""Terminal and SVG plots of clone exposure against the offline ceiling (libraries: docs/adr/0047).

A flat section means that another limit bounds the loss, so a lower ceiling there would only hinder honest guests.
"""

from pathlib import Path
from typing import Final

from mesh.office.planning.exposure import CloneExposure
from mesh.office.planning.plot import COLUMNS_MAX, write_svg
from mesh.payments.formats.currency import Currency
from mesh.shell.system.plot import Axis, Line, draw_plot
from mesh.values import replace

_STEPS: Final = 240
_STYLES: Final = (("z", "cyan"), ("r", "magenta"))
"""Marker letter and terminal colour for each scenario."""
_STROKES: Final = ("#0277bd", "#ad1457")


def terminal_plot(exposure: CloneExposure, currency: Currency, columns: int, *, colours: bool) -> str:
    """Draw the curves with braille characters, at most `columns` wide."""
    ceilings, curves = _ceilings(exposure, currency), _curves(exposure, currency)
    x = Axis("ceiling", 0, ceilings[-1], "{:.0f}".format)
    y = Axis(currency.code, 0, 1.02 * max(1.0, *(max(curve.values) for curve in curves)), "{:.0f}".format)
    return draw_plot(x, y, ceilings, curves, ticks=max(2, x.ticks_within(min(columns, COLUMNS_MAX))), colours=colours)


def save_plot(exposure: CloneExposure, currency: Currency, path: Path) -> None:
    """Write a self-contained SVG, replacing any existing file."""
    import leather  # noqa: PLC0415 - only this plot needs it

    ceilings = _ceilings(exposure, currency)
    chart = leather.Chart("Maximum loss from cloned wristbands")
    chart.add_x_axis(name=f"offline ceiling, {currency.code}")
    chart.add_y_axis(name=currency.code)
    for curve, stroke in zip(_curves(exposure, currency), _STROKES, strict=True):
        points = list(zip(ceilings, curve.values, strict=True))
        chart.add_line(points, name=curve.name, stroke_color=stroke, width=3)
    write_svg(chart, path)


def _ceilings(exposure: CloneExposure, currency: Currency) -> list[float]:
    """Return x values in major units, up to 1.5 times the larger of the ceiling and the uncapped spending."""
    threat = exposure.threat
    maximum = 1.5 * max(1, threat.limits.ceiling_minor, threat.unlimited_minor) / 10**currency.exponent
    return [maximum * step / _STEPS for step in range(_STEPS + 1)]


def _curves(exposure: CloneExposure, currency: Currency) -> list[Line]:
    """Return each scenario's exposure in major units, with one value for each ceiling."""
    major = 10**currency.exponent
    threats = [
        replace(exposure.threat, limits=replace(exposure.threat.limits, ceiling_minor=round(ceiling * major)))
        for ceiling in _ceilings(exposure, currency)
    ]
    return [
        Line(scenario.name, *style, tuple(threat.exposure_minor(scenario.parts) / major for threat in threats))
        for scenario, style in zip(exposure.situations, _STYLES, strict=True)
    ]
