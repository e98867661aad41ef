"""HTTP and WebSocket server for the reader's page, with bounds on every connection.

The bar's own screen is served on 127.0.0.1, and paired tablets optionally on the bar's network
(:mod:`reader.screen.tablets`). This module does the I/O; :mod:`reader.screen.page_protocol` defines what is allowed.
"""

from __future__ import annotations

import errno
import json
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final, Protocol

import h11
import trio
import wsproto.utilities
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, CloseConnection, Event, Message, Ping, TextMessage
from wsproto.frame_protocol import CloseReason

from mesh import limits
from mesh.errors import LocalError
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.listeners import open_listeners
from mesh.shell.system.files import write_new_file
from mesh.shell.system.output import log_to_stderr
from mesh.web.access import is_same_token, load_or_create_token
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, ProtocolSwitch, Request, Response, serve_connection
from mesh.web.pages import PAGE_HEADERS, SHARED_FILES, error_response, load_files
from reader.display.translation import ENGLISH, Translator
from reader.screen import page_protocol
from reader.screen.live import LiveScreen
from reader.screen.page_info import PageInfo
from reader.screen.tablets import AdmittedBrowser, TabletEndpoint

LOOPBACK: Final = "127.0.0.1"
KEY_FILE: Final = "screen.key"
LAUNCH_FILE: Final = "screen.html"
WRONG_KEY: Final = 4403
"""Private WebSocket close codes (RFC 6455, 7.4.2), which the page turns into messages."""
ANOTHER_VIEWER: Final = 4409
_RECEIVE_BYTES: Final = 4096
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={address}">
<p>This file opens the screen of a reader, and lets whoever has it sell there.</p></html>
"""


class PageEndpoint(Protocol):
    """A listening address with its authentication."""

    @property
    def hosts(self) -> Collection[str]:
        """The accepted `Host` values, including the port."""
        ...

    @property
    def scheme(self) -> str: ...

    def accepts(self, key: str) -> bool:
        """Return True if this key may call the JSON routes."""
        ...

    async def admit(self, key: str) -> AdmittedBrowser | None:
        """Authenticate a WebSocket client. Return None if the key is wrong."""
        ...

    async def serve(self, connection: Callable[[trio.abc.Stream], Awaitable[None]]) -> None:
        """Call `connection` for each accepted stream, until cancelled."""
        ...


@dataclass(frozen=True, slots=True)
class LoopbackEndpoint:
    """The `PageEndpoint` for this machine's own browser."""

    listeners: list[trio.abc.Listener[trio.SocketStream]]
    port: int
    key: str
    scheme: str = "http"

    @property
    def hosts(self) -> frozenset[str]:
        return frozenset({f"{LOOPBACK}:{self.port}", f"localhost:{self.port}"})

    def accepts(self, key: str) -> bool:
        return is_same_token(key, self.key)

    async def admit(self, key: str) -> AdmittedBrowser | None:
        return AdmittedBrowser() if self.accepts(key) else None

    async def serve(self, connection: Callable[[trio.abc.Stream], Awaitable[None]]) -> None:
        await trio.serve_listeners(connection, self.listeners)

    @property
    def address(self) -> str:
        """The page's URL, including the secret key."""
        return f"http://{LOOPBACK}:{self.port}/#{self.key}"


async def open_loopback_endpoint(directory: Path, port: int) -> LoopbackEndpoint:
    """Listen on loopback, and write an HTML file that opens the page into the device's directory.

    The key survives restarts, so that an open page can reconnect. Raise `LocalError` if the port is unavailable.
    """
    key = load_or_create_token(directory / KEY_FILE, "the screen key")
    try:
        listeners, bound_port = await open_listeners(LOOPBACK, port, lambda text: log_to_stderr(f"screen: {text}"))
    except OSError as error:
        problem = "is taken by another program" if error.errno == errno.EADDRINUSE else f"cannot be opened ({error})"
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
    """Server of `live` to authenticated browsers. `submit` receives their commands and must not block."""

    def __init__(
        self,
        live: LiveScreen,
        submit: Callable[[str], None],
        endpoint: PageEndpoint,
        info: PageInfo | None = None,
        tablets: TabletEndpoint | None = None,
        texts: Translator = ENGLISH,
    ) -> None:
        """`info` is None for a closed reader. `tablets` is given if this page may pair and unpair them."""
        self._info, self._tablets = info, tablets
        self._live, self._submit, self._endpoint = live, submit, endpoint
        self._unauthenticated = ConnectionLimit(limits.SCREEN_UNAUTHENTICATED_MAX)
        self._viewers: deque[_Viewer] = deque()
        self._files = load_files(__package__, page_protocol.FILES) | load_files("mesh.web", SHARED_FILES)
        catalogue = replace(self._files["/texts.js"], body=page_protocol.encode_catalogue(texts))
        self._files[page_protocol.CATALOGUE_PATH] = catalogue
        self._translate = texts.translate

    async def run(self) -> None:
        """Serve until cancelled."""
        await self._endpoint.serve(self._connection)

    def disconnect_tablet(self, tablet: int) -> None:
        for viewer in self._viewers:
            if viewer.tablet == tablet:
                viewer.close(WRONG_KEY)

    async def _connection(self, stream: trio.abc.Stream) -> None:
        """Serve one connection. Its errors close only that connection."""
        with ConnectionGuard():
            try:
                await self._serve(stream)
            except* (h11.ProtocolError, wsproto.utilities.ProtocolError, page_protocol.PageProtocolError):
                pass  # Any local process can send garbage here, which is not worth reporting to staff.

    async def _serve(self, stream: trio.abc.Stream) -> None:
        respond = partial(self._respond, stream)
        async with stream:
            with self._unauthenticated.slot(limits.SCREEN_REQUEST_S_MAX) as slot:
                run_websocket = await serve_connection(
                    stream, respond, error_response, body_bytes_max=limits.SCREEN_COMMAND_BYTES_MAX, slot=slot
                )
            if run_websocket is not None:
                await run_websocket()

    async def _respond(self, stream: trio.abc.Stream, request: Request) -> Response | ProtocolSwitch:
        if (rejection := page_protocol.check_request(request, self._endpoint.hosts, self._endpoint.scheme)) is not None:
            return error_response(rejection.status, rejection.reason)
        if request.path in page_protocol.JSON_PATHS:
            return await self._respond_with_json(request)
        if request.path != page_protocol.LIVE_PATH:
            return self._files[request.path]
        socket = WSConnection(ConnectionType.SERVER)
        headers = [(name.encode("ascii"), value.encode("latin-1")) for name, value in request.headers.items()]
        try:
            socket.initiate_upgrade_connection(headers, request.path)
        except wsproto.utilities.RemoteProtocolError:
            return error_response(HTTPStatus.BAD_REQUEST, "invalid WebSocket handshake")
        return ProtocolSwitch(partial(self._serve_websocket, stream, socket, page_protocol.request_key(request)))

    async def _respond_with_json(self, request: Request) -> Response:
        if request.path != page_protocol.PRICES_PATH and not self._endpoint.accepts(page_protocol.request_key(request)):
            return error_response(HTTPStatus.FORBIDDEN, "only the reader's own page may connect")
        if request.path == page_protocol.TABLETS_PATH:
            return self._manage_tablets(request.body)
        info = self._info
        if request.path == page_protocol.PRICES_PATH:
            text = page_protocol.encode_prices(None) if info is None else page_protocol.encode_prices(*info.prices())
        elif info is None:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, "this reader is closed")
        elif request.path == page_protocol.ABOUT_PATH:
            text = page_protocol.encode_about(replace(info.about(), tablets=self._tablets is not None))
        else:
            text = page_protocol.encode_receipts(await info.receipts())
        return Response(HTTPStatus.OK, JSON, text.encode("utf-8"), headers=PAGE_HEADERS)

    def _manage_tablets(self, command: bytes) -> Response:
        """List the paired tablets, after an optional command: `in` creates a QR code, and `out 3` unpairs tablet 3."""
        if self._tablets is None:
            return error_response(
                HTTPStatus.FORBIDDEN, "tablets can only be paired on the bar's own screen, with --tablets"
            )
        qr = ""
        match command.split():
            case [b"in"]:
                try:
                    qr = self._tablets.invite()
                except LocalError as error:
                    return error_response(HTTPStatus.CONFLICT, str(error))
            case [b"out", number] if number.isdigit():
                self._tablets.unpair(int(number))
            case _:
                pass
        response = {
            "qr": qr,
            "tablets": [{"number": tablet.number, "since": tablet.since} for tablet in self._tablets.paired()],
        }
        return Response(HTTPStatus.OK, JSON, json.dumps(response).encode("utf-8"), headers=PAGE_HEADERS)

    async def _serve_websocket(
        self, stream: trio.abc.Stream, socket: WSConnection, key: str, trailing_data: bytes
    ) -> None:
        with trio.fail_after(limits.SCREEN_REQUEST_S_MAX):
            browser = await self._endpoint.admit(key)
            await stream.send_all(socket.send(AcceptConnection()))
            if browser is None:
                await stream.send_all(socket.send(CloseConnection(WRONG_KEY)))
                return
            if browser.new_key:
                await stream.send_all(socket.send(TextMessage(json.dumps({"key": browser.new_key}))))
        socket.receive_data(trailing_data)
        viewer = _Viewer(stream, socket, browser.number, self._translate)
        with self._registered(viewer):
            await viewer.run(self._live, self._submit)

    @contextmanager
    def _registered(self, viewer: _Viewer) -> Iterator[None]:
        if len(self._viewers) >= limits.SCREEN_VIEWERS_MAX:
            self._viewers[0].close(ANOTHER_VIEWER)
        self._viewers.append(viewer)
        try:
            yield
        finally:
            self._viewers.remove(viewer)


class _Viewer:
    """The WebSocket of one open page. `tablet` is 0 for this machine's browser."""

    def __init__(
        self, stream: trio.abc.Stream, socket: WSConnection, tablet: int, translate: Callable[[str], str]
    ) -> None:
        self._stream, self._socket, self.tablet = stream, socket, tablet
        self._translate = translate
        self._sending = trio.Lock()
        self._received = trio.Event()
        self._awaited = -1
        self._close_requested, self._close_code = trio.Event(), 0
        self._transit = page_protocol.TransitTimer()

    def close(self, code: int) -> None:
        self._close_code = code
        self._close_requested.set()

    async def run(self, live: LiveScreen, submit: Callable[[str], None]) -> None:
        """Serve until the page disconnects, stops acknowledging states or violates the protocol."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._show, live)
            nursery.start_soon(self._close_on_request, nursery.cancel_scope)
            await self._listen(live, submit)
            nursery.cancel_scope.cancel()

    async def _show(self, live: LiveScreen) -> None:
        """Send states stop-and-wait, skipping those that expire before the page acknowledges."""
        async with aclosing(live.follow(reports_paint=True)) as states:
            async for state in states:
                self._awaited, self._received = state.number, trio.Event()
                with trio.fail_after(limits.SCREEN_SEND_S_MAX):
                    await self._send(TextMessage(page_protocol.encode_state(state, self._translate)))
                    await self._received.wait()

    async def _close_on_request(self, scope: trio.CancelScope) -> None:
        await self._close_requested.wait()
        with trio.move_on_after(1):
            await self._send(CloseConnection(self._close_code))
        scope.cancel()

    async def _listen(self, live: LiveScreen, submit: Callable[[str], None]) -> None:
        message = ""
        while True:
            for event in self._socket.events():
                match event:
                    case TextMessage(data=text) if len(message) + len(text) <= limits.SCREEN_COMMAND_BYTES_MAX:
                        message += text
                        if event.message_finished:
                            await self._on_message(message, live, submit)
                            message = ""
                    case Message():
                        await self._send(CloseConnection(CloseReason.MESSAGE_TOO_BIG))
                        return
                    case Ping():
                        await self._send(event.response())
                    case CloseConnection():
                        await self._send(event.response())
                        return
                    case _:
                        pass
            received = bytes(await self._stream.receive_some(_RECEIVE_BYTES))
            if not received:
                return
            self._socket.receive_data(received)

    async def _on_message(self, text: str, live: LiveScreen, submit: Callable[[str], None]) -> None:
        match page_protocol.parse_page_message(text):
            case page_protocol.StateReceived(number=number):
                if number == self._awaited:
                    self._received.set()
            case page_protocol.StatePainted(number=number, ago_us=ago_us, sent_us=sent_us):
                live.on_painted(
                    number, ago_us + self._transit.delay_us(sent_us, round(trio.current_time() * 1_000_000))
                )
            case page_protocol.PageCommand(number=number, command=command):
                if number == live.number:
                    submit(command)
                else:
                    await self._send(TextMessage(page_protocol.encode_missed(number)))

    async def _send(self, event: Event) -> None:
        async with self._sending:
            await self._stream.send_all(self._socket.send(event))
