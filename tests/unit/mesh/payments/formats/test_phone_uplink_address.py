"""What organisers type as the phone uplink's address."""

import pytest

from mesh.errors import LocalError
from mesh.payments.formats.phone_uplink_address import is_phone_uplink, parse_phone_uplink


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        (" Balance.example.org ", "https://balance.example.org/phones/"),
        ("https://balance.example.org/", "https://balance.example.org/phones/"),
        ("https://balance.example.org:7443", "https://balance.example.org/phones/"),
        ("balance.example.org/phones", "https://balance.example.org/phones/"),
        ("https://example.org:8443/Staff/", "https://example.org:8443/Staff/"),
        ("http://127.0.0.1:7446", "http://127.0.0.1:7446/"),
    ],
)
def test_address_is_completed(typed, stored):
    assert parse_phone_uplink(typed) == stored
    assert is_phone_uplink(stored)


@pytest.mark.parametrize("typed", ["", " ", "Off", "none"])
def test_turned_off(typed):
    assert parse_phone_uplink(typed) == ""


@pytest.mark.parametrize(
    "typed",
    [
        "on",
        "https://example..org/phones/",
        "http://example.org/phones/",
        "http://localhost:7446/",
        "https://example.org:99999/phones/",
        "https://example.org:0/phones/",
        "https://user:secret@example.org/phones/",
        "https://example.org/?phones/",
        'https://example.org/"/',
    ],
)
def test_unusable_address_is_refused(typed):
    assert not is_phone_uplink(typed)
    with pytest.raises(LocalError, match="server's public name"):
        parse_phone_uplink(typed)
