"""Deferred sales of other bars are not handled during a tap."""

import trio

from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.replication.deferral import BUSY_BATCHES_PER_S, GROUP_INTERVAL_S
from mesh.replication.events import LinkUp, Received
from mesh.replication.messages import BatchMessage, Hello, encode_message
from mesh.shell.system.runtime import Runtime
from tests.support.factory import Venue
from tests.support.inline_threads import run_inline
from tests.support.replication.node_driver import run_of, written


async def test_group_that_falls_due_during_a_tap_waits_for_its_end(tmp_path, autojump_clock):
    venue = Venue()
    log = written(venue.device("other", Role.READER), 4 * BUSY_BATCHES_PER_S)
    directory = venue.device("bar", Role.READER).write_directory(tmp_path / "bar")
    async with open_device(directory, zone="north", surroundings=Runtime(in_thread=run_inline)) as device:
        device.post(LinkUp(1, log.device.certificate))
        device.post(Received(1, encode_message(Hello(venue.root.venue_id, "north", bytes(32)))))
        for seq in range(len(log.entries)):
            await trio.sleep(0.4 / BUSY_BATCHES_PER_S + 0.0001)
            device.post(Received(1, encode_message(BatchMessage(log.log_id, 1, run_of(log, seq, seq).blob))))
        before = device.entries_held
        device.precedence.begin()
        await trio.sleep(3 * GROUP_INTERVAL_S)
        during = device.entries_held
        device.precedence.end()
        await trio.sleep(0.001)
        assert before == during < device.entries_held == len(log.entries)
