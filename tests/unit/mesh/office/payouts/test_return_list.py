import pytest

from mesh.errors import LocalError
from mesh.office.payouts.bank_files import CSV_COLUMNS
from mesh.office.payouts.return_list import read_returns

FIRST, SECOND = "3d9c1b7e52a04f68b1c0aa41f2e97d05", "ab" * 16
STATEMENT = "Umsätze\nBuchungstag;Verwendungszweck;Kundenreferenz (End-to-End);Betrag"


def read(text, encoding="utf-8"):
    return [one.lower() for one in read_returns(text.encode(encoding), lambda sentence: None)]


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (f"{FIRST}\n\n{SECOND.upper()}\n", "utf-8-sig"),
        (f"payment_id,name,amount\n'{FIRST},Ann,20.00\n{SECOND},Bob,1.00\nTotal,,21.00", "utf-16"),
        (
            f"{STATEMENT}\n1.8.31;EREF+{FIRST};;20,00\n2.8.31;Rückgabe;{SECOND[:27]} {SECOND[27:]};1,00",
            "cp1252",
        ),
        (
            f"Date,EREF,Code,Out,Money in,Balance\n2031-08-01,{FIRST},AC04,,20,-5.00\n1.8.31,{SECOND},MS-3,,1,9",
            "utf-8",
        ),
        (f"Libellé;Débit;Crédit\nRETOUR REF {FIRST} AC04;;20,00\nRETOUR EREF+{SECOND};0,00;1,00", "utf-8"),
    ],
)
def test_ordinary_lists(text, encoding):
    assert read(text, encoding) == [FIRST, SECOND]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"reference;amount\n{FIRST};-20.00", "line 2: .* left your account"),
        (f"EREF;Umsatz;Soll/Haben\n{FIRST};20,00;S", "line 2: .* left your account"),
        (f"Libellé;Débit\n{FIRST};20,00", "line 2: .* left your account"),
        (f"Date,End to end id,Money out,Money in\n30/12/2031,{FIRST},24,", "left your account"),
        (f"EREF;Ausgang;Eingang\n{FIRST};24,00;", "left your account"),
        (f"EREF;Montant de l'opération\n{FIRST};-19,00", "left your account"),
        (f"EREF;Type;Value\n{FIRST};Debit;19.00", "left your account"),
        (f"EREF;CdtDbtInd\n{FIRST};DBIT", "left your account"),
        *((f"EREF;Betrag\n{FIRST};{cell}", "left your") for cell in ("\u201312,00", "12,00- EUR", "12,00 EUR S")),
        *((f"EREF;{heading};Haben\n{FIRST};12;", "left your") for heading in ("Sollbetrag", "Bedrag debet", "Sorties")),
        *(
            (f"EREF;Type;Amount\n{FIRST};{cell};12", "left your")
            for cell in ("Virement émis", "Sent", "Abbuchung", "-")
        ),
        *((f"EREF;Amount\n{FIRST};{cell}", "left your") for cell in ("12.00 Dr", "12,00 Soll", "-000000000012.00")),
        (f"EREF;Kwota\n{FIRST};-19", "do not show whether"),
        (f"EREF;Betrag (S)\n{FIRST};12,00", "do not show whether"),
        (f"EREF;Uscite;Entrate\n{FIRST};19,00;", "do not show whether"),
        (f"{','.join(CSV_COLUMNS)},entered\n{FIRST},Deb,1,CHASUS33,US,Main St,21.00,EUR,Band", "run's own file"),
        (f"{FIRST}\nrent", "line 2: expected one payment id"),
        ("payment id", "no payment ids"),
        ("name,iban\nAnn,DE89", "missing column 'payment id'"),
    ],
)
def test_what_is_not_a_return_stops_the_import(text, cause):
    with pytest.raises(LocalError, match=cause):
        read(text)
