"""The address of a PostgreSQL database: a libpq connection URI."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

from gateway.upstreams.address_parts import ENCODING_HINT, SALES_PREFIX, query_secrets, storage_key
from gateway.upstreams.settlement import BadUpstream
from mesh.redaction import redact_address

POSTGRES_PREFIXES: Final = ("postgresql:", "postgres:")
_PASSWORD: Final = re.compile(r"^(postgres(?:ql)?://[^:@/]*):([^@/]*)(?=@)")
"""The password as libpq finds it. Unlike `urlsplit`, libpq allows "#", "?" and brackets in it."""
_FORM: Final = f"write postgresql://USER@HOST/DATABASE?NAME=VALUE. {ENCODING_HINT}"


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A PostgreSQL database, given as a libpq connection URI."""

    conninfo: str
    wants_sales: bool = False

    @property
    def key(self) -> str:
        """The key of this backend's delivery state in the outbox."""
        return storage_key(str(self), urlsplit(_without_password(self.conninfo)).query)

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        password = match[2] if (match := _PASSWORD.match(self.conninfo)) else ""
        return [password, unquote(password), *query_secrets(_without_password(self.conninfo).partition("?")[2])]

    def __str__(self) -> str:
        """The address without its password and query."""
        parts = urlsplit(_without_password(self.conninfo))
        user, at, host = parts.netloc.rpartition("@")
        scheme = f"{SALES_PREFIX if self.wants_sales else ''}postgresql"
        return f"{scheme}://{user.partition(':')[0]}{at}{host}{parts.path}"


def parse_postgres_address(text: str) -> PostgresAddress:
    """Parse a connection URI. Raises :class:`BadUpstream` if it is invalid, or printing it could reveal a password."""
    safe = redact_address(text)
    try:
        parts = urlsplit(_without_password(text))
        _ = parts.port
    except ValueError:
        # The parser's message quotes what it took for the port, which may be a password.
        raise BadUpstream(f"{safe!r} is not an address: its host or port is invalid; {_FORM}") from None
    if _has_misplaced_password(text, parts):
        raise BadUpstream(f"{safe!r} is ambiguous: {_FORM}")
    return PostgresAddress(text)


def _without_password(address: str) -> str:
    return _PASSWORD.sub(r"\1", address)


def _has_misplaced_password(text: str, parts: SplitResult) -> bool:
    """True if libpq could take part of a password for a user, host or database name, all of which are printed."""
    authority = text.partition("://")[2].partition("/")[0]
    names = "".join(parameter.partition("=")[0] for parameter in parts.query.split("&"))
    return (
        authority.count("@") > min(1, parts.netloc.count("@"))
        or ("@" in parts.path + names + ("" if parts.query else parts.fragment) and (":" in authority or not authority))
        or "password=" in (parts.netloc + parts.path).lower()
    )
