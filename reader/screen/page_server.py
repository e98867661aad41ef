"""The page for browsers: files and a WebSocket, each connection with its bounds.

The bar's own screen is served on 127.0.0.1. Where the operator asked for it, tablets on the bar's network are served
the same, each with a key of its own (reader/screen/tablets.py).

`mesh.web` answers requests, wsproto speaks what comes after them, and this module moves its bytes. What may be asked,
and by whom, is decided in `page_protocol`.
"""

from __future__ import annotations

import errno
import json
import secrets
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from hmac import compare_digest
from http import HTTPStatus
from pathlib import Path
from typing import Final, Protocol

import h11
import trio
import wsproto.utilities
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, CloseConnection, Event, Message, Ping, TextMessage
from wsproto.frame_protocol import CloseReason

from mesh.errors import LocalError
from mesh.limits import (
    SCREEN_COMMAND_BYTES_MAX,
    SCREEN_REQUEST_S_MAX,
    SCREEN_SEND_S_MAX,
    SCREEN_UNAUTHENTICATED_MAX,
    SCREEN_VIEWERS_MAX,
)
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.listeners import open_listeners
from mesh.shell.system.files import read_private_file, write_new_file
from mesh.shell.system.output import log_to_stderr
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, ProtocolSwitch, Request, Response, serve_connection
from mesh.web.pages import PAGE_HEADERS, STYLESHEET, error_response, load_files
from reader.display.translation import ENGLISH, Translator
from reader.screen import page_protocol
from reader.screen.live import LiveScreen
from reader.screen.page_info import PageInfo
from reader.screen.tablets import AdmittedBrowser, TabletEndpoint

LOOPBACK: Final = "127.0.0.1"
KEY_FILE: Final = "screen.key"
LAUNCH_FILE: Final = "screen.html"
KEY_BYTES: Final = 16
WRONG_KEY: Final = 4403
"""Close codes of our own (RFC 6455, 7.4.2); the page says what each means."""
ANOTHER_VIEWER: Final = 4409
_RECEIVE_BYTES: Final = 4096
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={address}">
<p>This file opens the screen of a reader, and lets whoever has it sell there.</p></html>
"""


class PageEndpoint(Protocol):
    """Where a page is served, and who may come in."""

    @property
    def hosts(self) -> Collection[str]:
        """The names under which it is served, with the port."""
        ...

    @property
    def scheme(self) -> str: ...

    def accepts(self, key: str) -> bool:
        """Whether whoever says this key may ask about the bar."""
        ...

    async def admit(self, key: str) -> AdmittedBrowser | None:
        """Who looks, and sells, with this key; None for nobody."""
        ...

    async def serve(self, connection: Callable[[trio.abc.Stream], Awaitable[None]]) -> None:
        """Give every connection to `connection`, until cancelled."""
        ...


@dataclass(frozen=True, slots=True)
class LoopbackEndpoint:
    """Implements `PageEndpoint` for this machine's own browser, once its port is open."""

    listeners: list[trio.abc.Listener[trio.SocketStream]]
    port: int
    key: str
    scheme: str = "http"

    @property
    def hosts(self) -> frozenset[str]:
        return frozenset({f"{LOOPBACK}:{self.port}", f"localhost:{self.port}"})

    def accepts(self, key: str) -> bool:
        return compare_digest(key.encode("utf-8"), self.key.encode("ascii"))

    async def admit(self, key: str) -> AdmittedBrowser | None:
        return AdmittedBrowser() if self.accepts(key) else None

    async def serve(self, connection: Callable[[trio.abc.Stream], Awaitable[None]]) -> None:
        await trio.serve_listeners(connection, self.listeners)

    @property
    def address(self) -> str:
        """With the key: for the browser of whoever works here."""
        return f"http://{LOOPBACK}:{self.port}/#{self.key}"


async def open_loopback_endpoint(directory: Path, port: int) -> LoopbackEndpoint:
    """Listen for this machine's browser, and leave a file in the device's directory that opens the page.

    The key outlives restarts, so that a page that is open finds back. Raises `LocalError` if the port is taken.
    """
    key = _load_or_create_key(directory / KEY_FILE)
    try:
        listeners, listening = await open_listeners(LOOPBACK, port, lambda text: log_to_stderr(f"screen: {text}"))
    except OSError as error:
        taken = "is taken by another program" if error.errno == errno.EADDRINUSE else f"is not to be had ({error})"
        raise LocalError(
            f"port {port} for the screen {taken}; nothing was started. Choose another with --screen PORT"
        ) from error
    place = LoopbackEndpoint(listeners, listening, key)
    launch, text = directory / LAUNCH_FILE, _LAUNCH.format(address=place.address).encode("ascii")
    # What is there already is left alone: a reader whose disk takes no write must be able to say so.
    if not launch.exists() or launch.read_bytes() != text:
        launch.unlink(missing_ok=True)
        write_new_file(launch, text, private=True)
    return place


def _load_or_create_key(path: Path) -> str:
    if not path.exists():
        write_new_file(path, secrets.token_urlsafe(KEY_BYTES).encode("ascii"), private=True)
    return read_private_file(path, bytes_max=64, meaning="the key of the screen").decode("ascii", "replace").strip()


class PageServer:
    """Shows `live` to browsers that know the key. `order` takes what staff touches there; it must not wait."""

    def __init__(
        self,
        live: LiveScreen,
        order: Callable[[str], None],
        place: PageEndpoint,
        besides: PageInfo | None = None,
        tablets: TabletEndpoint | None = None,
        texts: Translator = ENGLISH,
    ) -> None:
        """`besides` is asked for what is sold by a list, and about the bar; None where the reader is closed.

        `tablets` may be let in and thrown out here.
        """
        self._info, self._tablets = besides, tablets
        self._live, self._order, self._endpoint = live, order, place
        self._unauthenticated = ConnectionLimit(SCREEN_UNAUTHENTICATED_MAX)
        self._viewers: deque[_Viewer] = deque()
        self._files = load_files(__package__, page_protocol.FILES) | load_files("mesh.web", STYLESHEET)
        own = self._files["/texts.js"]
        self._files["/texts.js"] = replace(own, body=texts.script(own.body.decode("utf-8")).encode("utf-8"))
        self._say = texts.translate

    async def run(self) -> None:
        """Serve until cancelled."""
        await self._endpoint.serve(self._connection)

    def disconnect_tablet(self, tablet: int) -> None:
        """End what this tablet has open."""
        for viewer in self._viewers:
            if viewer.tablet == tablet:
                viewer.close(WRONG_KEY)

    async def _connection(self, stream: trio.abc.Stream) -> None:
        """One browser's connection; whatever is wrong with it ends it and nothing else."""
        with ConnectionGuard():
            try:
                await self._serve(stream)
            except* (h11.ProtocolError, wsproto.utilities.ProtocolError, page_protocol.PageProtocolError):
                pass  # Any program of this machine may say anything here; staff need not hear of it.

    async def _serve(self, stream: trio.abc.Stream) -> None:
        async def answer(request: Request) -> Response | ProtocolSwitch:
            return await self._respond(stream, request)

        async with stream:
            with self._unauthenticated.slot(SCREEN_REQUEST_S_MAX):
                looking = await serve_connection(
                    stream, answer, error_response, body_bytes_max=SCREEN_COMMAND_BYTES_MAX
                )
            if looking is not None:
                await looking()

    async def _respond(self, stream: trio.abc.Stream, request: Request) -> Response | ProtocolSwitch:
        if (no := page_protocol.check_request(request, self._endpoint.hosts, self._endpoint.scheme)) is not None:
            return error_response(no.status, no.reason)
        if request.path in {
            page_protocol.PRICES_PATH,
            page_protocol.ABOUT_PATH,
            page_protocol.RECEIPTS_PATH,
            page_protocol.TABLETS_PATH,
        }:
            return await self._respond_with_json(request)
        if request.path != page_protocol.LIVE_PATH:
            return self._files[request.path]
        socket = WSConnection(ConnectionType.SERVER)
        headers = [(name.encode("ascii"), value.encode("latin-1")) for name, value in request.headers.items()]
        try:
            socket.initiate_upgrade_connection(headers, request.path)
        except wsproto.utilities.RemoteProtocolError:
            return error_response(HTTPStatus.BAD_REQUEST, "this is no WebSocket handshake")
        return ProtocolSwitch(partial(self._serve_websocket, stream, socket, page_protocol.request_key(request)))

    async def _respond_with_json(self, request: Request) -> Response:
        """What the page knows besides the taps."""
        if request.path != page_protocol.PRICES_PATH and not self._endpoint.accepts(page_protocol.request_key(request)):
            return error_response(HTTPStatus.FORBIDDEN, "this is for the reader's own page")
        if request.path == page_protocol.TABLETS_PATH:
            return self._manage_tablets(request.body)
        besides = self._info
        if request.path == page_protocol.PRICES_PATH:
            text = (
                page_protocol.encode_prices(None) if besides is None else page_protocol.encode_prices(*besides.prices())
            )
        elif besides is None:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, "this reader is closed")
        elif request.path == page_protocol.ABOUT_PATH:
            text = page_protocol.encode_about(replace(besides.about(), tablets=self._tablets is not None))
        else:
            text = page_protocol.encode_receipts(await besides.receipts())
        return Response(HTTPStatus.OK, JSON, text.encode("utf-8"), headers=PAGE_HEADERS)

    def _manage_tablets(self, wish: bytes) -> Response:
        """Those that were let in, once the wish was carried out: `in` for a QR code, `out 3`, or nothing."""
        if self._tablets is None:
            return error_response(HTTPStatus.FORBIDDEN, "tablets are let in on the bar's own screen, with --tablets")
        qr = ""
        match wish.split():
            case [b"in"]:
                try:
                    qr = self._tablets.invite()
                except LocalError as error:
                    return error_response(HTTPStatus.CONFLICT, str(error))
            case [b"out", number] if number.isdigit():
                self._tablets.unpair(int(number))
            case _:
                pass
        said = {"qr": qr, "tablets": [{"number": one.number, "since": one.since} for one in self._tablets.paired()]}
        return Response(HTTPStatus.OK, JSON, json.dumps(said).encode("utf-8"), headers=PAGE_HEADERS)

    async def _serve_websocket(self, stream: trio.abc.Stream, socket: WSConnection, key: str, behind: bytes) -> None:
        with trio.fail_after(SCREEN_REQUEST_S_MAX):
            guest = await self._endpoint.admit(key)
            await stream.send_all(socket.send(AcceptConnection()))
            if guest is None:
                await stream.send_all(socket.send(CloseConnection(WRONG_KEY)))
                return
            if guest.new_key:
                await stream.send_all(socket.send(TextMessage(json.dumps({"key": guest.new_key}))))
        socket.receive_data(behind)
        viewer = _Viewer(stream, socket, guest.number, self._say)
        with self._registered(viewer):
            await viewer.run(self._live, self._order)

    @contextmanager
    def _registered(self, viewer: _Viewer) -> Iterator[None]:
        if len(self._viewers) >= SCREEN_VIEWERS_MAX:
            self._viewers[0].close(ANOTHER_VIEWER)
        self._viewers.append(viewer)
        try:
            yield
        finally:
            self._viewers.remove(viewer)


class _Viewer:
    """One page that is open somewhere; `tablet` is 0 for one on this machine."""

    def __init__(self, stream: trio.abc.Stream, socket: WSConnection, tablet: int, say: Callable[[str], str]) -> None:
        self._stream, self._socket, self.tablet = stream, socket, tablet
        self._say = say
        self._sending = trio.Lock()
        self._taken = trio.Event()
        self._awaited = -1
        self._leaves, self._why = trio.Event(), 0
        self._way = page_protocol.TransitTimer()

    def close(self, why: int) -> None:
        """It may not look any more; `why` is the close code."""
        self._why = why
        self._leaves.set()

    async def run(self, live: LiveScreen, order: Callable[[str], None]) -> None:
        """Until the page goes, takes nothing any more, or says what no page of ours would say."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._show, live)
            nursery.start_soon(self._close_on_request, nursery.cancel_scope)
            await self._listen(live, order)
            nursery.cancel_scope.cancel()

    async def _show(self, live: LiveScreen) -> None:
        """One state at a time: while the page has not taken it, what is over meanwhile is left out."""
        async with aclosing(live.follow(tells_when_painted=True)) as states:
            async for shown in states:
                self._awaited, self._taken = shown.number, trio.Event()
                with trio.fail_after(SCREEN_SEND_S_MAX):
                    await self._send(TextMessage(page_protocol.encode_state(shown, self._say)))
                    await self._taken.wait()

    async def _close_on_request(self, scope: trio.CancelScope) -> None:
        await self._leaves.wait()
        with trio.move_on_after(1):
            await self._send(CloseConnection(self._why))
        scope.cancel()

    async def _listen(self, live: LiveScreen, order: Callable[[str], None]) -> None:
        said = ""
        while True:
            for event in self._socket.events():
                match event:
                    case TextMessage(data=text) if len(said) + len(text) <= SCREEN_COMMAND_BYTES_MAX:
                        said += text
                        if event.message_finished:
                            await self._on_message(said, live, order)
                            said = ""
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

    async def _on_message(self, text: str, live: LiveScreen, order: Callable[[str], None]) -> None:
        match page_protocol.parse_page_message(text):
            case page_protocol.StateReceived(number=number):
                if number == self._awaited:
                    self._taken.set()
            case page_protocol.StatePainted(number=number, ago_us=ago_us, sent_us=said_us):
                live.on_painted(number, ago_us + self._way.delay_us(said_us, round(trio.current_time() * 1_000_000)))
            case page_protocol.PageCommand(number=number, command=command):
                if number == live.number:
                    order(command)
                else:
                    await self._send(TextMessage(page_protocol.encode_missed(number)))

    async def _send(self, event: Event) -> None:
        async with self._sending:
            await self._stream.send_all(self._socket.send(event))
