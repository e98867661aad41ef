"""A revoked device is disconnected immediately, even if it has stopped reading."""

import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

import pytest
import trio

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane
from mesh.replication.messages import Bye, RevocationNotice, Want
from mesh.shell.net.link import Link
from mesh.shell.net.tls_stream import TlsStream
from tests.support.replication.hostile_peers import hello, scene

pytestmark = pytest.mark.proves("M7")

OUT_AT_ONCE_S: Final = 1.0
"""Maximum time from receiving a revocation to closing the link."""
TOO_MUCH: Final = 220
"""Enough entries of 30,000 bytes to overflow the socket buffers."""


async def wait_until_blocked(link: Link) -> None:
    """Wait until the victim's write blocks on backpressure."""
    stream = link.stream
    assert isinstance(stream, TlsStream)
    rounds = 0
    while rounds < 5_000:
        await trio.lowlevel.checkpoint()
        rounds = rounds + 1 if stream.transport_stream._send_conflict_detector._held else 0


@pytest.mark.full
async def test_revoked_peer_that_takes_nothing_off_its_link_is_gone_within_a_second(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        appended = [await at.victim.append(Lane.TELEMETRY, Kind.TAP, bytes(30_000)) for _ in range(TOO_MUCH)]
        last = appended[-1]
        mallory = at.attacker()
        raw = await at.greeted(mallory)
        raw.stream.transport_stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        await raw.send_messages([Want(last.log_id, Position(last.seq, last.id), ())])
        (link,) = [link for link in at.network.links.values() if link.peer.name == "mallory"]
        await wait_until_blocked(link)
        await at.victim.append(Lane.CONTROL, Kind.REVOCATION, at.venue.revocation(mallory))
        with trio.fail_after(OUT_AT_ONCE_S):
            await at.wait_for_log("mallory was revoked")
        assert link.number not in at.network.links
        await at.expect_unharmed()


async def test_revoked_peer_that_dials_again_is_told_why_and_nothing_else(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        mallory = at.attacker()
        raw = await at.greeted(mallory)
        revocation = at.venue.revocation(mallory)
        await at.victim.append(Lane.CONTROL, Kind.REVOCATION, revocation)
        assert "revoked" in str(await raw.receive(Bye))
        again = await at.link_from(at.directory / f"raw-{mallory.certificate.serial}", mallory)
        await again.send(hello(at.venue))
        assert await again.receive_next() == RevocationNotice(revocation)
        first = await again.receive_next()
        assert isinstance(first, Bye)
        assert "revoked" in first.reason
        with suppress(trio.BrokenResourceError):
            assert await again.stream.receive_some() == b""
        await at.expect_unharmed()
