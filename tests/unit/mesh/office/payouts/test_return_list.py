import pytest

from mesh.errors import LocalError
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
        (f"Libellé;Débit;Crédit\nRETOUR REF {FIRST} AC04;;20,00\nRETOUR EREF+{SECOND};0,00;1,00", "utf-8"),
    ],
)
def test_ordinary_lists(text, encoding):
    assert read(text, encoding) == [FIRST, SECOND]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"reference;amount\n{FIRST};-20.00", "line 2: this money left your account"),
        (f"EREF;Umsatz;Soll/Haben\n{FIRST};20,00;S", "line 2: this money left your account"),
        (f"Libellé;Débit\n{FIRST};20,00", "line 2: this money left your account"),
        (f"{FIRST}\nrent", "line 2: expected one payment id"),
        ("payment id", "no payment ids"),
        ("name,iban\nAnn,DE89", "missing column 'payment id'"),
    ],
)
def test_what_is_not_a_return_stops_the_import(text, cause):
    with pytest.raises(LocalError, match=cause):
        read(text)
