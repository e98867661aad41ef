"""The VAT rates of a price list: stated as numbers, or by a yes or no under a heading that names the rate."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Final

from mesh.spreadsheets.columns import words_of
from mesh.spreadsheets.grid import Note, cell_at, quoted
from mesh.spreadsheets.sheet import Sheet
from mesh.spreadsheets.values import is_blank, parse_flag

RATE_COLUMNS: Final = ("vat", "vat away")
REAL_RATE_MAX: Final = 2800
"""The highest general VAT rate of any country, in hundredths of a percent."""

_NUMBER: Final = r"(?<![0-9.,-])([0-9]{1,2}(?:[.,][0-9]{1,6})?)"
_RATE: Final = re.compile(rf"{_NUMBER}\s*%?|[^0-9]{{0,40}}{_NUMBER}\s*%[^0-9]{{0,40}}")
"""A bare rate, or a tax's name that contains one, such as `20% S`."""
_TAX_WORDS: Final = frozenset({"tax", "vat", "gst", "mwst", "ust", "steuer", "tva", "taxe", "iva", "btw"})


def parse_rate(text: str, problems: list[str], *, is_fraction: bool = False) -> int | None:
    """Parse a rate into hundredths of a percent. Return None for an empty cell, or after adding to `problems`."""
    if is_blank(text):
        return None
    number = _number(text)
    if number is not None:
        rate = number * (10_000 if is_fraction else 100)
        if rate % 1 == 0 and not 0 < rate < 100:
            return int(rate)
    problems.append(f"VAT must be a percentage like 20 or 5.5, not {quoted(text)}")
    return None


def without_tax_names(sheet: Sheet) -> Sheet:
    """Drop columns such as `Tax` if they hold no rates, but names or flags."""
    stated = {column: _cells(sheet, sheet.columns[column]) for column in RATE_COLUMNS if sheet.is_synonym(column)}
    return sheet.without(
        *(
            column
            for column, texts in stated.items()
            if texts and (texts in ({"1"}, {"0", "1"}) or not any(re.search("[0-9#=]", t) for t in texts))
        )
    )


def fraction_columns(sheet: Sheet, note: Note) -> set[str]:
    """Return the columns of another system's export that state 20 % as 0.2. Our own column is always in percent."""
    found = set()
    for column in filter(sheet.is_synonym, RATE_COLUMNS):
        texts = _cells(sheet, sheet.columns[column])
        numbers = [None if "%" in text else _number(text) for text in texts]
        if any(numbers) and all(number is not None and number * 10_000 <= REAL_RATE_MAX for number in numbers):
            note(f"Column {quoted(sheet.headings[sheet.columns[column]])} holds fractions: 0.2 is read as 20 % VAT.")
            found.add(column)
    return found


def flag_columns(sheet: Sheet, note: Note) -> dict[int, str]:
    """Map the index of each column like `Tax - VAT (20%)` to its rate, unless the list has a column of rates."""
    found = {}
    for index, heading in enumerate(() if "vat" in sheet.columns else sheet.headings):
        match = _RATE.fullmatch(heading)
        if match is None or not match[2] or _TAX_WORDS.isdisjoint(words_of(heading).split()):
            continue
        if all(parse_flag(text) is not None for text in _cells(sheet, index)):
            note(f"Column {quoted(heading)} gives {match[2]} % VAT to the rows that say yes; it gives the others none.")
            found[index] = f"{match[2]}%"
    return found


def flagged_rate(cells: Sequence[str], flags: Mapping[int, str]) -> str:
    """Return the text of the rate that a row says yes to: a dash for none, and empty if the row does not say."""
    answers = {index: parse_flag(cell_at(cells, index)) for index in flags}
    rates = dict.fromkeys(flags[index] for index, answer in answers.items() if answer)
    return " and ".join(rates) or ("-" if False in answers.values() else "")


def _number(text: str) -> Decimal | None:
    match = _RATE.fullmatch(text)
    return None if match is None else Decimal((match[1] or match[2]).replace(",", "."))


def _cells(sheet: Sheet, index: int) -> set[str]:
    return {text for _, cells in sheet.rows if not is_blank(text := cell_at(cells, index))}
