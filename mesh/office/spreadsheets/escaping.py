"""The apostrophe before a name that a spreadsheet or a list's parser would take for something else."""

from mesh.office.spreadsheets.columns import words_of
from mesh.office.spreadsheets.grid import ERROR_VALUE
from mesh.office.spreadsheets.sections import STATISTIC, is_subtotal, total_subject
from mesh.office.spreadsheets.values import is_blank
from mesh.payments.formats.csv_export import NameCell
from mesh.payments.formats.numbers import parse_number


def escape_name(name: str) -> str:
    """Return the cell for a name.

    >>> [escape_name(name) for name in ("=1+1", "'007", "Total", "'t IJ")]
    ["'=1+1", "''007", "'Total", "'t IJ"]
    """
    return f"'{name}" if _is_ambiguous(name) else name


def unescape_name(cell: str) -> str:
    return cell[1:] if is_escaped(cell) else cell


def is_escaped(cell: str) -> bool:
    return cell.startswith("'") and _is_ambiguous(cell)


def _is_ambiguous(name: str) -> bool:
    text = name.lstrip("'")
    is_value = NameCell(text) != text or parse_number(text) is not None or ERROR_VALUE.fullmatch(text)
    is_label = total_subject(text) is not None or is_subtotal(text) or STATISTIC.fullmatch(words_of(text))
    return bool(text and (is_value or is_label or is_blank(text)))
