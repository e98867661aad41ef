"""SIREN, SIRET and French VAT numbers."""

import pytest

from mesh.payments.formats.siret import BadBusinessNumber, parse_siren, parse_siret, parse_vat_number


@pytest.mark.parametrize(
    ("parse", "typed", "number"),
    [
        (parse_siren, "123\u00a0456\u202f782", "123456782"),
        (parse_siren, "005.520.135", "005520135"),
        (parse_siret, " 123 456 782-00010", "12345678200010"),
        (parse_siret, "356 000 000 00048", "35600000000048"),  # La Poste's head office passes Luhn's check.
        (parse_siret, "356 000 000 49837", "35600000049837"),
        (parse_vat_number, "fr 11 123456782", "FR11123456782"),
        (parse_vat_number, "FRK7123456782", "FRK7123456782"),
    ],
)
def test_valid_number_is_normalised(parse, typed, number):
    assert parse(typed) == number


@pytest.mark.parametrize(
    ("parse", "number"),
    [(parse_siren, "123456782"), (parse_siret, "12345678200010"), (parse_vat_number, "FR11123456782")],
)
def test_every_mistyped_digit_is_detected(parse, number):
    for position, digit in enumerate(number):
        for wrong in set("0123456789") - {digit} if digit.isdecimal() else ():
            with pytest.raises(BadBusinessNumber, match="check digit"):
                parse(number[:position] + wrong + number[position + 1 :])


@pytest.mark.parametrize(
    ("parse", "typed", "message"),
    [
        (parse_siren, "12345678200010", "expected 9 digits"),
        (parse_siren, "١٢٣٤٥٦٧٨٢", "expected 9 digits"),
        (parse_siret, "", "expected 14 digits"),
        (parse_siret, "35600000049838", "check digit"),
        (parse_siret, "12345678200020", "check digit"),  # Only La Poste may use the digit sum.
        (parse_vat_number, "DE123456782", "expected FR"),
    ],
)
def test_invalid_number_is_rejected(parse, typed, message):
    with pytest.raises(BadBusinessNumber, match=message):
        parse(typed)
