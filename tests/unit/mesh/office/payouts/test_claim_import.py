import pytest

from mesh.limits import WORKBOOK_ROWS_MAX
from mesh.office.payouts.claim_import import BadClaimList, WristbandIndex, read_claims
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.payee import Payee
from tests.support.workbooks import with_rows

IBAN = "DE89370400440532013000"
ANN, TWIN, OTHER_TWIN = map(bytes.fromhex, ("3f9a77c200000001", "aaaabbbb00000001", "aaaabbbb00000002"))
CLEAN = f"wristband,account holder,iban\n3f9a-77c2,Jörg Müßig,{IBAN}\n"


def read(text, encoding="utf-8", time_ms=1, seed=bytes(32), **options):
    data = text if isinstance(text, bytes) else text.encode(encoding)
    return read_claims(data, WristbandIndex((ANN, TWIN, OTHER_TWIN)), Commitments(seed), time_ms, **options)


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (
            f"Rückzahlungen\r\n\r\nArmband-Nr.;Vorname;Name;IBAN;\r\n3F9A 77C2;Jörg;Müßig;{IBAN.lower()};\r\n;;;\r\n",
            "cp1252",
        ),
        ("IBAN\tTitulaire du compte\tN° de bracelet\nDE89 3704 0044 0532 0130 00\t Jörg  Müßig\t3f9a77c2\n", "utf-16"),
        (
            f"Date,Name,Account holder,Wristband number,IBAN,BIC\n1/2,Kid,Jörg Müßig,{ANN.hex()},{IBAN},COBADEFF",
            "utf-8",
        ),
        (f"First name|Last name|Wristband|Bank account\nJörg|Müßig|3f9a\u201377c2|{IBAN}\nTotal|1||", "utf-8-sig"),
        (CLEAN + CLEAN, "utf-8"),
    ],
)
def test_an_ordinary_file_gives_the_same_claim_as_a_clean_one(text, encoding):
    (clean,), (claim,) = read(CLEAN), read(text, encoding, time_ms=2)
    assert (claim.id, claim.wristband, claim.payee.canonical()) == (clean.id, ANN, Payee("Jörg Müßig", IBAN))


def test_the_id_depends_on_the_attempt_and_on_the_root_key():
    first, second = read(f"wristband,name,iban,attempt\n3f9a-77c2,Jörg Müßig,{IBAN},\n3f9a-77c2,Jörg Müßig,{IBAN},2")
    assert first.id == read(CLEAN)[0].id and len({first.id, second.id, read(CLEAN, seed=b"x" * 32)[0].id}) == 3


def test_donations_and_accounts_outside_sepa():
    donation, foreign = read(
        f"wristband;name;iban;swift;address;donate\n3f9a-77c2;;;;;Yes\n{TWIN.hex()};Deb;000123456;CHASUS33;1 Main St;no"
    )
    assert (donation.payee, foreign.payee) == (None, Payee("Deb", "000123456", "CHASUS33", "1 Main St"))


def test_every_bad_row_is_reported_by_line_without_its_bank_details():
    rows = {
        f"3f9a-77c2,Ann,{IBAN[:-1]}1,": "the IBAN is not valid",
        f"aaaa-bbbb,Ann,{IBAN},": "several wristbands have the number aaaa-bbbb: enter the guest's in full",
        f"0000-0000,Ann,{IBAN},": "wristband '0000-0000' is unknown",
        f"{IBAN},Ann,3f9a-77c2,": "a wristband number",
        f"1.2E+45,Ann,{IBAN},": "a wristband number",
        f"3f9a-77c2,,{IBAN},": "the account holder's name is required",
        "3f9a-77c2,Ann,TR330006100519786457841326,": "an account outside SEPA needs its bank's BIC",
        "3f9a-77c2,Ann,,": "the IBAN is missing",
        f"3f9a-77c2,Ann,{IBAN},yes": "the row has both a donation and an account",
        "3f9a-77c2,,,5.00": "'donation' must be yes, no or empty",
        f"3f9a-77c2,Lee, Ann,{IBAN},no": "expected 4 cells",
    }
    with pytest.raises(BadClaimList) as error:
        read("\n".join(["wristband,name,iban,donation", *rows]))
    assert all(f"line {line}: {cause}" in str(error.value) for line, cause in enumerate(rows.values(), 2)), error.value
    assert IBAN[4:-1] not in str(error.value)


@pytest.mark.parametrize(
    ("text", "cause"), [("wristband,name\n3f9a-77c2,Ann", "'iban'"), ("wristband,iban", "no claims")]
)
def test_a_list_without_accounts_is_refused(text, cause):
    with pytest.raises(BadClaimList, match=cause):
        read(text)


@pytest.mark.parametrize(
    ("headings", "cells"),
    [
        ("Name;Name des Kontoinhabers", "Kid;Jörg Müßig"),
        ("Your name;Account holder's full name", "Kid;Jörg Müßig"),
        ("Nom;Nom du titulaire du compte;Nom de la banque", "Kid;Jörg Müßig;BNP"),
        ("Vorname;Nachname;Kontoinhaber (falls abweichend)", "Kid;Berg;Jörg Müßig"),
        ("Name;Vorname des Kontoinhabers;Nachname des Kontoinhabers", "Kid;Jörg;Müßig"),
        ("Nom;Prénom du titulaire;Nom du titulaire", "Kid;Jörg;Müßig"),
        ("Name;Name on the bank account;Anschrift des Kontoinhabers", "Kid;Jörg Müßig;Weg 1"),
        ("Ticket holder name;Payee", "Kid;Jörg Müßig"),
        ("Vorname;Nachname;Kontoinhaber (laut IBAN)", "Kid;Berg;Jörg Müßig"),
        ("Name;Name on bank account (for event refund)", "Kid;Jörg Müßig"),
        ("Name;Name Ihrer Bank;E-Mail des Empfängers", "Jörg Müßig;DKB;j@example.org"),
        ("Beneficiary bank name;Beneficiary name", "DKB;Jörg Müßig"),
        *((heading, "Jörg Müßig") for heading in ("First and last name", "First & last name", "Voor- en achternaam")),
        *((heading, "Jörg Müßig") for heading in ("Vorname Nachname", "Name, Vorname", "Nom Prénom", "Prénom Nom")),
        ("Dein Name;Bankname", "Jörg Müßig;DKB"),
        ("Vor- und Nachname", "Jörg Müßig"),
    ],
)
def test_the_holder_is_found_beside_other_names(headings, cells):
    (claim,) = read(f"wristband;iban;{headings}\n3f9a-77c2;{IBAN};{cells}")
    assert claim.payee == Payee("Jörg Müßig", IBAN)


@pytest.mark.parametrize(
    "headings",
    [
        "Name;Name laut Bank",
        "Name;Name of parent",
        "Guest name;Full name",
        "Name;I am the account holder",
        "Kontoinhaber;Name des Empfängers",
        "Vorname;Guest name",
        "Nom;Titulaire de l'IBAN",
        "Name;Account holder name and address",
        "Name;Konto lautet auf",
        "Name;Name der Empfängerbank",
        "Nom;Nom de la banque du bénéficiaire",
        "Naam;T.n.v.",
        "Pass holder name;Name on card",
    ],
)
def test_two_columns_that_could_be_the_holder_are_named(headings):
    with pytest.raises(BadClaimList) as error:
        read(f"wristband;iban;{headings}\n3f9a-77c2;{IBAN};Kid;Jörg Müßig")
    assert all(repr(heading) in str(error.value) for heading in headings.split(";"))


def test_the_guests_name_does_not_fill_an_empty_cell_of_the_holder():
    with pytest.raises(BadClaimList, match="holder's name is required"):
        read(f"Armband;IBAN;Vorname;Nachname;Kontoinhaber\n3f9a-77c2;{IBAN};Kid;Berg;")


def test_a_workbooks_number_is_read_whole_or_refused():
    def read_account(number):
        rows = [["wristband", "name", "iban", "bic", "address"], ["3f9a-77c2", "Deb", number, "CHASUS33", "1 Main St"]]
        return read(with_rows(*rows))[0].payee.account

    assert read_account(123456789012345) == "123456789012345"
    with pytest.raises(BadClaimList, match="keeps only 15 digits"):
        read_account(12345678901234567)


def test_an_invalid_email_address_is_noted_and_does_not_stop_the_import():
    notes, rows = [], f"3f9a-77c2,Ann,{IBAN},ann@example.org\n{TWIN.hex()},Bob,{IBAN},n/a"
    claims = read(f"wristband,account holder,iban,email\n{rows}", note=notes.append)
    assert [claim.email for claim in claims] == ["ann@example.org", ""] and "line 3" in notes[-1]


def test_a_row_that_was_paid_under_earlier_rules_can_be_imported_again():
    text = f"wristband,name,iban\n3f9a-77c2,Νίκος,{IBAN}"
    with pytest.raises(BadClaimList, match="Latin letters"):
        read(text)
    assert read(text, was_accepted=lambda claim: True)[0].payee.name == "Νίκος"


@pytest.mark.parametrize("heading", ["Name des Kreditinstituts", "Naam bank", "Surname", "Vorname"])
def test_a_lone_column_with_another_name_or_a_part_is_not_the_holder(heading):
    with pytest.raises(BadClaimList, match="not clear whether"):
        read(f"wristband;iban;{heading}\n3f9a-77c2;{IBAN};Berg")


@pytest.mark.full
def test_workbook_may_have_more_rows_than_other_lists():
    rows = [("3f9a-77c2", "Jörg Müßig", IBAN)] * WORKBOOK_ROWS_MAX
    assert len(read(with_rows(("wristband", "account holder", "iban"), *rows))) == 1
