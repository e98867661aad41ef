"""Common parts of backend addresses: the prefixes, the storage key, and secrets in the query."""

from hashlib import sha256
from typing import Final
from urllib.parse import unquote, unquote_plus

from mesh.redaction import PUBLIC_PARAMETERS

SALES_PREFIX: Final = "sales+"
ACCOUNTS_PREFIX: Final = "accounts+"
ENCODING_HINT: Final = "In a name or password, write @ as %40, / as %2F and % as %25"


def split_prefixes(text: str) -> tuple[set[str], str]:
    """Return an address's prefixes, which may come in either order, and the rest."""
    found = set()
    for prefix in (SALES_PREFIX, ACCOUNTS_PREFIX, SALES_PREFIX):
        if prefix not in found and text.startswith(prefix):
            found.add(prefix)
            text = text.removeprefix(prefix)
    return found, text


def storage_key(name: str, query: str) -> str:
    """Distinguish addresses that differ only in their query. The query is hashed because it may contain a secret."""
    name = split_prefixes(name)[1]  # Asking for sales does not resend the taps.
    return f"{name}#{sha256(query.encode()).hexdigest()[:16]}" if query else name


def query_secrets(query: str) -> list[str]:
    """Return the values in a query that must never be printed, both encoded and decoded."""
    pairs = [parameter.partition("=") for parameter in query.split("&")]
    values = [value or name for name, _, value in pairs if name not in PUBLIC_PARAMETERS]
    return [form for value in values for form in (value, unquote(value), unquote_plus(value))]
