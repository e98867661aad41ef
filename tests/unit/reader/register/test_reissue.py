"""The account lookups behind `reissue` and `correct`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from mesh.core.kinds import Operation, Role
from mesh.entries.wristband_record import RECORD_BYTES
from mesh.shell.devices.device import Device, open_device
from mesh.shell.storage.store import REPLICA_FILE
from mesh.views.wristbands.number import NoSuchWristband, find_wristband, wristband_number
from mesh.views.wristbands.reissues import record_after_reissue
from mesh.views.wristbands.standing import WristbandStatus
from reader.register.reissue import CannotReissue, parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import Balance
from reader.wristbands.statement import MiniStatement
from tests.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.unit.mesh.shell.devices.test_prover import hold


class Scene:
    """A till that holds the logs of two bars; `dead` has sold, and is gone with its disk."""

    def __init__(self, directory: Path) -> None:
        self.venue = Venue()
        self.till = self.venue.device("desk", Role.TILL)
        self.bank = LogWriter(self.venue.device("till", Role.TILL))
        self.bar = LogWriter(self.venue.device("bar", Role.READER))
        self.dead = LogWriter(self.venue.device("dead", Role.READER))
        self.surviving = LogWriter(self.dead.device, number=9)
        """A replicated log of the failed reader, which makes its key known."""
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.bank, 2000)
        self.others: list[LogWriter] = []
        self._directory = self.till.write_directory(directory / "desk")

    @asynccontextmanager
    async def open_till(self, *logs: LogWriter, again: bool = False) -> AsyncIterator[Device]:
        if again:
            (self._directory / REPLICA_FILE).unlink()
        hold(self._directory, self.bank, self.bar, self.surviving, *self.others, *logs)
        async with open_device(self._directory) as device:
            yield device

    async def reissue(self, *logs: LogWriter, again: bool = False) -> NewOrder | None:
        async with self.open_till(*logs, again=again) as device:
            return await parse_account_command(f"reissue {self.number}", device, None)

    @property
    def number(self) -> str:
        return wristband_number(self.band.card)

    def enquiry(self) -> Balance:
        return Balance(self.band.card, 1, self.band.balance, MiniStatement(signed_record=self.band.sealed))

    def abort_in_later_log(self, device: EnrolledDevice, tap_id: bytes, written: bytes) -> LogWriter:
        later = LogWriter(device, number=1)
        later.abort(tap_id, written)
        return later


@pytest.fixture
def scene(tmp_path: Path) -> Scene:
    return Scene(tmp_path)


@pytest.mark.proves("S1.20")
async def test_a_lost_wristbands_account_is_moved_from_its_newest_known_record(scene):
    scene.band.sell(scene.bar, 650)
    async with scene.open_till() as device:
        order = await parse_account_command(f"reissue {scene.number.upper()}", device, None)
    assert order == NewOrder(Operation.REISSUE, 1350, scene.band.sealed[:RECORD_BYTES], note=order.note)
    assert order.note == f"It is the money of wristband {scene.number}, and goes onto a NEW one."


@pytest.mark.proves("B6")
async def test_payment_at_a_failed_reader_is_debited_provisionally(scene):
    scene.band.sell(scene.dead, 500)
    scene.band.sell(scene.bar, 100)
    async with scene.open_till() as device:
        assert device.cards.account(scene.band.card).balance_minor == 1900
        order = await parse_account_command(f"reissue {scene.number}", device, None)
    assert order.amount_minor == 1400


async def test_tap_aborted_by_the_failed_reader_is_credited(scene):
    tap = scene.band.sell(scene.dead, 500)
    scene.band.sell(scene.bar, 100)
    later = scene.abort_in_later_log(scene.dead.device, tap.tap_id, tap.written)
    order = await scene.reissue(later)
    assert order.amount_minor == 1900


async def test_nobody_gives_up_what_another_reader_took(scene):
    tap = scene.band.sell(scene.dead, 500)
    scene.band.sell(scene.bar, 100)
    liar = scene.abort_in_later_log(scene.venue.device("liar", Role.READER), tap.tap_id, tap.written)
    order = await scene.reissue(liar)
    assert order.amount_minor == 1400


async def test_unsigned_record_is_neither_charged_nor_moved(scene):
    """The account has 19.00 and the wristband showed 14.00: whichever is right, 14.00 can be moved."""
    scene.band.sell(scene.dead, 500)
    scene.band.sealed = scene.band.sealed[:RECORD_BYTES] + bytes(64)
    scene.band.sell(scene.bar, 100)
    order = await scene.reissue()
    assert order.amount_minor == 1400
    assert "? 5.00 paid at dead, taken off" in order.note


@pytest.mark.proves("S1.20")
async def test_unreplicated_top_up_is_reported_and_can_be_moved_later(tmp_path):
    scene = Scene(tmp_path)
    scene.band = Wristband(scene.venue, 2, bytes(16))
    scene.band.issue(scene.bank, 1000)
    cut_off = LogWriter(scene.venue.device("cut off", Role.TILL))
    scene.band.top_up(cut_off, 5000)
    scene.band.sell(scene.bar, 300)
    first, new = cut_off.fork(1), Wristband(scene.venue, 3, bytes(16))
    order = await scene.reissue(first)
    assert order == NewOrder(Operation.REISSUE, 700, scene.band.sealed[:RECORD_BYTES], note=order.note)
    assert "? 50.00 put on at cut off, not counted" in order.note

    new.tap(scene.bank, Operation.REISSUE, 700, about=order.about)
    async with scene.open_till(first, again=True) as device:
        with pytest.raises(CannotReissue, match=r"moved to another one already. .* 50.00 put on at cut off"):
            await parse_account_command(f"reissue {scene.number}", device, None)
    rest = await scene.reissue(cut_off, again=True)
    assert rest == NewOrder(Operation.REISSUE, 5000, record_after_reissue(order.about), note=rest.note)

    new.tap(scene.bank, Operation.REISSUE, 5000, about=rest.about)
    async with scene.open_till(cut_off, again=True) as device:
        assert device.cards.standing(new.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.OPEN
        with pytest.raises(CannotReissue, match=r"already\. Nothing was changed"):
            await parse_account_command(f"reissue {scene.number}", device, None)


async def test_money_that_was_moved_twice_is_not_moved_on(scene):
    new = [Wristband(scene.venue, number) for number in (2, 3)]
    for band, name in zip(new, ("one", "other"), strict=True):
        till = LogWriter(scene.venue.device(name, Role.TILL))
        band.reissue(till, scene.band, 2000)
        scene.others.append(till)
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="replaced twice, at one and other"):
            await parse_account_command(f"reissue {wristband_number(new[0].card)}", device, None)
        with pytest.raises(CannotReissue, match="moved to another one already"):
            await parse_account_command(f"reissue {scene.number}", device, None)
    scene.band.top_up(scene.bank, 5000)
    order = await scene.reissue(again=True)
    assert order.amount_minor == 3000, "70.00 were paid in, and 40.00 are on the two"


async def test_an_account_is_moved_once_and_an_empty_one_never(scene):
    Wristband(scene.venue, 2).reissue(scene.bank, scene.band, 2000)
    empty = Wristband(scene.venue, 3)
    empty.issue(scene.bank, 0)
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="already"):
            await parse_account_command(f"reissue {scene.number}", device, None)
        with pytest.raises(CannotReissue, match="no money left"):
            await parse_account_command(f"reissue {wristband_number(empty.card)}", device, None)


@pytest.mark.parametrize("is_small", [False, True])
async def test_aborted_charge_is_corrected_from_the_account(scene, is_small):
    if is_small:
        scene.band = Wristband(scene.venue, 2, bytes(16))
        scene.band.issue(scene.bank, 2000)
    tap = scene.band.propose(scene.bar.device, Operation.SALE, 650)
    scene.bar.abort(tap.tap_id, tap.written)
    scene.band.sealed = tap.written
    async with scene.open_till() as device:
        order = await parse_account_command("correct", device, scene.enquiry())
        assert order == NewOrder(Operation.REISSUE, 2000, tap.written[:RECORD_BYTES], scene.band.card)
        with pytest.raises(CannotReissue, match="hold the wristband"):
            await parse_account_command("correct", device, None)
        assert await parse_account_command("sale 6.50", device, None) is None


async def test_a_wristband_that_shows_its_account_needs_no_correction(scene):
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="shows all"):
            await parse_account_command("correct", device, scene.enquiry())


def test_a_number_names_one_wristband_or_says_why_not():
    one, other = bytes.fromhex("3f9a77c200000001"), bytes.fromhex("3f9a77c200000002")
    assert wristband_number(one) == "3f9a-77c2"
    assert find_wristband("3F9A-77C2", [one]) == one
    assert find_wristband("3f9a77c200000002", [one, other]) == other
    for number, why in (("3f9a", "no wristband's number"), ("3f9a-77cx", "no wristband's number")):
        with pytest.raises(NoSuchWristband, match=why):
            find_wristband(number, [one])
    with pytest.raises(NoSuchWristband, match="no wristband 0000-0000 is known"):
        find_wristband("0000-0000", [one])
    with pytest.raises(NoSuchWristband, match="3f9a77c200000001, 3f9a77c200000002"):
        find_wristband("3f9a-77c2", [one, other])
