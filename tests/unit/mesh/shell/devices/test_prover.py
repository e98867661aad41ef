"""Double spends are proven, and their wristbands stay blocked after the loss of replica.db."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV
from mesh.core.kinds import Kind, Operation, Role
from mesh.shell.devices.device import Device, open_device
from mesh.shell.devices.notices import DoubleSpendDetected
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.views.wristbands.evidence import verify_proof
from mesh.views.wristbands.view import WristbandStatus
from tests.factory import LogWriter, Venue, Wristband


def hold(directory: Path, *logs: LogWriter) -> None:
    """Put whole logs into a device's replica, as its network would."""
    store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
    with store.transaction():
        for log in logs:
            store.add_log(log.log_id, log.entries[0])
            store.add_branch(log.log_id, 0, 0, NO_PREV, parent=None, attached=True)
            store.append_batch(validate_batch(log.log_id, log.entries), 0, verified=True)
    store.close()


async def surfaced(device: Device) -> DoubleSpendDetected:
    notices = device.subscribe()
    with trio.fail_after(30):
        async for notice in notices:
            if isinstance(notice, DoubleSpendDetected):
                return notice
    raise AssertionError("the notices ended")


@pytest.mark.proves("M4")
async def test_wristband_stays_blocked_after_the_replica_is_lost(tmp_path: Path) -> None:
    venue = Venue()
    till, bar_a, bar_c = (
        LogWriter(venue.device(name, role))
        for name, role in (("till", Role.TILL), ("A", Role.READER), ("C", Role.READER))
    )
    band = Wristband(venue, 1)
    band.issue(till, 2000)
    copy = band.clone()
    band.sell(bar_a, 650)
    copy.sell(bar_c, 650)
    directory = venue.device("bar D", Role.READER).write_directory(tmp_path / "bar-d")
    hold(directory, till, bar_a, bar_c)

    async with open_device(directory) as device:
        case = (await surfaced(device)).case
    for path in directory.glob(f"{REPLICA_FILE}*"):
        path.unlink()
    async with open_device(directory) as device:
        assert band.card in list(device.cards.cards())
        again = await surfaced(device)
        assert again.case == case
        assert {tap.device.name for tap in verify_proof(again.case, device.root).taps} == {"A", "C"}
        standing = device.cards.standing(band.card, bytes(32), bytes(8), bytes(16))
        assert standing.status is WristbandStatus.HELD


async def test_taps_of_a_proof_are_restored_to_their_logs_after_the_replica_is_lost(tmp_path: Path) -> None:
    """The bars that signed them may be gone by then: nobody else would ever hear of the double spend."""
    venue = Venue()
    till, bar_a, bar_c = (
        LogWriter(venue.device(name, role))
        for name, role in (("till", Role.TILL), ("A", Role.READER), ("C", Role.READER))
    )
    band, other = Wristband(venue, 1), Wristband(venue, 2)
    band.issue(till, 2000)
    other.issue(till, 2000)
    copy = band.clone()
    other.sell(bar_a, 100)
    band.sell(bar_a, 650)
    copy.sell(bar_c, 650)
    directory = venue.device("bar D", Role.READER).write_directory(tmp_path / "bar-d")
    hold(directory, till, bar_a, bar_c)
    async with open_device(directory) as device:
        await surfaced(device)
    for path in directory.glob(f"{REPLICA_FILE}*"):
        path.unlink()
    for _ in ("from the proof", "from the replica"):
        async with open_device(directory) as device:
            assert await device.read_entry(bar_a.log_id, 2) == [bar_a.entries[2]], "a piece, as a courier may bring it"
            assert await device.read_entry(bar_c.log_id, 1) == [bar_c.entries[1]]
            assert till.log_id not in device.node.frontier.logs


async def test_every_one_of_many_double_spends_is_proven(tmp_path: Path) -> None:
    venue = Venue()
    till, bar_a, bar_c = (
        LogWriter(venue.device(name, role))
        for name, role in (("till", Role.TILL), ("A", Role.READER), ("C", Role.READER))
    )
    bands = [Wristband(venue, number) for number in range(150)]
    for band in bands:
        band.issue(till, 2000)
        copy = band.clone()
        band.sell(bar_a, 650)
        copy.sell(bar_c, 650)
    directory = venue.device("bar D", Role.READER).write_directory(tmp_path / "bar-d")
    hold(directory, till, bar_a, bar_c)
    async with open_device(directory) as device:
        proven: set[bytes] = set()
        notices = device.subscribe()
        with trio.fail_after(60):
            while len(proven) < len(bands):
                notice = await notices.receive()
                if isinstance(notice, DoubleSpendDetected):
                    case = verify_proof(notice.case, device.root)
                    assert case.card == notice.conflict.card
                    proven.add(case.card)
        assert proven == {band.card for band in bands}
        stored = await device.read_own(BatchStore.evidence)
        assert {verify_proof(body, device.root).card for _, body in stored} == proven


async def test_conflict_is_proven_without_the_tap_that_nobody_signed(tmp_path: Path) -> None:
    venue = Venue()
    till, bar_a, liar, bar_c = (
        LogWriter(venue.device(name, role))
        for name, role in (("till", Role.TILL), ("A", Role.READER), ("liar", Role.READER), ("C", Role.READER))
    )
    band = Wristband(venue, 1)
    band.issue(till, 2000)
    forged = band.propose(liar.device, Operation.SALE, 650)
    copy = band.clone()
    band.sell(bar_a, 650)
    copy.sell(bar_c, 650)
    liar.append_forged(Kind.TAP, forged.encode())
    directory = venue.device("bar D", Role.READER).write_directory(tmp_path / "bar-d")
    hold(directory, till, bar_a, liar, bar_c)
    async with open_device(directory) as device:
        case = verify_proof((await surfaced(device)).case, device.root)
        assert {tap.device.name for tap in case.taps} == {"A", "C"}
