"""The listening address of pages on the venue's network: a register's tablets, the dashboard and the shared office."""

import errno
import socket
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from urllib.parse import urlsplit

import trio

from mesh.errors import LocalError
from mesh.shell.net.interfaces import offered_addresses
from mesh.shell.net.listeners import open_listeners
from mesh.shell.net.network import Endpoint


@dataclass(frozen=True, slots=True)
class Site:
    listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]
    url: str
    host_names: frozenset[str]

    def accepts_host(self, header: str) -> bool:
        """Defeat DNS rebinding: accept only the site's own names, and IP addresses."""
        try:
            host = urlsplit(f"//{header}").hostname or ""
        except ValueError:
            return False
        return host in self.host_names or parse_ip(host) is not None


async def open_site(
    listen: Endpoint, option: str, report: Callable[[str], None], tls: Callable[[str], ssl.SSLContext] | None
) -> Site:
    """Listen, or raise a `LocalError` that names `option`. `report` is told if the address does not exist yet.

    `tls` returns the context for the host in the site's URL.
    """
    try:
        listeners, port = await open_listeners(listen.host, listen.port, report)
    except OSError as error:
        problem = "is in use by another program" if error.errno == errno.EADDRINUSE else f"cannot be opened ({error})"
        raise LocalError(f"{listen} {problem}; nothing was started. Choose another with {option} HOST:PORT") from error
    host, ip = listen.host.lower(), parse_ip(listen.host)
    names = {host, "localhost"}
    if ip is not None and ip.is_unspecified:
        machine = socket.gethostname().lower()
        names |= {machine, f"{machine}.local"}
        offered = offered_addresses() if ip.version == 4 else []
        host = offered[0] if offered else machine
    if tls is None:
        return Site(listeners, f"http://{Endpoint(host, port)}/", frozenset(names))
    context = tls(host)
    secured = [trio.SSLListener(listener, context, https_compatible=True) for listener in listeners]
    return Site(secured, f"https://{Endpoint(host, port)}/", frozenset(names))


def parse_ip(host: str) -> IPv4Address | IPv6Address | None:
    with suppress(ValueError):
        return ip_address(host)
    return None
