"""Amounts, times and names as the dashboard shows them."""

import re
from collections.abc import Sequence
from functools import partial
from typing import Final

from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.partial_amounts import PartialAmounts
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.wording import Wording

_NAMES_MAX: Final = 5
_THOUSANDS: Final = re.compile(r"(?<=\d)(?=(?:\d{3})+$)")


def amount(report: NightReport, amount_minor: int) -> str:
    """Format an amount without its currency, with a narrow space between thousands."""
    digits = wording_of(report).money(amount_minor).rpartition(" ")[2]
    whole, point, decimals = digits.replace("-", "−").partition(".")
    return _THOUSANDS.sub("\N{NARROW NO-BREAK SPACE}", whole) + point + decimals


def partial_amounts(report: NightReport) -> PartialAmounts:
    return PartialAmounts(report, partial(amount, report), "Unknown")


def clock(report: NightReport, time_ms: int) -> str:
    return wording_of(report).clock(time_ms)


def wording_of(report: NightReport) -> Wording:
    return Wording(Currency(report.currency, report.exponent), report.unix_ms)


def name_list(names: Sequence[str]) -> str:
    return ", ".join(names[:_NAMES_MAX]) + (", …" if len(names) > _NAMES_MAX else "")


def natural_order(name: str) -> list[tuple[int, str]]:
    """A sort key that puts "Bar 2" before "Bar 10"."""
    return [(len(part) if part.isdecimal() else 0, part) for part in re.split(r"(\d+)", name.casefold())]
