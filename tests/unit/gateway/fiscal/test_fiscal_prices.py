"""What the fiscal API could not take is refused in the office, and so are mistakes of the operator."""

from __future__ import annotations

import pytest

from gateway.fiscal.client import BadApiAddress, parse_api_address
from gateway.fiscal.company import EXAMPLE, BadCompany, read_company
from gateway.fiscal.prices import french_mistakes
from gateway.fiscal.settings import BadFiscalSetting, Settings, read_settings
from mesh.core.currency import Currency
from mesh.spreadsheets.prices import BadPrices, read_prices

EURO = Currency("EUR", 2)
GOOD = "product,price,vat,deposit\nBeer,6.50,20,1.00\nFries,4.35,10,\nBar,0,20,\n"


def test_list_that_france_can_take_is_taken() -> None:
    assert len(read_prices(GOOD.encode(), EURO, french_mistakes)) == 4


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        ("6.50,20", "6.50,19", "line 2: France has no VAT of 19 %"),
        ("4.35,10", "4.35,", "line 3: its VAT is missing"),
        ("Bar,0,20,\n", "", "needs a line 'Bar'"),
    ],
)
def test_list_that_it_cannot_take_is_refused_by_the_line(before: str, after: str, said: str) -> None:
    data = GOOD.replace(before, after).encode()
    assert read_prices(data, EURO), "elsewhere it is a good one"
    with pytest.raises(BadPrices, match=said):
        read_prices(data, EURO, french_mistakes)


def test_example_of_a_company_is_a_good_one() -> None:
    company = read_company(EXAMPLE.encode())
    assert company.locations[0].registers == ("Bar A",)
    assert read_settings(company.settings.as_strings()) == company.settings == Settings()


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        ("123456789", "12345678", "siren must be 9 digits"),
        ("12345678900011", "99945678900011", "begins with the company's siren"),
        ('"Main site"', f'"{"x" * 33}"', "at most 32 characters"),
        ('["Bar A"]', '["Bar A", "Bar A"]', "named once"),
        ("12-31", "31-12", "month and day"),
        ("[company]", "[firm]", "there is no"),
        ('"Riverside"', "7", "trade_name must be a text"),
    ],
)
def test_mistake_in_the_companys_file_is_named(before: str, after: str, said: str) -> None:
    with pytest.raises(BadCompany, match=said):
        read_company(EXAMPLE.replace(before, after).encode())


def test_keys_never_travel_in_the_open() -> None:
    assert parse_api_address("https://fiscal.example").is_tls
    assert parse_api_address("http://127.0.0.1:8890").port == 8890
    for text in ("http://fiscal.example", "fiscal.example", "https://a@b", "https://b/path", "ftp://b", "https://b:x"):
        with pytest.raises(BadApiAddress):
            parse_api_address(text)


def test_settings_that_there_are_not_are_refused() -> None:
    for name, value in (("colour", "red"), ("replay_hash", "red"), ("system_of", "bar"), ("late_after_s", "soon")):
        with pytest.raises(BadFiscalSetting):
            Settings().with_value(name, value)
