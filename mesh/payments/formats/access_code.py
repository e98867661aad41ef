"""Access codes, with which guests view and claim a wristband's balance (docs/spec/claims.md).

::

    access key = HMAC-SHA-256(wristband MAC key, "tapmesh/access-key/1")
    code       = the first 50 bits of HMAC-SHA-256(access key, wristband id), in Crockford's base 32

Every selling device has the MAC key, so all of them show the same code offline. The guest page receives only the access
key, which cannot write wristbands.
"""

import hmac
import re
import unicodedata
from typing import Final

from mesh.errors import LocalError
from mesh.limits import GUEST_PAGE_ADDRESS_CHARS_MAX

KEY_DOMAIN: Final = b"tapmesh/access-key/1"
PRINTED_DOMAIN: Final = b"tapmesh/printed-code/1"
CODE_CHARS: Final = 10
_ALPHABET: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_MISREAD: Final = str.maketrans("ILO", "110")
_NUMBER: Final = re.compile("[0-9A-F]{8,16}")
_ADDRESS: Final = re.compile(
    r"(?P<origin>https://[a-z0-9]([a-z0-9.-]*[a-z0-9])?|http://(localhost|127\.0\.0\.1))"
    r"(?P<port>:[0-9]{1,5})?(?P<path>(/[a-z0-9._~-]+)*)/?",
    re.ASCII | re.IGNORECASE,
)


class BadPageAddress(LocalError):
    """The text cannot be the guest page's address."""


def derive_access_key(card_mac_key: bytes) -> bytes:
    """Derive the key for access codes. Use only a sealed MAC key: see `VenueConfig.has_access_codes`."""
    return hmac.digest(card_mac_key, KEY_DOMAIN, "sha256")


def access_code(access_key: bytes, wristband: bytes) -> str:
    """Return the code for a wristband id, in two groups of five characters."""
    bits = int.from_bytes(hmac.digest(access_key, wristband, "sha256")[:8], "big")
    code = "".join(_ALPHABET[bits >> (59 - 5 * index) & 31] for index in range(CODE_CHARS))
    return f"{code[:5]}-{code[5:]}"


def is_access_code(access_key: bytes, wristband: bytes, typed: str) -> bool:
    """Compare in constant time. Ignores case, spaces and punctuation, and reads I and L as 1, and O as 0."""
    return hmac.compare_digest(_normalise(typed).encode(), _normalise(access_code(access_key, wristband)).encode())


def access_link(address: str | None, access_key: bytes, wristband: bytes) -> str:
    """Return the text of a wristband's QR code: a link to the guest page, or only its fragment if there is no page."""
    fragment = f"{wristband.hex()}-{access_code(access_key, wristband).replace('-', '')}"
    return f"{address}#{fragment}" if address else fragment


def parse_credentials(number: str, code: str = "") -> tuple[str, str] | None:
    """Return a prefix of a wristband id in hexadecimal and a normalised code, or None if they are malformed.

    Either argument may instead contain both, as the text of the QR code does.

    >>> parse_credentials("3F9A 77c2", "7k2mo-xw4ql")
    ('3f9a77c2', '7K2M0XW4Q1')
    >>> parse_credentials("https://example.org/#3f9a77c201020304-7K2M0XW4Q1")
    ('3f9a77c201020304', '7K2M0XW4Q1')
    """
    number, code = (_normalise(text.rpartition("#")[2]) for text in (number, code))
    for text in (number + code, number, code):
        prefix, suffix = text[:-CODE_CHARS], text[-CODE_CHARS:]
        if _NUMBER.fullmatch(prefix) and set(suffix) <= set(_ALPHABET):
            return prefix.lower(), suffix
    return None


def normalise_printed_code(text: str) -> str:
    """Reduce a supplier's code, or a link that ends with it, to what a guest can read and type without doubt.

    Leading zeros are dropped, because spreadsheets do that to the supplier's list.

    >>> normalise_printed_code("0o7k-2mI x"), normalise_printed_code("https://example.org/#7K2M1X")
    ('7K2M1X', '7K2M1X')
    """
    is_link = re.search(r"://|\.[a-z]+/", text)
    return _normalise(re.split("[#/=]", text.rstrip("/ "))[-1] if is_link else text).lstrip("0")


def printed_code_digest(access_key: bytes, text: str) -> bytes:
    """Return the keyed hash under which the office and the guest page store a printed code."""
    return hmac.digest(access_key, PRINTED_DOMAIN + normalise_printed_code(text).encode(), "sha256")[:16]


def parse_page_address(text: str) -> str:
    """Return the guest page's address with a scheme and a final slash, or raise :class:`BadPageAddress`.

    >>> parse_page_address("Example.org/balance")
    'https://example.org/balance/'
    """
    text = text.strip()
    match = _ADDRESS.fullmatch(text if "://" in text else f"https://{text}")
    address = "" if match is None else f"{match['origin'].lower()}{match['port'] or ''}{match['path']}/"
    if not 0 < len(address) <= GUEST_PAGE_ADDRESS_CHARS_MAX:
        raise BadPageAddress(
            f"the guest page needs an HTTPS address such as https://balance.example.org/, with no query or password "
            f"and at most {GUEST_PAGE_ADDRESS_CHARS_MAX} ASCII characters. Nothing was changed"
        )
    return address


def _normalise(text: str) -> str:
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", text).upper())).translate(_MISREAD)
