import csv
from datetime import date

import pytest

from mesh.core.currency import currency_of
from mesh.errors import LocalError
from mesh.office.payouts.bank_files import Transfer, encode_pain001, encode_transfers_csv, make_debtor
from mesh.office.payouts.payee import make_payee
from mesh.office.payouts.sepa_text import has_sepa_spelling, to_sepa_text
from tests.support.bank_files import pain001_schema

IBAN = "DE89370400440532013000"


@pytest.mark.parametrize("bic", ["", "cobade ff xxx"])
def test_pain001_is_valid_and_states_each_transfer_once(bic):
    names = "Jörg Müßig", '<Nm>Tom & "Jerry"</Nm>', "Ä" * 70
    transfers = [
        Transfer(bytes([number]) * 16, make_payee(name, IBAN), cents, "Wristband 3f9a-77c2, Fête <1> " + "x" * 140)
        for number, (name, cents) in enumerate(zip(names, (1, 1050, 2**31 - 1), strict=True))
    ]
    debtor = make_debtor("Fête & Söhne", "fr14 2004 1010 0505 0001 3m02 606", bic)
    xml = encode_pain001("ab" * 16, 1_941_000_000_999, date(2031, 7, 14), debtor, transfers)
    document = pain001_schema().to_dict(xml.decode())["CstmrCdtTrfInitn"]
    (batch,) = document["PmtInf"]
    for header in (document["GrpHdr"], batch):
        assert (header["NbOfTxs"], str(header["CtrlSum"])) == ("3", "21474846.98")
    assert (batch["Dbtr"]["Nm"], batch["ReqdExctnDt"]) == ("Fete + Soehne", {"Dt": "2031-07-14"})
    assert batch["DbtrAgt"]["FinInstnId"] == ({"BICFI": "COBADEFFXXX"} if bic else {"Othr": {"Id": "NOTPROVIDED"}})
    assert [
        (one["PmtId"]["EndToEndId"], one["Cdtr"]["Nm"], str(one["Amt"]["InstdAmt"]["$"]))
        for one in batch["CdtTrfTxInf"]
    ] == [
        ("00" * 16, "Joerg Muessig", "0.01"),
        ("01" * 16, "Nm Tom + 'Jerry' /Nm", "10.50"),
        ("02" * 16, "AE" * 35, "21474836.47"),
    ]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("Mu\u0308ller-Weiß", "Mueller-Weiss"),
        ("JÖRG WEIẞ", "JOERG WEISS"),
        ("Özlem Y\u0131ld\u0131z", "Oezlem Yildiz"),
        ("Łukasz Żółć", "Lukasz Zolc"),
        ("Chloé d\u2019Œuvre", "Chloe d'Oeuvre"),
        ("Åse Þór Ærø", "Aase Thor Aeroe"),
        ("Nguyễn Đức", "Nguyen Duc"),
        ("Νίκος Παπαδόπουλος", "Nikos Papadopoulos"),
        ("Щерю Йорданов", "Shteryu Yordanov"),
    ],
)
def test_names_are_transliterated(name, expected):
    assert has_sepa_spelling(name) and to_sepa_text(name, 70) == expected


def test_a_name_that_would_lose_letters_is_recognised():
    assert not has_sepa_spelling("山田 Taro") and has_sepa_spelling("Zoë ♥")


@pytest.mark.parametrize(("code", "decimal_comma", "amount"), [("CHF", True, "12,50"), ("JPY", False, "1250")])
def test_csv_keeps_names_and_is_inert_in_a_spreadsheet(code, decimal_comma, amount):
    payee = make_payee('=HYPERLINK("x") Müßig', "000123456789012345678", "CHASUS33", "@Home; 1 Main St")
    transfer = Transfer(bytes.fromhex("12e4" + "0" * 28), payee, 1250, "Wristband 3f9a-77c2")
    data = encode_transfers_csv([transfer], currency_of(code), decimal_comma=decimal_comma)
    _, row = csv.reader(data.decode("utf-8-sig").splitlines(), delimiter=";" if decimal_comma else ",")
    assert row[:3] == ["'12e4" + "0" * 28, '\'=HYPERLINK("x") Müßig', "'000123456789012345678"]
    assert row[3:] == ["CHASUS33", "US", "'@Home; 1 Main St", amount, code, "Wristband 3f9a-77c2"]


@pytest.mark.parametrize(
    ("details", "option"),
    [
        (("", IBAN), "--name"),
        (("Fest", IBAN[:-1] + "1"), "--iban"),
        (("Fest", "TR330006100519786457841326"), "SEPA country"),
        (("Fest", IBAN, "<BIC>"), "--bic"),
    ],
)
def test_a_wrong_account_to_pay_from_is_refused(details, option):
    with pytest.raises(LocalError, match=option):
        make_debtor(*details)
