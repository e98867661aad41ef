"""Listen on a configured address that may not exist yet.

After a power cut a device is often up before the router that assigns its address and resolves its name. A socket that
is already bound needs no care: it accepts connections again when its address returns.
"""

import errno
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from mesh.advice import Advice
from mesh.shell.net.interfaces import own_addresses

LISTEN_RETRY_S: Final = 1.0
RESOLVE_S_MAX: Final = 3.0
"""The DNS timeout at startup."""


class PendingListener(trio.abc.Listener[trio.SocketStream]):
    """A listener that binds as soon as its address exists."""

    def __init__(self, host: str, port: int, backlog: int | None, on_bound: Callable[[], None]) -> None:
        self._host, self._port, self._backlog, self._on_bound = host, port, backlog, on_bound
        self._bound: list[trio.SocketListener] = []

    async def accept(self) -> trio.SocketStream:
        while not self._bound:
            await trio.sleep(LISTEN_RETRY_S)
            with suppress(OSError):
                await self._bind()
        return await self._bound[0].accept()

    async def _bind(self) -> None:
        """Bind one address of the host, IPv4 if it has one."""
        self._bound = await trio.open_tcp_listeners(self._port, host=self._host, backlog=self._backlog)
        self._bound.sort(key=lambda listener: listener.socket.family)
        for unused in self._bound[1:]:
            unused.socket.close()
        self._on_bound()

    async def aclose(self) -> None:
        for listener in self._bound:
            listener.socket.close()
        await trio.lowlevel.checkpoint()


async def open_listeners(
    host: str, port: int, report: Callable[[str], None], *, backlog: int | None = None
) -> tuple[list[trio.abc.Listener[trio.SocketStream]], int]:
    """Return listeners and their port without waiting for the address. `report` is told if it is missing or arrives.

    Raises:
        OSError: For a configuration error, such as a port that is taken or privileged.
    """
    try:
        with trio.fail_after(RESOLVE_S_MAX):
            listeners = await trio.open_tcp_listeners(port, host=host, backlog=backlog)
        return [*listeners], listeners[0].socket.getsockname()[1]
    except UnicodeError as error:
        raise OSError(errno.EINVAL, "not a valid host name") from error
    except socket.gaierror, trio.TooSlowError:
        cause = "the name cannot be resolved"
    except OSError as error:
        if not is_missing_address(error):
            raise
        cause = "no network interface has this address"
    port = port or _free_port()
    effect = Advice.NO_NETWORK.text()
    report(f"no network at {host} yet ({cause}); {effect}, and port {port} opens when the address is available")
    return [PendingListener(host, port, backlog, lambda: report(f"{host} is available: port {port} is open"))], port


async def open_dual_stack_listeners(host: str, port: int, interface: str | None) -> list[trio.SocketListener]:
    """Bind an address now, or raise `OSError`. If it is 0.0.0.0 or `interface`, try to listen over IPv6 there too."""
    listeners = await trio.open_tcp_listeners(port, host=host)
    link_local = [str(own.ip) for own in own_addresses([host]) if own.ip.version == 6] if host == interface else []
    for ipv6_host in ["::"] if host == "0.0.0.0" else link_local:
        with suppress(OSError):
            listeners += await trio.open_tcp_listeners(listeners[0].socket.getsockname()[1], host=ipv6_host)
    return listeners


def is_missing_address(error: OSError) -> bool:
    """Return True if binding failed because the machine lacks the address, which may be temporary."""
    return isinstance(error, socket.gaierror) or error.errno in {errno.EADDRNOTAVAIL, errno.ENODEV}


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("", 0))
        return int(probe.getsockname()[1])
