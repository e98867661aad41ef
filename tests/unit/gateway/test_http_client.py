"""The HTTP client over lines that are slow, silent or broken, and against servers that misbehave."""

import gzip
import socket
import ssl
import subprocess
import sys
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import RequestFailed
from mesh.limits import HANDSHAKE_S_MAX, HTTP_REQUEST_S_MAX, HTTP_SILENCE_S_MAX
from mesh.shell.net.network import Endpoint
from mesh.web.http import Request
from tests.support.backends.example_receiver import reserved_port
from tests.support.backends.webhook import write_certificate

GET = Request("GET", "/", {}, b"")
UPLOAD = Request("POST", "/", {}, bytes(8_000_000))
OK = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"


@asynccontextmanager
async def client_of(serve, certificate=None, **options):
    """Yield a client of a server that runs `serve` for each connection."""
    tls = None
    if certificate:
        write_certificate(certificate)
        tls, server_tls = ssl.create_default_context(cafile=certificate), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server_tls.load_cert_chain(certificate)

    async def accept(stream):
        with suppress(trio.BrokenResourceError):
            await serve(trio.SSLStream(stream, server_tls, server_side=True, https_compatible=True) if tls else stream)

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        listener.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 * 1024)
        nursery.start_soon(trio.serve_listeners, accept, [listener])
        client = HttpClient(Endpoint(*listener.socket.getsockname()), tls, body_bytes_max=1000, **options)
        yield client
        await client.close()
        nursery.cancel_scope.cancel()


def replying(*parts, pause_s=0, requests=None):
    async def serve(stream):
        while request := await stream.receive_some():
            if requests is not None:
                requests.append(bytes(request))
            for part in parts:
                await trio.sleep(pause_s)
                await stream.send_all(part)

    return serve


async def failure(client, request=GET, **options):
    with pytest.raises(RequestFailed) as raised:
        await client.send(request, **options)
    return raised.value


@pytest.fixture
def clock(mock_clock):
    """A clock that jumps to the next deadline once real sockets have been quiet."""
    mock_clock.autojump_threshold = 0.05
    return mock_clock


@pytest.mark.full
async def test_slow_upload_continues_while_data_flows(clock):
    async def serve(stream):
        received = 0
        while received < 20_000_000:
            before, received = received, received + len(await stream.receive_some())
            await trio.sleep(5 * (received // 1_000_000 - before // 1_000_000))
        await stream.send_all(OK)
        await trio.sleep_forever()

    async with client_of(serve) as client:
        assert (await client.send(Request("POST", "/", {}, bytes(20_000_000)))).status == 200
    assert trio.current_time() > HTTP_REQUEST_S_MAX


async def test_slow_response_continues_while_data_flows(clock):
    parts = [b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n", *[b"x"] * 4]
    async with client_of(replying(*parts, pause_s=HTTP_SILENCE_S_MAX - 1)) as client:
        assert (await client.send(GET)).body == b"xxxx"
        assert (await failure(client, timeout_s=HTTP_REQUEST_S_MAX)).timed_out


@pytest.mark.parametrize(
    ("request_", "limit_s"), [(GET, HTTP_REQUEST_S_MAX), (UPLOAD, HTTP_SILENCE_S_MAX)], ids=["get", "upload"]
)
async def test_frozen_server_times_out(clock, tmp_path, request_, limit_s):
    async def freeze(stream):
        await stream.do_handshake()
        await trio.sleep_forever()

    async with client_of(freeze, tmp_path / "server.pem") as client:
        error = await failure(client, request_)
    assert (error.timed_out, error.may_have_arrived, trio.current_time()) == (True, True, limit_s)


async def test_request_has_not_arrived_if_connecting_fails(clock, tmp_path):
    async def ignore(stream):
        await trio.sleep_forever()

    async with client_of(ignore, tmp_path / "server.pem") as client:
        error = await failure(client)
    assert (error.timed_out, error.may_have_arrived, trio.current_time()) == (True, False, HANDSHAKE_S_MAX)
    with reserved_port() as port:
        error = await failure(HttpClient(Endpoint("127.0.0.1", port), None, body_bytes_max=0))
    assert (error.reason, error.may_have_arrived) == ("Connection refused", False)


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        (b"", "the connection was lost"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nx", "the connection closed early"),
        (b"220 mail\r\n\r\n", "invalid HTTP response"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 1001\r\n\r\n", "exceeds the limit of 1000 bytes"),
        (b"HTTP/1.1 200 OK\r\n\r\n" + bytes(300_000), "exceeds the limit of 1000 bytes"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n400\r\n" + bytes(1024) + b"\r\n0\r\n\r\n", "exceeds"),
    ],
    ids=["none", "truncated", "not HTTP", "announced", "endless", "chunked"],
)
async def test_bad_response_is_explained(reply, reason):
    async def serve(stream):
        await stream.receive_some()
        await stream.send_all(reply)

    async with client_of(serve) as client:
        for _ in range(2):
            error = await failure(client)
            assert reason in error.reason and error.may_have_arrived and not error.timed_out


@pytest.mark.parametrize(("status", "truncates"), [(200, True), (503, False)])
@pytest.mark.parametrize(
    "rest",
    [b"content-length: 9000000000\r\n\r\n", b"\r\n", b"transfer-encoding: chunked\r\n\r\nffffff\r\n"],
    ids=["announced", "endless", "chunked"],
)
async def test_status_of_an_oversized_response_is_returned(status, truncates, rest):
    reply = b"HTTP/1.1 %d X\r\nretry-after: 7\r\n%s" % (status, rest) + bytes(300_000)
    async with client_of(replying(reply), truncates=truncates) as client:
        for _ in range(2):
            response = await client.send(GET)
            assert (response.status, response.headers["retry-after"], response.body) == (status, "7", bytes(1000))


@pytest.mark.parametrize(("status", "truncates"), [(200, True), (503, False)])
async def test_status_is_returned_if_a_body_that_is_not_needed_breaks_off(status, truncates):
    async def serve(stream):
        await stream.receive_some()
        await stream.send_all(b"HTTP/1.1 %d X\r\nretry-after: 7\r\ncontent-length: 500\r\n\r\ncut" % status)

    async with client_of(serve, truncates=truncates) as client:
        for _ in range(2):
            response = await client.send(GET)
            assert (response.status, response.headers["retry-after"]) == (status, "7")


async def test_no_decompression_cookies_redirects_netrc_or_normalisation(tmp_path, monkeypatch):
    (tmp_path / ".netrc").write_text("default login ana password hunter2\n", encoding="utf-8")
    monkeypatch.setenv("HOME", str(tmp_path))
    bomb, requests = gzip.compress(bytes(500_000)), []
    head = "HTTP/1.1 307 \r\nlocation: /b\r\nset-cookie: a=1\r\ncontent-encoding: gzip\r\ncontent-length: "
    async with client_of(replying(f"{head}{len(bomb)}\r\n\r\n".encode(), bomb, requests=requests)) as client:
        for _ in range(2):
            response = await client.send(Request("GET", "/a/../%7e?q={x}", {}, b""))
            assert (response.status, response.body) == (307, bomb)
    assert requests == [requests[0]] * 2
    assert requests[0].startswith(b"GET /a/../%7e?q={x} HTTP/1.1") and b"authorization" not in requests[0].lower()


async def test_refusal_before_the_end_of_the_upload_is_read(tmp_path):
    async def refuse(stream):
        await stream.receive_some()
        await stream.send_all(OK.replace(b"200", b"413"))
        await stream.transport_stream.send_eof()
        await trio.sleep_forever()

    async with client_of(refuse, tmp_path / "server.pem") as client:
        assert (await client.send(UPLOAD)).status == 413


@pytest.mark.parametrize("reconnects", [True, False])
async def test_connection_closed_between_requests(tmp_path, reconnects):
    closed, checked = trio.Semaphore(0), []

    async def serve_once(stream):
        await stream.receive_some()
        await stream.send_all(OK)
        await stream.aclose()
        closed.release()

    async with client_of(serve_once, tmp_path / "s.pem", reconnects=reconnects, check_server=checked.append) as client:
        await client.send(GET)
        await closed.acquire()
        if not reconnects:
            assert not (await failure(client)).may_have_arrived
        assert (await client.send(GET)).status == 200
    assert len(checked) == 2


async def test_rejected_server_receives_nothing(tmp_path):
    received, done = [], trio.Event()

    async def serve(stream):
        try:
            received.append(await stream.receive_some())
        finally:
            done.set()

    def reject(certificate):
        raise LookupError

    async with client_of(serve, tmp_path / "server.pem", check_server=reject) as client:
        with pytest.raises(LookupError):
            await client.send(UPLOAD)
        await done.wait()
    assert not any(received)


async def test_host_name_is_sent_as_the_server_name():
    hellos = []

    async def serve(stream):
        hellos.append(await stream.receive_some())

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        server = Endpoint("localhost", listener.socket.getsockname()[1])
        error = await failure(HttpClient(server, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), body_bytes_max=0))
        nursery.cancel_scope.cancel()
    assert b"localhost" in hellos[0]
    assert (error.reason, error.tls_error) == ("the connection was lost", None)


@pytest.mark.full
def test_reader_without_upstreams_does_not_load_the_library():
    code = "import sys, reader.cli, gateway.forwarding.doctor; sys.exit('httpx2' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)
