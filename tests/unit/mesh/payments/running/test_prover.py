"""Double spends are proven, and their wristbands stay blocked after the loss of replica.db."""

import pytest
import trio

from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.running.device import open_device
from mesh.payments.running.notices import DoubleSpendDetected
from mesh.payments.views.wristbands.evidence import verify_proof
from mesh.payments.views.wristbands.standing import WristbandStatus
from mesh.shell.storage.store import REPLICA_FILE, BatchStore
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import damage_entries, store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log


async def next_double_spend(notices):
    with trio.fail_after(DEADLINE_S):
        while not isinstance(notice := await notices.receive(), DoubleSpendDetected):
            pass
    return notice


class Scene:
    """A till and two bars whose logs are replicated to a third bar."""

    def __init__(self):
        self.venue = Venue()
        self.till = LogWriter(self.venue.device("till", Role.TILL))
        self.bar_a, self.bar_c = (LogWriter(self.venue.device(name, Role.READER)) for name in "AC")

    def issue(self, number):
        band = Wristband(self.venue, number)
        band.issue(self.till, 2000)
        return band

    def spend_twice(self, band):
        clone = band.clone()
        band.sell(self.bar_a, 650)
        clone.sell(self.bar_c, 650)
        return band.card

    def replicate(self, parent, *other_logs):
        directory = self.venue.device("bar D", Role.READER).write_directory(parent / "bar-d")
        store_logs(directory, config_log(self.venue), self.till, self.bar_a, *other_logs, self.bar_c)
        return directory


@pytest.mark.proves("M4")
async def test_block_proof_and_taps_survive_the_loss_of_the_replica(tmp_path):
    """The bars that signed the taps may be gone by then, so no other device could detect the double spend."""
    scene = Scene()
    scene.issue(2).sell(scene.bar_a, 100)  # Makes bar A's restored tap a detached segment.
    card = scene.spend_twice(scene.issue(1))
    directory = scene.replicate(tmp_path)
    async with open_device(directory) as device:
        proof = (await next_double_spend(device.subscribe())).case
    assert {tap.device.name for tap in verify_proof(proof, device.root).taps} == {"A", "C"}
    for path in directory.glob(f"{REPLICA_FILE}*"):
        path.unlink()
    for _ in ("from the proof", "from the replica"):
        async with open_device(directory) as device:
            notices = device.subscribe()
            assert card in list(device.cards.cards())
            assert await device.read_entry(scene.bar_a.log_id, 2) == [scene.bar_a.entries[2]]
            assert await device.read_entry(scene.bar_c.log_id, 1) == [scene.bar_c.entries[1]]
            assert scene.till.log_id not in device.node.frontier.logs
            assert (await next_double_spend(notices)).case == proof
            assert device.cards.standing(card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD


@pytest.mark.full
async def test_many_double_spends_are_all_proven(tmp_path):
    scene, proven = Scene(), set()
    cards = {scene.spend_twice(scene.issue(number)) for number in range(150)}
    async with open_device(scene.replicate(tmp_path)) as device:
        notices = device.subscribe()
        with trio.fail_after(DEADLINE_S):
            while len(proven) < len(cards):
                notice = await next_double_spend(notices)
                assert verify_proof(notice.case, device.root).card == notice.conflict.card
                proven.add(notice.conflict.card)
        stored = await device.read_own(BatchStore.evidence)
        assert {verify_proof(body, device.root).card for _, body in stored} == proven == cards


async def test_proof_omits_a_forged_tap(tmp_path):
    scene = Scene()
    band, liar = scene.issue(1), LogWriter(scene.venue.device("liar", Role.READER))
    liar.append_forged(Kind.TAP, band.propose(liar.device, Operation.SALE, 650).encode())
    scene.spend_twice(band)
    async with open_device(scene.replicate(tmp_path, liar)) as device:
        proof = verify_proof((await next_double_spend(device.subscribe())).case, device.root)
        assert {tap.device.name for tap in proof.taps} == {"A", "C"}


async def test_damaged_tap_stops_neither_the_reader_nor_other_proofs(tmp_path):
    scene = Scene()
    damaged, intact = (scene.spend_twice(scene.issue(number)) for number in (1, 2))
    directory = scene.replicate(tmp_path)
    async with open_device(directory) as device:
        damage_entries(directory / REPLICA_FILE, scene.bar_a.entries[1][-64:])
        proof = (await next_double_spend(device.subscribe())).case
        assert verify_proof(proof, device.root).card == intact
        assert device.cards.standing(damaged, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD
        assert "store_damaged" in [alert.code for alert in device.alerts.current()]
