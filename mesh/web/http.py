"""An HTTP/1.1 server over a trio stream. h11 implements the protocol; this module adds I/O and limits.

An oversized body is rejected by its Content-Length before it is read, or else as soon as too much has arrived. Timeouts
measure inactivity and not total duration, because a large body can take minutes over a slow link.
"""

import json
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, nullcontext
from dataclasses import dataclass, field
from email.utils import formatdate
from functools import partial
from http import HTTPStatus
from os import SEEK_END
from pathlib import Path
from typing import IO, Final
from urllib.parse import parse_qsl, urlsplit

import h11
import trio

from mesh.core.codec import TooLarge
from mesh.errors import PeerError
from mesh.limits import HTTP_HEAD_BYTES_MAX, HTTP_IDLE_S_MAX, HTTP_SILENCE_S_MAX
from mesh.values import replace
from mesh.web.connection_limit import ConnectionLimit, Overloaded, Slot
from mesh.web.keepalive import KEEPALIVE_PREFERENCE, run_with_background, send_keepalives, wants_keepalives

CBOR: Final = "application/cbor"
JSON: Final = "application/json"
_RECEIVE_BYTES: Final = 64 * 1024
SEND_BYTES: Final = 16 * 1024
"""Size of one write. Each completed write extends the inactivity timeout."""
_FILE_CHUNK_BYTES: Final = 1024 * 1024
_QUERY_FIELDS_MAX: Final = 8
_LINGER_S: Final = 2.0
"""Time spent discarding a rejected body, so that the client can read the error before the connection is reset."""


class BadHttp(PeerError):
    """The peer violated HTTP/1.1 or disconnected in the middle of a message."""


class Spool(ABC):
    """The receiver of a body that is too large for memory. It has a limit of its own."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max

    @abstractmethod
    def write(self, data: bytes) -> None:
        """Take the next part of the body. This runs in a thread, and its errors pass through the reservation."""


@dataclass(frozen=True, slots=True)
class Request:
    method: str
    path: str
    query: Mapping[str, str]
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)
    """Header names are in lower case."""
    spool: Spool | None = None
    """If there is one, it has the body, and `body` is empty."""


@dataclass(frozen=True, slots=True)
class Response:
    status: int
    content_type: str
    body: bytes
    allow: str = ""
    """The Allow header, for status 405."""
    busy_s: float = 0.0
    """The server's processing time, excluding transfer. It travels in the Server-Timing header."""
    headers: Mapping[str, str] = field(default_factory=dict)
    file: Path | IO[bytes] | None = None
    """A file to stream in place of `body`. An open one is sent from its start, and then closed."""
    on_last_chunk: Callable[[], None] | None = None
    """Called in a thread when only the end of `file` is left to send, so before the client can act on having it."""


@dataclass(frozen=True, slots=True)
class ProtocolSwitch:
    """A handler's request to take over the connection. `run` receives any bytes that followed the HTTP request."""

    run: Callable[[bytes], Awaitable[None]]


Handler = Callable[[Request], Awaitable[Response | ProtocolSwitch]]
Reserve = Callable[[Request, int], AbstractAsyncContextManager[object]]


class BodyRefused(PeerError):
    """A request is answered from its headers alone, and its connection is closed."""

    def __init__(self, response: Response) -> None:
        super().__init__(f"the body was refused with status {response.status}")
        self.response = response


def reserve_nothing(request: Request, body_bytes: int) -> AbstractAsyncContextManager[object]:
    return nullcontext()


@dataclass(frozen=True, slots=True)
class _Client:
    stream: trio.abc.Stream
    connection: h11.Connection
    slot: Slot


async def serve_connection(
    stream: trio.abc.Stream,
    handle: Handler,
    refuse: Callable[[int, str], Response],
    *,
    body_bytes_max: int,
    reserve: Reserve = reserve_nothing,
    slot: Slot | None = None,
) -> Callable[[], Awaitable[None]] | None:
    """Serve requests until the client disconnects, times out or violates the protocol. Call inside `ConnectionGuard`.

    Args:
        stream: The connection. The caller closes it.
        handle: Returns the response to a complete request.
        refuse: Builds the response to a malformed, oversized or excess request from a status and a reason.
        body_bytes_max: The largest request body accepted.
        reserve: Entered with each request and the size of its body before that is read, and exited when `handle` has
            returned. It may yield a :class:`Spool` for the body, or raise :class:`BodyRefused`.
        slot: The connection's place in a limit, if there is one.

    Returns:
        A function that runs the new protocol if `handle` returned a :class:`ProtocolSwitch`, otherwise None.
    """
    connection = h11.Connection(h11.SERVER, max_incomplete_event_size=HTTP_HEAD_BYTES_MAX)
    client = _Client(stream, connection, slot or Slot(ConnectionLimit(1), trio.CancelScope()))
    while True:
        keep_alive = await _serve_one(client, handle, refuse, body_bytes_max, reserve)
        if isinstance(keep_alive, ProtocolSwitch):
            return partial(keep_alive.run, connection.trailing_data[0])
        if not keep_alive:
            return None
        connection.start_next_cycle()
        client.slot.mark_idle()


async def _serve_one(
    client: _Client, handle: Handler, refuse: Callable[[int, str], Response], body_bytes_max: int, reserve: Reserve
) -> bool | ProtocolSwitch:
    """Serve one request. Return True if the connection can be reused."""
    connection, with_body = client.connection, True
    try:
        with trio.fail_after(HTTP_IDLE_S_MAX):
            head = await _next_event(client)
        if not isinstance(head, h11.Request):
            return False
        with_body = head.method != b"HEAD"
        respond = partial(_respond, client, head, handle, body_bytes_max, reserve)
        response = await (_with_keepalives(client, respond) if wants_keepalives(head) else respond())
        if isinstance(response, ProtocolSwitch):
            return response
    except (BodyRefused, TooLarge, Overloaded) as error:
        if isinstance(error, BodyRefused):
            refusal = error.response
        elif isinstance(error, TooLarge):
            refusal = refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, str(error))
        else:
            refusal = refuse(HTTPStatus.SERVICE_UNAVAILABLE, str(error))
            refusal = replace(refusal, headers={**refusal.headers, "retry-after": "1"})
        refusal = replace(refusal, headers={**refusal.headers, "connection": "close"})
        await _send_response(client, refusal, with_body=with_body)
        client.slot.mark_idle()
        await _linger(client.stream)
        return False
    except (h11.RemoteProtocolError, BadHttp) as error:
        if connection.our_state in {h11.IDLE, h11.SEND_RESPONSE}:
            status = HTTPStatus.BAD_REQUEST if isinstance(error, BadHttp) else error.error_status_hint
            await _send_response(client, refuse(status, f"malformed request: {error}"), with_body=with_body)
        return False
    await _send_response(client, response, with_body=with_body)
    return connection.our_state is h11.DONE and connection.their_state is h11.DONE


async def _with_keepalives(
    client: _Client, respond: Callable[[], Awaitable[Response | ProtocolSwitch]]
) -> Response | ProtocolSwitch:
    response = await run_with_background(respond, partial(send_keepalives, client.stream))
    if isinstance(response, ProtocolSwitch):
        return response
    return replace(response, headers={**response.headers, "preference-applied": KEEPALIVE_PREFERENCE})


async def _respond(
    client: _Client, head: h11.Request, handle: Handler, body_bytes_max: int, reserve: Reserve
) -> Response | ProtocolSwitch:
    """Read the body and call the handler. The body is freed on return, because sending the response may take long."""
    request, body_bytes = _make_request(head), _body_bytes(head, body_bytes_max)
    client.slot.admit(is_complete=len(client.connection.trailing_data[0]) >= body_bytes)
    async with AsyncExitStack() as stack:
        with client.slot.protect():
            reserved = await stack.enter_async_context(reserve(request, body_bytes))
        spool = reserved if isinstance(reserved, Spool) else None
        with trio.fail_after(HTTP_SILENCE_S_MAX) as idle_scope:
            body = await _read_body(client, head, body_bytes_max, spool, idle_scope)
        started = trio.current_time()
        with client.slot.protect():
            response = await handle(replace(request, body=body, spool=spool))
    return response if isinstance(response, ProtocolSwitch) else replace(response, busy_s=trio.current_time() - started)


def _body_bytes(head: h11.Request, body_bytes_max: int) -> int:
    """Return the announced size of the body; a chunked body may be as large as allowed."""
    headers = dict(head.headers)
    return body_bytes_max if b"transfer-encoding" in headers else int(headers.get(b"content-length", 0))


def _make_request(head: h11.Request) -> Request:
    """Leave the body empty. Handlers see HEAD as GET, and the response body is dropped later (RFC 9110, 9.3.2)."""
    try:
        url = urlsplit(head.target.decode("ascii"))
        query = dict(parse_qsl(url.query, keep_blank_values=True, max_num_fields=_QUERY_FIELDS_MAX))
    except ValueError as error:
        raise BadHttp(f"invalid request target ({error})") from error
    method = head.method.decode("ascii")
    headers = {name.decode("ascii"): value.decode("latin-1") for name, value in head.headers}
    return Request("GET" if method == "HEAD" else method, url.path, query, b"", headers)


def extend_deadline(idle_scope: trio.CancelScope, seconds: float) -> None:
    """Move the deadline to at least `seconds` from now."""
    idle_scope.deadline = max(idle_scope.deadline, trio.current_time() + seconds)


def parse_server_timing(server_timing: str) -> float:
    """Return the total duration in a W3C Server-Timing header in seconds, or 0 if it has none."""
    _, _, milliseconds = server_timing.partition("total;dur=")
    return int(milliseconds) / 1000 if milliseconds.isascii() and milliseconds.isdecimal() else 0.0


async def _next_event(client: _Client, receive_bytes: int = HTTP_HEAD_BYTES_MAX) -> object:
    """Return h11's next event or PAUSED. Reads are small by default, because h11 bounds only incomplete headers."""
    connection = client.connection
    while True:
        event = connection.next_event()
        if event is not h11.NEED_DATA:
            return event
        if connection.trailing_data[0]:
            client.slot.admit(is_complete=False)
        if connection.they_are_waiting_for_100_continue:
            interim = h11.InformationalResponse(status_code=HTTPStatus.CONTINUE, headers=[])
            await client.stream.send_all(connection.send(interim) or b"")
        data = bytes(await client.stream.receive_some(receive_bytes))
        client.slot.record_transfer(len(data))
        connection.receive_data(data)


async def _read_body(
    client: _Client, head: h11.Request, body_bytes_max: int, spool: Spool | None, idle_scope: trio.CancelScope
) -> bytes:
    """Read the whole body, extending the timeout whenever data arrives. Return it, unless it went to `spool`."""
    if spool is not None:
        body_bytes_max = spool.bytes_max
    for name, value in head.headers:
        if name == b"content-length" and int(value) > body_bytes_max:
            raise TooLarge(f"a body of {int(value)} bytes exceeds the limit of {body_bytes_max}")
    body, received_bytes = bytearray(), 0
    while True:
        match await _next_event(client, _RECEIVE_BYTES):
            case h11.Data(data=data):
                extend_deadline(idle_scope, HTTP_SILENCE_S_MAX)
                body += data
                received_bytes += len(data)
                if received_bytes > body_bytes_max:
                    raise TooLarge(f"the body exceeds the limit of {body_bytes_max} bytes")
                if spool is not None and len(body) >= _FILE_CHUNK_BYTES:
                    await _move_to_spool(body, spool)
            case h11.EndOfMessage():
                if spool is not None:
                    await _move_to_spool(body, spool)
                return bytes(body)
            case _:
                raise BadHttp("the body is truncated")


async def _move_to_spool(body: bytearray, spool: Spool) -> None:
    await trio.to_thread.run_sync(spool.write, bytes(body))
    body.clear()


async def _send_response(client: _Client, response: Response, *, with_body: bool) -> None:
    with response.file.open("rb") if isinstance(response.file, Path) else response.file or nullcontext() as file:
        await _send_message(client, response, file, with_body=with_body)


async def _send_message(client: _Client, response: Response, file: IO[bytes] | None, *, with_body: bool) -> None:
    connection = client.connection
    size = len(response.body) if file is None else file.seek(0, SEEK_END)
    headers = [
        ("date", formatdate(usegmt=True)),
        ("content-type", response.content_type),
        ("content-length", str(size)),
        ("server-timing", f"total;dur={response.busy_s * 1000:.0f}"),
        *response.headers.items(),
    ]
    if response.allow:
        headers.append(("allow", response.allow))
    reason = HTTPStatus(response.status).phrase.encode("ascii")
    data = connection.send(h11.Response(status_code=response.status, headers=headers, reason=reason)) or b""
    if with_body and file is not None:
        file.seek(0)
        while chunk := await trio.to_thread.run_sync(file.read, _FILE_CHUNK_BYTES):
            if response.on_last_chunk is not None and file.tell() == size:
                await trio.to_thread.run_sync(response.on_last_chunk)
            await _send(client, data + (connection.send(h11.Data(data=chunk)) or b""))
            data = b""
    elif with_body:
        data += connection.send(h11.Data(data=response.body)) or b""
    await _send(client, data + (connection.send(h11.EndOfMessage()) or b""))


async def _send(client: _Client, data: bytes) -> None:
    with trio.fail_after(HTTP_SILENCE_S_MAX) as idle_scope:
        for offset in range(0, len(data), SEND_BYTES):
            await client.stream.send_all(part := data[offset : offset + SEND_BYTES])
            client.slot.record_transfer(len(part))
            extend_deadline(idle_scope, HTTP_SILENCE_S_MAX)


async def _linger(stream: trio.abc.Stream) -> None:
    with trio.move_on_after(_LINGER_S):
        while await stream.receive_some(_RECEIVE_BYTES):
            pass


def parse_json(body: bytes) -> object:
    """Return the value in an untrusted body, or None if it is not JSON."""
    try:
        return json.loads(body)
    except ValueError, RecursionError:
        return None
