"""Headings, totals, merged cells, decimal commas and other systems' exports. In the samples, `/` ends a line."""

import re

import pytest

from mesh.errors import LocalError
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.spreadsheets.staff import read_staff
from mesh.office.spreadsheets.stock import read_stock
from mesh.payments.formats.currency import Currency

EUR = Currency("EUR", 2)


def prices(data, note):
    return [(row.name, row.category, row.price_minor, row.rate) for row in read_prices(data, EUR, note=note)]


def staff(data, note):
    return [(row.name, row.pin) for row in read_staff(data, note=note)]


def stock(data, note):
    return read_stock(data, {"Beer": 1, "Fries": 2}, ["Bar A", "Bar B"], note=note)


def devices(data, note):
    return [(row.name, row.zone) for row in read_device_list(data, ["north"], note=note)]


def read(parser, text):
    notes = []
    return parser(re.sub(r"(?<! )/", "\n", text).encode(), notes.append), " ".join(notes)


@pytest.mark.parametrize(
    "text",
    [
        "product;price/Cold;/Beer;6/Cola;3/Subtotal;9/Hot;/Fries;4/Grand total:;13",
        "product;price/-- Cold --/Beer;6/Cola;3/Total cold;9/Hot:/Fries;4/;13//Prices include VAT",
        "category;product;price/Cold;Beer;6/;Cola;3/Hot;Fries;4",
        "category;product;price/Cold;;/;Beer;6/;Cola;3/Hot;;/;Fries;4/Summe;;13",
    ],
)
def test_headings_become_categories_and_totals_are_skipped(text):
    rows, notes = read(prices, text)
    assert rows == [("Beer", "Cold", 600, None), ("Cola", "Cold", 300, None), ("Fries", "Hot", 400, None)]
    assert "line" in notes


def test_products_may_resemble_totals():
    rows, _ = read(prices, "product;price/Roll;4/Tea;5/Dim Sum;9/Total Eclipse;8")
    assert len(rows) == 4
    assert len(read(prices, "product;price;vat/Roll;4;20/Tea;5;20/Total Eclipse;9;20")[0]) == 3


def test_line_breaks_and_tabs_in_names_are_spaces():
    assert read(prices, "product;price/Pale\tale;6")[0] == [("Pale ale", "", 600, None)]
    assert read(staff, 'name;pin/"Anna/Roth";4711')[0] == [("Anna Roth", "4711")]


@pytest.mark.proves("C20")
@pytest.mark.parametrize(
    "text",
    [
        "product;price/Beer;6/Wine;/Cola;3",
        "product;price/DRINKS;/Beer;6/Wine;/Cola;3",
        "product;price/Cold;/Wine;/Cola;3",
        "product;price/Cold;/Beer;6/Wine;/Cola;3//Hot;/Tea;2",
        "product;price/Cold;/Beer;6/Wine;",
        "product;price;vat/Wine;;20/Cola;3;20",
    ],
)
def test_forgotten_price_is_not_a_heading(text):
    with pytest.raises(LocalError, match=r"^line \d: 'Wine' has no price"):
        read(prices, text)


@pytest.mark.proves("C20")
@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("vat/Beer,6,50", "6,50"),
        ("vat/Beer,6,00", "6,00"),
        ("vat/Beer,€6,05", "6,05"),
        ("vat/Cola,3.20,10/Beer,6,50", "6,50"),
        ("vat/Cola,3,20/Beer,6,50", "3,20"),
        ("vat,category/Beer,6,50,20", "6,50"),
        ("vat,category/Beer,6,20,20", "6,20"),
        ("vat,category/Cola,3.20,5,5", "5,5"),
        ("category/Beer,6,20", "6,20"),
        ("deposit/Beer,6,50", "6,50"),
        ("17-19/Beer,6,50", "6,50"),
        ("remark/Cola,3,cold/Beer,6,20", "6,20"),
        ("notes/Beer,6,50", "6,50"),
        ("/Beer,6,20", "6,20"),
    ],
)
def test_decimal_comma_between_commas_is_refused(text, number):
    with pytest.raises(LocalError, match=f"'{number}' looks like one number"):
        read(prices, f"product,price,{text}")


@pytest.mark.parametrize(
    ("text", "is_doubtful"),
    [
        ("product,price,vat/Beer,6,20", True),
        ("product,price,vat/Beer,6,20/Cola,3.20,", True),
        ("product,price,vat/Beer,6,20/Cola,3.20,10", False),
        ("product;price;vat/Beer;6;20", False),
        ('"product","price","vat"/"Beer","6","20"', False),
    ],
)
def test_plausible_rate_after_a_whole_price_is_noted_unless_the_file_settles_it(text, is_doubtful):
    rows, notes = read(prices, text)
    assert rows[0] == ("Beer", "", 600, 2000)
    assert ("'6,20' is read as two cells" in notes) == is_doubtful


HALF, PINT = ("Ale Half", "Drinks", 300, 1900), ("Ale Pint", "Drinks", 550, 1900)


@pytest.mark.parametrize(
    "text",
    [
        "Item name,Variations,Price,Tax rate (%),Category/Ale,,,19.00,Drinks/,Half,3.00,,/,Pint,5.50,,",
        "Name,Category,Option 1 value,Price [Pub],Tax - VAT (19%)/Ale,Drinks,Half,3.00,Y/,,Pint,5.50,",
        "name,price,tax_name,tax_rate,group/Ale Half,3.0,ust,0.19,Drinks/Ale Pint,5.5,ust,0.19,Drinks",
        "Name;Sales Price;Customer Taxes;Categories/Ale Half;3;19% S;All / Drinks/Ale Pint;5.5;19% S;Pub > Drinks",
        (
            "Item Name;Variation Name;Price;VAT;Categories;Archived/Ale Half;Regular;3;19;Drinks;N"
            "/Ale;Pint;5.5;19;Drinks;N/Mild;Regular;3;19;Drinks;Y/Tip;Regular;variable;;;N"
        ),
    ],
)
def test_exports_of_other_systems(text):
    assert read(prices, text)[0] == [HALF, PINT]


@pytest.mark.parametrize(
    "header",
    [
        "Omschrijving;Inkoopprijs;Verkoopprijs;Btw-tarief;Productgroep",
        "Artikel;Prijs excl. btw;Prijs incl. btw;BTW;Groep",
        "Artículo;Precio (sin IVA);PVP;% IVA;Familia",
        "Descrizione;Prezzo di acquisto;Prezzo di vendita;Aliquota IVA;Reparto",
        "Prodotto;Prezzo;Prezzo IVA inclusa;IVA;Gruppo",
        "Libellé;Prix (H.T.);PV TTC;Taux TVA;Famille",
        "Name;Angebotspreis;Regulärer Preis;USt.;Kategorien",
        "product_name;product_id;product_price;product_vat;productgroup_name",
        "Artikel;Preis;Verkaufspreis;MwSt;Gruppe",
        "Artikel;MwSt (€);Preis;MwSt (%);Gruppe",
    ],
)
def test_selling_price_and_rate_are_told_from_other_amounts(header):
    assert read(prices, f"{header}/Ale Half;1;3;19;Drinks")[0] == [HALF]


@pytest.mark.parametrize(
    "heading", ["Prix (H.T.)", "Precio (sin IVA)", "Prezzo (IVA esclusa)", "Price (+VAT)", "Price (per kg)"]
)
def test_net_or_unit_price_is_not_the_price(heading):
    with pytest.raises(LocalError, match="missing column 'price'"):
        read(prices, f"product;{heading}/Beer;5")


def test_amount_of_tax_is_not_a_rate():
    rows, notes = read(prices, "product;price;VAT EUR/Wine;12;2")
    assert rows == [("Wine", "", 1200, None)] and "'VAT EUR' is not used" in notes


@pytest.mark.parametrize("label", ["Total drinks", "Subtotal beach", "Zwischensumme Theke"])
def test_evident_total_is_skipped_even_if_outdated(label):
    assert read(prices, f"product;price/Beer;6/{label};11")[0] == [("Beer", "", 600, None)]


def test_own_format_keeps_its_names_and_empty_categories():
    rows, notes = read(prices, "product;price;size;category/Beer;6;0.5 l;Beer / Wine/Cup;2;;")
    assert rows == [("Beer", "Beer / Wine", 600, None), ("Cup", "", 200, None)]
    assert notes == "Column 'size' is not used."
    assert read(prices, "product,staff,price/Beer,2,12")[0] == [("Beer", "", 1200, None)]


def test_staff_headings_need_evidence_and_notes_show_no_pin():
    rows, notes = read(staff, "Vorname;Name;PIN code/;BAR;/Anna;Roth;712/;Ben;/;Kitchen team;/Cleo;;4711.0/;Total;3")
    assert rows == [("Anna Roth", "0712"), ("Ben", ""), ("Cleo", "4711")]
    assert "'BAR' in line 2, 'Kitchen team' in line 5" in notes and "712" not in notes and "4711" not in notes
    assert read(staff, "name/TOM/Crew bar/Staff 1/Anna")[0] == [
        (name, "") for name in ("TOM", "Crew bar", "Staff 1", "Anna")
    ]


@pytest.mark.parametrize("name", ["TOM", "TOM WEST"])
def test_name_in_capitals_without_a_pin_is_a_cashier(name):
    rows, notes = read(staff, f"name;pin/{name};/Anna;4711")
    assert rows == [(name, ""), ("Anna", "4711")] and f"'{name}' in line 2 is read as a cashier" in notes


@pytest.mark.parametrize("header", ["Nombre;Apellidos", "Nome;Cognome", "Voornaam;Achternaam"])
def test_first_and_last_names_are_joined(header):
    assert read(staff, f"{header}/Ana;Ruiz/Ana;Gil")[0] == [("Ana Ruiz", ""), ("Ana Gil", "")]


def test_delivery_with_headings_totals_and_formatted_numbers():
    text = "Theke;Artikel;Menge/Bar A;Beer;1\u202f000/;Fries;240,0/Summe;;1240/BAR B;;/;FOOD;/;Fries;-1'000.00"
    rows, notes = read(stock, text)
    assert rows == {("Bar A", 1): 1000, ("Bar A", 2): 240, ("Bar B", 2): -1000}
    assert "'Summe' in line 4" in notes and "An empty bar repeats" in notes


def test_devices_with_headings_and_a_total():
    rows, notes = read(devices, "Device;Role;Area/Main stage;;/Bar A;reader;north/Total;1;")
    assert rows == [("Bar A", "north")] and "'Main stage' in line 2" in notes


@pytest.mark.parametrize(
    ("parser", "text", "cause"),
    [
        (prices, "product,price,bars,category/Beer,6.50,Bar A,Bar B", "'Bar B' looks like another bar"),
        (prices, "product;price/Beer;6/IPA;/Cola;3", "'IPA' has no price"),
        (prices, "product;Price;Price incl. VAT/Beer;5;6", "('Price' and 'Price incl. VAT'): keep one"),
        (prices, "product;Price;Selling price/Beer;2;6", "('Price' and 'Selling price'): keep one"),
        (stock, "Bar;Product;Quantity;Delivered/Bar A;Beer;24;12", "('Quantity' and 'Delivered'): keep one"),
        (stock, "Number;Bar;Product;Quantity/1;Bar A;Beer;24", "('Number' and 'Quantity'): keep one"),
        (prices, "product;Price (USD)/Beer;6", "not in the venue's currency"),
        (prices, "Name;Price;Tax (7%);Tax (19%)/Beer;6;Y;Y", "not '7% and 19%'"),
        (prices, "product;price" + "/a;1" * 5000, "5000 rows; the limit is 500 products"),
        (staff, "name/Roth, Anna", "quote names that contain a comma"),
        (staff, "Anna,Cashier,4711/Ben,Cashier,4712", "missing column 'name'"),
        (stock, "bar;product;number/Bar A;Beer;1.000", "may be thousands or decimals"),
        (stock, "bar,product,number,remark/Bar A,Beer,1,000", "looks like one number"),
        (stock, "bar;product;number/Bar A;Beer;1/Beach;;/;Fries;2", "line 4: a device's name"),
        (devices, "name,roles/Bar A,/Bar B,reader", "line 2: no role"),
        (devices, "name,roles" + "/a,till" * 5000, "5000 rows; the limit is 1024 devices"),
    ],
    ids=lambda value: value[:40] if isinstance(value, str) else None,
)
def test_refusal_names_the_cause(parser, text, cause):
    with pytest.raises(LocalError, match=re.escape(cause)):
        read(parser, text)
