"""The meaning of each column in a ticket shop's list.

pretix's export is known exactly. In any other list, headings only propose a use, and the organiser may choose another.
A column that is not read may mark refunds or other products, so it needs a decision unless it is known to be harmless.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.grid import BadSheet, cell_at, column_letters, quoted
from mesh.payments.formats.ticket_code import CODE_CHARS_MIN, NUMERIC_CODE_CHARS_MIN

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
"""The headings of `USES` in each language."""
_DISPENSABLE: Final = ("product id", "blocked", "pseudonym")
_DETAILS: Final = ("order detail", "first name", "last name", "email", "address", "row number")
_CREDIT_HEADING: Final = re.compile("credit|guthaben|top ?up|aufladung|recharge")
_NEGATIVE: Final = re.compile(r"^\D*[-\u2212\u2013(]\D*[0-9]|[.,][0-9]+-")
_SAMPLES_MAX: Final = 3
DATE: Final = r"[0-9]{1,4}([-./])[0-9]{1,2}\1[0-9]{2,4}(?:T.+)?"
POSSIBLE_CODE: Final = re.compile(
    rf"(?=\S*[0-9])(?=\S*[A-Za-z]|\S{{{NUMERIC_CODE_CHARS_MIN}}})\S{{{CODE_CHARS_MIN},}}|\S{{24,}}|\b[a-z]{{16,}}"
)


@dataclass(slots=True)
class Column:
    letters: str
    heading: str
    use: str
    """One of `USES`, `IGNORED` or `UNCLEAR`."""
    samples: list[str] = field(default_factory=list)
    """The first different cells."""
    counts_rows: bool = True
    """True while the cells are 1, 2, 3 and so on."""
    has_negative: bool = False
    is_harmless: bool = False
    """True if it is not read, and its cells in this list need no decision."""


def mask_codes(text: str) -> str:
    """Shorten whatever may be a ticket code, so that a cell can be shown.

    >>> mask_codes("see k7m2x9q4w8z3")
    'see k7m...'
    """
    return POSSIBLE_CODE.sub(lambda code: code[0] if re.fullmatch(DATE, code[0]) else f"{code[0][:3]}...", text)


def match_pretix(names: Sequence[str]) -> dict[str, int]:
    """Return the indexes by use, or nothing for another list. The organiser's questions come last, and never count."""
    for language in _PRETIX:
        headings = dict(zip(USES, map(str.strip, language.split(",")), strict=True))
        found = {use: names.index(heading) for use, heading in headings.items() if heading in names}
        if {*found, *_DISPENSABLE} >= set(USES):
            return found
    return {}


def propose_columns(
    headings: Sequence[str], choices: Iterable[tuple[str, str]], remembered: Mapping[str, str]
) -> list[Column]:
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
    taken = {column.use for column in columns} - {IGNORED}
    for column in columns:
        use = remembered.get(column.letters, UNCLEAR)
        if column.use == UNCLEAR and use not in taken:
            column.use = use
    names = [heading.lower() * (one.use == UNCLEAR) for one, heading in zip(columns, headings, strict=True)]
    for use, (index, *rivals) in match_columns(names, USES).items():
        if not (any(one.use == use for one in columns) or (rivals and use in REQUIRED)):
            columns[index].use = use
    return columns


def add_samples(columns: Iterable[Column], cells: Sequence[str], row_number: int) -> None:
    for index, column in enumerate(columns):
        cell = cell_at(cells, index)
        column.counts_rows = column.counts_rows and cell == str(row_number)
        column.has_negative = column.has_negative or _NEGATIVE.search(cell) is not None
        if len(column.samples) < _SAMPLES_MAX and cell not in column.samples:
            column.samples.append(cell)


def conclude_columns(columns: Sequence[Column], is_paid: Callable[[str], bool]) -> None:
    """Once all rows are sampled, ignore the columns that cannot change the result, and mask the samples."""
    amount = next((words_of(one.heading) for one in columns if one.use == "credit"), "amount")
    # Otherwise the amount may be the price of whatever another column names.
    is_credit = bool(_CREDIT_HEADING.search(amount)) or any(one.use == "shop product" for one in columns)
    for column in columns:
        values, is_complete = column.samples, len(column.samples) < _SAMPLES_MAX
        harmless_if = dict.fromkeys(_DETAILS, True) | {
            "any name": is_credit or not (any(values) and match_columns([amount], ["ticket price"])),
            "ticket type": (is_credit and len(values) == 1) or not any(values),
            **dict.fromkeys(("event", "currency"), len(values) == 1),
            "number": len(values) == 1 and bool(re.fullmatch("(?:1(?:[.,]00?)?)?", values[0])),
            "status": is_complete and all(map(is_paid, values)),
            # Beside a price, an amount may be a quantity. A negative price is a refund.
            "ticket price": amount != "amount" and not column.has_negative,
        }
        kinds = match_columns([words_of(column.heading)], list(harmless_if))
        says_nothing = not any(values) or (column.counts_rows and not is_complete)
        if column.use not in USES and next(map(harmless_if.get, kinds), says_nothing):
            column.is_harmless = True
            column.use = IGNORED
        column.samples = [f"{cell[:3]}..." if column.use == CODE else mask_codes(cell) for cell in values if cell]
