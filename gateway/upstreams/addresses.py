"""What may be given as an upstream, and what each is: a settlement service, a web address, or a PostgreSQL database."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import sha256
from typing import Final, TypeAlias
from urllib.parse import SplitResult, unquote, unquote_plus, urlsplit

from gateway.upstreams.settlement import BadUpstream, SettlementAddress, parse_upstream
from mesh.redaction import PUBLIC_PARAMETERS, redact_address
from mesh.shell.net.network import Endpoint

_JSON_PREFIX: Final = "json+"
_POSTGRES_SCHEMES: Final = ("postgresql", "postgres")
_DEFAULT_PORTS: Final = {"https": 443, "http": 80}
_PASSWORD: Final = re.compile(r"^(postgres(?:ql)?://[^:@/]*):([^@/]*)(?=@)")
"""The password as libpq finds it. Unlike `urlsplit`, libpq allows "#", "?" and brackets in it."""
_ENCODING_HINT: Final = "In a name or password, write @ as %40, / as %2F and % as %25"
ADDRESS_FORMS: Final = (
    "https://HOST:PORT is a settlement service, json+https://HOST/PATH a backend that is sent JSON, and "
    "postgresql://USER@HOST/DATABASE a table"
)


@dataclass(frozen=True, slots=True)
class WebAddress:
    """Where batches of JSON are sent."""

    host: str
    port: int
    target: str
    """Path and query, as in the first line of a request."""
    is_tls: bool

    @property
    def key(self) -> str:
        """Under what this device remembers what it told there."""
        return _storage_key(str(self), self.target.partition("?")[2])

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        return _query_secrets(self.target.partition("?")[2])

    @property
    def authority(self) -> str:
        """The header `host`."""
        usual = _DEFAULT_PORTS["https" if self.is_tls else "http"]
        whole = str(Endpoint(self.host, self.port))
        return whole.removesuffix(f":{usual}") if self.port == usual else whole

    def __str__(self) -> str:
        """Without what stands behind the question mark: it may be a password."""
        return f"json+{'https' if self.is_tls else 'http'}://{self.authority}{self.target.partition('?')[0]}"


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A database; `given` is as libpq takes it."""

    conninfo: str

    @property
    def key(self) -> str:
        """Under what this device remembers what it told there."""
        return _storage_key(str(self), urlsplit(_without_password(self.conninfo)).query)

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        password = found[2] if (found := _PASSWORD.match(self.conninfo)) else ""
        return [password, unquote(password), *_query_secrets(_without_password(self.conninfo).partition("?")[2])]

    def __str__(self) -> str:
        """Without a password."""
        parts = urlsplit(_without_password(self.conninfo))
        user, at, host = parts.netloc.rpartition("@")
        return f"postgresql://{user.partition(':')[0]}{at}{host}{parts.path}"


BackendAddress: TypeAlias = WebAddress | PostgresAddress
AnyAddress: TypeAlias = SettlementAddress | BackendAddress


def display_name(key: str) -> str:
    """The address as people see it."""
    return key.partition("#")[0]


def _storage_key(name: str, query: str) -> str:
    """Two addresses that differ in their query are two backends; what it says may be a password."""
    return f"{name}#{sha256(query.encode()).hexdigest()[:16]}" if query else name


def _without_password(address: str) -> str:
    return _PASSWORD.sub(r"\1", address)


def _query_secrets(query: str) -> list[str]:
    pairs = [parameter.partition("=") for parameter in query.split("&")]
    values = [value or name for name, _, value in pairs if name not in PUBLIC_PARAMETERS]
    return [form for value in values for form in (value, unquote(value), unquote_plus(value))]


def parse_upstreams(given: Iterable[str]) -> list[AnyAddress]:
    """Read every address, or raise :class:`BadUpstream`; one that is given twice counts once."""
    return [_parse(text) for text in dict.fromkeys(given)]


def _parse(text: str) -> AnyAddress:
    shown = redact_address(text)
    try:
        parts = urlsplit(_without_password(text).removeprefix(_JSON_PREFIX))
        port = parts.port
    except ValueError:
        # The parser's message quotes what it took for the port, which may be a password.
        raise BadUpstream(
            f"{shown!r} is not an address: its host or port is invalid. {_ENCODING_HINT}. {ADDRESS_FORMS}"
        ) from None
    if text.startswith(_JSON_PREFIX):
        return _parse_web_address(text, parts, port)
    if parts.scheme in _POSTGRES_SCHEMES:
        if _has_misplaced_password(text, parts):
            raise BadUpstream(
                f"{shown!r} is ambiguous: write postgresql://USER@HOST/DATABASE?NAME=VALUE. {_ENCODING_HINT}"
            )
        return PostgresAddress(text)
    if parts.scheme == "https" and parts.path not in {"", "/"}:
        raise BadUpstream(f"{shown!r} has a path, and a settlement service has none. For a backend write json+{shown}")
    if parts.scheme != "https":
        raise BadUpstream(f"{shown!r} is not known as an upstream: {ADDRESS_FORMS}")
    if not parts.hostname or port is None:
        raise BadUpstream(f"{shown!r} is not the address of a settlement service. Give it like https://127.0.0.1:7443")
    return parse_upstream(text)


def _has_misplaced_password(text: str, parts: SplitResult) -> bool:
    """Whether libpq could take part of a password for a user, host or database name, all of which are printed."""
    authority = text.partition("://")[2].partition("/")[0]
    names = "".join(parameter.partition("=")[0] for parameter in parts.query.split("&"))
    return (
        authority.count("@") > min(1, parts.netloc.count("@"))
        or ("@" in parts.path + names + ("" if parts.query else parts.fragment) and (":" in authority or not authority))
        or "password=" in (parts.netloc + parts.path).lower()
    )


def _parse_web_address(text: str, parts: SplitResult, port: int | None) -> WebAddress:
    host, target, shown = parts.hostname, parts.path or "/", redact_address(text)
    if parts.scheme not in _DEFAULT_PORTS or not host or not text.isascii() or not text.isprintable() or " " in text:
        raise BadUpstream(f"{shown!r} is not an address that JSON can be sent to: write it like json+https://HOST/PATH")
    if parts.username is not None or parts.fragment:
        raise BadUpstream(
            f"{shown!r} has a name before its '@', or a '#': neither is sent. The backend knows this "
            f"device by its signature ('tapmesh gateway secret' shows the secret)"
        )
    is_tls = parts.scheme == "https"
    if not is_tls and not _is_loopback(host):
        raise BadUpstream(
            f"{shown!r} would be sent in the open, and a hotel's login page would be taken for the backend. Write "
            f"https; http is only for this machine itself, 127.0.0.1"
        )
    target = f"{target}?{parts.query}" if parts.query else target
    return WebAddress(host, port or _DEFAULT_PORTS[parts.scheme], target, is_tls)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
