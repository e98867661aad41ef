"""A device stores a fork signed with its own stolen key as evidence, and keeps selling."""

from pathlib import Path

import pytest
import trio

from mesh.core.entry import Position, entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.running.device import Device, open_device
from tests.support.factory import LogWriter, Venue
from tests.support.replication.hostile_peers import OWN_ENTRIES, ZONE, Scene, runs, scene


async def stolen(at: Scene, seq: int, entries: int) -> LogWriter:
    """Fork the victim's log at `seq`, using the victim's key."""
    (log,) = at.victim.node.frontier.logs.values()
    held = await at.victim.read_entries(log.log_id, log.path(log.branches[0], 0, log.branches[0].head.seq))
    rival = LogWriter(Venue().device("victim", Role.READER))
    rival.log_id = log.log_id
    rival.entries, rival.ids = held[:seq], [entry_id(data) for data in held[:seq]]
    for number in range(entries):
        rival.append(Kind.ABORT, AbortBody(bytes([255, number] * 8), bytes(32)).encode())
    return rival


async def bring(at: Scene, rival: LogWriter, seq: int) -> None:
    """Deliver the fork to the victim through an honest courier."""
    courier = await at.offer(at.venue.device("courier", Role.COURIER), rival)
    await courier.send_messages(runs(rival, first_seq=seq))
    while Position(rival.head_seq, rival.head_id) not in heads(at.victim, rival.log_id):
        await trio.lowlevel.checkpoint()


async def until_contested(device: Device, log_id: bytes, seq: int) -> None:
    while device.node.untrusted_from.get(log_id) != seq:
        await trio.lowlevel.checkpoint()


def heads(device: Device, log_id: bytes) -> list[Position]:
    return device.node.frontier.logs[log_id].heads()


@pytest.mark.full
async def test_branch_signed_with_ones_own_key_is_kept_on_disk_and_passed_on(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        rival = await stolen(at, seq=2, entries=4)
        await bring(at, rival, seq=2)
        await until_contested(at.victim, rival.log_id, 2)
        appended = await at.victim.append(Lane.MONEY, Kind.ABORT, AbortBody(bytes(16), bytes(32)).encode())
        assert appended.seq == OWN_ENTRIES
        while heads(at.neighbour, rival.log_id) != heads(at.victim, rival.log_id):
            await trio.lowlevel.checkpoint()
        both = heads(at.victim, rival.log_id)
        assert both == sorted([Position(rival.head_seq, rival.head_id), Position(appended.seq, appended.id)])
        # Read from the open store, as proofs, fetch requests and `log show` do.
        assert rival.entries[3] in await at.victim.read_entry(rival.log_id, 3)
    async with open_device(tmp_path / "victim", zone=ZONE) as again:
        assert heads(again, rival.log_id) == both
        assert again.node.untrusted_from[rival.log_id] == 2
        assert rival.entries[5] in await again.read_entry(rival.log_id, 5)


async def test_branch_that_goes_on_from_ones_own_head_never_takes_its_place(tmp_path: Path) -> None:
    async with scene(tmp_path) as at:
        rival = await stolen(at, seq=OWN_ENTRIES, entries=2)
        await bring(at, rival, seq=OWN_ENTRIES)
        while heads(at.neighbour, rival.log_id) != heads(at.victim, rival.log_id):
            await trio.lowlevel.checkpoint()
        appended = await at.victim.append(Lane.MONEY, Kind.ABORT, AbortBody(bytes(16), bytes(32)).encode())
        assert appended.log_id != rival.log_id, "the device neither continues that branch nor forks its own log"
        expected = {
            rival.log_id: [Position(rival.head_seq, rival.head_id)],
            appended.log_id: [Position(appended.seq, appended.id)],
        }
        while appended.log_id not in at.neighbour.node.frontier.logs or any(
            heads(at.neighbour, log_id) != head for log_id, head in expected.items()
        ):
            await trio.lowlevel.checkpoint()
        assert not at.victim.node.untrusted_from and not at.neighbour.node.untrusted_from
    async with open_device(tmp_path / "victim", zone=ZONE) as again:
        assert {log_id: heads(again, log_id) for log_id in expected} == expected
        assert not again.node.untrusted_from


async def test_branch_signed_with_ones_own_key_that_comes_end_first_is_joined_and_kept(tmp_path: Path) -> None:
    """Regression: segments were merged in replica.db, which lacks own logs, so the device crashed at every start."""
    async with scene(tmp_path) as at:
        rival = await stolen(at, seq=2, entries=4)
        (own_head,) = heads(at.victim, rival.log_id)
        courier = await at.offer(at.venue.device("courier", Role.COURIER), rival)
        await courier.send_messages(runs(rival, first_seq=5))
        while not at.victim.node.frontier.logs[rival.log_id].detached():
            await trio.lowlevel.checkpoint()
        del rival.entries[5:]
        await courier.send_messages(runs(rival, first_seq=2))
        await until_contested(at.victim, rival.log_id, 2)
        while at.victim.node.frontier.logs[rival.log_id].detached():
            await trio.lowlevel.checkpoint()
        appended = await at.victim.append(Lane.MONEY, Kind.ABORT, AbortBody(bytes(16), bytes(32)).encode())
        assert appended.log_id != rival.log_id
        both = sorted([Position(5, rival.ids[5]), own_head])
        assert heads(at.victim, rival.log_id) == both
        assert len(await at.victim.read_entry(rival.log_id, 3)) == 2
    async with open_device(tmp_path / "victim", zone=ZONE) as again:
        assert heads(again, rival.log_id) == both
