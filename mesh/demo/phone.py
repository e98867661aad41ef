"""A phone courier for the demo. A TCP proxy switches between zones to simulate walking.

Browser storage is per origin, so all zones must share one address. Headless Chromium stands in for a missing phone.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.demo.event import LOOPBACK
from mesh.demo.processes import DemoFailed

BROWSERS: Final = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "microsoft-edge")
PHONE_S_MAX: Final = 60.0
"""Time to scan the QR code before the demo falls back to a local browser."""
_ROUTE_PROBE: Final = ("192.0.2.1", 9)
"""Connecting a UDP socket to this address selects the local address without sending anything."""
_COPY_BYTES: Final = 64 * 1024


def local_address() -> str:
    """Return this machine's LAN address, or loopback if it has none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(_ROUTE_PROBE)
        except OSError:
            return LOOPBACK
        address: str = probe.getsockname()[0]
        return address


class ZoneProxy:
    """A TCP proxy with a fixed address and a switchable loopback target."""

    def __init__(self, listeners: list[trio.SocketListener]) -> None:
        self._listeners = listeners
        self._port: int | None = None
        self._connections: set[trio.CancelScope] = set()
        host, port = listeners[0].socket.getsockname()[:2]
        self.address = f"http://{host}:{port}/"

    def switch_to(self, port: int | None) -> None:
        """Forward new connections to `port` and drop the existing ones."""
        self._port = port
        for scope in tuple(self._connections):
            scope.cancel()

    async def run(self) -> None:
        await trio.serve_listeners(self._forward, self._listeners)

    async def _forward(self, client: trio.SocketStream) -> None:
        with trio.CancelScope() as scope, suppress(OSError, trio.BrokenResourceError, trio.ClosedResourceError):
            self._connections.add(scope)
            try:
                async with client:
                    if self._port is not None:
                        await self._connect(client, self._port, scope)
            finally:
                self._connections.remove(scope)

    async def _connect(self, client: trio.SocketStream, port: int, scope: trio.CancelScope) -> None:
        async with await trio.open_tcp_stream(LOOPBACK, port) as upstream, trio.open_nursery() as nursery:
            nursery.start_soon(_copy, client, upstream, scope)
            nursery.start_soon(_copy, upstream, client, scope)


async def _copy(source: trio.SocketStream, sink: trio.SocketStream, scope: trio.CancelScope) -> None:
    with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        while data := await source.receive_some(_COPY_BYTES):
            await sink.send_all(data)
    scope.cancel()


@asynccontextmanager
async def open_proxy(host: str) -> AsyncIterator[ZoneProxy]:
    """Run a proxy on a free port of `host` for the duration of the block."""
    proxy = ZoneProxy(await trio.open_tcp_listeners(0, host=host))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(proxy.run)
        yield proxy
        nursery.cancel_scope.cancel()


def find_browser() -> str:
    """Return the path of a Chromium-based browser, or raise :class:`DemoFailed`."""
    found = next((path for name in BROWSERS if (path := shutil.which(name))), None)
    if found is None:
        raise DemoFailed(
            "no phone connected, and Chromium is not installed to stand in for one. Scan the code with a phone on "
            "the same network, or install Chromium"
        )
    return found


async def browse(program: str, address: str, profile: Path) -> None:
    """Keep the page open in a headless browser until cancelled."""
    options = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-sync"]
    options.append("--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup")  # Hidden pages that are slow to load.
    if os.geteuid() == 0:
        options.append("--no-sandbox")  # Chromium's sandbox does not run as root.
    command = [program, *options, f"--user-data-dir={profile}", "--window-size=390,844", address]
    run = partial(trio.run_process, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False)
    await run(command)
    raise DemoFailed(f"{program} exited unexpectedly")
