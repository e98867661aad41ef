"""Amounts people type and read are exact, in every currency."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.currency import BadAmount, Currency, currency_of
from mesh.limits import AMOUNT_MINOR_MAX


@given(st.integers(0, AMOUNT_MINOR_MAX), st.integers(0, 4))
def test_amount_written_for_people_is_read_back_exactly(amount_minor: int, exponent: int) -> None:
    currency = Currency("XTS", exponent)
    assert currency.parse(currency.format(amount_minor).removeprefix("XTS ")) == amount_minor


@pytest.mark.parametrize(
    ("code", "amount_minor", "text"),
    [
        ("EUR", 650, "EUR 6.50"),
        ("EUR", -5, "EUR -0.05"),
        ("JPY", 650, "JPY 650"),
        ("KWD", 650, "KWD 0.650"),
    ],
)
def test_amount_is_never_wrong_by_a_factor_of_ten(code: str, amount_minor: int, text: str) -> None:
    assert currency_of(code).format(amount_minor) == text


@pytest.mark.parametrize(
    "text",
    "6.50|6.5|6,50|6,5|€6.50|€ 6,50|6,50 €|EUR 6.50|eur6.5|6.50 EUR|6.50 Euro|６．５０|6,50\xa0€| 6.50 ".split("|"),
)
def test_amount_is_read_as_people_type_it(text: str) -> None:
    assert currency_of("EUR").parse(text) == 650


@pytest.mark.parametrize(
    "text", ["", "€", "5.", ".", "-1", "1e3", "6²", "1½", "6 50", "٣", "$6.50", "6,5,0", "99999999999"]
)
def test_text_that_is_not_exactly_an_amount_is_refused(text: str) -> None:
    with pytest.raises(BadAmount):
        currency_of("EUR").parse(text)


@pytest.mark.parametrize("text", ["1.000", "1,000", "6,500", "1.000,00", "1,000.00", "1 000.00", "1'000", "EUR 1.000"])
def test_amount_that_may_be_thousands_is_refused_and_told_why(text: str) -> None:
    with pytest.raises(BadAmount, match=r"may be thousands or decimals: .* like 1250\.00, and decimals like 12\.50$"):
        currency_of("EUR").parse(text)


def test_comma_before_three_digits_is_no_decimal_point_even_where_there_are_three_decimals() -> None:
    dinar = currency_of("KWD")
    assert (dinar.parse("6,5"), dinar.parse("6.500")) == (6500, 6500)
    with pytest.raises(BadAmount, match="thousands or decimals"):
        dinar.parse("6,500")


@pytest.mark.parametrize("code", ["eur", "EURO", "E1R", ""])
def test_code_that_is_no_currency_is_refused(code: str) -> None:
    with pytest.raises(BadAmount):
        currency_of(code)
