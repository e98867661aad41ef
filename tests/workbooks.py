"""Workbooks that LibreOffice Calc saved, and a way to alter them.

After editing a source in `tests/unit/mesh/spreadsheets/workbooks/`, run `soffice --headless --convert-to xlsx *.fods`
there, and the same for `ods`.
"""

import io
import zipfile
from pathlib import Path

DIRECTORY = Path(__file__).parent / "unit/mesh/spreadsheets/workbooks"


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
