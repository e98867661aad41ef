import csv
import hashlib
from datetime import date

import pytest

from mesh.errors import LocalError
from mesh.office.payouts.bank_files import Transfer, encode_pain001, encode_transfers_csv
from mesh.office.payouts.first_terms import as_released
from mesh.office.payouts.payee import make_payee, parse_payee
from mesh.office.payouts.payer import make_payer, require_complete
from mesh.office.payouts.sepa_text import has_sepa_spelling, to_sepa_text
from mesh.payments.formats.currency import currency_of
from tests.support.bank_files import pain001_schema

IBAN, BRITISH, SWISS = "DE89370400440532013000", "GB29NWBK60161331926819", "CH9300762011623852957"
DETAILS = {"street": "Mühlweg", "building": "1a", "postcode": "8001", "town": "Zürich", "country": "ch"}
DETAILS |= {"bic": "UBSWCHZH", "id": "B12345674000"}


@pytest.mark.parametrize("bic", ["", "cobade ff xxx"])
def test_pain001_is_valid_and_states_each_transfer_once(bic):
    names = "Jörg Müßig", '<Nm>Tom & "Jerry"</Nm>', "Ä" * 70
    transfers = [
        Transfer(bytes([number]) * 16, make_payee(name, IBAN), cents, "Wristband 3f9a-77c2, Fête <1> " + "x" * 140)
        for number, (name, cents) in enumerate(zip(names, (1, 1050, 2**31 - 1), strict=True))
    ]
    debtor = make_payer({"name": "Fête & Söhne", "iban": "fr14 2004 1010 0505 0001 3m02 606", "bic": bic})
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
    ],
)
def test_names_are_transliterated(name, expected):
    assert has_sepa_spelling(name) and to_sepa_text(name, 70) == expected


def test_a_name_that_would_lose_letters_is_recognised():
    assert not any(map(has_sepa_spelling, ("山田 Taro", "Νίκος", "Щерю"))) and has_sepa_spelling("Zoë ♥")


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
        ({"name": ""}, "--name"),
        ({"iban": IBAN[:-1] + "1"}, "--iban"),
        ({"iban": "TR330006100519786457841326"}, "SEPA country"),
        ({"bic": "<BIC>"}, "--bic"),
        ({"country": "Germany"}, "--country"),
        ({"country": "uk"}, "--country"),
        ({"town": "Αθήνα"}, "--town"),
        ({"postcode": "1" * 17}, "--postcode"),
    ],
)
def test_a_wrong_account_to_pay_from_is_refused(details, option):
    with pytest.raises(LocalError, match=option):
        make_payer({"name": "Fest", "iban": IBAN} | details)


@pytest.mark.parametrize(
    ("payer", "payee", "missing"),
    [
        (IBAN, BRITISH, "--street ... --postcode ... --town ... --country ...'"),
        (SWISS, IBAN, "--country ... --bic ...'"),
        ("ES9121000418450200051332", IBAN, "payer --id ...'"),
    ],
)
def test_what_the_countries_require_is_asked_for(payer, payee, missing):
    typed, payees = {"name": "Fest", "iban": payer}, [make_payee("Ann", payee)]
    with pytest.raises(LocalError) as error:
        require_complete(make_payer(typed), payees)
    assert missing in str(error.value)
    require_complete(make_payer(typed | DETAILS), payees)


@pytest.mark.parametrize(
    ("payer", "payee", "is_outside_eea"), [(IBAN, IBAN, False), (IBAN, BRITISH, True), (SWISS, IBAN, True)]
)
def test_address_and_bic_are_written_if_either_bank_is_outside_the_eea(payer, payee, is_outside_eea):
    transfers = [
        Transfer(bytes(16), make_payee("Ann", payee, bic := f"NWBK{payee[:2]}2L", "1 High St"), 100, "Wristband")
    ]
    xml = encode_pain001("ab", 0, date(2031, 7, 14), make_payer({"name": "Fest", "iban": payer} | DETAILS), transfers)
    document = pain001_schema().to_dict(xml.decode())["CstmrCdtTrfInitn"]
    (batch,) = document["PmtInf"]
    address = {"StrtNm": "Muehlweg", "BldgNb": "1a", "PstCd": "8001", "TwnNm": "Zuerich", "Ctry": "CH"}
    assert batch["Dbtr"].get("PstlAdr") == (address if is_outside_eea else None)
    assert batch["CdtTrfTxInf"][0].get("CdtrAgt") == ({"FinInstnId": {"BICFI": bic}} if is_outside_eea else None)
    assert document["GrpHdr"]["InitgPty"]["Id"] == {"OrgId": {"Othr": [{"Id": "B12345674000"}]}}


def test_files_of_the_first_terms_keep_their_bytes():
    """The hash is of what 0.2b writes for these claims."""
    names = "Ευάγγελος Παππούς", "ΠΑΠΠΟΥΣ Хмельницький", "Щ" * 70, "Jörg Müßig"
    sepa = [Transfer(bytes(16), parse_payee(name, BRITISH, "NWBKGB2L"), 1, "Wristband, Γιορτή") for name in names]
    other = Transfer(bytes(16), parse_payee("Щерю", "021000021/1234-5", "CHASUS33", "1 Main St"), 1, "Γιορτή")
    payer = make_payer({"name": "Fest", "iban": IBAN})
    xml = encode_pain001("ab", 0, date(2031, 7, 14), payer, [as_released(one, is_xml=True) for one in sepa])
    csv_file = encode_transfers_csv([as_released(other, is_xml=False)], currency_of("EUR"))
    assert (
        hashlib.sha256(xml + csv_file).hexdigest() == "b781e772be871b05bffa8940b6d98118c5f7c88f4533d15509f64863917bca0d"
    )
