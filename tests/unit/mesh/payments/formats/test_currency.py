"""Formatting and parsing of amounts."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.formats.currency import BadAmount, Currency, currency_of, is_currency_code


@given(st.integers(0, AMOUNT_MINOR_MAX), st.integers(0, 4))
def test_amount_round_trips(amount_minor, exponent):
    currency = Currency("XTS", exponent)
    assert currency.parse(currency.format(amount_minor).removeprefix("XTS ")) == amount_minor


@pytest.mark.parametrize(
    "text",
    "6.50|6.5|6,50|6,5|€6.50|€ 6,50|6,50 €|EUR 6.50|eur6.5|6.50 EUR|6.50 Euro|６．５０|6,50\xa0€| 6.50 ".split("|"),
)
def test_common_notations_are_accepted(text):
    assert currency_of("EUR").parse(text) == 650


@pytest.mark.parametrize(
    "text", ["", "€", "5.", ".", "-1", "1e3", "6²", "1½", "6 50", "٣", "$6.50", "6,5,0", "99999999999"]
)
def test_text_that_is_not_exactly_an_amount_is_refused(text):
    with pytest.raises(BadAmount):
        currency_of("EUR").parse(text)


@pytest.mark.parametrize("text", ["1.000", "1,000", "6,500", "1.000,00", "1,000.00", "1 000.00", "1'000", "EUR 1.000"])
def test_thousands_separator_is_refused_as_ambiguous(text):
    with pytest.raises(BadAmount, match=r"is ambiguous: .* like 1250\.00, and decimals like 12\.50$"):
        currency_of("EUR").parse(text)


def test_comma_before_three_digits_is_always_ambiguous():
    dinar = currency_of("KWD")
    assert (dinar.parse("6,5"), dinar.parse("6.500")) == (6500, 6500)
    with pytest.raises(BadAmount, match="is ambiguous"):
        dinar.parse("6,500")


@pytest.mark.parametrize(
    ("exponent", "amount_minor", "text"),
    [
        (0, 0, "XTS 0"),
        (0, 7, "XTS 7"),
        (0, -7, "XTS -7"),
        (0, 1000, "XTS 1000"),
        (1, 5, "XTS 0.5"),
        (1, 15, "XTS 1.5"),
        (2, 0, "XTS 0.00"),
        (2, 1, "XTS 0.01"),
        (2, -1, "XTS -0.01"),
        (2, 10, "XTS 0.10"),
        (2, 99, "XTS 0.99"),
        (2, 100, "XTS 1.00"),
        (2, -100, "XTS -1.00"),
        (2, 123_456, "XTS 1234.56"),
        (3, 999, "XTS 0.999"),
        (3, 1000, "XTS 1.000"),
        (4, 1, "XTS 0.0001"),
        (4, 12_345, "XTS 1.2345"),
        (2, AMOUNT_MINOR_MAX, "XTS 21474836.47"),
    ],
)
def test_format(exponent, amount_minor, text):
    assert Currency("XTS", exponent).format(amount_minor) == text


@pytest.mark.parametrize(
    ("exponent", "text", "amount_minor"),
    [
        (0, "0", 0),
        (0, "650", 650),
        (2, "0", 0),
        (2, "6", 600),
        (2, "6.5", 650),
        (2, "6.50", 650),
        (2, "6.05", 605),
        (2, "0.01", 1),
        (2, "007.00", 700),
        (3, "6", 6000),
        (3, "6.5", 6500),
        (3, "6.005", 6005),
        (4, "0.0001", 1),
        (4, "1.2345", 12_345),
        (2, "21474836.47", AMOUNT_MINOR_MAX),
        (0, "002147483647", AMOUNT_MINOR_MAX),
        (2, ".5", 50),
        (2, "1,50", 150),
        (2, "1.50 ", 150),
        (2, "XTS 1", 100),
    ],
)
def test_parse(exponent, text, amount_minor):
    assert Currency("XTS", exponent).parse(text) == amount_minor


@pytest.mark.parametrize(
    ("exponent", "text"),
    [
        (0, "1.0"),
        (0, "1.5"),
        (3, "1.0000"),
        (4, "1.00000"),
        (2, "1."),
        (2, ""),
        (2, "-1"),
        (2, "+1"),
        (2, "EUR 1"),
        (0, "1,5"),
        (2, "1,5,0"),
        (2, "0x10"),
        (2, "1_000"),
        (0, "0002147483647"),
    ],
)
def test_syntax_error_gives_an_example(exponent, text):
    example = {0: "1250", 2: "12.50", 3: "1.250", 4: "0.1250"}[exponent]
    with pytest.raises(BadAmount, match="is not an amount of XTS") as refused:
        Currency("XTS", exponent).parse(text)
    assert str(refused.value) == f"{text!r} is not an amount of XTS: write it like {example}"


def test_excessive_amount_reports_the_limit():
    with pytest.raises(BadAmount, match=r"XTS 21474836\.47$"):
        Currency("XTS", 2).parse("21474836.48")
    with pytest.raises(BadAmount, match=r"XTS 2147483647$"):
        Currency("XTS", 0).parse("2147483648")


@pytest.mark.parametrize(
    ("codes", "exponent"), [("EUR GBP XTS", 2), ("JPY KRW XPF BIF", 0), ("BHD KWD TND", 3), ("CLF UYW", 4)]
)
def test_iso_4217_exponents(codes, exponent):
    for code in codes.split():
        assert currency_of(code) == Currency(code, exponent)
        assert is_currency_code(code)


@pytest.mark.parametrize("code", ["", "EU", "EURO", "eur", "Eur", "E1R", "EUR ", "EUR\n", "ÄUR", " EUR"])
def test_three_capital_letters_and_nothing_else_are_a_code(code):
    assert is_currency_code(code) is False
    with pytest.raises(BadAmount, match="three capital letters"):
        currency_of(code)
