import random

import pytest

from mesh.errors import LocalError
from mesh.office.payouts.bank_files import CSV_COLUMNS
from mesh.office.payouts.return_list import read_returns
from tests.support.guest_page import IBAN
from tests.support.workbooks import ods_with_rows, with_rows

FIRST, SECOND = "3d9c1b7e52a04f68b1c0aa41f2e97d05", "ab" * 16
NO_CREDIT = "(nothing shows that this money came in|.* (not an amount|not mark a credit|did not come in))"
STATEMENT = "Umsätze\nBuchungstag;Verwendungszweck;Kundenreferenz (End-to-End);Betrag"


def read(text, encoding="utf-8", *, is_confirmed=False):
    returns = read_returns(text.encode(encoding), lambda sentence: None, lambda doubts: is_confirmed)
    return [one.payment.lower() for one in returns]


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (f"{FIRST}\n\n{SECOND.upper()}\n", "utf-8-sig"),
        (f"payment_id,name,amount\n'{FIRST},Ann,+20.00\n{SECOND},Bob,+1.00\nTotal,,21.00", "utf-16"),
        (
            f"{STATEMENT}\n1.8.31;Retoure EREF+{FIRST};;+20,00\n2.8.31;Rückgabe;{SECOND[:27]} {SECOND[27:]};+1,00",
            "cp1252",
        ),
        (
            f"Date,EREF,Code,Out,Money in,Balance\n2031-08-01,{FIRST},AC04,,20,-5.00\n1.8.31,{SECOND},MS-3,,1,9",
            "utf-8",
        ),
        (f"Libellé;Débit;Crédit\nRETOUR REF {FIRST} AC04;;20,00\nRETOUR EREF+{SECOND};0,00;1,00", "utf-8"),
        (f"EREF;Text;Umsatz;Soll/Haben\n{FIRST};Fest;20,00;H\n{SECOND};Fest;1,00;Haben", "utf-8"),
        (f"Libellé;Montant\nREJET VIR COMPTE CLOS {FIRST};20,00\nRETOUR VIREMENT DE ANN REF {SECOND};1,00", "utf-8"),
        (f"payment id;Guest;Date\n{FIRST};Erika;1 Aug 2031\n{SECOND};Ann;2.8.31", "utf-8"),
        (f"Nr.,payment id,note\n1,{FIRST},guest phoned\n2,{SECOND},guest phoned", "utf-8"),
        (f"payment id,note\n{FIRST},account closed\n{SECOND},AC01", "utf-8"),
        (f"payment id,returned on\n{FIRST},3 July 2031\n{SECOND},4.7.31", "utf-8"),
        (f"EREF,Counterparty name,Amount,Memo\n{FIRST},Erika,+20.00,x\n{SECOND},Ann,+1.00,", "utf-8"),
        (f"Buchungstag;End-to-End-Referenz;Betrag\n1.8.2031;{FIRST};20,00\n2.8.2031;{SECOND};1,00", "cp1252"),
        (f"EREF;Buchungsstatus;Haben\n{FIRST};gebucht;20\n{SECOND};gebucht;1", "utf-8"),
        (f"EREF;Bank Code;Money in\n{FIRST};COBADEFF;20\n{SECOND};COBADEFF;1", "utf-8"),
        (f"EREF;Text;Amount\n{FIRST};Fest;+20.00\n{SECOND};Fest;1.00 CR", "utf-8"),
        (f"EREF;Buchungstext;Name;Betrag\n{FIRST};RUECKUEBERWEISUNG;Sollberger;20\n{SECOND};Retoure;Deb;1", "utf-8"),
    ],
)
def test_ordinary_lists(text, encoding):
    assert read(text, encoding) == [FIRST, SECOND]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"reference;amount\n{FIRST};-20.00", f"line 2: {NO_CREDIT}"),
        (f"EREF;Umsatz;Soll/Haben\n{FIRST};20,00;S", f"line 2: {NO_CREDIT}"),
        (f"Libellé;Débit\n{FIRST};20,00", f"line 2: {NO_CREDIT}"),
        (f"Date,End to end id,Money out,Money in\n30/12/2031,{FIRST},24,", NO_CREDIT),
        (f"EREF;Ausgang;Eingang\n{FIRST};24,00;", NO_CREDIT),
        (f"EREF;Montant de l'opération\n{FIRST};-19,00", NO_CREDIT),
        (f"EREF;Type;Value\n{FIRST};Debit;19.00", NO_CREDIT),
        (f"EREF;CdtDbtInd\n{FIRST};DBIT", NO_CREDIT),
        *((f"EREF;Betrag\n{FIRST};{cell}", NO_CREDIT) for cell in ("\u201312,00", "12,00- EUR", "12,00 EUR S")),
        *((f"EREF;{heading};Haben\n{FIRST};12;", NO_CREDIT) for heading in ("Sollbetrag", "Bedrag debet", "Sorties")),
        *((f"EREF;Type;Amount\n{FIRST};{cell};12", NO_CREDIT) for cell in ("Virement émis", "Sent", "Abbuchung", "-")),
        *((f"EREF;Amount\n{FIRST};{cell}", NO_CREDIT) for cell in ("12.00 Dr", "12,00 Soll", "-000000000012.00")),
        (f"EREF;Amount;Status\n{FIRST};20.00;Returned\n{SECOND};20.00;Executed", "^line 3: 'Executed' under 'status'"),
        *(
            (f"EREF;Amount;{heading}\n{FIRST};+20.00;vorgemerkt", NO_CREDIT)
            for heading in ("Buchungsstatus", "Status of payment", "Status code", "Situation", "SWIFT status")
        ),
        *(
            (f"EREF;Returned on\n{FIRST};3.8.31\n{SECOND};{cell}", f"^line 3: {NO_CREDIT}")
            for cell in ("00.00.0000", "00.01.00", "1/0/1900", "30.12.1899", "0001-01-01", "1970-01-01 00:00")
        ),
        (f"Date;EREF;Credit\n1.8.31;{FIRST};", NO_CREDIT),
        (f"EREF;Status\n{FIRST};Executed", NO_CREDIT),
        (f"EREF;Text;Umsatz;Soll/Haben\n{FIRST};Retoure AC04;20,00;S", NO_CREDIT),
        (f"Libellé;Débit;Crédit\nRETOUR {FIRST};20,00;", NO_CREDIT),
        (f"EREF;Kwota\n{FIRST};-19", NO_CREDIT),
        (f"EREF;Betrag (S)\n{FIRST};12,00", NO_CREDIT),
        (f"EREF;Uscite;Entrate\n{FIRST};19,00;", NO_CREDIT),
        (f"{','.join(CSV_COLUMNS)},entered\n{FIRST},Deb,1,CHASUS33,US,Main St,21.00,EUR,Band", "run's own file"),
        (f"{FIRST}\nrent", "line 2: expected one payment id"),
        ("payment id", "no payment ids"),
        ("name,iban\nAnn,DE89", "missing column 'payment id'"),
    ],
)
def test_what_is_not_a_return_stops_the_import(text, cause):
    with pytest.raises(LocalError, match=cause):
        read(text)


@pytest.mark.parametrize("save", [with_rows, ods_with_rows])
def test_a_workbook_is_not_taken_for_a_zipped_statement(save):
    (found,) = read_returns(save(["End-to-end ID", "Credit"], [FIRST, "20.00"]), print)
    assert (found.payment, found.amounts) == (FIRST, [20])


def test_a_row_gives_its_amount_and_reason():
    text = f"EREF;Amount;Reason;Text\n{FIRST};+1\u00a0020,00;Konto erloschen;\n{SECOND};+1;;Retoure AC01"
    rows = [(*one.amounts, one.reason) for one in read_returns(text.encode(), print)]
    assert rows == [(1020, "Konto erloschen"), (1, "AC01 wrong account number")]


@pytest.mark.parametrize(
    "text",
    [
        f"Date,Reference,Name,IBAN,Amount,Currency\n1/8/31,{FIRST},Sollberger,{IBAN},20,EUR\n,{SECOND},,,,",
        f"EREF;Betrag;Status\n{FIRST};20;zurückgekommen\n{SECOND};1;zurückgekommen",
        f"EREF;Note\n{FIRST};phoned\n{SECOND};wrote",
        f"EREF;Date\n{FIRST};1.8.31\n{SECOND};",
    ],
)
def test_unclear_list_is_read_once_the_organiser_confirms_it(text):
    with pytest.raises(LocalError, match="add --all-returned"):
        read(text)
    assert read(text, is_confirmed=True) == [FIRST, SECOND]


def test_a_debit_cannot_be_confirmed_and_its_advice_works():
    with pytest.raises(LocalError, match="List only the ids"):
        read(f"EREF;Amount\n{FIRST};-20.00", is_confirmed=True)
    assert read(FIRST) == [FIRST]


NOT_CREDITS = (
    *("Executed", "Ausgeführt", "S", "D", "DBIT", "Af", "-", "1", "No", "Completed", "Credit transfer", "Not returned"),
    *("Return requested", "Überweisung", "Wykonany", "Credit Suisse", "Wristband 3f9a-77c2, Return of the Bass"),
)
HEADINGS = ("Status", "Type", "Soll/Haben", "Debit/Credit", "Returned", "Creditor", "Info", "Memo", "Stan", "Sign")
HARMLESS = {"Date": "2031-08-01", "Name": "Retour", "IBAN": IBAN, "Currency": "EUR", "Balance": "+900.00", "Fee": "0"}


def outgoing_columns(rng):
    """Return the cells, by heading, in which a bank shows a transfer that went out."""
    word = "".join(rng.choices("abcdefghijklmnopqrstuvwxyzäł", k=9))
    heading = rng.choice(["Amount", "Betrag", "Montant (EUR)", "Value"])
    return rng.choice(
        [
            {heading: rng.choice(["-20.00", "20,00-", "\u221220,00", "(20.00)", "20.00 DR", "20,00 S", "EUR -20"])},
            {rng.choice(["Debit", "Soll", "Paid out", "Obciążenia", word]): "20,00", "Credit": rng.choice(["", "0"])},
            {heading: "20.00"},
            {heading: "20.00", "Recall status": "Rejected"},
            {heading: "20.00", rng.choice(["Reason", "Info"]): rng.choice(["Executed", "Recall requested FOCR"])},
            {heading: "+20.00", rng.choice(["Status", "Info", "Direction"]): rng.choice(["vorgemerkt", "Debit", word])},
            {
                heading: "20.00",
                rng.choice(["Payment type", "Details", "Buchungstext"]): rng.choice(["Credit", "Return", "AC04"]),
                rng.choice(["Status", "Direction", word]): rng.choice(["Executed", "Debit", "Pending", word]),
            },
            {heading: rng.choice(["20.00", "20", ""]), rng.choice([*HEADINGS, word]): rng.choice([*NOT_CREDITS, word])},
        ]
    )


@pytest.mark.parametrize("seed", range(4))
def test_no_row_without_evidence_of_a_credit_is_a_return(seed):
    rng = random.Random(seed)
    for _ in range(100):
        others = {heading: rng.choice(NOT_CREDITS) for heading in rng.sample(HEADINGS, rng.choice([0, 0, 1, 3]))}
        others |= dict(rng.sample(sorted(HARMLESS.items()), rng.randint(0, len(HARMLESS))))
        columns = list((others | outgoing_columns(rng) | {"End-to-end ID": FIRST}).items())
        rng.shuffle(columns)
        with pytest.raises(LocalError, match=NO_CREDIT):
            read("\n".join(";".join(row) for row in zip(*columns, strict=True)))


@pytest.mark.parametrize("seed", range(2))
def test_a_sheet_of_all_transfers_with_marked_returns_is_refused(seed):
    rng = random.Random(seed)
    for _ in range(100):
        word = "".join(rng.choices("ghijklmnopqrstuvwxyz", k=7))
        heading = rng.choice(["Status", "Return reason", "Returned on", "Note", "Date", word])
        mark = rng.choice(["Returned", "AC04", "2031-07-03", "x", word])
        amount = rng.choice([[], ["20.00"]])
        rows = [[FIRST, mark, *amount], [SECOND, rng.choice(["", "-", "ok", word[::-1]]), *amount]]
        rng.shuffle(rows)
        with pytest.raises(LocalError, match=NO_CREDIT):
            read("\n".join(map(";".join, [["EREF", heading, *["Amount"] * len(amount)], *rows])))
