"""Workbooks that LibreOffice Calc saved, and a way to alter them.

After editing a source in `tests/unit/mesh/office/spreadsheets/workbooks/`, run
`soffice --headless --convert-to xlsx *.fods`
there, and the same for `ods`.
"""

import io
import re
import zipfile
from xml.sax.saxutils import quoteattr

from tests.support.paths import TREE

DIRECTORY = TREE / "tests/unit/mesh/office/spreadsheets/workbooks"


def workbook(name):
    return (DIRECTORY / name).read_bytes()


def parts_of(data):
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def zipped(parts):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for name, content in parts.items():
            archive.writestr(name, content)
    return packed.getvalue()


def altered(data, part, old, new):
    """Return the workbook with the first `old` in one part replaced."""
    parts = parts_of(data)
    assert old.encode() in parts[part]
    return zipped(parts | {part: parts[part].replace(old.encode(), new.encode(), 1)})


def _replaced(data, part, pattern, new):
    return altered(data, part, re.search(pattern, parts_of(data)[part].decode(), re.DOTALL)[0], new)


def with_rows(*rows):
    """Return an .xlsx file with these rows. A cell is a string, a number, (number, format code), or bytes of XML."""
    codes = ["General"]

    def cell(value):
        if isinstance(value, bytes):
            return value.decode()
        if isinstance(value, tuple):
            codes.append(value[1])
            return f'<c s="{len(codes) - 1}"><v>{value[0]}</v></c>'
        return f'<c t="inlineStr"><is><t>{value}</t></is></c>' if isinstance(value, str) else f"<c><v>{value}</v></c>"

    cells = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
    formats = "".join(f'<numFmt numFmtId="{164 + n}" formatCode={quoteattr(code)}/>' for n, code in enumerate(codes))
    styles = "".join(f'<xf numFmtId="{164 + n}" applyNumberFormat="1"/>' for n in range(len(codes)))
    data = _replaced(
        workbook("mistakes.xlsx"), "xl/styles.xml", "<numFmts.*</numFmts>", f"<numFmts>{formats}</numFmts>"
    )
    data = _replaced(data, "xl/styles.xml", "<cellXfs.*</cellXfs>", f"<cellXfs>{styles}</cellXfs>")
    return _replaced(data, "xl/worksheets/sheet1.xml", "<sheetData>.*</sheetData>", f"<sheetData>{cells}</sheetData>")


def ods_with_rows(*rows):
    """Return an .ods file with these rows. A cell is a string, or (attributes, displayed text or None)."""

    def cell(value):
        attributes, text = ('office:value-type="string"', value) if isinstance(value, str) else value
        return f"<table:table-cell {attributes}>{'' if text is None else f'<text:p>{text}</text:p>'}</table:table-cell>"

    cells = "".join(f"<table:table-row>{''.join(map(cell, row))}</table:table-row>" for row in rows)
    return _replaced(workbook("mistakes.ods"), "content.xml", "<table:table-row.*</table:table-row>", cells)
