"""Layout of an X or Z report for the receipt printer, whose paper is narrower than the report on screen."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Final

from mesh.messages import _
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.day import BusinessDay
from mesh.payments.views.register.z_report import ReportHeading, ReportRow, z_report_sections, z_report_title
from reader.register.escpos import PAPER_COLUMNS, transliterate
from reader.register.receipt import ReceiptRow, Translate, wrap_row

_RULE: Final = ReceiptRow("-" * PAPER_COLUMNS)
_REMARK_INDENT: Final = "  "


def report_paper_rows(
    day: BusinessDay,
    heading: ReportHeading,
    currency: Currency,
    translate: Translate,
    *,
    letterhead: Sequence[str],
    printed_ms: int,
) -> Iterator[ReceiptRow]:
    """Yield rows that fit the paper and use only the printer's characters."""

    def paragraph(text: str, *, bold: bool = False) -> list[ReceiptRow]:
        return [ReceiptRow(line, bold) for line in _wrap(translate(text))]

    disclaimer = [] if day.is_closed else paragraph(_("NOT A Z REPORT"), bold=True)
    for text in filter(None, (*letterhead, heading.register)):
        yield from paragraph(text)
    yield from paragraph(z_report_title(day), bold=True)
    yield from disclaimer
    yield from paragraph(_("Amounts in {currency}").format(currency=currency.code))
    for section in z_report_sections(day, heading, currency, translate):
        yield _RULE
        yield from map(ReceiptRow, _table(section))
    yield _RULE
    yield from paragraph(_("Printed {when}").format(when=heading.clock(printed_ms)))
    yield from disclaimer or (ReceiptRow(""), *paragraph(_("Signature:")), ReceiptRow(""))


def _table(rows: Sequence[ReportRow]) -> Iterator[str]:
    """Lay out one section with its cells at the right edge. Each column is as wide as its widest cell."""
    cells = [[transliterate(cell) for cell in row.cells] for row in rows]
    widths = [max(map(len, column)) for column in zip_longest(*cells, fillvalue="")]
    fits = sum(widths) + len(widths) <= PAPER_COLUMNS
    for row, row_cells in zip(rows, cells, strict=True):
        if not row_cells:
            yield from _wrap(row.label)
        elif fits:
            padded = zip_longest(row_cells, widths, fillvalue="")
            yield from _labelled(row.label, " ".join(f"{cell:>{width}}" for cell, width in padded))
        else:
            yield from (*_wrap(row.label), *(f"{line:>{PAPER_COLUMNS}}" for cell in row_cells for line in _wrap(cell)))
        if row.remark:
            yield from _wrap(_REMARK_INDENT + row.remark.strip())


def _labelled(label: str, cells: str) -> list[str]:
    """Put the label before the cells, or above them if they leave no room for it."""
    *above, last = _wrap(label)
    line = f"{cells:>{PAPER_COLUMNS}}".rstrip()
    if line[: len(last) + 1].strip():
        return [*above, last, line]
    return [*above, last + line[len(last) :]]


def _wrap(text: str) -> list[str]:
    """Transliterate and word-wrap the text, keeping its indentation."""
    indent = " " * min(len(text) - len(text.lstrip(" ")), len(_REMARK_INDENT))
    return [indent + line for line in wrap_row(transliterate(text), "", PAPER_COLUMNS - len(indent))]
