"""ISO 4217 lookup and typo suggestions."""

from __future__ import annotations

import pytest

from mesh.core.currencies import NUMBERS, known_currency
from mesh.core.currency import BadAmount, Currency


@pytest.mark.parametrize("typed", ["EUR", "eur", "Eur", " eur "])
def test_currency_is_known_in_any_letter_case(typed: str) -> None:
    assert known_currency(typed) == Currency("EUR", 2)


def test_currency_keeps_its_own_decimals() -> None:
    assert [known_currency(code).exponent for code in ("jpy", "kwd", "chf")] == [0, 3, 2]


@pytest.mark.parametrize(
    ("typed", "meant"), [("EUE", "EUR"), ("UER", "EUR"), ("gpb", "GBP"), ("JYP", "JPY"), ("DKR", "DKK")]
)
def test_mistyped_currency_is_refused_with_the_one_that_is_near(typed: str, meant: str) -> None:
    with pytest.raises(BadAmount, match=f"Did you mean {meant}\\?"):
        known_currency(typed)


@pytest.mark.parametrize("typed", ["QQQ", "", "euro", "€", "XXX"])
def test_what_is_near_to_none_is_refused_without_a_guess(typed: str) -> None:
    with pytest.raises(BadAmount) as refused:
        known_currency(typed)
    assert "Did you mean" not in str(refused.value)


def test_currency_has_the_three_digits_of_iso_4217() -> None:
    assert (NUMBERS["EUR"], NUMBERS["ALL"], NUMBERS["XPF"]) == ("978", "008", "953")
    assert all(len(number) == 3 and number.isdecimal() for number in NUMBERS.values())
