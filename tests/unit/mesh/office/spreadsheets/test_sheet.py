"""Separators, headers and size limits, which all lists share."""

import pytest

from mesh.limits import TABLE_COLUMNS_MAX, TABLE_ROWS_MAX
from mesh.office.spreadsheets.columns import SYNONYMS, match_columns
from mesh.office.spreadsheets.sheet import BadSheet, read_sheet


def read(data, notes=None):
    data = data.encode() if isinstance(data, str) else data
    note = [].append if notes is None else notes.append
    sheet = read_sheet(data, ("product", "price", "vat"), ("product", "price"), note=note)
    return [(sheet.place(line), *sheet.texts(cells).values()) for line, cells in sheet.rows]


@pytest.mark.parametrize(
    "text",
    [
        "product|price\nBeer|6,50",
        '"product","price"\n"Beer","6,50"\n',
        'product, price\nBeer, "6,50"\n',
        'product\tprice\nBeer\t="6,50"\n\t\n\x1a',
        "Artikel;Preis in €\nBeer;6,50\nArtikel;Preis in €",
        "Désignation;Prix HT;Prix TTC\nBeer;5,42;6,50",
        "SKU;item_name;Sale price;Regular price\n1;Beer;5;6,50",
        "Name;Price (net);Price (incl. 20% VAT)\nBeer;5;6,50",
    ],
)
def test_separators_and_headings(text):
    assert read(text) == [("line 2", "Beer", "6,50")]


def test_rows_are_cited_as_the_spreadsheet_and_the_editor_show_them():
    assert [row[0] for row in read("\n\nproduct;price\nA;1")] == ["line 4"]
    assert [row[0] for row in read("sep=:\nproduct:price\nA:1")] == ["row 2 (line 3)"]
    assert [row[0] for row in read('product;price;x\nA;1;"a\nb\nc"\nB;1;')] == ["line 2", "row 3 (line 5)"]


def test_everything_unused_is_reported():
    notes = []
    read("Summer\nproduct;Cost;Preis;;\nBeer;2;6;x;", notes)
    assert notes == [
        "Text above the header is not used: line 1.",
        "Using column 'Preis' as 'price'.",
        "Columns 'Cost', 4 (no heading) are not used.",
    ]


def test_every_synonym_is_matched():
    for column, synonyms in SYNONYMS.items():
        for synonym in synonyms.split(","):
            assert match_columns([synonym.strip()], [column]) == {column: [0]}


REFUSED = {
    "line 2 cannot be read as CSV": 'product;price\n"Dark" Beer;6,50',
    "line 1: missing column 'price'": "id,name,cost,tax_name\n1,Lager,2,VAT",
    "begin the list with the header row product;price": "Beer 6,50\nFries 4,35",
    r"'Price \[A\]' and 'Price \[B\]'": "Name,Price [A],Price [B]\nBeer,1,2",
    "not UTF-8 text: save it": b"\x89PNG\r\n\x1a\n\0\0",
    f"more than {TABLE_ROWS_MAX} rows": "product;price\n" + "a;1\n" * TABLE_ROWS_MAX,
    "too many columns": "product;price\n" + "a;" * (TABLE_COLUMNS_MAX + 1),
}


@pytest.mark.parametrize("cause", REFUSED)
def test_unusable_file_is_refused_with_the_cause(cause):
    with pytest.raises(BadSheet, match=cause):
        read(REFUSED[cause])


def test_empty_rows_at_the_end_do_not_count_towards_the_size():
    assert read("product;price;vat\nA;1;\n" + ";;\n" * 300_000) == [("line 2", "A", "1", "")]
