"""Lists in UTF-8, UTF-16 and Windows-1252 are read as they were typed. Files that are not text are refused."""

import codecs
import gzip
import random
import subprocess
import sys

import pytest

from mesh.office.spreadsheets.encoding import recode_list
from mesh.office.spreadsheets.sheet import BadSheet, ignore_note, read_sheet

SAVED = {
    **{
        encoding: lambda text, encoding=encoding: text.encode(encoding)
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252")
    },
    "big-endian with a mark": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}
WINDOWS_CHARACTERS = bytes(range(128, 256)).decode("cp1252", "ignore")
WESTERN_NAMES = [
    *("Pizza Ø 30", "Wrap • vegan", "Crêpe", "Bœuf à l’ail", "Škoda", "Jäger® 2 €", "ÉCLAIR", "Weißbier ½", "Café"),
    *("„Süß“", "GRÖßE", "¡Olé!", "Åkvavit", "SÃO JOÃO", "PÂTÉ", "þorskur", "Piña 5 ‰", "Rosé 0,2 l – 12 °C", "Cola"),
    *(name for char in WINDOWS_CHARACTERS for name in (char, f"Beer {char} 30", f"{char}le", f"Te{char}")),
]
OTHER_NAMES = "Kiełbasa,Żurek śląski,Кафе,Γύρος,寿司,떡볶이,فلافل,Çiğ köfte,Phở bò,🍺 Beer".split(",")


def recode(data, note=ignore_note):
    return recode_list(data, note).decode("utf-8-sig")


@pytest.mark.proves("C19")
@pytest.mark.parametrize("encoding", SAVED)
def test_awkward_names_are_never_misread(encoding):
    chance = random.Random(encoding)
    names = WESTERN_NAMES if encoding == "cp1252" else WESTERN_NAMES + OTHER_NAMES
    # A single accent is the least evidence that a list can give.
    for chosen in [[name] for name in names] + [chance.sample(names, chance.randint(2, 30)) for _ in range(100)]:
        separator, line_end = chance.choice(",;\t"), chance.choice(["\n", "\r\n", "\r"])
        rows = [f"price{separator}product", *(f"{chance.randint(1, 20)}{separator}{name}" for name in chosen)]
        text = line_end.join(rows) + chance.choice(["", line_end])
        assert recode(SAVED[encoding](text)) == text


@pytest.mark.parametrize("encoding", SAVED)
@pytest.mark.parametrize("position", [65_535, 65_536, 131_071, 300_000])
def test_first_accent_may_come_late(encoding, position):
    text = ("Beer;3\n" * position)[:position] + "é;3\n"
    assert recode(SAVED[encoding](text)) == text


@pytest.mark.parametrize("encoding", SAVED)
def test_only_windows_1252_gets_a_note_which_quotes_the_accents(encoding):
    notes = []
    sheet = read_sheet(SAVED[encoding]("product;price\r\nCrêpe;3 €\r\n"), ("product", "price"), (), note=notes.append)
    assert sheet.rows == [(2, ["Crêpe", "3 €"])]
    assert len(notes) == (encoding == "cp1252")
    assert all("read as Windows-1252, which gives 'Crêpe', '€'" in note for note in notes)


NOT_TEXT = {
    "picture": b"\x89PNG\r\n\x1a\n\0\0",
    "PDF": b"%PDF-1.7\n%\xe2\xe3\xcf\xd3\n",
    "compressed": gzip.compress(b"product;price\nBeer;3\n", mtime=0),
    "random": random.Random(1).randbytes(2000),
    "zeros inside": b"product;price\n" + b"Beer;3\n" * 100 + b"\0Tea;2\n",
    "marked UTF-8 with a Windows-1252 line": "product;price\nCrêpe;3\n".encode("utf-8-sig") + b"Caf\xe9;2\n",
    "truncated UTF-16": "product;price\nCrêpe;3\n".encode("utf-16")[:-1],
    "a byte that Windows-1252 lacks": "product;price\nCrêpe;3\n".encode("mac_roman"),
}


@pytest.mark.parametrize("data", NOT_TEXT.values(), ids=NOT_TEXT.keys())
def test_other_files_are_refused_and_no_character_is_replaced(data):
    with pytest.raises(BadSheet, match="not UTF-8 text: save it as 'CSV UTF-8'"):
        recode(data)


@pytest.mark.full
def test_programs_start_without_the_detector():
    code = "import sys, gateway.office.cli, reader.cli, reader.cli_stall; sys.exit('chardet' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
