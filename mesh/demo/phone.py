"""A phone for the demo: one address, behind which stands first one zone and then the next, as if somebody walked.

Two addresses would be two stores in the phone's browser. Where no phone is at hand, a browser of this machine walks.
"""

from __future__ import annotations

import io
import os
import shutil
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import segno
import trio

from mesh.demo.event import LOOPBACK
from mesh.demo.processes import DemoFailed

BROWSERS: Final = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "microsoft-edge")
PHONE_S_MAX: Final = 60.0
"""How long a person has to scan the code before the browser of this machine is taken instead."""
_ROUTE_PROBE: Final = ("192.0.2.1", 9)
"""Nothing is sent there: the system only says which of its addresses it would use."""
_COPY_BYTES: Final = 64 * 1024


def local_address() -> str:
    """The address at which phones on the same network find this machine; loopback where it has none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(_ROUTE_PROBE)
        except OSError:
            return LOOPBACK
        address: str = probe.getsockname()[0]
        return address


def render_qr_code(address: str) -> str:
    """A QR code for a terminal, two rows of it in each line."""
    drawn = io.StringIO()
    segno.make(address, error="m", micro=False).terminal(drawn, compact=True)
    return drawn.getvalue()


class ZoneProxy:
    """Listens in one place and passes each connection on to the zone that stands behind it now."""

    def __init__(self, listeners: list[trio.SocketListener]) -> None:
        self._listeners = listeners
        self._port: int | None = None
        self._connections: set[trio.CancelScope] = set()
        host, port = listeners[0].socket.getsockname()[:2]
        self.address = f"http://{host}:{port}/"

    def switch_to(self, port: int | None) -> None:
        """From now on this port of the loopback is behind the door; whoever was inside is outside."""
        self._port = port
        for scope in tuple(self._connections):
            scope.cancel()

    async def run(self) -> None:
        """Pass connections on until cancelled."""
        await trio.serve_listeners(self._forward, self._listeners)

    async def _forward(self, outside: trio.SocketStream) -> None:
        with trio.CancelScope() as scope, suppress(OSError, trio.BrokenResourceError, trio.ClosedResourceError):
            self._connections.add(scope)
            try:
                async with outside:
                    if self._port is not None:
                        await self._connect(outside, self._port, scope)
            finally:
                self._connections.remove(scope)

    async def _connect(self, outside: trio.SocketStream, port: int, scope: trio.CancelScope) -> None:
        async with await trio.open_tcp_stream(LOOPBACK, port) as inside, trio.open_nursery() as nursery:
            nursery.start_soon(_copy, outside, inside, scope)
            nursery.start_soon(_copy, inside, outside, scope)


async def _copy(source: trio.SocketStream, sink: trio.SocketStream, scope: trio.CancelScope) -> None:
    with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        while data := await source.receive_some(_COPY_BYTES):
            await sink.send_all(data)
    scope.cancel()


@asynccontextmanager
async def open_proxy(host: str) -> AsyncIterator[ZoneProxy]:
    """A door at any free port of this address, for as long as the block lasts."""
    made = ZoneProxy(await trio.open_tcp_listeners(0, host=host))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(made.run)
        yield made
        nursery.cancel_scope.cancel()


def find_browser() -> str:
    """A browser that can walk where no phone is at hand, or :class:`DemoFailed`."""
    found = next((path for name in BROWSERS if (path := shutil.which(name))), None)
    if found is None:
        raise DemoFailed(
            "no phone came, and this machine has no Chromium that could walk in its place. Scan the code with a phone "
            "that is on the same network, or install Chromium"
        )
    return found


async def browse(program: str, address: str, profile: Path) -> None:
    """A browser without a window, on the page until cancelled."""
    options = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-sync"]
    if os.geteuid() == 0:
        options.append("--no-sandbox")  # It refuses to run as root with one.
    command = [program, *options, f"--user-data-dir={profile}", "--window-size=390,844", address]
    run = partial(trio.run_process, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False)
    await run(command)
    raise DemoFailed(f"{program} ended by itself")
