"""A first pass over a workbook's XML, for what calamine does not provide.

calamine allocates the whole rectangle around a sheet's cells, so a small file can demand gigabytes; this pass checks
the size first. calamine also returns errors such as `#REF!` as empty cells, omits number formats (20 % is 0.2, CHF 6.50
is 6.5, and the PIN 004711 is 4711), and omits hidden rows and the merged cells of .ods files; this pass collects them.
"""

import io
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import product
from typing import Final
from xml.etree.ElementTree import Element, fromstring, iterparse

from mesh.office.spreadsheets.grid import BadSheet, CellProblem, error_value, quoted
from mesh.office.spreadsheets.number_format import Shown, show_by_code, show_by_text, text_affixes

XLSX_WORKBOOK: Final = "xl/workbook.xml"
ODS_CONTENT: Final = "content.xml"

_TABLE: Final = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
_OFFICE: Final = "{urn:oasis:names:tc:opendocument:xmlns:office:1.0}"
_CALC: Final = "{urn:org:documentfoundation:names:experimental:calc:xmlns:calcext:1.0}"
_REFERENCE: Final = re.compile(r"([A-Z]{1,3})([0-9]{1,7})")
_BUILT_IN_FORMATS: Final = {
    "9": "0%",
    "10": "0.00%",
    **dict.fromkeys("1 3 5 6 37 38 41 42".split(), "0"),
    **dict.fromkeys("2 4 7 8 39 40 43 44".split(), "0.00"),
    **dict.fromkeys(map(str, (*range(14, 23), *range(27, 37), 45, 46, 47, *range(50, 59))), "d"),
}
"""The predefined formats of ECMA-376, reduced to what matters here. Their currency is that of the viewer's machine."""
_ERROR_TEXT: Final = re.compile(r"#\W?[^\W\d_].*")
_SPARSE_FACTOR: Final = 5
"""The factor by which the rectangles around the filled cells may exceed the limit on those."""


@dataclass(slots=True)
class Layout:
    """The first pass's findings for one sheet. Rows and columns count from 0."""

    shown: dict[tuple[int, int], Shown] = field(default_factory=dict)
    """The cells by (row, column) whose bare value may mislead."""
    affixes: dict[tuple[int, int], tuple[str, str]] = field(default_factory=dict)
    """What the format of a text cell adds before and after its value."""
    merged: list[tuple[int, int, int]] = field(default_factory=list)
    """The first row, last row and first column of each merged range."""
    hidden: set[int] = field(default_factory=set)
    """The rows that are hidden or filtered out."""
    height: int = 0
    width: int = 0


def _error(text: str) -> Shown:
    return Shown(text or "#N/A", error_value(text or "#N/A"))


def _uncalculated(formula: str) -> Shown:
    cause = f"{quoted(formula)} is a formula without a result"
    return Shown(formula, CellProblem(cause, "recalculate the file in the spreadsheet and save it"))


class Budget:
    """The size limits, which all sheets of a workbook share."""

    def __init__(self, rows_max: int, cells_max: int) -> None:
        self._rows = self._cells = self._area = 0
        self._rows_max, self._cells_max = rows_max, cells_max

    def add(self, layout: Layout, height: int, width: int, cell_count: int) -> None:
        """Count filled cells that extend a sheet to at least this height and width."""
        height, width = max(height, layout.height), max(width, layout.width)
        self._area += height * width - layout.height * layout.width
        self._rows += height > layout.height
        self._cells += cell_count
        layout.height, layout.width = height, width
        if self._rows > self._rows_max or self._cells > self._cells_max:
            raise BadSheet(
                f"the workbook is too large; the limit is {self._rows_max} rows and {self._cells_max} filled "
                "cells in all its sheets, so copy the list to a new workbook, or save it as CSV"
            )
        if self._area > self._cells_max * _SPARSE_FACTOR:
            raise BadSheet(
                f"the workbook's cells reach to row {height} and column {width}, which is beyond the size limit: "
                "delete the cells far from the list, or copy the list to a new workbook"
            )


# --- Office Open XML (.xlsx) ------------------------------------------------------------------------------------


def survey_xlsx(parts: Mapping[str, bytes], budget: Budget) -> dict[str, Layout]:
    """Return the layout of each sheet by name. Raises `BadSheet` if the sheets are too large."""
    targets = {link.get("Id"): link.get("Target", "") for link in fromstring(parts["xl/_rels/workbook.xml.rels"])}
    formats = _xlsx_formats(parts.get("xl/styles.xml", b"<none/>"))
    workbook, layouts = fromstring(parts[XLSX_WORKBOOK]), {}
    is_calculated = all(workbook.find(f"{{*}}calcPr[@fullCalcOnLoad='{yes}']") is None for yes in ("1", "true"))
    for sheet in workbook.iterfind("{*}sheets/{*}sheet"):
        (target,) = (targets[value] for key, value in sheet.items() if key.endswith("}id"))
        path = "xl/" + target.removeprefix("/").removeprefix("xl/")
        layouts[sheet.attrib["name"]] = _xlsx_sheet(parts[path.lower()], formats, budget, is_calculated=is_calculated)
    return layouts


def _xlsx_formats(xml: bytes) -> dict[str, str]:
    """Map each cell style to its number format."""
    styles = fromstring(xml)
    codes = _BUILT_IN_FORMATS | {
        custom.get("numFmtId", ""): custom.get("formatCode", "") for custom in styles.iterfind("{*}numFmts/{*}numFmt")
    }
    used = styles.iterfind("{*}cellXfs/{*}xf")
    return {str(index): codes.get(style.get("numFmtId", ""), "") for index, style in enumerate(used)}


def _xlsx_sheet(xml: bytes, formats: Mapping[str, str], budget: Budget, *, is_calculated: bool) -> Layout:
    layout, row = Layout(), -1
    for element in _elements(xml, ("}row", "}mergeCell")):
        if element.tag.endswith("}mergeCell"):
            corners = [_position(corner) for corner in element.attrib["ref"].split(":")]
            layout.merged.append((corners[0][0], corners[-1][0], corners[0][1]))
            budget.add(layout, 0, 0, 1)
            continue
        row, column = int(element.get("r", row + 2)) - 1, -1
        if element.get("hidden") in {"1", "true"}:
            layout.hidden.add(row)
        for cell in element:
            row, column = _position(cell.attrib["r"]) if "r" in cell.attrib else (row, column + 1)
            if len(cell) == 0:
                continue
            budget.add(layout, row + 1, column + 1, 1)
            code = formats.get(cell.get("s", "0"), "")
            if (shown := _xlsx_cell(cell, code, is_calculated=is_calculated)) is not None:
                layout.shown[row, column] = shown
            elif "@" in code and any(affixes := text_affixes(code)):
                layout.affixes[row, column] = affixes
    return layout


def _xlsx_cell(cell: Element, code: str, *, is_calculated: bool) -> Shown | None:
    """Return what a cell shows, or None for text, a date or a truth value."""
    namespace = cell.tag.removesuffix("c")
    kind, value, formula = cell.get("t", "n"), cell.findtext(f"{namespace}v"), cell.findtext(f"{namespace}f")
    if formula is not None and cell.find(f"{namespace}is") is None:
        # Programs that cannot calculate store no result, or a placeholder and a request to calculate on opening.
        is_missing = value is None or (not value and kind != "str")
        if is_missing or (not is_calculated and kind in {"n", "str"} and value in {"", "0"}):
            return _uncalculated(f"={formula}")
    if kind == "e":
        return _error(value or "")
    return show_by_code(float(value), code) if kind == "n" and value else None


def _position(reference: str) -> tuple[int, int]:
    match = _REFERENCE.fullmatch(reference.upper())
    if match is None:
        raise ValueError(reference)
    column = 0
    for letter in match[1]:
        column = column * 26 + ord(letter) - ord("A") + 1
    return int(match[2]) - 1, column - 1


# --- OpenDocument (.ods) ----------------------------------------------------------------------------------------


def survey_ods(parts: Mapping[str, bytes], budget: Budget) -> dict[str, Layout]:
    """Return the layout of each sheet by name. Raises `BadSheet` if the sheets are too large."""
    layouts, layout, row = {}, Layout(), 0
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
                if (span := _count(cell, "rows-spanned")) > 1:
                    layout.merged.append((row, row + span - 1, column))
                if (shown := _ods_cell(cell)) is not None:
                    layout.shown.update(dict.fromkeys(product(rows, columns), shown))
            column = columns.stop
        if layout.height == rows.stop and element.get(f"{_TABLE}visibility", "visible") != "visible":
            layout.hidden.update(rows)
        row = rows.stop
    return layouts


def _ods_cell(cell: Element) -> Shown | None:
    """Return what a cell shows, or None for text, a date or a truth value."""
    paragraphs = ["".join(paragraph.itertext()) for paragraph in cell.iterfind("{*}p")]
    text = "\n".join(paragraphs)
    kind, value = cell.get(f"{_OFFICE}value-type", "string"), cell.get(f"{_OFFICE}value")
    string, formula = cell.get(f"{_OFFICE}string-value"), cell.get(f"{_TABLE}formula")
    # The standard has no type for errors. LibreOffice adds its own, and Excel stores a zero with the error as its text.
    is_error = (kind != "string" or string == "") and _ERROR_TEXT.fullmatch(text) and value in {None, "0"}
    if is_error or cell.get(f"{_CALC}value-type") == "error":
        return _error(text)
    if formula is not None:
        formula = "=" + formula.partition("=")[2]
        has_result = string is not None or any(key.endswith(("date-value", "time-value")) for key in cell.attrib)
        if not has_result and value in {None, "", "0", "0.0"} and (not paragraphs or text.endswith(formula)):
            return _uncalculated(formula)
    if value and kind != "string":
        currency = cell.get(f"{_OFFICE}currency", "")
        shown = text if paragraphs else None
        return show_by_text(float(value), shown, is_percentage=kind == "percentage", currency=currency)
    return Shown(text) if string and string in text and string != text.strip() else None


def _count(element: Element, name: str) -> int:
    return max(1, int(element.get(f"{_TABLE}number-{name}", "1")))


def _elements(xml: bytes, tag_endings: tuple[str, ...]) -> Iterator[Element]:
    """Yield the complete elements with these tags, and free each one afterwards."""
    for _, element in iterparse(io.BytesIO(xml)):
        if element.tag.endswith(tag_endings):
            yield element
            element.clear()
