"""Parses `--upstream` values: a settlement service, a webhook, or a PostgreSQL database."""

import ipaddress
import ssl
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, urlsplit

from gateway.upstreams.address_parts import (
    ACCOUNTS_PREFIX,
    ENCODING_HINT,
    SALES_PREFIX,
    query_secrets,
    split_prefixes,
    storage_key,
)
from gateway.upstreams.postgres import POSTGRES_PREFIXES, PostgresAddress, parse_postgres_address
from gateway.upstreams.proxy import DEFAULT_PORTS
from gateway.upstreams.settlement import BadUpstream, SettlementAddress, parse_upstream
from gateway.upstreams.webhook_auth import WebhookAuth, parse_webhook_auth
from mesh.redaction import redact_address
from mesh.shell.net.network import Endpoint
from mesh.values import replace

_JSON_PREFIX: Final = "json+"
_SALES_KEY_SUFFIX: Final = "#sales"
ADDRESS_FORMS: Final = (
    "https://HOST:PORT is a settlement service, json+https://HOST/PATH a webhook, and "
    "postgresql://USER@HOST/DATABASE a database. To send a backend itemised sales too, prefix it with sales+"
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
    auth: WebhookAuth = field(default_factory=WebhookAuth)
    wants_accounts: bool = False

    @property
    def endpoint(self) -> Endpoint:
        return Endpoint(self.host, self.port)

    def tls_context(self) -> ssl.SSLContext | None:
        """Return a context that trusts the system's certificates or `SSL_CERT_FILE`, or None for plain HTTP."""
        return ssl.create_default_context() if self.is_tls else None

    @property
    def key(self) -> str:
        """The key of this backend's delivery state in the outbox."""
        return storage_key(str(self), self.target.partition("?")[2])

    @property
    def secrets(self) -> list[str]:
        """The parts of the address that must never be printed."""
        return query_secrets(self.target.partition("?")[2])

    @property
    def authority(self) -> str:
        """The host, and the port unless it is the default."""
        return str(self.endpoint).removesuffix(f":{DEFAULT_PORTS['https' if self.is_tls else 'http']}")

    def __str__(self) -> str:
        """The address without its credentials and query, which may contain a secret."""
        prefixes = ACCOUNTS_PREFIX * self.wants_accounts + SALES_PREFIX * self.wants_sales
        scheme = f"{prefixes}json+{'https' if self.is_tls else 'http'}"
        return f"{scheme}://{self.authority}{self.target.partition('?')[0]}"


BackendAddress = WebAddress | PostgresAddress
type AnyAddress = SettlementAddress | BackendAddress


BACKEND_ONLY_PROBLEM: Final = (
    "no upstream of this device is a settlement service. Unless another device forwards to one, offline limits cannot "
    "renew, and guests who have money are declined at the offline ceiling"
)
BACKEND_ONLY_REMEDY: Final = (
    "before opening, enrol a device with the roles gateway and settlement, which runs the ledger itself, or start "
    "'tapmesh settlement run' and add its address as an upstream (docs/administration/backends.md)"
)


def display_name(key: str) -> str:
    """Return the printable address in a storage key."""
    return key.partition("#")[0]


def sales_key(key: str) -> str:
    """Return a backend's key in the outbox of sales, given its key in the outbox of taps."""
    return key + _SALES_KEY_SUFFIX


def is_sales_key(key: str) -> bool:
    return key.endswith(_SALES_KEY_SUFFIX)


def parse_upstreams(urls: Iterable[str]) -> list[AnyAddress]:
    """Parse addresses, dropping duplicates. Raises :class:`BadUpstream` for an invalid one."""
    wanted: dict[str, set[str]] = {}
    for prefixes, rest in map(split_prefixes, urls):
        wanted.setdefault(rest, set()).update(prefixes)
    addresses = [_parse_backend(prefixes, rest) if prefixes else _parse(rest) for rest, prefixes in wanted.items()]
    first_seen: dict[str, WebhookAuth] = {}
    for address in addresses:
        if isinstance(address, WebAddress) and first_seen.setdefault(address.key, address.auth) != address.auth:
            raise BadUpstream(
                f"{address} is listed twice with different credentials, so delivery cannot be tracked separately. "
                "Remove one, or give them different query strings"
            )
    return addresses


def _parse_backend(prefixes: set[str], rest: str) -> BackendAddress:
    prefix = "".join(sorted(prefixes))
    address = _parse(rest) if rest.startswith((_JSON_PREFIX, *POSTGRES_PREFIXES)) else None
    if not isinstance(address, BackendAddress):
        raise BadUpstream(
            f"{redact_address(prefix + rest)!r} is not a backend's address: write {prefix}json+https://HOST/PATH or "
            f"{prefix}postgresql://USER@HOST/DATABASE. A settlement service receives every sale without the prefix"
        )
    return replace(address, wants_sales=SALES_PREFIX in prefixes, wants_accounts=ACCOUNTS_PREFIX in prefixes)


def _parse(text: str) -> AnyAddress:
    if text.lower().startswith(POSTGRES_PREFIXES):
        return parse_postgres_address(text)
    safe = redact_address(text)
    try:
        parts = urlsplit(text.removeprefix(_JSON_PREFIX))
        port = parts.port
    except ValueError:
        # The parser's message quotes what it took for the port, which may be a password.
        raise BadUpstream(
            f"{safe!r} is not an address: its host or port is invalid. {ENCODING_HINT}. {ADDRESS_FORMS}"
        ) from None
    if text.startswith(_JSON_PREFIX):
        return _parse_web_address(text, parts, port)
    if parts.scheme == "https" and parts.path not in {"", "/"}:
        raise BadUpstream(
            f"{safe!r} has a path, which a settlement service address must not have. For a backend write json+{safe}"
        )
    if parts.scheme != "https":
        raise BadUpstream(f"{safe!r} is not a supported upstream: {ADDRESS_FORMS}")
    if not parts.hostname or port is None:
        raise BadUpstream(f"{safe!r} is not the address of a settlement service. Example: https://127.0.0.1:7443")
    return parse_upstream(text)


def _parse_web_address(text: str, parts: SplitResult, port: int | None) -> WebAddress:
    host, target, safe = parts.hostname, parts.path or "/", redact_address(text)
    if parts.scheme not in DEFAULT_PORTS or not host or not text.isascii() or not text.isprintable() or " " in text:
        raise BadUpstream(f"{safe!r} is not a valid webhook address: use json+https://HOST/PATH")
    auth = parse_webhook_auth(parts, safe)
    is_tls = parts.scheme == "https"
    if not is_tls and not is_loopback(host):
        raise BadUpstream(
            f"{safe!r} is unencrypted, and a captive portal could be mistaken for the backend. Use https; http is "
            f"allowed only for this machine, 127.0.0.1"
        )
    target = f"{target}?{parts.query}" if parts.query else target
    return WebAddress(host, port or DEFAULT_PORTS[parts.scheme], target, is_tls, auth=auth)


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
