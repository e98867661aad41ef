"""How a workbook shows a number: by its format code in .xlsx (ECMA-376, 18.8.31), and by its saved text in .ods.

The result has the number in plain notation, between the text that the format adds, as in `CHF 6.5`. The parsers then
accept or refuse it as they would in a CSV file.
"""

import operator
import re
import unicodedata
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Decimal
from functools import lru_cache
from locale import windows_locale
from math import isclose
from typing import Final, NamedTuple

from mesh.office.spreadsheets.grid import CellProblem
from mesh.payments.formats.currency import CURRENCY_SYMBOLS, is_currency_code
from mesh.values import replace

_TOKEN: Final = re.compile(r'"[^"]*"|[\\_*].|\[[^\]\[]*\]|(?i:general|e[+-])|(?!DDD|MMM|YYY)[A-Z]{3}|.')
"""A quoted text, an escape, a bracket, a keyword, a currency code without quotation marks, or a single character."""
_PLACEHOLDER: Final = re.compile(r"[0#?@]|(?i:general)")
_CONDITION: Final = re.compile(r"\[(<=|>=|<>|<|>|=) *(-?[0-9]+(?:\.[0-9]+)?)\]")
_COMPARISONS: Final = {
    "<=": operator.le,
    ">=": operator.ge,
    "<>": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
    "=": operator.eq,
}
_DATE_TOKEN: Final = re.compile(r"(?i)[dmyhs]|\[[hms]+\]")
SPREADSHEET_DIGITS: Final = 15
"""Spreadsheets replace any further digits of a number with zeros."""
_FORMAT_CHARS_MAX: Final = 255
"""Excel's limit."""
_SIGNS: Final = re.compile("[-()\u2013\u2014\u2212]")


class Shown(NamedTuple):
    """A cell's text, and any reason to refuse it. `note` has `{}` in place of the sheet's name."""

    text: str
    problem: CellProblem | None = None
    note: str = ""


@dataclass(frozen=True, slots=True)
class _Style:
    """What a format does to a number."""

    before: str = ""
    after: str = ""
    decimals: int | None = None
    """None if all of them are shown."""
    width: int = 0
    """The number of digits to which zeros pad it."""
    is_percentage: bool = False
    has_digits: bool = True
    hides_zero: bool = False
    is_distorted: bool = False
    """Whether the number is scaled, or has text between its digits."""


def format_number(value: float) -> str:
    """Format a cell's number without exponent and without the noise of binary arithmetic.

    >>> format_number(0.1 + 0.2), format_number(240.0), format_number(123456789012345.0)
    ('0.3', '240', '123456789012345')
    """
    return format(Decimal(f"{value:.{SPREADSHEET_DIGITS if value % 1 == 0 else 13}g}"), "f")


def show_by_code(value: float, code: str) -> Shown | None:
    """Apply a format code. Return None for a date or a time.

    >>> show_by_code(6.5, "[$CHF-807] #,##0.00").text
    'CHF 6.5'
    """
    sections = _sections(code[:_FORMAT_CHARS_MAX])[:3]
    conditions = [next(filter(None, map(_CONDITION.fullmatch, section)), None) for section in sections]
    if any(conditions):
        applies = [found is None or _COMPARISONS[found[1]](value, float(found[2])) for found in conditions]
        index = applies.index(True) if any(applies) else 0
    else:
        index = 1 if value < 0 else 2 if value == 0 else 0
    style = _parse_section(sections[index] if index < len(sections) and "@" not in sections[index] else sections[0])
    if style is not None and value == 0 and style.hides_zero:
        style = replace(style, has_digits=False)
    return None if style is None else _show(value, style)


def text_affixes(code: str) -> tuple[str, str]:
    """Return what a format code adds before and after the value of a text cell."""
    section = _sections(code[:_FORMAT_CHARS_MAX])[-1]
    style = _parse_section(section) if "@" in section else None
    return ("", "") if style is None else (_meaningful(style.before), _meaningful(style.after))


def show_by_text(value: float, text: str | None, *, is_percentage: bool, currency: str) -> Shown:
    """Interpret a number's displayed `text`, which scripts omit. `currency` is the code that the cell declares."""
    style = _Style(is_percentage=is_percentage)
    if text is not None and not re.fullmatch("#+", text):  # A column that is too narrow shows ###.
        style = _parse_text(value, text, style)
    if is_currency_code(currency) and style.has_digits:
        unit = _SIGNS.sub("", style.before + style.after).strip()
        if not _meaningful(unit) or unit.lower() in CURRENCY_SYMBOLS.get(currency, ()):
            style = replace(style, before=f"{currency} ", after="")
    return _show(value, style)


def _show(value: float, style: _Style) -> Shown:
    before, after = (_SIGNS.sub("", text) if value <= 0 else text for text in (style.before, style.after))
    before, after = _meaningful(before), _meaningful(after)
    exact = format_number(abs(value) * (100 if style.is_percentage else 1))
    sign = "-" if value < 0 else ""
    looks_negative = value > 0 and style.has_digits and not before and re.search("[-\u2013\u2212]", style.before)
    if style.is_distorted or looks_negative:
        return Shown(
            sign + exact, CellProblem(f"{sign}{exact} is shown as another number", "give it a plain number format")
        )
    if not style.has_digits and not _SIGNS.search(style.before) and (before or not value):
        return Shown(before.strip())  # Text in place of the number, or a hidden zero.
    problem, note = None, ""
    hides_decimals = style.decimals is not None and len(exact.partition(".")[2]) > style.decimals
    if style.is_percentage:
        note = "Percentages in sheet {} are read with all their decimals, although it shows them rounded."
        return Shown(f"{sign}{exact}%", note=note if hides_decimals else "")
    if hides_decimals and style.decimals == 2:
        exact = str(Decimal(exact).quantize(Decimal("0.01"), ROUND_HALF_UP))
        note = "Numbers in sheet {} are rounded to the two decimals that the sheet shows."
    elif hides_decimals and style.decimals in {0, 1}:
        problem = CellProblem(f"{sign}{exact} is shown rounded", "show its decimals, or enter the rounded number")
    return Shown(" ".join(f"{sign}{before}{exact.zfill(style.width)}{after}".split()), problem, note)


def _meaningful(text: str) -> str:
    """Drop text that is only padding or punctuation."""
    return text if any(char.isalnum() or char == "%" or unicodedata.category(char) == "Sc" for char in text) else ""


# --- Format codes -----------------------------------------------------------------------------------------------


@lru_cache(maxsize=256)
def _sections(code: str) -> list[tuple[str, ...]]:
    """Split a code into the tokens of its sections: positive, negative, zero and text."""
    sections: list[list[str]] = [[]]
    for token in _TOKEN.findall(code or "General"):
        if token == ";":
            sections.append([])
        else:
            sections[-1].append(token)
    return [tuple(section) for section in sections]


@lru_cache(maxsize=256)
def _parse_section(tokens: tuple[str, ...]) -> _Style | None:
    places = [index for index, token in enumerate(tokens) if _PLACEHOLDER.fullmatch(token)]
    if any(map(_DATE_TOKEN.fullmatch, tokens)):
        return None
    if not places:
        return _Style("".join(map(_literal, tokens)), has_digits=False)
    start, end = places[0] - (tokens[places[0] - 1 : places[0]] == (".",)), places[-1] + 1
    number = "".join(token for token in tokens[start:end] if len(token) == 1)
    is_exact = re.search("[0#?]", number) is None or any(token.lower() in {"/", "e+", "e-"} for token in tokens)
    inner = "".join(_literal(token) for token in tokens[start:end] if token[0] in '"\\[')
    return _Style(
        before="".join(map(_literal, tokens[:start])),
        after="".join(map(_literal, tokens[end:])),
        decimals=None if is_exact else len(re.findall("[0#?]", number.partition(".")[2])),
        width=number.count("0") if re.fullmatch("[0 -]+", number) else 0,
        is_percentage="%" in tokens,
        hides_zero="#" in number and "0" not in number,
        is_distorted=tokens[end : end + 1] == (",",) or re.search(r"[^\s'\u2019-]", inner) is not None,
    )


def _literal(token: str) -> str:
    """Return the text that a token shows."""
    if token.startswith("[$"):
        symbol, _, locale = token[2:-1].partition("-")
        return _currency_of(symbol, locale) or symbol
    if token.startswith(('"', "\\")):
        return token[1:].removesuffix('"')
    return "" if token.startswith(("[", "_", "*")) else token


def _currency_of(symbol: str, locale: str) -> str | None:
    """Return the code of a symbol that countries share, such as `$` or `kr`. `locale` is like `409` or `en-US`."""
    if re.fullmatch("[0-9A-Fa-f]+", locale):
        locale = windows_locale.get(int(locale, 16) & 0xFFFF, "")
    codes = [code for code, symbols in CURRENCY_SYMBOLS.items() if symbol.lower() in symbols]
    return next((f" {code} " for code in codes if len(codes) > 1 and code[:2] == locale[-2:]), None)


# --- Displayed text ---------------------------------------------------------------------------------------------


def _parse_text(value: float, text: str, style: _Style) -> _Style:
    """Find the style that turns `value` into `text`, in any country's notation."""
    match = re.fullmatch(r"(\D*)(\d(?:.*\d)?)(\D*)", text, re.DOTALL)
    if match is None:
        return replace(style, before=text, has_digits=False)
    before, number, after = match.groups()
    if re.fullmatch(r"[\d.,]+[Ee][+-]?\d+|[\d ]+/\d+", number):
        return replace(style, before=before, after=after)
    digits, fraction = re.sub(r"\D", "", number), re.search(r"[.,](\d+)$", number)
    readings = [(before, len(fraction[1]))] if fraction else []
    if not fraction or len(fraction[1]) == 3:
        readings.append((before, 0))
    if before.endswith((".", ",")):
        readings.append((before[:-1], len(digits)))
    scales = (100,) if style.is_percentage else (1, 100) if "%" in text else (1,)
    for scale in () if _meaningful(re.sub(r"\d", "", number)) else scales:
        for prefix, decimals in readings:
            if isclose(int(digits), abs(value) * scale * 10**decimals, abs_tol=0.51):
                width = len(digits) if digits.startswith("0") and not decimals else 0
                return _Style(prefix, after, decimals, width, is_percentage=scale == 100)
    return replace(style, is_distorted=True)
