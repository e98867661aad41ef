"""HTTP/1.1 over a trio stream, both ends: h11 does the protocol, this file carries the bytes and keeps the bounds.

A body is refused by its announced length before any of it is read; without one, by what arrives. Deadlines are for
silence, not for an exchange: over a weak line a large body takes minutes, and none of them is silent.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass, field, replace
from email.utils import formatdate
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl, urlsplit

import h11
import trio

from mesh.core.codec import TooLarge
from mesh.errors import PeerError
from mesh.limits import HTTP_HEAD_BYTES_MAX, HTTP_IDLE_S_MAX, HTTP_REQUEST_S_MAX, HTTP_SILENCE_S_MAX

CBOR: Final = "application/cbor"
JSON: Final = "application/json"
_RECEIVE_BYTES: Final = 64 * 1024
_SEND_BYTES: Final = 16 * 1024
"""Sent at once: that the other end took so much is a sign of life."""
_QUERY_FIELDS_MAX: Final = 8
_LINGER_S: Final = 2.0
"""How long a refused body is read and thrown away, so that the client gets to read why it was refused."""


class BadHttp(PeerError):
    """The other end does not speak HTTP/1.1 as it should, or stopped in the middle."""


@dataclass(frozen=True, slots=True)
class Request:
    """One request with its whole body."""

    method: str
    path: str
    query: Mapping[str, str]
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)
    """By their names in lower case."""


@dataclass(frozen=True, slots=True)
class Response:
    """One response with its whole body."""

    status: int
    content_type: str
    body: bytes
    allow: str = ""
    """With status 405: the methods that there are."""
    busy_s: float = 0.0
    """From the last byte of the request to the first of this: what a slow line is not to blame for."""
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ProtocolSwitch:
    """From here on the connection speaks another protocol: `speak` is given what came behind the request."""

    run: Callable[[bytes], Awaitable[None]]


Handler = Callable[[Request], Awaitable[Response | ProtocolSwitch]]
Reserve = Callable[[int], AbstractAsyncContextManager[object]]


async def serve_connection(
    stream: trio.abc.Stream,
    handle: Handler,
    refuse: Callable[[int, str], Response],
    *,
    body_bytes_max: int,
    reserve: Reserve = nullcontext,
) -> Callable[[], Awaitable[None]] | None:
    """Answer requests on one connection until it ends, is idle for too long, or breaks a rule.

    `refuse` makes the response to what never became a request. To be called inside
    `mesh.shell.net.connection.ConnectionGuard`.
    Where the connection is to speak another protocol, this returns what speaks it.
    `reserve` is entered with the size of each request body before it is read, and exited when `handle` has returned.
    """
    connection = h11.Connection(h11.SERVER, max_incomplete_event_size=HTTP_HEAD_BYTES_MAX)
    while True:
        goes_on = await _serve_one(stream, connection, handle, refuse, body_bytes_max, reserve)
        if isinstance(goes_on, ProtocolSwitch):
            return partial(goes_on.run, connection.trailing_data[0])
        if not goes_on:
            return None
        connection.start_next_cycle()


async def _serve_one(
    stream: trio.abc.Stream,
    connection: h11.Connection,
    handle: Handler,
    refuse: Callable[[int, str], Response],
    body_bytes_max: int,
    reserve: Reserve,
) -> bool | ProtocolSwitch:
    """One request and its response; True if another may follow."""
    with_body = True
    try:
        with trio.fail_after(HTTP_IDLE_S_MAX):
            head = await _next_event(stream, connection)
        if not isinstance(head, h11.Request):
            return False
        with_body = head.method != b"HEAD"
        async with reserve(_body_bytes(head, body_bytes_max)):
            with trio.fail_after(HTTP_SILENCE_S_MAX) as patience:
                body = await _read_body(stream, connection, head, body_bytes_max, patience)
            began = trio.current_time()
            response = await handle(_make_request(head, body))
            del body  # Its reservation ends here, and a slow client may take long to accept the response.
        if isinstance(response, ProtocolSwitch):
            return response
        response = replace(response, busy_s=trio.current_time() - began)
    except TooLarge as error:
        refusal = refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, str(error))
        await _send_response(stream, connection, refusal, with_body=with_body)
        await _linger(stream)
        return False
    except (h11.RemoteProtocolError, BadHttp) as error:
        if connection.our_state in {h11.IDLE, h11.SEND_RESPONSE}:
            status = HTTPStatus.BAD_REQUEST if isinstance(error, BadHttp) else error.error_status_hint
            refusal = refuse(status, f"this cannot be read as a request: {error}")
            await _send_response(stream, connection, refusal, with_body=with_body)
        return False
    await _send_response(stream, connection, response, with_body=with_body)
    return connection.our_state is h11.DONE and connection.their_state is h11.DONE


def _body_bytes(head: h11.Request, body_bytes_max: int) -> int:
    """Return the announced size of the body; a chunked body may be as large as allowed."""
    headers = dict(head.headers)
    return body_bytes_max if b"transfer-encoding" in headers else int(headers.get(b"content-length", 0))


def _make_request(head: h11.Request, body: bytes) -> Request:
    """HEAD asks for what GET would answer; only the body is left out (RFC 9110, 9.3.2)."""
    try:
        url = urlsplit(head.target.decode("ascii"))
        query = dict(parse_qsl(url.query, keep_blank_values=True, max_num_fields=_QUERY_FIELDS_MAX))
    except ValueError as error:
        raise BadHttp(f"its target is no address here ({error})") from error
    method = head.method.decode("ascii")
    headers = {name.decode("ascii"): value.decode("latin-1") for name, value in head.headers}
    return Request("GET" if method == "HEAD" else method, url.path, query, body, headers)


async def exchange(
    stream: trio.abc.Stream, connection: h11.Connection, request: Request, *, host: str, body_bytes_max: int
) -> Response:
    """Client side: send one request and read its response whole, or raise a `PeerError` or a trio stream error.

    `trio.TooSlowError` comes after a silence, however long the exchange took before it.
    """
    headers = [("host", host), ("content-length", str(len(request.body))), *request.headers.items()]
    if request.body and "content-type" not in request.headers:
        headers.append(("content-type", CBOR))
    data = connection.send(h11.Request(method=request.method, target=request.path, headers=headers)) or b""
    data += connection.send(h11.Data(data=request.body)) or b""
    data += connection.send(h11.EndOfMessage()) or b""
    outcome: Response | BadHttp | TooLarge | trio.BrokenResourceError | None = None
    sent = trio.Event()
    with trio.fail_after(HTTP_SILENCE_S_MAX) as patience:
        async with trio.open_nursery() as nursery:
            # A server that refuses a body answers before it has read it all: send and read at the same time.
            nursery.start_soon(_send_request, stream, data, sent, patience)
            try:
                outcome = await _read_response(stream, connection, body_bytes_max, patience)
            except (BadHttp, TooLarge, trio.BrokenResourceError) as error:
                outcome = error
            nursery.cancel_scope.cancel()
    if not sent.is_set():
        connection.send_failed()
    if not isinstance(outcome, Response):
        assert outcome is not None, "cancellation does not come this far"
        raise outcome
    return outcome


async def _send_request(stream: trio.abc.Stream, data: bytes, sent: trio.Event, patience: trio.CancelScope) -> None:
    try:
        await _send(stream, data, patience)
    except (trio.BrokenResourceError, trio.ClosedResourceError):
        return  # What the other end had to say about it is for the reader to find.
    # The end of it may still be in this machine's buffers, and then the service has to book it.
    _extend_deadline(patience, HTTP_REQUEST_S_MAX)
    sent.set()


async def _send(stream: trio.abc.Stream, data: bytes, patience: trio.CancelScope) -> None:
    view = memoryview(data)
    for at in range(0, len(data), _SEND_BYTES):
        await stream.send_all(view[at : at + _SEND_BYTES])
        _extend_deadline(patience, HTTP_SILENCE_S_MAX)


def _extend_deadline(patience: trio.CancelScope, seconds: float) -> None:
    """There was a sign of life: wait for so long from now on, or for as long as was to be waited anyway."""
    patience.deadline = max(patience.deadline, trio.current_time() + seconds)


async def _read_response(
    stream: trio.abc.Stream, connection: h11.Connection, body_bytes_max: int, patience: trio.CancelScope
) -> Response:
    try:
        head = await _next_event(stream, connection)
        while isinstance(head, h11.InformationalResponse):
            head = await _next_event(stream, connection)
        if not isinstance(head, h11.Response):
            raise BadHttp("it broke off before it answered")
        body = await _read_body(stream, connection, head, body_bytes_max, patience)
    except h11.RemoteProtocolError as error:
        _, is_closed = connection.trailing_data
        raise BadHttp("it broke off" if is_closed else f"its answer is not HTTP: {error}") from error
    headers = {name.decode("ascii"): value.decode("latin-1") for name, value in head.headers}
    busy_s = _parse_server_timing(headers.get("server-timing", ""))
    return Response(head.status_code, headers.get("content-type", ""), body, busy_s=busy_s, headers=headers)


def _parse_server_timing(server_timing: str) -> float:
    """Seconds from a header as :func:`_send_response` writes it (W3C Server Timing); 0 where it says nothing."""
    _, _, milliseconds = server_timing.partition("total;dur=")
    return int(milliseconds) / 1000 if milliseconds.isascii() and milliseconds.isdecimal() else 0.0


async def _next_event(
    stream: trio.abc.Stream, connection: h11.Connection, at_once: int = HTTP_HEAD_BYTES_MAX
) -> object:
    """The next event of h11, or its PAUSED sentinel. h11 measures a head only while it is not complete."""
    while True:
        event = connection.next_event()
        if event is not h11.NEED_DATA:
            return event
        if connection.they_are_waiting_for_100_continue:
            going_on = h11.InformationalResponse(status_code=HTTPStatus.CONTINUE, headers=[])
            await stream.send_all(connection.send(going_on) or b"")
        connection.receive_data(bytes(await stream.receive_some(at_once)))


async def _read_body(
    stream: trio.abc.Stream,
    connection: h11.Connection,
    head: h11.Request | h11.Response,
    body_bytes_max: int,
    patience: trio.CancelScope,
) -> bytes:
    """The whole body; whatever comes of it gives the other end more time."""
    for name, value in head.headers:
        if name == b"content-length" and int(value) > body_bytes_max:
            raise TooLarge(f"a body of {int(value)} bytes where at most {body_bytes_max} are allowed")
    body = bytearray()
    while True:
        match await _next_event(stream, connection, _RECEIVE_BYTES):
            case h11.Data(data=data):
                _extend_deadline(patience, HTTP_SILENCE_S_MAX)
                body += data
                if len(body) > body_bytes_max:
                    raise TooLarge(f"a body of more than the {body_bytes_max} bytes that are allowed")
            case h11.EndOfMessage():
                return bytes(body)
            case _:
                raise BadHttp("the body was broken off")


async def _send_response(
    stream: trio.abc.Stream, connection: h11.Connection, response: Response, *, with_body: bool
) -> None:
    headers = [
        ("date", formatdate(usegmt=True)),
        ("content-type", response.content_type),
        ("content-length", str(len(response.body))),
        ("server-timing", f"total;dur={response.busy_s * 1000:.0f}"),
        *response.headers.items(),
    ]
    if response.allow:
        headers.append(("allow", response.allow))
    reason = HTTPStatus(response.status).phrase.encode("ascii")
    data = connection.send(h11.Response(status_code=response.status, headers=headers, reason=reason)) or b""
    if with_body:
        data += connection.send(h11.Data(data=response.body)) or b""
    data += connection.send(h11.EndOfMessage()) or b""
    with trio.fail_after(HTTP_SILENCE_S_MAX) as patience:
        await _send(stream, data, patience)


async def _linger(stream: trio.abc.Stream) -> None:
    with trio.move_on_after(_LINGER_S):
        while await stream.receive_some(_RECEIVE_BYTES):
            pass
