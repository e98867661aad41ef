"""A node under attack keeps its memory bounded and detects forged entries."""

import ssl
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import (
    FRAME_BYTES_MAX,
    HANDSHAKES_MAX,
    HELLO_FRAME_BYTES_MAX,
    LINKS_MAX,
    OUTBOX_BYTES_MAX,
)
from mesh.replication.messages import Hello
from tests.support.factory import LogWriter
from tests.support.replication.hostile_peers import RawLink, Scene, hello, runs, scene

PART_BYTES = 64 * 1024

pytestmark = pytest.mark.proves("M7")


@pytest.fixture
def _no_gathering(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pass every read to the session at once, so that `buffered_bytes` sees all that the victim has received."""
    monkeypatch.setattr("mesh.shell.net.link.GATHER_S", 0)


def buffered_bytes(at: Scene) -> list[int]:
    """Return the bytes buffered for incomplete frames on each of the victim's links."""
    return [link.session.buffered_bytes for link in at.victim.node._links.values()]


async def send_unfinished_frame(raw: RawLink, length: int) -> None:
    """Announce a frame of `length` bytes, and send all but the last, in parts."""
    await raw.send(length.to_bytes(4, "big"))
    for sent in range(0, length - 1, PART_BYTES):
        await raw.send(bytes(min(PART_BYTES, length - 1 - sent)))


async def expect_frame_limit(at: Scene, limit: int, *, within: list[RawLink], beyond: list[RawLink]) -> None:
    """Assert that the victim buffers frames of `limit` bytes, and closes the links that send twice as much."""
    async with trio.open_nursery() as nursery:
        for raw in within:
            nursery.start_soon(send_unfinished_frame, raw, limit)
        for raw in beyond:
            nursery.start_soon(send_unfinished_frame, raw, 2 * limit)
        while at.network.refused < len(beyond) or buffered_bytes(at).count(4 + limit - 1) < len(within):
            await trio.lowlevel.checkpoint()
            assert max(buffered_bytes(at)) <= 4 + limit
            assert at.network.refused <= len(beyond)
    await at.wait_for_log(f"a frame of {2 * limit} bytes where at most {limit} are allowed")


async def test_bad_signature_below_a_good_one_is_found_behind_and_contested(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        mallory = at.attacker()
        raw = await at.greeted(mallory)
        log = LogWriter(mallory)
        log.append(Kind.ABORT, b"good")
        log.append_forged(Kind.ABORT, b"forged")
        log.append(Kind.ABORT, b"good again, and vouches for what is below")
        await raw.send_messages(runs(log))
        while log.log_id not in at.victim.node.frontier.logs:
            await trio.lowlevel.checkpoint()
        await at.victim.verifier.wait_idle()
        assert at.victim.node.untrusted_from == {log.log_id: 2}


@pytest.mark.usefixtures("_no_gathering")
async def test_slow_loris_holds_no_more_than_one_frame(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        within, beyond = [await at.greeted(at.attacker()) for _ in range(2)]
        await expect_frame_limit(at, FRAME_BYTES_MAX, within=[within], beyond=[beyond])
        await at.expect_unharmed()


@pytest.mark.usefixtures("_no_gathering")
async def test_many_slow_links_hold_no_more_than_one_frame_each(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        links = [await at.greeted(at.attacker()) for _ in range(8)]
        await expect_frame_limit(at, FRAME_BYTES_MAX, within=links[:4], beyond=links[4:])
        assert sum(buffered_bytes(at)) <= 4 * (4 + FRAME_BYTES_MAX)
        await at.expect_unharmed()


@pytest.mark.usefixtures("_no_gathering")
async def test_stranger_inside_tls_holds_no_more_than_a_revocation(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        within, beyond = [await at.link(at.attacker()) for _ in range(2)]
        await expect_frame_limit(at, HELLO_FRAME_BYTES_MAX, within=[within], beyond=[beyond])
        await at.expect_unharmed()


async def test_hello_that_is_said_again_and_again_gets_one_answer(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        raw = await at.greeted(at.attacker())
        await raw.send(hello(at.venue) * 10_000)
        await at.wait_for_log("Hello is not allowed while the link is LIVE")
        assert at.network.refused == 1
        await at.expect_unharmed()


async def test_hello_recorded_on_another_link_opens_nothing_without_its_certificate(tmp_path: Path) -> None:
    """A hello needs no secret, because TLS has already authenticated the peer."""
    async with scene(tmp_path) as at:
        recorded = hello(at.venue)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        stream = await at.tls(context)
        await stream.do_handshake()
        with suppress(trio.BrokenResourceError):
            await stream.send_all(recorded)
        await at.wait_for_log("refused: TLS negotiation failed")
        assert {peer.name for peer in at.victim.node.links.values()} == {"neighbour"}
        await at.expect_unharmed()


@pytest.mark.full
async def test_no_more_links_than_there_are_places(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The attackers are couriers, because the overlay refuses other roles long before this limit."""
    monkeypatch.setattr("mesh.shell.net.inbound.HANDSHAKE_PAUSE_S", 0)
    async with scene(tmp_path) as at:
        admitted = 0
        for _ in range(LINKS_MAX + 4):
            raw = await at.link(at.attacker(Role.COURIER))
            await raw.send(hello(at.venue))
            admitted += isinstance(await raw.receive_next(), Hello)
            assert len(at.network.links) <= LINKS_MAX
        assert LINKS_MAX - 1 <= admitted <= LINKS_MAX  # The neighbour has one place, unless its turn has ended.
        await at.victim.append(Lane.MONEY, Kind.ABORT, b"own entries are none of a peer's business")


@pytest.mark.full
async def test_handshakes_that_never_end_hold_a_few_places_and_keep_nobody_out(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        streams = []
        for _ in range(3 * HANDSHAKES_MAX):
            stream = await at.tcp()
            streams.append(stream)
            await stream.send_all(b"\x16\x03\x01\x02\x00\x01")  # the beginning of a TLS ClientHello
            assert at.network.handshakes <= HANDSHAKES_MAX
        await at.wait_for_log("too many concurrent handshakes")
        with suppress(trio.BrokenResourceError):
            assert await streams[0].receive_some() == b"", "the oldest connection is closed, not just uncounted"
        await at.expect_unharmed()


async def test_peer_that_reads_nothing_is_let_go_before_its_answers_fill_the_memory(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        raw = await at.greeted(at.attacker())
        (link,) = (link for link in at.network.links.values() if link.peer.name == "mallory")
        frame = bytes(1024 * 1024)
        sent = 0
        while link.closing is None:
            assert sent <= OUTBOX_BYTES_MAX
            link.send(frame)
            sent += len(frame)
        assert OUTBOX_BYTES_MAX <= sent <= OUTBOX_BYTES_MAX + len(frame)
        assert raw.device.certificate == link.peer
        await at.wait_for_log("mallory: the peer is too slow")
        await at.expect_unharmed()
