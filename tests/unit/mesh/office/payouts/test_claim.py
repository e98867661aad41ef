"""Sealed claims and the checks on bank details."""

from contextlib import suppress
from copy import replace
from random import Random
from string import ascii_uppercase, digits

import pytest
from stdnum import iban as stdnum_iban

from mesh.core.codec import decode_array
from mesh.limits import PAYEE_ADDRESS_CHARS_MAX, PAYEE_NAME_CHARS_MAX, SEALED_CLAIM_BYTES_MAX
from mesh.office.payouts.claim import BadClaim, Claim, ClaimKey, encode_claim, seal_claim, without_corrected
from mesh.office.payouts.payee import BadPayee, Payee, make_payee, parse_email, parse_iban

IBAN = "DE89370400440532013000"
KEY = ClaimKey(bytes(32))
CLAIM = Claim(b"a" * 16, b"w" * 8, 1000, make_payee("Jörg Müßig", IBAN))
LONGEST = make_payee("𠮷" * PAYEE_NAME_CHARS_MAX, "11-" * 16 + "11", "BOFAUS3NXXX", "𠮷" * PAYEE_ADDRESS_CHARS_MAX)


@pytest.mark.parametrize("payee", [CLAIM.payee, None, LONGEST])
def test_only_the_office_opens_a_claim(payee):
    claim = replace(CLAIM, payee=payee, corrects=b"b" * 16, contested=True, email="a" * 242 + "@example.org")
    sealed = seal_claim(claim, KEY.public_key, b"s" * 32)
    assert ClaimKey(bytes(32)).open(sealed) == claim
    assert len(sealed) <= SEALED_CLAIM_BYTES_MAX
    assert IBAN.encode() not in sealed
    assert IBAN not in repr(claim) and "example.org" not in repr(claim)
    with pytest.raises(BadClaim, match="another event"):
        ClaimKey(b"x" * 32).open(sealed)


@pytest.mark.parametrize(
    "change", [{"id": b"a"}, {"wristband": b""}, {"time_ms": -1}, {"corrects": b""}, {"payee": Payee("A", "DE00")}]
)
def test_office_does_not_trust_the_page_to_validate(change):
    with pytest.raises(BadClaim):
        KEY.open(seal_claim(replace(CLAIM, **change), KEY.public_key, b"s" * 32))


def test_truncated_claim():
    with pytest.raises(BadClaim):
        KEY.open(b"short")


def test_correction_replaces_only_its_original():
    rival = replace(CLAIM, id=b"r" * 16, time_ms=1500)
    second = replace(CLAIM, id=b"c" * 16, time_ms=3000, corrects=CLAIM.id)
    elsewhere = replace(second, id=b"e" * 16, wristband=b"v" * 8, time_ms=4000)
    assert without_corrected([elsewhere, second, rival, CLAIM]) == [rival, second, elsewhere]


def test_details_are_normalised():
    payee = make_payee(" Jo\u0308rg\n Müßig\u202e", "iban de89\u00a03704-0044 0532 0130 00", "COBADEFF", "Berlin")
    assert (payee, payee.canonical()) == (Payee("Jörg Müßig", IBAN, "COBADEFF"), Payee("Jörg Müßig", IBAN))
    assert (payee.is_sepa, payee.country) == (True, "DE")


@pytest.mark.parametrize(
    ("account", "bic", "country"),
    [("TR33 0006 1005 1978 6457 8413 26", "tgbatris", "TR"), ("1-234", "BOFAUS3N", "US")],
)
def test_account_outside_sepa(account, bic, country):
    payee = make_payee("A. Guest", account, bic, "1 Main Street")
    assert (payee.is_sepa, payee.country) == (False, country)


def test_ibans_are_accepted_exactly_as_stdnum_accepts_them():
    rng, accepted = Random(0), 0
    for _ in range(3000):
        characters = list(
            rng.choice((IBAN, "GB82WEST12345698765432", "FR1420041010050500013M02606", "NO9386011117947"))
        )
        position = rng.randrange(len(characters))
        characters[position : position + rng.randrange(2)] = rng.choices(digits + ascii_uppercase, k=rng.randrange(2))
        iban = "".join(characters)
        if rng.random() < 0.7:
            iban = iban[:2] + stdnum_iban.calc_check_digits(iban) + iban[4:]
        parsed = None
        with suppress(BadPayee):
            parsed = parse_iban(iban)
            accepted += 1
        assert (parsed == iban) == stdnum_iban.is_valid(iban, check_country=False), iban
    assert 500 < accepted < 2500


@pytest.mark.parametrize(
    ("details", "field"),
    [
        (("", IBAN), "name"),
        (("a" * 71, IBAN), "name"),
        (("A", IBAN[:-1] + "1"), "account"),
        (("A", IBAN[:-1]), "account"),
        (("A", IBAN[:-1] + "1", "BOFAUS3N", "Street"), "account"),
        (("A", "0532013000", "COBADEFF", "Street"), "account"),
        (("A", "TR330006100519786457841326"), "bic"),
        (("A", "12345", "BOFAUS3N"), "address"),
        (("王伟", IBAN), "name"),
        (("Ευάγγελος", IBAN), "name"),
    ],
)
def test_bad_details_name_the_field(details, field):
    with pytest.raises(BadPayee) as raised:
        make_payee(*details)
    assert raised.value.field == field


@pytest.mark.parametrize(
    "account",
    [
        *("1,23457E+11", "1.23457e11", "123457E11", "123456789.00", "1234567,0", "123,456,789", "2031-07-04"),
        *(
            "04.07.2031",
            "12/03/31",
            "01-Jan-2031",
            "see email 2031",
            "XXXX1234",
            "****1234",
            "see email",
            "ann1234@example.org",
            "+1 555 0100",
            "00000000",
            "ACC 12",
        ),
    ],
)
def test_what_cannot_be_an_account_is_refused(account):
    with pytest.raises(BadPayee) as raised:
        make_payee("Deb Lee", account, "CHASUS33", "1 Main St")
    assert raised.value.field == "account"


@pytest.mark.parametrize(
    "account", ["021000021/000123456789", "021000021 000123456789", "12-3456-7890123-00", "BSB: 062-000, ACC: 12345678"]
)
def test_separators_are_kept_but_do_not_make_another_payee(account):
    payee, joined = (
        make_payee("Deb", text, "CHASUS33", "1 Main St") for text in (account, "".join(filter(str.isalnum, account)))
    )
    assert payee.account == account and payee.canonical() == joined


def test_claim_that_an_earlier_version_accepted_still_opens():
    claim = replace(CLAIM, payee=Payee("王伟", IBAN))
    assert KEY.open(seal_claim(claim, KEY.public_key, b"s" * 32)) == claim


def test_only_a_claim_with_an_email_address_needs_a_newer_office():
    encoded = (encode_claim(replace(CLAIM, email=email)) for email in ("", "a@example.org"))
    assert [decode_array(data, bytes_max=1000)[0] for data in encoded] == [1, 2]


@pytest.mark.parametrize("text", ["ann", "ann@example", "a@b.org, c@d.org", "a@b.org\nBcc: c", "a" * 250 + "@b.org"])
def test_bad_email_address(text):
    with pytest.raises(BadPayee):
        parse_email(text)


@pytest.mark.parametrize(
    ("bic", "kept"), [("NWBKGB2L", True), ("RBOSJESH", True), ("COBADEFF", False), ("NWBK", False)]
)
def test_optional_bic_is_kept_only_if_it_can_be_the_ibans(bic, kept):
    assert make_payee("Ann", "GB29NWBK60161331926819", bic).bic == bic * kept
