"""Where the fiscal API is: always as the operator gives it."""

from __future__ import annotations

import ipaddress
from typing import Final
from urllib.parse import urlsplit

from gateway.upstreams.addresses import WebAddress
from mesh.errors import LocalError
from mesh.redaction import redact_address

_PORTS: Final = {"https": 443, "http": 80}


class BadApiAddress(LocalError):
    """What was given is not the address of a fiscal API."""


def parse_api_address(text: str) -> WebAddress:
    """The API's address as the operator gives it, or :class:`BadApiAddress`."""
    try:
        parts = urlsplit(text)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        raise BadApiAddress(f"{redact_address(text)!r} is no address: its host or port is invalid") from None
    if parts.scheme not in _PORTS or not host or parts.path.strip("/") or parts.query or parts.username is not None:
        raise BadApiAddress("the fiscal API's address is https://HOST or https://HOST:PORT, and nothing behind it")
    if parts.scheme == "http" and not _is_loopback(host):
        raise BadApiAddress(f"keys and sales would go to {host} in the open: write https. http is for 127.0.0.1 alone")
    return WebAddress(host, port or _PORTS[parts.scheme], "/", parts.scheme == "https")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
