"""Selects the HTTP proxy for an upstream from the standard environment variables.

`HTTP_PROXY` never applies, because plain HTTP is allowed on loopback only.
"""

import ipaddress
import os
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import unquote, urlsplit

from mesh.errors import LocalError
from mesh.redaction import redact_address
from mesh.shell.net.network import Endpoint

DEFAULT_PORTS: Final = {"https": 443, "http": 80}
_LOCAL: Final = (
    "localhost local lan home.arpa 127.0.0.0/8 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 169.254.0.0/16 0.0.0.0 "
    "::1 fc00::/7 fe80::/10"
).split()


class BadProxy(LocalError):
    """A proxy variable is malformed, or names an unsupported kind of proxy."""


@dataclass(frozen=True, slots=True)
class Proxy:
    """An HTTP proxy, and the environment variable that names it. `url` contains no credentials."""

    variable: str
    url: str
    credentials: tuple[str, str] | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return f"the proxy {self.url} ({self.variable})"


def select_proxy(host: str, port: int) -> Proxy | None:
    """Return the proxy for a TLS connection, or None to connect directly. Raise :class:`BadProxy`."""
    variable = find_variable("https_proxy") or find_variable("all_proxy")
    is_scoped = "%" in host  # A link-local address with one of this machine's interfaces means nothing to a proxy.
    if not variable or is_scoped or is_excluded(host, port):
        return None
    try:
        return _parse_proxy(variable)
    except BadProxy:
        if is_local(host):
            return None
        raise


def find_variable(name: str) -> str:
    """Return the spelling in which a variable is set, or "". Lower case takes precedence, as in curl."""
    return next((spelling for spelling in (name, name.upper()) if os.environ.get(spelling, "").strip()), "")


def is_excluded(host: str, port: int) -> bool:
    patterns = os.environ.get(find_variable("no_proxy"), "").replace(",", " ").lower().split()
    return any(_matches(pattern, host, port) for pattern in patterns)


def is_local(host: str) -> bool:
    """Return whether a host is on this machine or a private network, which a proxy to the internet may not reach."""
    return not set(host) & set(".:") or any(_matches(pattern, host, 0) for pattern in _LOCAL)


def _matches(pattern: str, host: str, port: int) -> bool:
    """Match `*`, a domain with its subdomains, an IP address or a CIDR range, each with an optional port."""
    host = host.lower().rstrip(".")
    if pattern.count(":") == 1 or "]:" in pattern:
        pattern, _, only_port = pattern.rpartition(":")
        if only_port != str(port):
            return False
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return pattern == "*" or f".{host}".endswith("." + pattern.lstrip("*").strip("."))
    try:
        return pattern == "*" or address in ipaddress.ip_network(pattern.strip("[]"), strict=False)
    except ValueError:
        return False


def _parse_proxy(variable: str) -> Proxy:
    value = os.environ[variable].strip()
    text = value if "://" in value else f"http://{value}"
    invalid = BadProxy(
        f"{variable}={redact_address(value)!r} is not a valid proxy address: write http://HOST:PORT or "
        "http://USER:PASSWORD@HOST:PORT, with the password's special characters percent-encoded"
    )
    try:
        parts = urlsplit(text)
        host, port = parts.hostname, parts.port
    except ValueError:
        raise invalid from None  # The parser's message may quote the password.
    if not host or " " in host or parts.path.strip("/") or parts.query or parts.fragment:
        raise invalid
    if parts.scheme not in DEFAULT_PORTS:
        raise BadProxy(
            f"{variable}={redact_address(value)!r} is not supported: only http:// and https:// proxies are. Set "
            "HTTPS_PROXY to one, or list the host in NO_PROXY"
        )
    credentials = None if parts.username is None else (unquote(parts.username), unquote(parts.password or ""))
    return Proxy(variable, f"{parts.scheme}://{Endpoint(host, port or DEFAULT_PORTS[parts.scheme])}", credentials)
