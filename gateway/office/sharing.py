"""The listener for the team's browsers, which the organiser switches on and off while the office runs."""

import json
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from gateway.office.team import TEAM_DIRECTORY
from mesh.errors import LocalError
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import replace_file, sync_directory
from mesh.shell.system.output import log_to_stderr
from mesh.web.site import Site, open_site
from mesh.web.tls import self_signed_context

CERTIFICATE_FILE: Final = "office.pem"
ADDRESS_FILE: Final = "address"
"""In the team's directory, so a restored backup is not shared."""
SHARED_PORT: Final = 7471


class Sharing:
    """Use it only in the event loop of `nursery`. `serve` answers a site's requests until it is cancelled."""

    def __init__(self, venue: Path, nursery: trio.Nursery, serve: Callable[[Site], Awaitable[None]]) -> None:
        self._venue = venue
        self._address_file = venue / TEAM_DIRECTORY / ADDRESS_FILE
        self._nursery = nursery
        self._serve = serve
        self._serving = trio.CancelScope()
        self._switching = trio.Lock()
        self.url = ""
        """Where the office is shared, if it is."""
        self.problem = ""
        """Why it is not shared, although the switch was on."""

    @property
    def is_remembered(self) -> bool:
        return self._address_file.exists()

    async def resume(self) -> None:
        """Share the office if the switch was left on. A failure must not lock the organiser out."""
        if not self.is_remembered:
            return
        try:
            host, port = json.loads(self._address_file.read_bytes())
            await self.listen(Endpoint(host, port))
        except (LocalError, OSError, ValueError, TypeError) as error:
            self.problem = f"Sharing could not be resumed: {error.__cause__ or error}."
            log_to_stderr(f"{self.problem} Switch it on again under Settings, Team.")

    async def listen(self, address: Endpoint, tls: ssl.SSLContext | None = None) -> None:
        """Share the office for this run only. Raises `LocalError`."""
        self_signed = partial(self_signed_context, self._venue / CERTIFICATE_FILE, name="tapmesh office")
        site = await open_site(address, "--share", log_to_stderr, lambda host: tls or self_signed(host))
        self._serving = await self._nursery.start(self._run, site)
        self.url = site.url
        self.problem = ""

    async def switch_on(self, host: str) -> None:
        async with self._switching:
            if self.url:
                raise LocalError(f"the office is already shared at {self.url}")
            try:
                await self.listen(Endpoint(host, SHARED_PORT))
            except LocalError:
                await self.listen(Endpoint(host, 0))
            self._address_file.parent.mkdir(mode=0o700, exist_ok=True)
            replace_file(self._address_file, json.dumps([host, urlsplit(self.url).port]).encode())

    async def switch_off(self) -> None:
        """Close the listener and its connections. Pairings are kept."""
        async with self._switching:
            self._serving.cancel()
            self.url = ""
            if self.is_remembered:
                self._address_file.unlink()
                sync_directory(self._address_file.parent)

    async def _run(self, site: Site, *, task_status: trio.TaskStatus[trio.CancelScope]) -> None:
        with trio.CancelScope() as scope:
            task_status.started(scope)
            await self._serve(site)
