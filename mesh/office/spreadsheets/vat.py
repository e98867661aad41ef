"""The VAT rates of a price list: stated as numbers, or by a yes or no under a heading that names the rate."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Final

from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import Note, cell_at, quoted
from mesh.office.spreadsheets.sheet import Sheet
from mesh.office.spreadsheets.values import is_blank, parse_amount, parse_flag
from mesh.payments.formats.currency import BadAmount, Currency

RATE_COLUMNS: Final = ("vat", "vat away")
REAL_RATE_MAX: Final = 2800
"""The highest general VAT rate of any country, in hundredths of a percent."""

_NUMBER: Final = r"(?<![0-9.,-])([0-9]{1,2}(?:[.,][0-9]{1,6})?)"
_RATE: Final = re.compile(rf"{_NUMBER}\s*%?|[^0-9]{{0,40}}{_NUMBER}\s*%[^0-9]{{0,40}}")
"""A bare rate, or a tax's name that contains one, such as `20% S`."""
_COMMON_RATES: Final = frozenset(
    map(Decimal, [*range(3, 28), *"2.1 2.5 2.6 3.7 3.8 4.8 5.5 7.5 7.7 8.1 8.5 9.5 12.5 13.5 25.5".split()])
)
_NAMES_RATE: Final = re.compile("%|rate|percent|satz|prozent|taux|tarief|tipo|aliquota")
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


def amount_columns(sheet: Sheet, rows: Sequence[Mapping[str, str]], currency: Currency) -> Iterator[str]:
    """Yield an error for each column of rates whose bare numbers are evidently the tax on each row's price."""
    for column in RATE_COLUMNS:
        if column not in sheet.columns or _NAMES_RATE.search(sheet.names[sheet.columns[column]]):
            continue
        pairs = set()
        for texts in rows:
            with suppress(BadAmount):
                pairs.add((parse_amount(texts["price"], currency), parse_amount(texts[column], currency)))
        if _are_tax_amounts({pair for pair in pairs if all(pair)}, currency):
            heading = quoted(sheet.headings[sheet.columns[column]])
            yield (
                f"{sheet.place(sheet.header)}: column {heading} holds amounts of tax, not rates: enter rates like 20, "
                "or add % to the heading if these are rates"
            )


def _are_tax_amounts(pairs: set[tuple[int, int]], currency: Currency) -> bool:
    """Decide for (price, value) pairs in minor units. One match proves nothing: 5 is a rate, and the tax in 30.00."""
    matches = {
        (price, value, rate)
        for price, value in pairs
        for rate in _COMMON_RATES
        if any(abs(price * rate / base - value) < 1 for base in (100, 100 + rate))
    }
    if len({match[:2] for match in matches}) * 2 <= len(pairs):
        return False
    numbers = {Decimal(value).scaleb(-currency.exponent) for _, value, _ in matches}
    if any(number >= 1 and number not in _COMMON_RATES for number in numbers):
        return True
    values_per_rate = Counter(rate for _, rate in {match[1:] for match in matches})
    return max(values_per_rate.values()) >= max(2, len(pairs) / 2)


def flag_columns(sheet: Sheet, note: Note) -> dict[int, str]:
    """Map the index of each column like `Tax - VAT (20%)` to its rate, unless the list has a column of rates."""
    found = {}
    for index, heading in enumerate(() if "vat" in sheet.columns else sheet.headings):
        match = _RATE.fullmatch(heading)
        if match is None or not match[2] or _TAX_WORDS.isdisjoint(words_of(heading).split()):
            continue
        if all(parse_flag(text) is not None for text in _cells(sheet, index)):
            note(f"Column {quoted(heading)} sets {match[2]} % VAT for the rows marked yes, and no VAT for the others.")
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
    """Return the distinct texts that decide what a column holds. An unusable cell is reported later."""
    texts = (cell_at(cells, index) for line, cells in sheet.rows if not sheet.source.problem(line, cells, index))
    return {text for text in texts if not is_blank(text)}
