"""A link over an in-memory stream that fails on demand."""

import trio
import trio.testing

from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.shell.net.link import Link
from tests.support.factory import Venue


async def test_link_that_breaks_while_more_waits_to_be_sent_ends_alone(tmp_path):
    """Regression test: sending Bye on the broken stream crashed the program."""
    venue = Venue()
    own, peer = venue.device("bar A", Role.READER), venue.device("bar B", Role.READER)
    here, _there = trio.testing.memory_stream_pair()
    link = Link(1, peer.certificate, here, trio.CancelScope())

    async def break_off():
        link.send(b"queued while the one before was under way")
        raise trio.BrokenResourceError("reset by the peer")

    here.send_stream.send_all_hook = break_off
    async with open_device(own.write_directory(tmp_path / "bar A")) as device:
        link.send(b"first")
        with link.scope:
            await link.run(device)
    assert str(link.closing) == "the connection was lost (reset by the peer)"
