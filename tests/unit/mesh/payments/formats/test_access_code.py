"""Access codes against the specification, and the ways in which guests type them."""

import base64
import hashlib
import hmac

import pytest

from mesh.payments.formats.access_code import (
    BadPageAddress,
    access_code,
    access_link,
    derive_access_key,
    is_access_code,
    parse_credentials,
    parse_page_address,
)

MAC_KEY = bytes(range(16))
KEY = derive_access_key(MAC_KEY)
WRISTBAND = bytes.fromhex("3f9a77c201020304")
CODE = access_code(KEY, WRISTBAND)


def test_code_follows_the_specification():
    key = hmac.new(MAC_KEY, b"tapmesh/access-key/1", hashlib.sha256).digest()
    standard = base64.b32encode(hmac.new(key, WRISTBAND, hashlib.sha256).digest()).decode()[:10]
    crockford = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", "0123456789ABCDEFGHJKMNPQRSTVWXYZ")
    assert CODE.replace("-", "") == standard.translate(crockford)


def test_code_opens_only_its_wristband_at_its_event():
    assert is_access_code(KEY, WRISTBAND, f" {CODE.lower().replace('-', ' ')} ")
    assert not is_access_code(KEY, WRISTBAND[:7] + b"\xff", CODE)
    assert not is_access_code(derive_access_key(bytes(16)), WRISTBAND, CODE)
    for wrong in ("", CODE[:-1], CODE + "0", "é" * 10):
        assert not is_access_code(KEY, WRISTBAND, wrong)


@pytest.mark.parametrize("address", ["https://example.org/", None])
def test_link_can_be_pasted_into_either_field(address):
    link, expected = access_link(address, KEY, WRISTBAND), (WRISTBAND.hex(), CODE.replace("-", ""))
    assert parse_credentials(link) == parse_credentials("", link) == parse_credentials(link, CODE) == expected


@pytest.mark.parametrize(
    ("number", "code"), [("", ""), ("3f9a", "7K2M0XW4Q1"), ("3f9a77c2", "7K2M0"), ("xxxxxxxx", "7K2M0XW4Q1")]
)
def test_malformed_credentials(number, code):
    assert parse_credentials(number, code) is None


@pytest.mark.parametrize(
    "text",
    ["http://example.org", "https://a:b@example.org", "https://example.org/?a", "javascript:alert(1)", "a" * 100],
)
def test_unusable_page_address(text):
    with pytest.raises(BadPageAddress):
        parse_page_address(text)
