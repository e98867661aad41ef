"""The public address to which phones deliver over mobile data, as the venue configuration stores it."""

from __future__ import annotations

from urllib.parse import urlsplit

from mesh.errors import LocalError
from mesh.payments.formats.access_code import BadPageAddress, parse_page_address


def parse_phone_uplink(text: str) -> str:
    """Return the canonical form of a typed address, or "" to turn the phone uplink off. Raise `LocalError`.

    >>> parse_phone_uplink("Balance.example.org")
    'https://balance.example.org/phones/'
    """
    if text.strip().lower() in {"", "off", "none"}:
        return ""
    if (address := _canonical(text)) is None:
        raise LocalError(
            "the phone uplink needs your server's public name, such as balance.example.org, or an HTTPS address with "
            "no query or password. Nothing was changed"
        )
    return address


def is_phone_uplink(value: object) -> bool:
    return isinstance(value, str) and _canonical(value) == value


def _canonical(text: str) -> str | None:
    try:
        address = parse_page_address(text)
        parts = urlsplit(address)
        if parts.port == 0 or "." not in parts.netloc:
            return None
    except (BadPageAddress, ValueError):
        return None
    if parts.scheme == "http":
        # A rehearsal on one computer, without a proxy. The courier page may contact no other host without TLS.
        return address if parts.hostname == "127.0.0.1" else None
    # The server's root belongs to the guest page. See deploy/nginx/.
    return f"{address}phones/" if parts.path == "/" else address
