"""Parses `--upstream` values: a settlement service, a webhook, or a PostgreSQL database."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final, TypeAlias
from urllib.parse import SplitResult, unquote, unquote_plus, urlsplit

from gateway.upstreams.settlement import BadUpstream, SettlementAddress, parse_upstream
from mesh.redaction import PUBLIC_PARAMETERS, redact_address
from mesh.shell.net.network import Endpoint

_JSON_PREFIX: Final = "json+"
_SALES_PREFIX: Final = "sales+"
_SALES_KEY_SUFFIX: Final = "#sales"
_POSTGRES_SCHEMES: Final = ("postgresql", "postgres")
_DEFAULT_PORTS: Final = {"https": 443, "http": 80}
_PASSWORD: Final = re.compile(r"^(postgres(?:ql)?://[^:@/]*):([^@/]*)(?=@)")
"""The password as libpq finds it. Unlike `urlsplit`, libpq allows "#", "?" and brackets in it."""
_ENCODING_HINT: Final = "In a name or password, write @ as %40, / as %2F and % as %25"
ADDRESS_FORMS: Final = (
    "https://HOST:PORT is a settlement service, json+https://HOST/PATH a backend that is sent JSON, and "
    "postgresql://USER@HOST/DATABASE a table. A backend also receives itemised sales if its address begins with sales+"
)


@dataclass(frozen=True, slots=True)
class WebAddress:
    """An HTTP or HTTPS endpoint, such as a webhook receiver."""

    host: str
    port: int
    target: str
    """The HTTP request target: path and query."""
    is_tls: bool
    wants_sales: bool = False

    @property
    def key(self) -> str:
        """The key of this backend's delivery state in the outbox."""
        return _storage_key(str(self), self.target.partition("?")[2])

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        return _query_secrets(self.target.partition("?")[2])

    @property
    def authority(self) -> str:
        """The value of the `Host` header."""
        default_port = _DEFAULT_PORTS["https" if self.is_tls else "http"]
        endpoint = str(Endpoint(self.host, self.port))
        return endpoint.removesuffix(f":{default_port}") if self.port == default_port else endpoint

    def __str__(self) -> str:
        """The address without its query, which may contain a secret."""
        scheme = f"{_SALES_PREFIX if self.wants_sales else ''}json+{'https' if self.is_tls else 'http'}"
        return f"{scheme}://{self.authority}{self.target.partition('?')[0]}"


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A PostgreSQL database, given as a libpq connection URI."""

    conninfo: str
    wants_sales: bool = False

    @property
    def key(self) -> str:
        """The key of this backend's delivery state in the outbox."""
        return _storage_key(str(self), urlsplit(_without_password(self.conninfo)).query)

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        password = match[2] if (match := _PASSWORD.match(self.conninfo)) else ""
        return [password, unquote(password), *_query_secrets(_without_password(self.conninfo).partition("?")[2])]

    def __str__(self) -> str:
        """The address without its password and query."""
        parts = urlsplit(_without_password(self.conninfo))
        user, at, host = parts.netloc.rpartition("@")
        scheme = f"{_SALES_PREFIX if self.wants_sales else ''}postgresql"
        return f"{scheme}://{user.partition(':')[0]}{at}{host}{parts.path}"


BackendAddress: TypeAlias = WebAddress | PostgresAddress
AnyAddress: TypeAlias = SettlementAddress | BackendAddress


BACKEND_ONLY_PROBLEM: Final = (
    "no upstream of this device is a settlement service. Unless another device forwards to one, offline limits cannot "
    "renew, and guests who have money are declined at the offline ceiling"
)
BACKEND_ONLY_REMEDY: Final = (
    "before opening, enrol a device with --role settlement, run 'tapmesh settlement run --dir DIR --listen "
    "127.0.0.1:7443' beside the gateway, and add https://127.0.0.1:7443 as an upstream (docs/BACKENDS.md)"
)


def is_backend_only(addresses: Sequence[AnyAddress]) -> bool:
    """Return whether there are upstreams, but none that signs acknowledgements or online authorisations."""
    return bool(addresses) and not any(isinstance(address, SettlementAddress) for address in addresses)


def display_name(key: str) -> str:
    """Return the printable address in a storage key."""
    return key.partition("#")[0]


def sales_key(key: str) -> str:
    """Return a backend's key in the outbox of sales, given its key in the outbox of taps."""
    return key + _SALES_KEY_SUFFIX


def is_sales_key(key: str) -> bool:
    return key.endswith(_SALES_KEY_SUFFIX)


def _storage_key(name: str, query: str) -> str:
    """Distinguish addresses that differ only in their query. The query is hashed because it may contain a secret."""
    name = name.removeprefix(_SALES_PREFIX)  # Asking for sales does not resend the taps.
    return f"{name}#{sha256(query.encode()).hexdigest()[:16]}" if query else name


def _without_password(address: str) -> str:
    return _PASSWORD.sub(r"\1", address)


def _query_secrets(query: str) -> list[str]:
    pairs = [parameter.partition("=") for parameter in query.split("&")]
    values = [value or name for name, _, value in pairs if name not in PUBLIC_PARAMETERS]
    return [form for value in values for form in (value, unquote(value), unquote_plus(value))]


def parse_upstreams(urls: Iterable[str]) -> list[AnyAddress]:
    """Parse addresses, dropping duplicates. Raises :class:`BadUpstream` for an invalid one."""
    texts = dict.fromkeys(urls)
    return [
        _parse_with_sales(text) if text.startswith(_SALES_PREFIX) else _parse(text)
        for text in texts
        if _SALES_PREFIX + text not in texts  # That address receives the taps too.
    ]


def _parse_with_sales(text: str) -> BackendAddress:
    rest = text.removeprefix(_SALES_PREFIX)
    address = _parse(rest) if rest.startswith((_JSON_PREFIX, *_POSTGRES_SCHEMES)) else None
    if not isinstance(address, BackendAddress):
        raise BadUpstream(
            f"{redact_address(text)!r} is not a backend's address: write sales+json+https://HOST/PATH or "
            f"sales+postgresql://USER@HOST/DATABASE. A settlement service receives every sale without the prefix"
        )
    return replace(address, wants_sales=True)


def _parse(text: str) -> AnyAddress:
    safe = redact_address(text)
    try:
        parts = urlsplit(_without_password(text).removeprefix(_JSON_PREFIX))
        port = parts.port
    except ValueError:
        # The parser's message quotes what it took for the port, which may be a password.
        raise BadUpstream(
            f"{safe!r} is not an address: its host or port is invalid. {_ENCODING_HINT}. {ADDRESS_FORMS}"
        ) from None
    if text.startswith(_JSON_PREFIX):
        return _parse_web_address(text, parts, port)
    if parts.scheme in _POSTGRES_SCHEMES:
        if _has_misplaced_password(text, parts):
            raise BadUpstream(
                f"{safe!r} is ambiguous: write postgresql://USER@HOST/DATABASE?NAME=VALUE. {_ENCODING_HINT}"
            )
        return PostgresAddress(text)
    if parts.scheme == "https" and parts.path not in {"", "/"}:
        raise BadUpstream(
            f"{safe!r} has a path, which a settlement service address must not have. For a backend write json+{safe}"
        )
    if parts.scheme != "https":
        raise BadUpstream(f"{safe!r} is not a supported upstream: {ADDRESS_FORMS}")
    if not parts.hostname or port is None:
        raise BadUpstream(f"{safe!r} is not the address of a settlement service. Example: https://127.0.0.1:7443")
    return parse_upstream(text)


def _has_misplaced_password(text: str, parts: SplitResult) -> bool:
    """True if libpq could take part of a password for a user, host or database name, all of which are printed."""
    authority = text.partition("://")[2].partition("/")[0]
    names = "".join(parameter.partition("=")[0] for parameter in parts.query.split("&"))
    return (
        authority.count("@") > min(1, parts.netloc.count("@"))
        or ("@" in parts.path + names + ("" if parts.query else parts.fragment) and (":" in authority or not authority))
        or "password=" in (parts.netloc + parts.path).lower()
    )


def _parse_web_address(text: str, parts: SplitResult, port: int | None) -> WebAddress:
    host, target, safe = parts.hostname, parts.path or "/", redact_address(text)
    if parts.scheme not in _DEFAULT_PORTS or not host or not text.isascii() or not text.isprintable() or " " in text:
        raise BadUpstream(f"{safe!r} is not a valid webhook address: use json+https://HOST/PATH")
    if parts.username is not None or parts.fragment:
        raise BadUpstream(
            f"{safe!r} has a user name or a '#' fragment, and neither would be sent. The backend authenticates this "
            f"device by its signature ('tapmesh gateway secret' shows the secret)"
        )
    is_tls = parts.scheme == "https"
    if not is_tls and not _is_loopback(host):
        raise BadUpstream(
            f"{safe!r} is unencrypted, and a captive portal could be mistaken for the backend. Use https; http is "
            f"allowed only for this machine, 127.0.0.1"
        )
    target = f"{target}?{parts.query}" if parts.query else target
    return WebAddress(host, port or _DEFAULT_PORTS[parts.scheme], target, is_tls)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
