"""The guest page's HTTP server: routing, and a background thread that follows the ledger.

Requests are answered one at a time on the event loop. Each takes a few milliseconds, mostly in Python, so a worker
thread would only add a quarter to the CPU time. The reverse proxy queues requests and deals with slow clients.

Nothing from a request is ever logged, not even in the message of an unexpected exception.
"""

import re
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, NoReturn
from urllib.parse import unquote

import trio

from gateway.guest_page import texts
from gateway.guest_page.attempts import Network, identify_client
from gateway.guest_page.claim_store import ClaimStore
from gateway.guest_page.ledger_reader import LedgerReader
from gateway.guest_page.office_api import OFFICE_ROUTES, handle_office
from gateway.guest_page.opening import open_source
from gateway.guest_page.pages import HEADERS
from gateway.guest_page.settings import PageSettings
from gateway.guest_page.site import GuestSite
from mesh.errors import TapmeshError
from mesh.limits import GUEST_CONNECTIONS_MAX, GUEST_REQUEST_BYTES_MAX
from mesh.translations import LANGUAGES
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import Request, Response
from mesh.web.pages import error_response, load_files
from mesh.web.server import serve_client

_REFRESH_S_MIN: Final = 1.0
_REFRESH_PAUSE_FACTOR: Final = 10
"""The pause after a refresh, as a multiple of its duration. This bounds its share of the processor."""
_REPEAT_REPORT_S: Final = 60.0


@contextmanager
def open_site(settings: PageSettings, ledger_address: str, directory: Path) -> Iterator[GuestSite]:
    """Open the ledger and the claims file, or raise `LocalError` or `StorageError`."""
    root = settings.root
    with (
        closing(LedgerReader(partial(open_source, ledger_address, root.venue_id), root)) as ledger,
        closing(ClaimStore(directory, root.venue_id)) as store,
    ):
        for language in LANGUAGES:
            texts.labels(language)  # Parse the catalogues now, and not on the event loop.
        yield GuestSite(settings, ledger, store)


class GuestServer:
    """Trusts X-Forwarded-For only from `proxies`. `report` receives messages for the operator."""

    def __init__(self, site: GuestSite, proxies: Sequence[Network], report: Callable[[str], None]) -> None:
        self._site, self._proxies, self._report = site, proxies, report
        self._files = load_files("mesh.web", {"/look.css": "look.css"})
        self._files |= load_files(__package__, {"/guest.css": "guest.css", "/guest.js": "guest.js"})
        self._connections = ConnectionLimit(GUEST_CONNECTIONS_MAX)
        self._last_report: tuple[str, float] = ("", 0.0)

    async def serve(self, listeners: list[trio.SocketListener]) -> None:
        """Serve until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_ledger)
            await trio.serve_listeners(self._serve_connection, listeners)

    async def handle(self, request: Request, peer: str) -> Response:
        await trio.lowlevel.checkpoint()
        try:
            return self._route(request, peer)
        except Exception as error:  # noqa: BLE001  (its message could quote the request)
            self._report_error(error)
            return self._site.pages(request).problem(HTTPStatus.SERVICE_UNAVAILABLE, texts.UNAVAILABLE)

    def _route(self, request: Request, peer: str) -> Response:
        site = self._site
        if request.path in OFFICE_ROUTES:
            return handle_office(request, site.store, site.settings.office_token_hash)
        match request.method, request.path:
            case "POST", "/":
                client = identify_client(peer, request.headers.get("x-forwarded-for", ""), self._proxies)
                return site.handle(request, client)
            case "GET", "/":
                return site.pages(request).sign_in()
            case "GET", path if path in self._files:
                return self._files[path]
            case "GET", path if path.startswith("/%23"):  # Some QR scanners encode the "#".
                fragment = re.sub("[^0-9A-Za-z-]", "", unquote(path))
                return Response(HTTPStatus.FOUND, "text/plain", b"", headers={**HEADERS, "location": f"./#{fragment}"})
            case _, path if path == "/" or path in self._files:
                refusal = error_response(HTTPStatus.METHOD_NOT_ALLOWED, "this method is not supported")
                return replace(refusal, allow="GET, POST" if path == "/" else "GET")
            case _:
                return site.pages(request).problem(HTTPStatus.NOT_FOUND, texts.NOT_FOUND)

    async def _serve_connection(self, stream: trio.SocketStream) -> None:
        try:
            peer = stream.socket.getpeername()[0]
        except OSError:
            return  # The client has already disconnected.
        handle = partial(self.handle, peer=peer)
        await serve_client(stream, handle, _refuse, body_bytes_max=GUEST_REQUEST_BYTES_MAX, limit=self._connections)

    async def _follow_ledger(self) -> NoReturn:
        pause_s = _REFRESH_S_MIN
        while True:
            await trio.sleep(pause_s)
            started = trio.current_time()
            try:
                await trio.to_thread.run_sync(self._site.ledger.refresh)
            except TapmeshError as error:
                self._report_error(error)
                pause_s = _REFRESH_S_MIN
            else:
                pause_s = max(_REFRESH_S_MIN, _REFRESH_PAUSE_FACTOR * (trio.current_time() - started))

    def _report_error(self, error: Exception) -> None:
        if isinstance(error, TapmeshError):
            text = f"the guest page is unavailable: {error}"
        else:
            frame = traceback.extract_tb(error.__traceback__)[-1]
            text = f"a request failed with {type(error).__name__} at {frame.filename}:{frame.lineno}; please report it"
        now_s, (last_text, last_s) = self._site.monotonic_s(), self._last_report
        if text != last_text or now_s > last_s + _REPEAT_REPORT_S:
            self._last_report = text, now_s
            self._report(text)


def _refuse(status: int, _reason: str) -> Response:
    """The reason may quote the request."""
    return error_response(status, HTTPStatus(status).phrase.lower())
