"""Mutual TLS 1.3 handshakes over loopback, including rejected peers."""

import contextlib
import random
import socket
import ssl
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
import trio.testing

from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.shell.identity.authority import create_authority, open_authority
from mesh.shell.net.tls import HandshakeRefused, SilentDisconnect, client_context, handshake, server_context
from mesh.shell.net.tls_stream import TlsStream
from mesh.shell.system.files import KeyFileExposed
from tests.support.deadline import DEADLINE_S
from tests.support.devices.enrolment import enrol


@pytest.fixture
def bar_a(tmp_path):
    return enrol(create_authority(tmp_path / "authority", "Riverside"), tmp_path / "a", "Bar A", Role.READER)


@pytest.fixture
def bar_b(tmp_path, bar_a):
    return enrol(open_authority(tmp_path / "authority"), tmp_path / "b", "Bar B", Role.READER, Role.TILL)


@pytest.fixture
def stranger(tmp_path):
    return enrol(create_authority(tmp_path / "other", "Riverside"), tmp_path / "s", "Bar B", Role.READER)


async def _serve(stream, identity, outcomes):
    """Record the result of the handshake, and greet an accepted peer."""
    tls = TlsStream(stream, server_context(identity), server_side=True)
    try:
        peer = await handshake(tls, identity.root)
    except PeerError as error:
        await outcomes.send(error)
        await trio.aclose_forcefully(tls)
        return
    await outcomes.send(peer)
    await tls.send_all(b"hello")
    with contextlib.suppress(trio.BrokenResourceError):
        await tls.receive_some(1)
    await trio.aclose_forcefully(tls)


@asynccontextmanager
async def _listening(identity):
    send, receive = trio.open_memory_channel(10)
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")

    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, lambda stream: _serve(stream, identity, send), [listener])
            yield listener.socket.getsockname()[1], receive
            nursery.cancel_scope.cancel()


async def _greeting(port, context):
    """Connect, and return the server's greeting, which is empty after a rejection."""
    tls = trio.SSLStream(await trio.open_tcp_stream("127.0.0.1", port), context)
    try:
        return bytes(await tls.receive_some(100))
    except trio.BrokenResourceError:
        return b""
    finally:
        await trio.aclose_forcefully(tls)


async def test_handshake_authenticates_both_devices(bar_a, bar_b):
    async with _listening(bar_a) as (port, outcomes):
        tls = trio.SSLStream(await trio.open_tcp_stream("127.0.0.1", port), client_context(bar_b))
        seen_by_b = await handshake(tls, bar_b.root)
        assert await tls.receive_some(5) == b"hello"
        assert seen_by_b == bar_a.certificate
        assert await outcomes.receive() == bar_b.certificate
        await trio.aclose_forcefully(tls)


async def test_port_check_is_distinguished_from_a_failed_handshake(bar_a):
    async with _listening(bar_a) as (port, outcomes):
        for sent, expected in ((b"", SilentDisconnect), (b"\x16\x03\x01", HandshakeRefused)):
            stream = await trio.open_tcp_stream("127.0.0.1", port)
            await stream.send_all(sent)
            await stream.aclose()
            assert type(await outcomes.receive()) is expected


@pytest.mark.proves("M7")
async def test_device_of_a_foreign_venue_is_rejected(bar_a, stranger):
    trusting = client_context(stranger)
    trusting.load_verify_locations(cadata=bar_a.root.der)
    async with _listening(bar_a) as (port, outcomes):
        assert await _greeting(port, trusting) == b""
        assert isinstance(await outcomes.receive(), HandshakeRefused)


@pytest.mark.proves("M7")
async def test_device_refuses_a_server_of_a_foreign_venue(bar_a, stranger):
    async with _listening(stranger) as (port, outcomes):
        tls = TlsStream(await trio.open_tcp_stream("127.0.0.1", port), client_context(bar_a), server_side=False)
        with pytest.raises(HandshakeRefused, match="certificate is not trusted"):
            await handshake(tls, bar_a.root)
        await trio.aclose_forcefully(tls)
        assert isinstance(await outcomes.receive(), HandshakeRefused)


def _without_certificate(bar):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=bar.root.der)
    context.verify_flags |= ssl.VerifyFlags(0x200000)
    return context


def _old_protocol(bar):
    context = client_context(bar)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context


@pytest.mark.proves("M7")
@pytest.mark.parametrize("make_context", [_without_certificate, _old_protocol])
async def test_client_without_certificate_or_with_an_old_protocol_is_rejected(bar_a, make_context):
    async with _listening(bar_a) as (port, outcomes):
        assert await _greeting(port, make_context(bar_a)) == b""
        assert isinstance(await outcomes.receive(), HandshakeRefused)


@pytest.mark.proves("M7")
async def test_client_that_speaks_no_tls_is_rejected(bar_a):
    async with _listening(bar_a) as (port, outcomes):
        plain = await trio.open_tcp_stream("127.0.0.1", port)
        await plain.send_all(b"GET / HTTP/1.1\r\n\r\n")
        assert isinstance(await outcomes.receive(), HandshakeRefused)
        await plain.aclose()


@pytest.mark.proves("M7")
async def test_revoked_device_cannot_come_back_by_resuming_its_session(bar_a, bar_b):
    """trio hides sessions, so the client here is the standard library's, which would resume if allowed."""
    async with _listening(bar_a) as (port, _outcomes):
        context = client_context(bar_b)

        def connect(session):
            with (
                socket.create_connection(("127.0.0.1", port), timeout=DEADLINE_S) as plain,
                context.wrap_socket(plain, session=session) as tls,
            ):
                assert tls.recv(5) == b"hello"
                sessions.append(tls.session)
                return bool(tls.session_reused), bool(tls.session and tls.session.has_ticket)

        sessions: list[ssl.SSLSession | None] = []
        first = await trio.to_thread.run_sync(connect, None)
        second = await trio.to_thread.run_sync(connect, sessions[0])
        assert (first, second) == ((False, False), (False, False))


def test_link_key_that_others_can_read_opens_no_link(bar_a):
    (bar_a.directory / "link.key").chmod(0o644)
    with pytest.raises(KeyFileExposed):
        server_context(bar_a)


@asynccontextmanager
async def connected_pair(ours, theirs, *, server_side=True):
    """Yield a link's stream and its peer, which uses trio's implementation as earlier releases do."""
    near, far = map(trio.SocketStream, trio.socket.socketpair())
    contexts = (server_context(ours), client_context(theirs))
    contexts = contexts if server_side else (client_context(ours), server_context(theirs))
    stream = TlsStream(near, contexts[0], server_side=server_side)
    peer = trio.SSLStream(far, contexts[1], server_side=not server_side)
    async with stream, far:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.do_handshake)
            nursery.start_soon(peer.do_handshake)
        yield stream, peer


async def test_one_read_takes_every_record_that_has_arrived(bar_a, bar_b):
    async with connected_pair(bar_a, bar_b) as (stream, peer):
        await peer.send_all(b"first")
        await peer.send_all(b"second")
        assert await stream.receive_some(7) == b"firstse"
        assert await stream.receive_some(100) == b"cond"


@pytest.mark.parametrize("server_side", [True, False])
async def test_both_ends_send_more_than_the_socket_buffers_at_once(bar_a, bar_b, server_side):
    data = random.Random(1).randbytes(3_000_000)

    async def receive(stream):
        received = bytearray()
        while len(received) < len(data):
            received += await stream.receive_some()
        assert received == data

    async with connected_pair(bar_a, bar_b, server_side=server_side) as ends, trio.open_nursery() as nursery:
        for end in ends:
            nursery.start_soon(end.send_all, data)
            nursery.start_soon(receive, end)


@pytest.mark.parametrize("end", ["closed", "dropped", "truncated", "corrupt"])
async def test_data_is_read_before_the_end_or_the_error_that_follows_it(bar_a, bar_b, end):
    async with connected_pair(bar_a, bar_b) as (stream, peer):
        await peer.send_all(b"last words")
        if end == "closed":
            await peer.aclose()
        else:
            tail = {"dropped": 0, "truncated": 10, "corrupt": 37}[end]
            await peer.transport_stream.send_all((b"\x17\x03\x03\x00\x20" + bytes(32))[:tail])
            await peer.transport_stream.aclose()
        assert await stream.receive_some() == b"last words"
        for _ in range(2):
            if end == "closed":
                assert await stream.receive_some() == b""
            else:
                with pytest.raises(trio.BrokenResourceError) as raised:
                    await stream.receive_some()
                assert isinstance(raised.value.__cause__, ssl.SSLError)


async def test_cancelled_read_loses_nothing_and_cancelled_write_breaks_the_stream(bar_a, bar_b):
    async with connected_pair(bar_a, bar_b) as (stream, peer):
        await peer.send_all(b"kept")
        for operation in (stream.receive_some, partial(stream.send_all, b"lost")):
            with trio.move_on_after(0):
                await operation()
        assert await stream.receive_some() == b"kept"
        with pytest.raises(trio.BrokenResourceError):
            await stream.send_all(b"more")


async def test_closing_ends_a_waiting_read(bar_a, bar_b):
    async def read(stream):
        for _ in range(2):
            with pytest.raises(trio.ClosedResourceError):
                await stream.receive_some()

    async with connected_pair(bar_a, bar_b) as (stream, _), trio.open_nursery() as nursery:
        nursery.start_soon(read, stream)
        await trio.testing.wait_all_tasks_blocked()
        await stream.aclose()
