import pytest

from mesh.limits import LONG_LIST_ROWS_MAX, WORKBOOK_CELLS_MAX
from mesh.office.tickets.listed_credit import sum_credit
from mesh.office.tickets.shop_columns import CODE, IGNORED, UNCLEAR
from mesh.office.tickets.shop_list import BadShopList, read_shop_list
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.ticket_code import ticket_id
from tests.support.memory import MemoryMeter
from tests.support.ticket_shop import CREDIT, GUEST, TICKET, Position, code_of, export, export_rows, order
from tests.support.workbooks import with_rows

KEY, EUR = bytes(16), Currency("EUR", 2)
SIGNED = "=Q2ZhV+x/9aB3kLm0pQr"
ORDERS = (
    order("PLAIN", "40.00"),
    [*order("GROUP", "10.00", "7.25"), Position("GROUP", 4, TICKET, "75.00")],
    order("WAITS", "30.00", status="pending"),
    order("LATER", "31.00", status="pending (confirmed)"),
    order("GONE2", "32.00", status="canceled (paid fee)"),
    order("LESS3", "5.00", ("33.00", "canceled")),
    [Position("ALONE", 1, CREDIT, "1250.00")],
    order("T0TST", "34.00"),
    order("SIGND", "20.00", secret=SIGNED),
    [Position("STOLN", 1, TICKET, "75.00", blocked="Yes"), Position("STOLN", 2, CREDIT, "35.00", add_on_to=1)],
)
PAID = {code_of("PLAIN"): 4000, code_of("GROUP"): 1725, code_of("LESS3"): 500, code_of("ALONE"): 125000, SIGNED: 2000}


def read(data, *products, choices=(), paid=()):
    shop = read_shop_list(data, KEY, choices)
    shop = shop.with_statuses(paid) if paid else shop
    notes = list(shop.notes)
    listed = sum_credit(shop, shop.find_products(products), EUR, notes.append)
    return {ticket: credit.paid_minor for ticket, credit in listed.items() if credit.paid_minor}, " ".join(notes)


def hashed(amounts):
    return {ticket_id(KEY, code): minor for code, minor in amounts.items()}


@pytest.mark.parametrize("language", ["en", "de", "fr"])
def test_pretix_export_gives_paid_credit_on_the_code_that_the_guest_shows(language):
    paid, notes = read(export(*ORDERS, language=language), CREDIT.upper())
    assert paid == hashed(PAID)
    for expected in ("2 rows with EUR 61.00, not paid", "EUR 65.00, cancelled", "test mode", "EUR 35.00, blocked"):
        assert expected in notes


def test_workbook_may_be_larger_than_other_lists():
    positions = [one for number in range(WORKBOOK_CELLS_MAX // 20) for one in order(f"A1{number}", "12.50")]
    paid, _ = read(with_rows(*export_rows(positions)), "12")
    assert list(paid.values()) == [1250] * (WORKBOOK_CELLS_MAX // 20)


def test_list_keeps_no_code_and_no_name():
    shop = read_shop_list(export(*ORDERS), KEY)
    assert not any(secret in repr(shop) for secret in (*PAID, GUEST, "example.org"))


def test_question_named_like_a_column_does_not_hide_the_status():
    rows = export(order("WAITS", "30.00", status="pending"), language="de").decode().splitlines()
    data = "\n".join([f"{rows[0]};Status", *(f"{row};bezahlt" for row in rows[1:])]).encode()
    assert read(data, CREDIT)[0] == {}


@pytest.mark.parametrize(
    "text",
    [
        "ticket code,credit\nk7m2x9q4w8z3,12.50\nK7M2X9Q4W8Z3,20\nk7m2x9q4w8z3,5\nnocredit12345,\n",
        "Guthaben 2031\n\nName;Code;Guthaben\nJörg;k7m2x9q4w8z3;17,50 €\n\nZoé;K7M2X9Q4W8Z3;20\nSumme;;37,50\n",
        "Name;Code;Betrag\nJörg;k7m2x9q4w8z3;17,50\nZoé;K7M2X9Q4W8Z3;20\n",
        "code,credit\nk7m2x9q4w8z3,17.50\nQWERTZUIOPAS,\nK7M2X9Q4W8Z3,20\n",
        "code,credit,quantity\nk7m2x9q4w8z3,17.50,1.0\nK7M2X9Q4W8Z3,20,1.0\n",
        "Billet\tCode-barres\tCrédit\nPass\tk7m2x9q4w8z3\t17,5\nPass\tK7M2X9Q4W8Z3\t20,00\n",
    ],
)
def test_any_table_of_codes_and_amounts_is_read_and_case_matters(text):
    assert read(text.encode("cp1252"))[0] == hashed({"k7m2x9q4w8z3": 1750, "K7M2X9Q4W8Z3": 2000})


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"order code,total\nAAAAA,5\n", "missing column 'ticket code'"),
        (b"code,credit\n", "no tickets"),
        (b"code,credit\nk7m2x9q4w8z3a,5\nCancellations,\nk7m2x9q4w8z3b,5\n", "line 3: this text may say"),
        (b"code,credit\nk7m2,5\n", "line 2: expected a ticket code"),
        (b"code,credit\n1234567,5\n", "at least 8 if it has no letter"),
        (b"code,credit,status\n12345678,5,k7m2x9q\n", "the status must be"),
        (b"code;credit\n4,01234E+17;5\n", "original file"),
        (b"code,credit\n,5\n", "line 2: expected a ticket code"),
        (b"code,credit\nk7m2x9q4w8z3,-5\n", "line 2: expected a positive amount"),
        (b"code,credit\nk7m2x9q4w8z3,12,50\n", "line 2: expected 2 cells"),
        (b"code,credit\n12345678,k7m2x9q4w8z3\n", "line 2: expected a positive amount"),
        (b"code,credit,status\nk7m2x9q4w8z3,5,pagado\n", "the status must be"),
        (b"code,credit,status\nk7m2x9q4w8z3,5,paid back\n", "not 'paid back'"),
        (b"code,credit,status\n12345678,5,k7m2x9q4w8z3\n", "the status must be"),
        (b"code,credit,blocked\nk7m2x9q4w8z3,5,stolen\n", "'blocked' must be yes, no or empty"),
        (b"k7m2x9q4w8z3,5\nk7m2x9q4w8z4,5\n", "missing column 'ticket code'"),
        (b"code,credit\nann@example.org,5\nbob@example.org,5\n", "cannot be ticket codes"),
        (b"code,credit\n2031-07-01,5\n02.07.2031,5\n", "cannot be ticket codes"),
        (b"code,credit\n+491701234567,5\n+491701234568,5\n", "cannot be ticket codes"),
        (b"code,credit,status\nk7m2x9q4w8z3,5,paid (chargeback)\n", "the status must be"),
        *((f"code,credit,status\nk7m2x9q4w8z3,5,Paid{sign}".encode(), "the status must be") for sign in "?✗❌"),
        *((f"code,credit ({sign})\nk7m2x9q4w8z3,5".encode(), "event uses EUR") for sign in ("£", "$", "Kč", "kr")),
        (b"ticket,price\n" + b"Weekend-Pass,89\n" * 21, "cannot be ticket codes"),
        (export(order("PLAIN", "40.00")[1:]), "export all products"),
    ],
)
def test_bad_list_is_refused_without_quoting_a_code(data, cause):
    with pytest.raises(BadShopList, match=cause) as raised:
        read(data, *[CREDIT] * (CREDIT.encode() in data))
    assert "k7m2" not in str(raised.value) and str(raised.value).endswith("Nothing was imported")


def test_order_number_that_reveals_the_code_is_refused():
    with pytest.raises(BadShopList, match="contains the ticket code") as refusal:
        read(b"order,ticket code,credit\n#SECRETCODE0001,SECRETCODE0001,10")
    assert "SECRET" not in str(refusal.value)


def test_row_without_an_amount_is_named_as_skipped():
    notes = []
    sum_credit(read_shop_list(b"code,credit\nSECRETCODE0001,n/a\nSECRETCODE0002,5", KEY), (), EUR, notes.append)
    assert notes == ["Skipped 1 row with EUR 0.00, for lack of an amount: line 2."]


def test_position_in_two_pasted_exports_counts_once_or_is_refused():
    assert read(export(*ORDERS, *ORDERS), CREDIT)[0] == read(export(*ORDERS), CREDIT)[0]
    with pytest.raises(BadShopList, match="line 4: this position is also in line 2"):
        read(export(order("PLAIN", "40.00"), order("PLAIN", "40.00", status="canceled")), CREDIT)


HELLOASSO = """Liste des participants
Référence commande;Statut de la commande;Nom;Numéro de billet;Tarif;Montant tarif
81001;Validé;Ana;172754126;Crédit;50,00
81002;Remboursé;Bob;172754188;Crédit;30,00
81003;Validé;Cé;172754190;Pass;89,00
81004;En cours;Dan;172754191;Crédit;10,00
""".encode()
CHOICES = [("montant tarif", "credit"), ("B", "status"), ("Tarif", "shop product"), ("A", IGNORED)]


@pytest.mark.parametrize("left_out", range(len(CHOICES)))
def test_foreign_list_stops_until_each_column_has_a_use(left_out):
    with pytest.raises(BadShopList) as refusal:
        read_shop_list(HELLOASSO, KEY, CHOICES[:left_out] + CHOICES[left_out + 1 :])
    columns = refusal.value.columns
    assert [one.letters for one in columns if one.use == UNCLEAR] == [["F"], ["B"], ["E"], ["A"]][left_out]
    assert (columns[1].samples, columns[3].samples) == (["Validé", "Remboursé", "En cours"], ["172..."] * 3)


def test_only_the_chosen_values_count():
    with pytest.raises(BadShopList, match="not 'Validé'"):
        read(HELLOASSO, "Crédit", choices=CHOICES)
    with pytest.raises(BadShopList, match="no row has the status 'valid'"):
        read(HELLOASSO, "Crédit", choices=CHOICES, paid=["Valid"])
    paid, notes = read(HELLOASSO, "Crédit", choices=CHOICES, paid=["validé"])
    assert paid == hashed({"172754126": 5000}) and "EUR 30.00, cancelled" in notes


def test_list_without_a_known_heading_is_read_by_letters_and_warns_of_the_missing_status():
    data = b"Uitvoer\nToegang;Tegoed;Staat\nk7m2x9q4w8z3;17,50;open\n"
    paid, notes = read(data, choices=[("A", CODE), ("B", "credit"), ("C", IGNORED)])
    assert paid == hashed({"k7m2x9q4w8z3": 1750}) and "every row counts as paid" in notes


@pytest.mark.parametrize(
    ("choices", "cause"),
    [
        ([("Z", CODE)], "no columns 'Z'"),
        ([("A", CODE), ("A", "credit")], "two uses"),
        ([("A", CODE), ("B", CODE)], "same use"),
    ],
)
def test_impossible_choice_is_refused(choices, cause):
    with pytest.raises(BadShopList, match=cause):
        read_shop_list(HELLOASSO, KEY, choices)


@pytest.mark.parametrize(
    ("heading", "harmless", "unclear"),
    [
        ("Note", ("", ""), ("", "refunded")),
        ("Quantity", ("1", "1"), ("1", "2")),
        ("Quantity", ("1", "1"), ("1", "-1")),
        ("Quantity", ("1", "1"), ("1", "")),
        *(("Price", ("30", "20.-"), ("30", cell)) for cell in ("-30", "EUR -30", "(30.00)", "30.00-")),
        ("Ticket type", ("Credit", "Credit"), ("Credit", "Pass")),
        ("Payment status", ("paid", "Paid"), ("paid", "open")),
    ],
)
def test_unread_column_stops_the_import_only_if_it_could_matter(heading, harmless, unclear):
    text = f"Name,E-mail,Order date,Price,ticket code,credit,status,{heading}\n"
    text += "Ann,a@example.org,2031-03-01,89,SECRETCODE0001,5,paid,{}\nBob,,2031-03-02,79,SECRETCODE0002,5,paid,{}"
    assert len(read(text.format(*harmless).encode())[0]) == 2
    with pytest.raises(BadShopList, match=rf"other products: H \('{heading}'\)"):
        read(text.format(*unclear).encode())


A, B, C = "k7m2x9q4w8z3", "p3n8v5c2j6h1", "r4t9y2u7e5w6"


@pytest.mark.parametrize(
    "text",
    [
        f"Nr.,Vorname,Ticket-Code,Guthaben\n1,Eva,{A},50\n2,Jan,{B},",
        f"Zähler,code,credit\n1,{A},50\n2,{B},\n3,{C},",
        f"code,credit,status\n{A},30,paid (cash)\n{A},20,bezahlt per PayPal",
        f"code,amount,currency\n{A},50,€\nPrinted on Monday,,€",
        f"code,credit (€),status\n{A},50,Paid ✓",
        f"code,credit\n{B},\n{A},50\nPrinted on Monday,",
    ],
)
def test_list_whose_unread_part_cannot_matter_needs_no_choice(text):
    assert read(text.encode())[0] == hashed({A: 5000})


def test_pretix_export_needs_no_optional_column():
    header = "Order code,Position ID,Status,Product,Price,Tax rate,Ticket secret,Add-on to position ID"
    assert read(f"{header}\nABCDE,1,paid,Credit,50.00,19.00,{A},".encode(), "Credit")[0] == hashed({A: 5000})


TWO_FLAGS = f"code,credit,Payé,Remboursé\n{A},50,Oui,Non\n{B},30,Oui,Oui\n{C},20,Non,Non"
NAMES = f"code,name,price\n{A},Pass,89\n{A},Credit,50"
STATUS = {"choices": [("C", "status")], "paid": ["Oui"]}
ADVICE = {
    "--blocked-column": (
        TWO_FLAGS,
        (),
        STATUS,
        TWO_FLAGS,
        (),
        STATUS | {"choices": [("C", "status"), ("D", "blocked")]},
    ),
    "--product-column": (NAMES, (), {}, NAMES, ["Credit"], {"choices": [("B", "shop product")]}),
    "leave out --product": (f"code,credit\n{A},50", ["Credit"], {}, f"code,credit\n{A},50", (), {}),
    "for quantities": (
        f"code,qty,credit\n{A},2,25",
        (),
        {},
        f"code,qty,credit\n{A},2,50",
        (),
        {"choices": [("B", IGNORED)]},
    ),
    "Convert the amounts": (f"code,credit,currency\n{A},1250,CZK", (), {}, f"code,credit,currency\n{A},50,EUR", (), {}),
    "change that to EUR": (f"code,credit (CZK)\n{A},1250", (), {}, f"code,credit (EUR)\n{A},50", (), {}),
    "line 3: this text": (f"code,credit\n{A},50\nRefunded,\n{B},30", (), {}, f"code,credit\n{A},50", (), {}),
}


@pytest.mark.parametrize("advice", ADVICE)
def test_following_the_advice_of_a_refusal_gives_the_paid_credit(advice):
    text, products, options, new_text, new_products, new_options = ADVICE[advice]
    with pytest.raises(BadShopList, match=advice) as refusal:
        read(text.encode(), *products, **options)
    assert not options or "--status-column" not in str(refusal.value)
    assert read(new_text.encode(), *new_products, **new_options)[0] == hashed({A: 5000})


@pytest.mark.parametrize(("cell", "chosen"), [("Valide\u0301", "Validé"), ("Validé", "Valide\u0301")])
def test_status_matches_in_either_unicode_form(cell, chosen):
    assert read(f"code,credit,status\n{A},50,{cell}".encode(), paid=[chosen])[0] == hashed({A: 5000})


def test_dates_are_not_masked_as_codes():
    assert read_shop_list(f"code,credit,date\n{A},5,2031-07-01".encode(), KEY).columns[2].samples == ["2031-07-01"]


def test_question_of_pretix_is_never_the_amount():
    header, *rows = export(order("PLAIN", "40.00"), language="de").decode().splitlines()
    data = "\n".join([f"{header};Guthaben", *(f"{row};500" for row in rows)]).encode()
    assert read(data, CREDIT)[0] == hashed({code_of("PLAIN"): 4000})


def test_rows_priced_at_zero_are_counted():
    _, notes = read(export(order("FREE1", "0.00"), order("FREE2", "0.00", "5.00")), CREDIT)
    assert "2 rows with EUR 0.00, priced at zero" in notes and "line 3, line 5" in notes.replace(" and", ",")


def count_rows(data):
    return len(read_shop_list(data, KEY).rows)


@pytest.mark.full
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "cp1252"])
def test_reading_keeps_neither_unused_cells_nor_the_decoded_text(encoding):
    header, *rows = export(*(order(f"A1{number}", "5.00") for number in range(1000))).decode().splitlines()
    wide = [
        header + ",Question" * 40,
        *(row + f",Zoë’s answer {'x' * 40}" * 40 for row in rows),
        header + ",Question" * 40,
    ]
    data = (text := "\r\n".join(wide)).encode(encoding)
    with MemoryMeter() as meter:
        # The first list also loads chardet, whose size does not depend on the list.
        _, (row_count, peak_bytes) = meter.measure(count_rows, ["\r\n".join(wide[:2]).encode(encoding), data])
    assert row_count == 2000 and peak_bytes < len(text) * (1 if encoding == "utf-8" else 2)


@pytest.mark.full
def test_list_over_the_limit_is_refused_before_its_rows_are_read():
    with pytest.raises(BadShopList, match=f"more than {LONG_LIST_ROWS_MAX} rows"):
        read(b"code,credit\nk7m2x9q4w8z3,12,50\n" + b"a,1\n" * LONG_LIST_ROWS_MAX)


@pytest.mark.parametrize("space", " \u00a0\u202f\u2009")
@pytest.mark.parametrize("amount", ["1 250,50", "1 250,50 €", "EUR 1 250.50"])
def test_credit_may_have_any_space_between_its_thousands(space, amount):
    data = f"code;credit\nk7m2x9q4w8z3;{amount.replace(' ', space)}\n".encode()
    assert read(data)[0] == hashed({"k7m2x9q4w8z3": 125_050})
