"""The address of a PostgreSQL database: a libpq connection URI, with the additional parameter `password_file`.

libpq parses it when connecting. This module only splits it for printing, because psycopg is an optional dependency and
`urllib` rejects lists of hosts.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, unquote

from gateway.upstreams.address_parts import ACCOUNTS_PREFIX, ENCODING_HINT, SALES_PREFIX, query_secrets, storage_key
from gateway.upstreams.settlement import BadUpstream
from mesh.redaction import redact_address

POSTGRES_PREFIXES: Final = ("postgresql:", "postgres:")
_PASSWORD: Final = re.compile(r"^(postgres(?:ql)?://[^:@/]*):([^@/]*)(?=@)")
"""The password as libpq finds it: it may contain "#", "?" and brackets."""
_PARTS: Final = re.compile(r"(?:[^:]*:)?(?://([^/?#]*))?([^?#]*)\??([^#]*)#?(.*)", re.DOTALL)
_HOST: Final = re.compile(r"(?:\[[^\[\]]+\]|[^:\[\]]*)(?::([0-9]{0,5}))?")
_PORT_MAX: Final = 65535
_PASSWORD_FILE: Final = "password_file="
_LOCATORS: Final = ("dbname=", "host=", "hostaddr=", "options=", "port=", "service=", "user=")
_FORM: Final = f"write postgresql://USER@HOST:PORT/DATABASE?NAME=VALUE, with commas between hosts. {ENCODING_HINT}"


class _Parts(NamedTuple):
    authority: str
    path: str
    query: str
    fragment: str


@dataclass(frozen=True, slots=True, repr=False)
class PostgresAddress:
    """A PostgreSQL database, on one host or on any of several."""

    conninfo: str
    wants_sales: bool = False
    wants_accounts: bool = False

    @property
    def key(self) -> str:
        """The key of this backend's delivery state in the outbox. It does not depend on `password_file`."""
        return storage_key(str(self), _split(self.libpq_uri).query)

    @property
    def location(self) -> str:
        """What selects the tables, without the passwords and files that may differ between devices."""
        parameters = (parameter for parameter in _query(self.conninfo).split("&") if parameter.startswith(_LOCATORS))
        return storage_key(str(self), "&".join(sorted(parameters)))

    @property
    def network_hosts(self) -> list[str]:
        """The hosts that the address names, without ports and Unix sockets."""
        endpoints = _split(self.conninfo).authority.rpartition("@")[2].split(",")
        hosts = [unquote(re.sub(r":[0-9]*$", "", endpoint)).strip("[]") for endpoint in endpoints]
        parameters = dict(parse_qsl(_query(self.conninfo)))
        if override := parameters.get("hostaddr") or parameters.get("host"):
            hosts = override.split(",")
        return [host for host in hosts if host and not host.startswith(("/", "@"))]

    @property
    def libpq_uri(self) -> str:
        """The address without `password_file`, which libpq does not know."""
        if self.password_file is None:
            return self.conninfo
        query = _query(self.conninfo)
        kept = [parameter for parameter in query.split("&") if not parameter.startswith(_PASSWORD_FILE)]
        return (self.conninfo.removesuffix(query) + "&".join(kept)).removesuffix("?")

    @property
    def password_file(self) -> Path | None:
        """The file that contains only the password. Its name may refer to environment variables."""
        found = [parameter for parameter in _query(self.conninfo).split("&") if parameter.startswith(_PASSWORD_FILE)]
        return Path(os.path.expandvars(unquote(found[-1].removeprefix(_PASSWORD_FILE)))) if found else None

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        password = match[2] if (match := _PASSWORD.match(self.conninfo)) else ""
        return [password, unquote(password), *query_secrets(_query(self.conninfo))]

    def __str__(self) -> str:
        """The address without its password and query."""
        parts = _split(self.conninfo)
        user, at, hosts = parts.authority.rpartition("@")
        prefixes = ACCOUNTS_PREFIX * self.wants_accounts + SALES_PREFIX * self.wants_sales
        scheme = f"{prefixes}postgresql"
        return f"{scheme}://{user.partition(':')[0]}{at}{hosts}{parts.path}"


def parse_postgres_address(text: str) -> PostgresAddress:
    """Parse a connection URI. Raises :class:`BadUpstream` if it is invalid, or printing it could reveal a password."""
    safe, parts = redact_address(text), _split(text)
    if not text.lower().startswith(POSTGRES_PREFIXES):
        raise BadUpstream(f"{safe!r} is not a PostgreSQL address: {_FORM}")
    hosts = [_HOST.fullmatch(host) for host in parts.authority.rpartition("@")[2].split(",")]
    if not all(host and int(host[1] or 0) <= _PORT_MAX for host in hosts):
        raise BadUpstream(f"{safe!r} is not an address: its host or port is invalid; {_FORM}")
    if _has_misplaced_password(text, parts):
        raise BadUpstream(f"{safe!r} is ambiguous: {_FORM}")
    return PostgresAddress(text.rstrip("\r\n"))


def _split(address: str) -> _Parts:
    """Split an address, without its password, as `urlsplit` does. Storage keys depend on the result."""
    match = _PARTS.fullmatch(re.sub(r"[\t\r\n]", "", _without_password(address)))
    assert match is not None, "every part is optional"
    return _Parts(*match.groups(""))


def _query(address: str) -> str:
    """Return the query as libpq finds it: "#" does not end it."""
    return _without_password(address).partition("?")[2]


def _without_password(address: str) -> str:
    return _PASSWORD.sub(r"\1", address)


def _has_misplaced_password(text: str, parts: _Parts) -> bool:
    """True if libpq could take part of a password for a user, host or database name, all of which are printed."""
    authority = text.partition("://")[2].partition("/")[0]
    names = "".join(parameter.partition("=")[0] for parameter in parts.query.split("&"))
    return (
        authority.count("@") > min(1, parts.authority.count("@"))
        or ("@" in parts.path + names + ("" if parts.query else parts.fragment) and (":" in authority or not authority))
        or "password=" in (parts.authority + parts.path).lower()
    )
