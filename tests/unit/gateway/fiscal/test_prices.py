"""Validation of operator input: French price lists, the API address and settings."""

import pytest

from gateway.fiscal.client import BadApiAddress, parse_api_address
from gateway.fiscal.prices import validate_french_prices
from gateway.fiscal.settings import BadFiscalSetting, Settings
from mesh.office.spreadsheets.prices import BadPrices, read_prices
from mesh.payments.formats.currency import Currency

EURO = Currency("EUR", 2)
GOOD = "product,price,vat,deposit\nBeer,6.50,20,1.00\nFries,4.35,10,\nBar,0,20,\n"


def test_valid_french_price_list_is_accepted():
    assert len(read_prices(GOOD.encode(), EURO, validate_french_prices)) == 4


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        ("6.50,20", "6.50,19", "line 2: France has no VAT rate of 19 %"),
        ("4.35,10", "4.35,", "line 3: its VAT is missing"),
        ("Bar,0,20,\n", "", "needs a line 'Bar'"),
    ],
)
def test_invalid_price_list_is_rejected_with_its_line(before, after, message):
    data = GOOD.replace(before, after).encode()
    assert read_prices(data, EURO), "the list is valid outside France"
    with pytest.raises(BadPrices, match=message):
        read_prices(data, EURO, validate_french_prices)


def test_api_address_requires_tls_except_on_loopback():
    assert parse_api_address("https://fiscal.example").is_tls
    assert parse_api_address("http://127.0.0.1:8890").port == 8890
    for text in ("http://fiscal.example", "fiscal.example", "https://a@b", "https://b/path", "ftp://b", "https://b:x"):
        with pytest.raises(BadApiAddress):
            parse_api_address(text)


def test_unknown_and_unsupported_settings_are_rejected():
    for name, value in (("colour", "red"), ("replay_hash", "red"), ("system_of", "bar"), ("late_after_s", "soon")):
        with pytest.raises(BadFiscalSetting):
            Settings().with_value(name, value)
