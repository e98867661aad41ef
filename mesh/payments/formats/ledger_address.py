"""The settlement service's address, as the venue configuration stores it: ``https://HOST:PORT``."""

import ipaddress
import re
from typing import Final

from mesh.errors import LocalError

LEDGER_ADDRESSES_FILE: Final = "ledger-addresses.json"
LEDGER_PORT: Final = 7443
_LABEL: Final = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
_ADDRESS: Final = re.compile(
    rf"(?:https://)?(?P<host>{_LABEL}(?:\.{_LABEL}){{0,15}}|\[[0-9a-f:]{{2,39}}\])(?::(?P<port>[0-9]{{1,5}}))?/?"
)


class BadLedgerAddress(LocalError):
    """A text is not the address of a settlement service."""


def parse_ledger_address(text: str) -> str:
    """Return the canonical form of a typed address, or raise :class:`BadLedgerAddress`.

    >>> parse_ledger_address(" Ledger.example.org "), parse_ledger_address("https://[2001:db8::7]:443/")
    ('https://ledger.example.org:7443', 'https://[2001:db8::7]:443')
    """
    if (address := _canonical(text.strip().lower())) is None:
        # The text is not quoted: it may be a database address with a password.
        raise BadLedgerAddress(
            f"the ledger's address must have the form https://HOST:PORT, such as https://192.0.2.20:{LEDGER_PORT}. "
            "Nothing was changed"
        )
    return address


def is_ledger_address(value: object) -> bool:
    return isinstance(value, str) and _canonical(value) == value


def _canonical(text: str) -> str | None:
    if (match := _ADDRESS.fullmatch(text)) is None:
        return None
    host, port = match["host"], int(match["port"] or LEDGER_PORT)
    return f"https://{host}:{port}" if 0 < port < 2**16 and _is_host(host) else None


def _is_host(host: str) -> bool:
    """Reject mistyped IP addresses, and those that mean "every interface"."""
    is_ipv6 = host.startswith("[")
    if not is_ipv6 and not host.replace(".", "").isdecimal():
        return True
    try:
        return not (ipaddress.IPv6Address(host[1:-1]) if is_ipv6 else ipaddress.IPv4Address(host)).is_unspecified
    except ValueError:
        return False
