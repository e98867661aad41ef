"""Phones for the real courier page: windows of one headless Chromium, driven through its DevTools pipe."""

import json
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from mesh.bench.festival.programs import InvalidMeasurement
from mesh.demo.event import LOOPBACK
from mesh.demo.phone import headless_options
from mesh.demo.processes import STOP_S_MAX, waiting_for

_OPTIONS: Final = (
    *("--no-startup-window", "--remote-debugging-pipe", "--disable-component-update", "--no-proxy-server"),
    f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {LOOPBACK}",
    "--ignore-certificate-errors",  # The reverse proxy's is self-signed.
)
_WITH_PIPE: Final = ("sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh")
"""The DevTools pipe is on descriptors 3 and 4."""
_POLL_S: Final = 0.25


class Browser:
    def __init__(self, pipe: trio.abc.Stream) -> None:
        self._pipe, self._received = pipe, b""
        self._turn = trio.Lock()
        self._request_id = 0

    async def open_phone(self, page_port: int, socks_port: int | None = None) -> Phone:
        """Open the page with storage and connections of its own. Any other address is reached through the proxy."""
        proxy = {
            "proxyServer": f"socks5://{LOOPBACK}:{socks_port}",
            "proxyBypassList": f"<-loopback>;{LOOPBACK}:{page_port}",
        }
        context = await self.call("Target.createBrowserContext", {} if socks_port is None else proxy)
        target = await self.call("Target.createTarget", {"url": f"http://{LOOPBACK}:{page_port}/", **context})
        session = await self.call("Target.attachToTarget", {"flatten": True, **target})
        return Phone(self, session["sessionId"])

    async def call(self, method: str, parameters: dict[str, Any], **envelope: str) -> dict[str, Any]:
        """Send a DevTools command, and return its result. An error, as during a navigation, gives an empty one."""
        async with self._turn:
            self._request_id += 1
            request = {"id": self._request_id, "method": method, "params": parameters, **envelope}
            await self._pipe.send_all(json.dumps(request).encode() + b"\0")
            while True:
                message = await self._receive()
                if message.get("id") == self._request_id:
                    return dict(message.get("result", {}))

    async def _receive(self) -> dict[str, Any]:
        while b"\0" not in self._received:
            data = await self._pipe.receive_some()
            if not data:
                raise InvalidMeasurement("the browser exited")
            self._received += data
        message, _, self._received = self._received.partition(b"\0")
        return dict(json.loads(message))


@dataclass(frozen=True, slots=True)
class Phone:
    browser: Browser
    session: str

    async def allow_mobile_data(self) -> None:
        async with waiting_for("the courier page to offer mobile data"):
            await self._until("!document.querySelector('#uplink').hidden")
        await self._evaluate("document.querySelector('#uplink-yes').click()")

    async def until_visit_ends(self, place: str) -> None:
        await self._until(f"visit.place === {json.dumps(place)} && visit.isSynced")

    async def _until(self, expression: str) -> None:
        while await self._evaluate(expression) is not True:  # noqa: ASYNC110 - the page is in another process
            await trio.sleep(_POLL_S)

    async def _evaluate(self, expression: str) -> object:
        response = await self.browser.call("Runtime.evaluate", {"expression": expression}, sessionId=self.session)
        return response.get("result", {}).get("value")


@asynccontextmanager
async def open_browser(program: str, profile: Path) -> AsyncIterator[Browser]:
    command = [*_WITH_PIPE, program, *headless_options(profile), *_OPTIONS]
    process = await trio.lowlevel.open_process(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdio is not None
    try:
        yield Browser(process.stdio)
    finally:
        with trio.CancelScope(shield=True):
            await process.stdio.aclose()  # The browser then shuts down, with its subprocesses.
            with trio.move_on_after(STOP_S_MAX):
                await process.wait()
            process.kill()
            await process.wait()
