"""Recognition of the rows that structure a list and are not entries: headings, remarks and totals."""

import re
from bisect import bisect
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from mesh.core.device_name import plain_name
from mesh.limits import PRODUCT_NAME_CHARS_MAX
from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import Note, cell_at, quoted
from mesh.office.spreadsheets.sheet import PROBLEMS_SHOWN_MAX, Sheet

HEADING_HINT: Final = "if it is a heading, end it with a colon"
AS_TOTAL: Final = "as a total"
NOT_ON_SALE: Final = "as not on sale"

_TOTAL: Final = (
    "(?:(?:sub|grand|sous) ?)?total(?:s|e| general| ttc)?|(?:zwischen|gesamt|end)?summe|gesamt(?:betrag)?|insgesamt|"
    "somme|totaux|(?:sub|eind)?totaal|suma"
)
_TOTAL_LABEL: Final = re.compile(rf"(?:{_TOTAL}|sum)(?: (.*))?|(.*?) (?:{_TOTAL}|ergebnis)")
_AVERAGE: Final = "average|avg|durchschnitt(?:spreis)?|mittelwert|prix moyen|gemiddelde|promedio|precio medio"
_AVERAGE_LABEL: Final = re.compile(rf"(?:{_AVERAGE})(?: (?:price|preis)| (.*))?|(.*?) (?:average|mittelwert)")
_SUBTOTAL: Final = re.compile(r"\b(?:(?:sub|sous) ?totaa?le?|(?:zwischen|gesamt)summe)\b")
STATISTIC: Final = re.compile(
    r"(?:mean|median|moyenne|media|schnitt|ø|min|max|minimum|maximum|lowest|highest)(?: price| preis)?"
)
"""Labels that may also be names, such as the size `Moyenne`."""
_DECORATION: Final = "-=*#_~:\u2013\u2014 "
_ABBREVIATION_CHARS_MAX: Final = 3
"""Capitals this short, such as IPA or VIP, are a heading only at the top or after another heading in capitals."""
USUAL_HEADINGS: Final = frozenset(
    """drinks beverages food snacks desserts starters mains sides extras beers wines cocktails spirits softs merchandise
    other getranke speisen essen biere weine spirituosen sonstiges boissons nourriture plats entrees vins bieres divers
    dranken eten bieren wijnen bebidas comida cervezas vinos bevande cibo birre vini
    bars gates readers tills gateways""".split()
)
"""Last words that mark a heading even if it is not highlighted."""


@dataclass(slots=True)
class SkippedRows:
    """Collects the rows that are not entries, to report them in one note for each reason."""

    sheet: Sheet
    _rows: dict[str, list[tuple[int, str]]] = field(default_factory=dict)

    def add(self, reason: str, line: int, label: str = "") -> None:
        """Record a row. `reason` completes the sentence `Skipped ...`, and `label` is the row's name."""
        self._rows.setdefault(reason, []).append((line, label))

    def unusable_cells(self, also_used: Collection[int] = ()) -> dict[int, str]:
        """Return :meth:`Sheet.unusable_cells`, except for the rows that are skipped whatever their other cells hold."""
        ignored = {line for reason in (AS_TOTAL, NOT_ON_SALE) for line, _ in self._rows.get(reason, ())}
        return self.sheet.unusable_cells(ignored, also_used)

    def report(self, note: Note) -> None:
        for reason, rows in self._rows.items():
            shown = [
                f"{quoted(label)} in {self.sheet.place(line)}" if label else self.sheet.place(line)
                for line, label in rows[: PROBLEMS_SHOWN_MAX * 5]
            ]
            more = len(rows) - len(shown)
            note(f"Skipped {reason}: {', '.join(shown)}{f' and {more} more' if more else ''}.")


def total_subject(text: str) -> str | None:
    """Return what a label such as `Total drinks` sums up: empty for a bare `Subtotal:`, and None for other text.

    An average counts as a total.

    >>> [total_subject(text) for text in ("Grand total:", "Summe Getränke", "Dim sum")]
    ['', 'getranke', None]
    """
    words = words_of(text[:100])
    match = _TOTAL_LABEL.fullmatch(words) or _AVERAGE_LABEL.fullmatch(words)
    return None if match is None else match[1] or match[2] or ""


def is_average(text: str) -> bool:
    return _AVERAGE_LABEL.fullmatch(words_of(text[:100])) is not None


def is_subtotal(text: str) -> bool:
    """Return True for a label such as `Subtotal beach`, which unlike `Total Eclipse` is never a name."""
    return _SUBTOTAL.search(words_of(text[:100])) is not None


def lone_text(cells: Sequence[str]) -> str | None:
    """Return the text of a row's only filled cell, or None if it has several."""
    filled = list(filter(str.strip, cells))
    return " ".join(plain_name(filled[0][:200]).split()) if len(filled) == 1 else None


def is_decorated(text: str) -> bool:
    """Return True for text like `Drinks:` or `-- Drinks --`."""
    return text.endswith(":") or text.startswith(("# ", "--", "==", "**"))


def undecorated(text: str) -> str:
    return text.strip(_DECORATION)


def find_headings(sheet: Sheet, name_column: str) -> tuple[dict[int, str], dict[int, str]]:
    """Return the headings and the remarks, by line, among the rows that have a single filled cell.

    Such a row may also be an entry whose other cells were forgotten. It is left for the caller to refuse, unless its
    position or its style sets it apart from the entries.
    """
    lone = _lone_rows(sheet, name_column)
    names = {line: cell_at(cells, sheet.columns[name_column]) for line, cells in sheet.rows}
    entries = sorted(names.keys() - lone.keys())
    capitals_stand_out = sum(names[line].isupper() for line in entries) * 2 <= len(entries)
    after_gap = lines_after_gap(sheet) & lone.keys()
    gaps_mark_headings = any(0 < bisect(entries, line) < len(entries) for line in after_gap)
    headings: dict[int, str] = {}
    remarks: dict[int, str] = {}
    accepts_plain = has_capital_heading = False
    for (above, _), (line, _) in pairwise([(sheet.header, []), *sheet.rows]):
        if (text := lone.get(line)) is None:
            continue
        below = bisect(entries, line)
        is_set_apart = is_decorated(text) or not names[line]
        is_abbreviation = len(text) <= _ABBREVIATION_CHARS_MAX and below > 0 and not has_capital_heading
        is_highlighted = is_set_apart or (capitals_stand_out and text.isupper() and not is_abbreviation)
        if is_remark(text) or not 0 < len(undecorated(text)) <= PRODUCT_NAME_CHARS_MAX:
            remarks[line] = text
        elif below == len(entries):
            if entries and (is_set_apart or ":" in text or (line in after_gap and len(text.split()) > 2)):
                remarks[line] = text
        elif (
            is_highlighted
            or line in after_gap
            or words_of(text).rpartition(" ")[2] in USUAL_HEADINGS
            or (
                (accepts_plain or not below) and above not in headings and not are_siblings(text, names[entries[below]])
            )
        ):
            headings[line] = text
            has_capital_heading |= text.isupper()
            # The heading above the first entry shows whether this list sets its headings apart.
            accepts_plain = accepts_plain if below else not (is_highlighted or gaps_mark_headings)
    return headings, remarks


def lines_after_gap(sheet: Sheet) -> set[int]:
    """Return the lines that an empty row sets apart. In a double-spaced list, that is none."""
    lines = [sheet.header, *(line for line, _ in sheet.rows)]
    found = {line for above, line in pairwise(lines) if sheet.source.row(line) > sheet.source.row(above) + 1}
    return found if len(found) < len(sheet.rows) else set()


def are_siblings(first: str, second: str) -> bool:
    """Return True for two names of one series, such as `Stand 1` and `Stand 2`, or `Beach bar` and `Forest bar`."""
    left, right = words_of(first[:100]).split(), words_of(second[:100]).split()
    if left == right or min(len(left), len(right)) < 2:
        return False
    is_numbered = left[:-1] == right[:-1] and len(right[-1]) <= 2
    return (
        is_numbered
        or left[-1] == right[-1] == "bar"
        or (left[0] == right[0] == "bar" and right[-1] not in USUAL_HEADINGS)
    )


def _lone_rows(sheet: Sheet, name_column: str) -> dict[int, str]:
    """Return the text of each row that has a single label, other than a total or a value such as a role or a price."""
    values = [index for column, index in sheet.columns.items() if column not in {name_column, "category", "zone"}]
    return {
        line: text
        for line, cells in sheet.rows
        if (text := lone_text(cells))
        and total_subject(text) != ""
        and (is_remark(text) or is_decorated(text) or any(map(str.isalpha, text)))
        and (is_decorated(text) or text.isupper() or not any(cell_at(cells, index) for index in values))
    }


def is_remark(text: str) -> bool:
    """Return True for a ruler, a footnote or a sentence."""
    is_ruler = len(text) > 2 and text.isascii() and not any(map(str.isalnum, text))
    return is_ruler or text.startswith("* ") or (len(text.split()) > 3 and re.search(r"\w\w\w[.!]$", text) is not None)
