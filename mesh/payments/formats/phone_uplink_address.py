"""The public address to which phones deliver over mobile data, as the venue configuration stores it."""

import re
from typing import Final

from mesh.errors import LocalError
from mesh.payments.formats.access_code import BadPageAddress, parse_page_address
from mesh.payments.formats.ledger_address import LEDGER_PORT

# Browsers trust no certificate for a name without a dot. Plain HTTP is for rehearsals on one computer.
_ADDRESS: Final = re.compile(
    r"(?P<server>https://[^./:]{1,63}(\.[^./:]{1,63})+|http://127\.0\.0\.1)(:(?P<port>[0-9]+))?(?P<path>/.*)"
)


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
    except BadPageAddress:
        return None
    match = _ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match["port"] or 443) < 2**16:
        return None
    if match["path"] != "/" or address.startswith("http:"):
        return address
    # This is the address of the ledger or of the guest page. See deploy/nginx/ for the path beside them.
    return f"{match['server']}/phones/" if match["port"] == str(LEDGER_PORT) else f"{address}phones/"
