"""A first pass over a workbook's XML, for what calamine does not provide.

calamine allocates the whole rectangle around a sheet's cells, so a small file can demand gigabytes; this pass checks
the size first. calamine also returns errors such as `#REF!` as empty cells, omits number formats (20 % is 0.2, and the
PIN 004711 is 4711), and omits hidden rows and the merged cells of .ods files; this pass collects them.
"""

from __future__ import annotations

import io
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from decimal import ROUND_HALF_UP, Decimal
from typing import Final
from xml.etree.ElementTree import Element, fromstring, iterparse

from mesh.limits import WORKBOOK_CELLS_MAX, WORKBOOK_ROWS_MAX
from mesh.spreadsheets.grid import BadSheet

XLSX_WORKBOOK: Final = "xl/workbook.xml"
ODS_CONTENT: Final = "content.xml"

_TABLE: Final = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
_OFFICE: Final = "{urn:oasis:names:tc:opendocument:xmlns:office:1.0}"
_CALC: Final = "{urn:org:documentfoundation:names:experimental:calc:xmlns:calcext:1.0}"
_REFERENCE: Final = re.compile(r"([A-Z]{1,3})([0-9]{1,7})")
_BUILT_IN_FORMATS: Final = {"9": "0%", "10": "0.00%"} | dict.fromkeys("2 4 7 8 39 40 43 44".split(), "0.00")
"""The predefined number formats of ECMA-376 that show a percentage or two decimals."""
_FORMAT_LITERALS: Final = re.compile(r'"[^"]*"|\\.|\[[^\]\[]*\]|[_*].')
_TWO_DECIMALS: Final = re.compile(r"[0-9#][.,][0-9]{2}(?![0-9#])")
_SPARSE_FACTOR: Final = 5
"""The factor by which the rectangles around the filled cells may exceed `WORKBOOK_CELLS_MAX`."""


@dataclass(slots=True)
class Layout:
    """The first pass's findings for one sheet. Rows and columns count from 0."""

    shown: dict[tuple[int, int], str] = field(default_factory=dict)
    """The text of each (row, column) whose bare value would mislead."""
    merged: list[tuple[int, int, int]] = field(default_factory=list)
    """The first row, last row and first column of each merged range."""
    hidden: set[int] = field(default_factory=set)
    """The rows that are hidden or filtered out."""
    is_rounded: bool = False
    """Whether a number in `shown` has more decimals than its format shows."""
    height: int = 0
    width: int = 0

    def show_number(self, row: int, column: int, value: str, pattern: str) -> None:
        """Record how a number appears, given its format code or its displayed text."""
        if "%" in pattern:
            self.shown[row, column] = f"{format_number(float(value) * 100)}%"
        elif re.fullmatch("0[0-9]+", pattern):
            self.shown[row, column] = format_number(float(value)).zfill(len(pattern))
        elif _TWO_DECIMALS.search(pattern) and len((exact := format_number(float(value))).partition(".")[2]) > 2:
            self.shown[row, column] = str(Decimal(exact).quantize(Decimal("0.01"), ROUND_HALF_UP))
            self.is_rounded = True


def format_number(value: float) -> str:
    """Format a cell's number without exponent and without the noise of binary arithmetic.

    >>> format_number(0.1 + 0.2), format_number(240.0)
    ('0.3', '240')
    """
    return format(Decimal(f"{value:.13g}"), "f")


class _Budget:
    """The size limits, which all sheets of a workbook share."""

    def __init__(self) -> None:
        self._rows = self._cells = self._area = 0

    def add(self, layout: Layout, height: int, width: int, cell_count: int) -> None:
        """Count filled cells that extend a sheet to at least this height and width."""
        height, width = max(height, layout.height), max(width, layout.width)
        self._area += height * width - layout.height * layout.width
        self._rows += height > layout.height
        self._cells += cell_count
        layout.height, layout.width = height, width
        if self._rows > WORKBOOK_ROWS_MAX or self._cells > WORKBOOK_CELLS_MAX:
            raise BadSheet(
                f"the workbook is too large; the limit is {WORKBOOK_ROWS_MAX} rows and {WORKBOOK_CELLS_MAX} filled "
                "cells in all its sheets, so copy the list to a new workbook"
            )
        if self._area > WORKBOOK_CELLS_MAX * _SPARSE_FACTOR:
            raise BadSheet(
                f"the workbook's cells reach to row {height} and column {width}, which is beyond the size limit: "
                "delete the cells far from the list, or copy the list to a new workbook"
            )


# --- Office Open XML (.xlsx) ------------------------------------------------------------------------------------


def survey_xlsx(parts: Mapping[str, bytes]) -> dict[str, Layout]:
    """Return the layout of each sheet by name. Raises `BadSheet` if the sheets are too large."""
    targets = {link.get("Id"): link.get("Target", "") for link in fromstring(parts["xl/_rels/workbook.xml.rels"])}
    formats, budget = _xlsx_formats(parts.get("xl/styles.xml", b"<none/>")), _Budget()
    workbook, layouts = fromstring(parts[XLSX_WORKBOOK]), {}
    # Programs that cannot calculate formulas store no result, or a zero and a request to calculate on opening.
    no_results = {"", "0"} if workbook.find("{*}calcPr[@fullCalcOnLoad='1']") is not None else {""}
    for sheet in workbook.iterfind("{*}sheets/{*}sheet"):
        (target,) = (targets[value] for key, value in sheet.items() if key.endswith("}id"))
        path = "xl/" + target.removeprefix("/").removeprefix("xl/")
        layouts[sheet.attrib["name"]] = _xlsx_sheet(parts[path.lower()], formats, no_results, budget)
    return layouts


def _xlsx_formats(xml: bytes) -> dict[str, str]:
    """Map each cell style to its number format, without literal text."""
    styles = fromstring(xml)
    codes = _BUILT_IN_FORMATS | {
        custom.get("numFmtId", ""): _FORMAT_LITERALS.sub("", custom.get("formatCode", ""))
        for custom in styles.iterfind("{*}numFmts/{*}numFmt")
    }
    used = styles.iterfind("{*}cellXfs/{*}xf")
    return {str(index): codes.get(style.get("numFmtId", ""), "") for index, style in enumerate(used)}


def _xlsx_sheet(xml: bytes, formats: Mapping[str, str], no_results: Collection[str], budget: _Budget) -> Layout:
    layout, row = Layout(), -1
    for element in _elements(xml, ("}row", "}mergeCell")):
        if element.tag.endswith("}mergeCell"):
            corners = [_position(corner) for corner in element.attrib["ref"].split(":")]
            layout.merged.append((corners[0][0], corners[-1][0], corners[0][1]))
            budget.add(layout, 0, 0, 1)
            continue
        row, column = int(element.get("r", row + 2)) - 1, -1
        namespace = element.tag.removesuffix("row")
        if element.get("hidden") in {"1", "true"}:
            layout.hidden.add(row)
        for cell in element:
            row, column = _position(cell.attrib["r"]) if "r" in cell.attrib else (row, column + 1)
            if len(cell) == 0:
                continue
            budget.add(layout, row + 1, column + 1, 1)
            kind, value = cell.get("t", "n"), cell.findtext(f"{namespace}v")
            formula = cell.findtext(f"{namespace}f")
            if formula is not None and (value is None or (kind == "n" and value in no_results)):
                layout.shown[row, column] = f"={formula}"
            elif kind == "e":
                layout.shown[row, column] = value or "#N/A"
            elif kind == "n" and value:
                layout.show_number(row, column, value, formats.get(cell.get("s", "0"), ""))
    return layout


def _position(reference: str) -> tuple[int, int]:
    match = _REFERENCE.fullmatch(reference.upper())
    if match is None:
        raise ValueError(reference)
    column = 0
    for letter in match[1]:
        column = column * 26 + ord(letter) - ord("A") + 1
    return int(match[2]) - 1, column - 1


# --- OpenDocument (.ods) ----------------------------------------------------------------------------------------


def survey_ods(parts: Mapping[str, bytes]) -> dict[str, Layout]:
    """Return the layout of each sheet by name. Raises `BadSheet` if the sheets are too large."""
    layouts, layout, budget, row = {}, Layout(), _Budget(), 0
    for element in _elements(parts[ODS_CONTENT], (f"{_TABLE}table", f"{_TABLE}table-row")):
        if element.tag == f"{_TABLE}table":
            layouts[element.get(f"{_TABLE}name", "")] = layout
            layout, row = Layout(), 0
            continue
        rows, column = range(row, row + _count(element, "rows-repeated")), 0
        for cell in element:
            columns = range(column, column + _count(cell, "columns-repeated"))
            if len(cell) or any(key.startswith(_OFFICE) or key == f"{_TABLE}formula" for key in cell.attrib):
                budget.add(layout, rows.stop, columns.stop, len(rows) * len(columns))
                _ods_cell(layout, cell, rows, columns)
            column = columns.stop
        if layout.height == rows.stop and element.get(f"{_TABLE}visibility", "visible") != "visible":
            layout.hidden.update(rows)
        row = rows.stop
    return layouts


def _ods_cell(layout: Layout, cell: Element, rows: range, columns: range) -> None:
    text = "".join(text for paragraph in cell.iterfind("{*}p") for text in paragraph.itertext())
    kind, value = cell.get(f"{_OFFICE}value-type"), cell.get(f"{_OFFICE}value")
    if (span := _count(cell, "rows-spanned")) > 1:
        layout.merged.append((rows.start, rows.start + span - 1, columns.start))
    for row in rows:
        for column in columns:
            if cell.get(f"{_CALC}value-type") == "error":
                layout.shown[row, column] = text
            elif value:
                layout.show_number(row, column, value, "%" if kind == "percentage" else text.replace("%", ""))


def _count(element: Element, name: str) -> int:
    return max(1, int(element.get(f"{_TABLE}number-{name}", "1")))


def _elements(xml: bytes, tag_endings: tuple[str, ...]) -> Iterator[Element]:
    """Yield the complete elements with these tags, and free each one afterwards."""
    for _, element in iterparse(io.BytesIO(xml)):
        if element.tag.endswith(tag_endings):
            yield element
            element.clear()
