"""Amounts that are typed or pasted in the office."""

from contextlib import suppress
from itertools import product

import pytest

from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.limits import LIMITS
from mesh.payments.formats.currency import BadAmount, currency_of
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.views.config.settings import PER_TAP_CAP

EUR = currency_of("EUR")


@pytest.mark.parametrize(
    "text",
    ["12.345,60", "12,345.60", "12 345,60 €", "12\u00a0345,60\u00a0€", "12\u202f345,6", "EUR 12'345.60", " 12345.6 "],
)
def test_total_from_a_bank(text):
    assert parse_typed_amount(EUR, text) == 12_345_60


@pytest.mark.parametrize("code", ["EUR", "JPY"])
@pytest.mark.parametrize("text", ["1.000", "1,000", "12.345"])
def test_ambiguous_amount_is_refused(code, text):
    with pytest.raises(BadAmount, match="is ambiguous"):
        parse_typed_amount(currency_of(code), text)


@pytest.mark.parametrize("text", ["", "free", "-5", "12 50", "1,23,456.00", "1.234.56", "1234,500", "$1,000.00"])
def test_malformed_amount_is_refused(text):
    with pytest.raises(BadAmount):
        parse_typed_amount(EUR, text)


def test_only_a_total_may_exceed_one_payment():
    with pytest.raises(BadAmount, match="above the maximum"):
        parse_typed_amount(EUR, "99.000.000,00")
    assert parse_typed_amount(EUR, "99.000.000,00", maximum_minor=TOTAL_MINOR_MAX) == 99_000_000_00


@pytest.mark.parametrize("code", ["JPY", "EUR", "KWD", "CLF"])
def test_what_a_register_accepts_has_the_same_value(code):
    currency, accepted = currency_of(code), {}
    for text in ("".join(chars) for length in range(7) for chars in product("01.,", repeat=length)):
        with suppress(BadAmount):
            accepted[text] = currency.parse(text)
    assert len(accepted) > 100
    assert {text: parse_typed_amount(currency, text) for text in accepted} == accepted


def test_settings_accept_separators():
    assert {setting.parse(EUR, "1.500,00") for setting in (PER_TAP_CAP, LIMITS[0])} == {1500_00}
