"""The meaning of each column in a ticket shop's list.

pretix's export is known exactly. In any other list, headings only propose a use, and the organiser may choose another.
A column that is not read may mark refunds or other products, so it needs a decision unless it is known to be harmless.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.grid import BadSheet, cell_at, column_letters, quoted
from mesh.payments.formats.ticket_code import CODE_CHARS_MIN

CODE: Final = "ticket code"
REQUIRED: Final = (CODE, "credit")
OPTIONAL: Final = ("order", "position", "add-on to", "shop product", "product id", "status", "blocked", "pseudonym")
USES: Final = (*REQUIRED, *OPTIONAL)
IGNORED: Final = "ignored"
UNCLEAR: Final = "unclear"

_PRETIX: Final = (
    """ticket secret, price, order code, position id, add-on to position id, product, product id, status, blocked,
    pseudonymization id""",
    """ticket-code, preis, bestellnummer, position, zusatzprodukt zu position, produkt, produkt-id, status, gesperrt,
    pseudonyme id""",
    """secret du billet, prix, code de commande, id de la position, add-on à la position id, produit, id produit,
    statut, bloqué, id pseudonyme""",
)
"""The headings of `USES` in each language. The last may have been deleted with the personal data."""
_DETAILS: Final = ("order detail", "first name", "last name", "email", "address")
_SAMPLES_MAX: Final = 3
_POSSIBLE_CODE: Final = re.compile(rf"(?=\S*[0-9])\S{{{CODE_CHARS_MIN},}}|\S{{24,}}|\b[a-z]{{16,}}")


@dataclass(slots=True)
class Column:
    letters: str
    heading: str
    use: str
    """One of `USES`, `IGNORED` or `UNCLEAR`."""
    samples: list[str] = field(default_factory=list)
    """The first different cells."""


def mask_codes(text: str) -> str:
    """Shorten whatever may be a ticket code, so that a cell can be shown.

    >>> mask_codes("see k7m2x9q4w8z3")
    'see k7m...'
    """
    return _POSSIBLE_CODE.sub(lambda code: f"{code[0][:3]}...", text)


def match_pretix(names: Sequence[str]) -> dict[str, int]:
    """Return the indexes by use, or nothing for another list. The organiser's questions come last, and never count."""
    for language in _PRETIX:
        headings = dict(zip(USES, map(str.strip, language.split(",")), strict=True))
        found = {use: names.index(heading) for use, heading in headings.items() if heading in names}
        if found.keys() >= set(USES[:-1]):
            return found
    return {}


def propose_columns(headings: Sequence[str], choices: Iterable[tuple[str, str]]) -> list[Column]:
    """Return the columns with their uses. A choice is a column's heading or letters, and its use. Raises `BadSheet`."""
    columns = [Column(column_letters(index), mask_codes(heading), UNCLEAR) for index, heading in enumerate(headings)]
    for wanted, use in choices:
        named = [one for one in columns if one.letters == wanted] or [
            one for one, heading in zip(columns, headings, strict=True) if heading.lower() == wanted.strip().lower()
        ]
        if len(named) != 1:
            raise BadSheet(f"the list has {len(named) or 'no'} columns {quoted(wanted)}. Give the column's letter")
        if named[0].use not in {UNCLEAR, use} or (use in USES and any(one.use == use for one in columns)):
            raise BadSheet(f"column {named[0].letters} has two uses, or the same use as another")
        named[0].use = use
    names = [heading.lower() * (one.use == UNCLEAR) for one, heading in zip(columns, headings, strict=True)]
    for use, (index, *rivals) in match_columns(names, USES).items():
        if not (any(one.use == use for one in columns) or (rivals and use in REQUIRED)):
            columns[index].use = use
    return columns


def add_samples(columns: Iterable[Column], cells: Sequence[str]) -> None:
    for index, column in enumerate(columns):
        if len(column.samples) < _SAMPLES_MAX and (cell := cell_at(cells, index)) and cell not in column.samples:
            column.samples.append(cell)


def conclude_columns(columns: Sequence[Column], paid_words: Collection[str]) -> None:
    """Once all rows are sampled, ignore the columns that cannot change the result, and mask the samples."""
    # Beside a price, an "amount" may be a quantity.
    has_credit = any(one.use == "credit" and words_of(one.heading) != "amount" for one in columns)
    for column in columns:
        values = set(map(words_of, column.samples))
        harmless_if = dict.fromkeys(_DETAILS, True) | {
            "event detail": len(values) <= 1,
            "number": values <= {"1"},
            "status": 0 < len(column.samples) < _SAMPLES_MAX and values <= set(paid_words),
            "ticket price": has_credit,
        }
        kinds = match_columns([words_of(column.heading)], list(harmless_if))
        if column.use == UNCLEAR and next(map(harmless_if.get, kinds), not values):
            column.use = IGNORED
        column.samples = [f"{cell[:3]}..." if column.use == CODE else mask_codes(cell) for cell in column.samples]
