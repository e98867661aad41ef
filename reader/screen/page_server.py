"""HTTP and WebSocket server for the reader's page, with bounds on every connection.

The bar's own screen is served on 127.0.0.1, and paired tablets optionally on the bar's network
(:mod:`reader.screen.tablets`). This module does the I/O; :mod:`reader.screen.page_protocol` defines what is allowed.
"""

import errno
import json
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

import h11
import trio
import wsproto.utilities
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, CloseConnection, TextMessage

from mesh import limits
from mesh.errors import LocalError
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.listeners import open_listeners
from mesh.shell.system.files import write_new_file
from mesh.shell.system.output import log_to_stderr
from mesh.values import replace
from mesh.web.access import is_same_token, load_or_create_token, new_token
from mesh.web.connection_limit import ConnectionLimit, Slot
from mesh.web.http import JSON, ProtocolSwitch, Request, Response, serve_connection
from mesh.web.pages import PAGE_HEADERS, SHARED_FILES, error_response, load_files
from reader.display.translation import ENGLISH, Translator
from reader.screen import page_protocol
from reader.screen.live import LiveScreen
from reader.screen.loopback import KEY_FILE, KEY_MEANING, LOOPBACK
from reader.screen.origin import CONSOLE, screen_name
from reader.screen.page_info import PageInfo
from reader.screen.tablets import AdmittedBrowser, TabletEndpoint
from reader.screen.touch_queue import TouchQueue
from reader.screen.viewer import Viewer

LAUNCH_FILE: Final = "screen.html"
WRONG_KEY: Final = 4403
"""Private WebSocket close codes (RFC 6455, 7.4.2), which the page turns into messages."""
ANOTHER_VIEWER: Final = 4409
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={address}">
<p>This file opens a reader's screen. Anyone who has it can sell there.</p></html>
"""


@dataclass(frozen=True, slots=True)
class LoopbackEndpoint:
    """The listening address and the authentication for this machine's own browser."""

    listeners: list[trio.abc.Listener[trio.SocketStream]]
    port: int
    key: str
    scheme: str = "http"

    @property
    def hosts(self) -> frozenset[str]:
        """The accepted `Host` values."""
        return frozenset({f"{LOOPBACK}:{self.port}", f"localhost:{self.port}"})

    def identify(self, key: str) -> int | None:
        """Return 0, the tablet number of the bar's own screen, or None for a wrong key."""
        return 0 if is_same_token(key, self.key) else None

    async def admit(self, key: str) -> AdmittedBrowser | None:
        return None if self.identify(key) is None else AdmittedBrowser()

    @property
    def address(self) -> str:
        """The page's URL, including the secret key."""
        return f"http://{LOOPBACK}:{self.port}/#{self.key}"


async def open_loopback_endpoint(directory: Path, port: int) -> LoopbackEndpoint:
    """Listen on loopback, and write an HTML file that opens the page into the device's directory.

    The key survives restarts, so that an open page can reconnect. Raise `LocalError` if the port is unavailable.
    """
    key = load_or_create_token(directory / KEY_FILE, KEY_MEANING)
    try:
        listeners, bound_port = await open_listeners(LOOPBACK, port, lambda text: log_to_stderr(f"screen: {text}"))
    except OSError as error:
        problem = "is in use by another program" if error.errno == errno.EADDRINUSE else f"cannot be opened ({error})"
        raise LocalError(
            f"port {port} for the screen {problem}; nothing was started. Choose another with --screen PORT"
        ) from error
    endpoint = LoopbackEndpoint(listeners, bound_port, key)
    launch, text = directory / LAUNCH_FILE, _LAUNCH.format(address=endpoint.address).encode("ascii")
    # Avoid needless writes: a reader with a failed disk must still be able to serve its CLOSED page.
    if not launch.exists() or launch.read_bytes() != text:
        launch.unlink(missing_ok=True)
        write_new_file(launch, text, private=True)
    return endpoint


class PageServer:
    """Server of `live` to authenticated browsers, whose requests go to `touches`."""

    def __init__(
        self,
        live: LiveScreen,
        touches: TouchQueue,
        endpoint: LoopbackEndpoint | TabletEndpoint,
        info: PageInfo | None = None,
        tablets: TabletEndpoint | None = None,
        texts: Translator = ENGLISH,
    ) -> None:
        """`info` is None for a closed reader. `tablets` is given if this page may pair and unpair them."""
        self._info, self._tablets = info, tablets
        self._live, self._touches, self._endpoint = live, touches, endpoint
        self._unauthenticated = ConnectionLimit(limits.SCREEN_UNAUTHENTICATED_MAX)
        self._viewers: deque[Viewer] = deque()
        self._files = load_files(__package__, page_protocol.FILES) | load_files("mesh.web", SHARED_FILES)
        self.set_translator(texts)

    def set_translator(self, texts: Translator) -> None:
        """Open pages learn of it from their next poll, and reload."""
        catalogue = replace(self._files["/texts.js"], body=page_protocol.encode_catalogue(texts))
        self._files[page_protocol.CATALOGUE_PATH] = catalogue
        self._texts = texts

    def _translate(self, text: str) -> str:
        return self._texts.translate(text)

    async def run(self) -> None:
        """Serve until cancelled."""
        await trio.serve_listeners(self._connection, list(self._endpoint.listeners))

    def disconnect_tablet(self, tablet: int) -> None:
        for viewer in self._viewers:
            if viewer.tablet == tablet:
                viewer.close(WRONG_KEY)

    async def _connection(self, stream: trio.abc.Stream) -> None:
        """Serve one connection. Its errors close only that connection."""
        # Any local process can send garbage here, which is not worth reporting to staff.
        garbage = h11.ProtocolError, wsproto.utilities.ProtocolError, page_protocol.PageProtocolError
        with ConnectionGuard(), suppress(*garbage):
            await self._serve(stream)

    async def _serve(self, stream: trio.abc.Stream) -> None:
        async with stream:
            with self._unauthenticated.slot(limits.SCREEN_REQUEST_S_MAX) as slot:
                respond = partial(self._respond, stream, slot)
                run_websocket = await serve_connection(
                    stream, respond, error_response, body_bytes_max=limits.SCREEN_COMMAND_BYTES_MAX, slot=slot
                )
            if run_websocket is not None:
                await run_websocket()

    async def _respond(self, stream: trio.abc.Stream, slot: Slot, request: Request) -> Response | ProtocolSwitch:
        if (rejection := page_protocol.check_request(request, self._endpoint.hosts, self._endpoint.scheme)) is not None:
            return rejection
        if request.path in page_protocol.JSON_PATHS:
            return await self._respond_with_json(slot, request)
        if request.path != page_protocol.LIVE_PATH:
            return self._files[request.path]
        socket = WSConnection(ConnectionType.SERVER)
        headers = [(name.encode("ascii"), value.encode("latin-1")) for name, value in request.headers.items()]
        try:
            socket.initiate_upgrade_connection(headers, request.path)
        except wsproto.utilities.RemoteProtocolError:
            return error_response(HTTPStatus.BAD_REQUEST, "invalid WebSocket handshake")
        return ProtocolSwitch(partial(self._serve_websocket, stream, socket, request))

    async def _respond_with_json(self, slot: Slot, request: Request) -> Response:
        info, tablet = self._info, self._endpoint.identify(page_protocol.request_key(request))
        if request.path == page_protocol.PRICES_PATH:
            text = page_protocol.encode_prices(None) if info is None else page_protocol.encode_prices(*info.prices())
        elif tablet is None:
            return error_response(HTTPStatus.FORBIDDEN, "only the reader's own page may connect")
        elif request.path == page_protocol.TABLETS_PATH:
            return await self._manage_tablets(request.body, _screen_of(request, tablet))
        elif info is None:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, "this reader is closed")
        elif request.path == page_protocol.ABOUT_PATH:
            about = info.about(_screen_of(request, tablet))
            about = replace(about, tablets=self._tablets is not None, language=self._texts.language)
            text = page_protocol.encode_about(about)
        elif request.path == page_protocol.DRAWER_PATH:
            text = page_protocol.encode_drawer(*await info.expected_cash())
        elif "number" in request.query:
            slot.extend(limits.SCREEN_SEARCH_S_MAX)
            text = await self._find_receipt(info, request.query["number"])
        else:
            text = page_protocol.encode_receipts(await info.receipts())
        return Response(HTTPStatus.OK, JSON, text.encode("utf-8"), headers=PAGE_HEADERS)

    async def _find_receipt(self, info: PageInfo, receipt_id: str) -> str:
        try:
            return page_protocol.encode_found_receipt(await info.find_receipt(receipt_id))
        except LocalError as error:
            return page_protocol.encode_problem(error, self._translate)

    async def _manage_tablets(self, command: bytes, screen: str) -> Response:
        """List the paired tablets, after an optional command: `in` creates a QR code, and `out 3` unpairs tablet 3."""
        if self._tablets is None:
            return error_response(
                HTTPStatus.FORBIDDEN, "tablets can only be paired on the bar's own screen, with --tablets"
            )
        qr, manager = "", None if self._info is None else self._info.tablet_manager(screen)
        if command and manager is None:
            return error_response(HTTPStatus.FORBIDDEN, "a supervisor must sign in, or a cashier if there is none")
        match command.split():
            case [b"in"]:
                try:
                    qr = self._tablets.invite(manager)
                except LocalError as error:
                    return error_response(HTTPStatus.CONFLICT, str(error))
            case [b"out", number] if number.isdigit():
                await self._tablets.unpair(int(number), manager)
            case _:
                pass
        response = {
            "qr": qr,
            "may_pair": manager is not None,
            "tablets": [{"number": tablet.number, "since": tablet.since} for tablet in self._tablets.paired()],
        }
        return Response(HTTPStatus.OK, JSON, json.dumps(response).encode("utf-8"), headers=PAGE_HEADERS)

    async def _serve_websocket(
        self, stream: trio.abc.Stream, socket: WSConnection, request: Request, trailing_data: bytes
    ) -> None:
        with trio.fail_after(limits.SCREEN_REQUEST_S_MAX):
            browser = await self._endpoint.admit(page_protocol.request_key(request))
            await stream.send_all(socket.send(AcceptConnection()))
            if browser is None:
                await stream.send_all(socket.send(CloseConnection(WRONG_KEY)))
                return
            if browser.new_key:
                await stream.send_all(socket.send(TextMessage(json.dumps({"key": browser.new_key}))))
        socket.receive_data(trailing_data)
        screen = screen_name(browser.number, page_protocol.request_screen(request) or new_token())
        viewer = Viewer(stream, socket, browser.number, screen, self._translate)
        if len(self._viewers) >= limits.SCREEN_VIEWERS_MAX:
            self._viewers[0].close(ANOTHER_VIEWER)
        self._viewers.append(viewer)
        try:
            await viewer.run(self._live, self._touches)
        finally:
            self._viewers.remove(viewer)


def _screen_of(request: Request, tablet: int) -> str:
    browser_id = page_protocol.request_screen(request)
    return screen_name(tablet, browser_id) if browser_id else CONSOLE
