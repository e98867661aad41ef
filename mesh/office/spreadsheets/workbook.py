"""Reading of .xlsx and .ods workbooks, which are recognised by their content."""

import io
import zipfile
import zlib
from collections.abc import Mapping, Sequence
from typing import Final

from mesh.limits import WORKBOOK_CELLS_MAX, WORKBOOK_PARTS_MAX, WORKBOOK_ROWS_MAX, WORKBOOK_XML_BYTES_MAX
from mesh.office.spreadsheets.grid import BadSheet, CellProblem, Grid, Note, check_size, iterate_filled
from mesh.office.spreadsheets.number_format import SPREADSHEET_DIGITS, format_number
from mesh.office.spreadsheets.workbook_xml import ODS_CONTENT, XLSX_WORKBOOK, Budget, Layout, survey_ods, survey_xlsx

_ZIP: Final = b"PK\x03\x04"
_ZIP_DIRECTORY_ENTRY: Final = b"PK\x01\x02"
_COMPOUND_FILE: Final = bytes.fromhex("d0cf11e0a1b11ae1")
"""The container of .xls files, and of .xlsx files with a password."""
_PROTECTED: Final = "the workbook is protected by a password: save a copy without one"
_DAMAGED: Final = "the workbook is damaged or incomplete: open it in the spreadsheet and save it again"
_TOO_MANY_DIGITS: Final = CellProblem(
    f"a spreadsheet keeps only {SPREADSHEET_DIGITS} digits of the number",
    "format the column as text, and enter it again",
)
_DAMAGE: Final = (
    zipfile.BadZipFile,
    zlib.error,
    ArithmeticError,
    EOFError,
    LookupError,
    NotImplementedError,
    SyntaxError,
    ValueError,
)
"""The standard library's errors for a malformed archive, XML document or number."""


def is_workbook(data: bytes) -> bool:
    return data.startswith((_ZIP, _COMPOUND_FILE))


def read_workbook(data: bytes, note: Note, scale: int = 1, rows_max: int = WORKBOOK_ROWS_MAX) -> list[Grid]:
    """Return the visible, non-empty worksheets in order, or raise `BadSheet`. `scale` multiplies the other limits."""
    if data.startswith(_COMPOUND_FILE):
        is_encrypted = "EncryptedPackage".encode("utf-16-le") in data
        raise BadSheet(_PROTECTED if is_encrypted else "the old .xls format is not supported: save it as .xlsx or CSV")
    try:
        parts, budget = _unpack(data, scale * WORKBOOK_XML_BYTES_MAX), Budget(rows_max, scale * WORKBOOK_CELLS_MAX)
        if b"encryption-data" in parts.get("meta-inf/manifest.xml", b""):
            raise BadSheet(_PROTECTED)
        if XLSX_WORKBOOK in parts:
            layouts = survey_xlsx(parts, budget)
        elif ODS_CONTENT in parts and b"spreadsheet" in parts.get("mimetype", b""):
            layouts = survey_ods(parts, budget)
        else:
            raise BadSheet("the file is neither an .xlsx nor an .ods workbook: save it as one of these, or as CSV")
        return _read_sheets(_pack(parts), layouts, note)
    except _DAMAGE as error:
        raise BadSheet(_DAMAGED) from error


def _unpack(data: bytes, bytes_max: int) -> dict[str, bytes]:
    """Return the archive's XML parts by lower-case name. Pictures stay packed."""
    if data.count(_ZIP_DIRECTORY_ENTRY) > WORKBOOK_PARTS_MAX:
        raise BadSheet(f"the workbook has too many sheets and pictures; the limit is {WORKBOOK_PARTS_MAX}")
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        members = [part for part in archive.infolist() if part.filename.lower().endswith((".xml", ".rels", "mimetype"))]
        if sum(part.file_size for part in members) > bytes_max:
            raise BadSheet(
                f"the workbook is too large when unpacked; the limit is {bytes_max // 2**20} MiB, "
                "so copy the list to a new workbook, or save it as CSV"
            )
        parts = {}
        for member in members:
            if member.flag_bits & 1:
                raise BadSheet(_PROTECTED)
            if member.compress_type not in {zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED}:
                raise BadSheet(_DAMAGED)
            with archive.open(member) as file:
                parts[member.filename.replace("\\", "/").lower()] = file.read(member.file_size + 1)
    if any(b"<!ENTITY" in part for part in parts.values()):
        raise BadSheet(_DAMAGED)
    return parts


def _pack(parts: Mapping[str, bytes]) -> io.BytesIO:
    """Build an archive of the checked parts, so that calamine cannot unpack more than the directory declared."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in parts.items():
            archive.writestr(zipfile.ZipInfo(name.replace("meta-inf", "META-INF")), content)
    packed.seek(0)
    return packed


def _read_sheets(packed: io.BytesIO, layouts: Mapping[str, Layout], note: Note) -> list[Grid]:
    import python_calamine as calamine  # noqa: PLC0415 - only workbooks need it

    grids = []
    try:
        with calamine.load_workbook(packed) as workbook:
            for sheet in workbook.sheets_metadata:
                layout = layouts[sheet.name]
                if sheet.typ != calamine.SheetTypeEnum.WorkSheet or layout.height == 0:
                    continue
                if sheet.visible != calamine.SheetVisibleEnum.Visible:
                    note(f"The hidden sheet {sheet.name!r} is not used.")
                    continue
                values = workbook.get_sheet_by_name(sheet.name, load_merged_cells=False).to_python(
                    skip_empty_area=False
                )
                grids.append(_grid(sheet.name, values, layout))
                for sentence in sorted({shown.note for shown in layout.shown.values()} - {""}):
                    note(sentence.format(repr(sheet.name)))
    except calamine.CalamineError as error:
        raise BadSheet(_DAMAGED) from error
    return [grid for grid in grids if grid.rows]


def _grid(name: str, values: Sequence[Sequence[object]], layout: Layout) -> Grid:
    rows = {
        row: [format_number(value) if isinstance(value, float) else str(value) for value in cells]
        + [""] * (layout.width - len(cells))
        for row, cells in enumerate(values)
        if cells.count("") < len(cells)
    }
    for (row, column), shown in layout.shown.items():
        rows.setdefault(row, [""] * layout.width)[column] = shown.text
    for (row, column), (before, after) in layout.affixes.items():
        if row in rows and rows[row][column]:
            rows[row][column] = before + rows[row][column] + after
    _fill_merged(rows, layout)
    filled = list(iterate_filled((row + 1, cells) for row, cells in sorted(rows.items())))
    problems = {(row + 1, column): shown.problem for (row, column), shown in layout.shown.items() if shown.problem}
    problems |= {
        (row + 1, column): _TOO_MANY_DIGITS
        for row in rows
        if row < len(values)
        for column, value in enumerate(values[row])
        if isinstance(value, float) and abs(value) >= 10**SPREADSHEET_DIGITS
    }
    return Grid(filled, unit="row", name=name, hidden=frozenset(row + 1 for row in layout.hidden), problems=problems)


def _fill_merged(rows: Mapping[int, list[str]], layout: Layout) -> None:
    """Copy the value of a cell that is merged across rows into each of those rows that has other content."""
    cell_count = 0
    for first, last, column in layout.merged:
        if first in rows and column < layout.width:
            covered = range(first + 1, min(last + 1, layout.height))
            cell_count += len(covered)
            check_size(0, cell_count)
            for row in filter(rows.__contains__, covered):
                rows[row][column] = rows[first][column]
