"""The account lookups behind `reissue` and `correct`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.running.device import Device, open_device
from mesh.payments.views.wristbands.number import NoSuchWristband, find_wristband, wristband_number
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.payments.views.wristbands.standing import WristbandStatus
from mesh.shell.storage.store import REPLICA_FILE
from reader.card import ValidWristband, record_of
from reader.orders.intent import Basket
from reader.register.reissue import CannotReissue, parse_account_command, with_sync_warning
from reader.register.sightings import SIGHTINGS_FILE, Sightings
from reader.tap.commands import NewOrder
from reader.tap.events import Balance
from reader.tap.venue_views import VenueViews
from reader.wristbands.amounts import amount_for
from reader.wristbands.authorisation import DeclineReason, PresentedWristband
from reader.wristbands.statement import MiniStatement, mini_statement
from tests.support.devices.replicas import store_logs
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.histories.clone_case import ClonedWristband
from tests.support.manager_pin import PIN, STORED_PIN
from tests.support.rules import config_log
from tests.support.wording import Effect

BY_PIN = {"is_overridden": True, "lacks_proof": True, "is_owner_confirmed": True}


class Scene:
    """A till that holds the logs of two bars; `dead` has sold, and is gone with its disk."""

    def __init__(self, directory: Path, rules: int = RULES_LATEST) -> None:
        self.venue = Venue()
        self.till = self.venue.device("desk", Role.TILL)
        self.bank = LogWriter(self.venue.device("till", Role.TILL))
        self.bar = LogWriter(self.venue.device("bar", Role.READER))
        self.dead = LogWriter(self.venue.device("dead", Role.READER))
        self.surviving = LogWriter(self.dead.device, number=9)
        """A replicated log of the failed reader, which makes its key known."""
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.bank, 2000)
        self.config = config_log(self.venue, rules, override_pin=STORED_PIN)
        self.others: list[LogWriter] = []
        self._directory = self.till.write_directory(directory / "desk")

    @asynccontextmanager
    async def open_till(self, *logs: LogWriter, again: bool = False) -> AsyncIterator[Device]:
        if again:
            (self._directory / REPLICA_FILE).unlink()
        store_logs(self._directory, self.config, self.bank, self.bar, self.surviving, *self.others, *logs)
        async with open_device(self._directory) as device:
            yield device

    async def reissue(self, *logs: LogWriter, again: bool = False) -> NewOrder | None:
        async with self.open_till(*logs, again=again) as device:
            return await parse_account_command(f"reissue {self.number} override {PIN}", device, None)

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
        order = await parse_account_command(f"reissue {scene.number.upper()} override {PIN}", device, None)
    assert order == NewOrder(Operation.REISSUE, 1350, scene.band.sealed[:RECORD_BYTES], note=order.note, **BY_PIN)
    assert order.note == f"Tap a NEW wristband to give it the balance of {scene.number}."


@pytest.mark.proves("B6")
async def test_payment_at_a_failed_reader_is_debited_provisionally(scene):
    scene.band.sell(scene.dead, 500)
    scene.band.sell(scene.bar, 100)
    async with scene.open_till() as device:
        assert device.cards.account(scene.band.card).balance_minor == 1900
        order = await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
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
    assert "payment of EUR 5.00 at dead (deducted)" in order.note


@pytest.mark.proves("S1.20")
@pytest.mark.parametrize("rules", [RULES_LATEST, RULES_ADJUSTMENTS])
async def test_unreplicated_top_up_is_reported_and_can_be_moved_later(tmp_path, rules):
    scene = Scene(tmp_path, rules)
    scene.band = Wristband(scene.venue, 2, bytes(16))
    scene.band.issue(scene.bank, 1000)
    cut_off = LogWriter(scene.venue.device("cut off", Role.TILL))
    scene.band.top_up(cut_off, 5000)
    scene.band.sell(scene.bar, 300)
    first, new = cut_off.fork(1), Wristband(scene.venue, 3, bytes(16))
    order = await scene.reissue(first)
    assert order == NewOrder(Operation.REISSUE, 700, scene.band.sealed[:RECORD_BYTES], note=order.note, **BY_PIN)
    assert "top-up of EUR 50.00 at cut off (not included)" in order.note

    new.tap(scene.bank, Operation.REISSUE, 700, about=order.about)
    async with scene.open_till(first, again=True) as device:
        with pytest.raises(CannotReissue, match=r"moved to another one. .* top-up of EUR 50.00 at cut off"):
            await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
    if rules == RULES_ADJUSTMENTS:  # Later rules carry it over.
        rest = await scene.reissue(cut_off, again=True)
        assert rest == NewOrder(Operation.REISSUE, 5000, record_after_reissue(order.about), note=rest.note, **BY_PIN)
        new.tap(scene.bank, Operation.REISSUE, 5000, about=rest.about)
    else:
        sync = await scene.reissue(cut_off, again=True)
        assert sync == NewOrder(Operation.REISSUE, 5700, new.sealed[:RECORD_BYTES], new.card, sync.note)
        new.tap(scene.bank, Operation.REISSUE, 5000, about=sync.about)

    async with scene.open_till(cut_off, again=True) as device:
        assert device.cards.account(new.card).balance_minor == 5700
        assert device.cards.standing(new.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.OPEN
        with pytest.raises(CannotReissue, match=rf"another one\. {Effect.NOTHING_CHANGED}"):
            await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)


@pytest.mark.parametrize("rules", [RULES_LATEST, RULES_ADJUSTMENTS])
async def test_money_that_was_moved_twice_is_not_moved_on(tmp_path, rules):
    scene = Scene(tmp_path, rules)
    new = [Wristband(scene.venue, number) for number in (2, 3)]
    for band, name in zip(new, ("one", "other"), strict=True):
        till = LogWriter(scene.venue.device(name, Role.TILL))
        band.reissue(till, scene.band, 2000)
        scene.others.append(till)
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="replaced twice, at one and other"):
            await parse_account_command(f"reissue {wristband_number(new[0].card)} override {PIN}", device, None)
        with pytest.raises(CannotReissue, match="has already been moved"):
            await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
    scene.band.top_up(scene.bank, 5000)
    if rules == RULES_ADJUSTMENTS:  # Later rules carry it over.
        order = await scene.reissue(again=True)
        assert order.amount_minor == 3000, "70.00 were paid in, and 40.00 are on the two"
        new[0].tap(scene.bank, Operation.REISSUE, 3000, about=order.about)
    async with scene.open_till(again=True) as device:
        assert sorted(device.cards.account(band.card).balance_minor for band in new) == [2000, 5000]


async def test_an_account_is_moved_once_and_an_empty_one_never(scene):
    Wristband(scene.venue, 2).reissue(scene.bank, scene.band, 2000)
    empty = Wristband(scene.venue, 3)
    empty.issue(scene.bank, 0)
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="already"):
            await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
        with pytest.raises(CannotReissue, match="no balance to move"):
            await parse_account_command(f"reissue {wristband_number(empty.card)} override {PIN}", device, None)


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
        with pytest.raises(CannotReissue, match="tap the wristband"):
            await parse_account_command("correct", device, None)
        assert await parse_account_command("sale 6.50", device, None) is None


async def test_a_wristband_that_shows_its_account_needs_no_correction(scene):
    async with scene.open_till() as device:
        with pytest.raises(CannotReissue, match="already up to date"):
            await parse_account_command("correct", device, scene.enquiry())


def presented(band: Wristband) -> PresentedWristband:
    return PresentedWristband(band.card, ValidWristband(record_of(band.sealed), band.sealed, 0, None), None)


async def reissue_after_restart(scene: Scene, *logs: LogWriter) -> NewOrder | None:
    """Present the wristband, restart the till, and reissue by number."""
    async with scene.open_till(*logs) as device:
        Sightings(device).add(presented(scene.band))
        offer = mini_statement(presented(scene.band), device.cards, str, str).movable_minor
        with (device.identity.directory / SIGHTINGS_FILE).open("ab") as file:
            file.write(b"torn")
    async with scene.open_till(*logs, again=True) as device:
        order = await parse_account_command(
            f"reissue {scene.number} override {PIN}", device, None, Sightings(device).of
        )
    assert order.amount_minor == offer
    return order


@pytest.mark.parametrize("is_small", [False, True])
async def test_purchases_that_only_the_wristband_shows_are_never_reissued(scene, is_small):
    scene.band = Wristband(scene.venue, 2, bytes(16) if is_small else None)
    scene.band.issue(scene.bank, 2000)
    scene.band.sell(scene.dead, 500)
    scene.band.sell(scene.dead, 100)
    order = await reissue_after_restart(scene)
    assert (order.amount_minor, order.about) == (1400, scene.band.sealed[:RECORD_BYTES])

    new = Wristband(scene.venue, 3, bytes(16) if is_small else None)
    new.tap(scene.bank, Operation.REISSUE, 1400, about=order.about)
    with pytest.RaisesGroup(pytest.RaisesExc(CannotReissue, match="has already been moved")):
        await scene.reissue(again=True)  # Any other till has only the reissue's entry.
    async with scene.open_till(scene.dead, again=True) as device:
        account = device.cards.account(scene.band.card)
    assert (account.balance_minor, account.conflicts) == (0, ())


async def test_top_up_that_only_the_wristband_shows_is_not_reissued(scene):
    scene.band.top_up(LogWriter(scene.bank.device, number=1), 5000)
    assert (await reissue_after_restart(scene)).amount_minor == 2000


async def test_aborted_purchase_on_the_presented_wristband_is_reissued(scene):
    tap = scene.band.sell(scene.dead, 500)
    later = scene.abort_in_later_log(scene.dead.device, tap.tap_id, tap.written)
    assert (await reissue_after_restart(scene, later)).amount_minor == 2000


def revoke(scene: Scene, device: EnrolledDevice) -> None:
    office = LogWriter(scene.venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, scene.venue.revocation(device))
    scene.others.append(office)


async def test_purchase_after_a_revocation_cutoff_is_withheld_only_if_the_wristband_shows_it(scene):
    scene.band.sell(scene.dead, 500)
    revoke(scene, scene.dead.device)
    assert (await scene.reissue(scene.dead)).amount_minor == 2000, "a stolen key can sign fictitious sales"
    async with scene.open_till(scene.dead, again=True) as device:
        with pytest.raises(CannotReissue, match="cannot be synced yet"):
            await parse_account_command("correct", device, scene.enquiry())
    scene.band.sell(scene.bar, 100)
    assert (await scene.reissue(scene.dead, again=True)).amount_minor == 1400


@pytest.mark.parametrize("has_arrived", [False, True])
async def test_top_up_by_a_revoked_till_is_not_reissued(scene, has_arrived):
    stolen = LogWriter(scene.venue.device("stolen", Role.TILL))
    scene.band.top_up(stolen, 5000)
    scene.band.sell(scene.bar, 100)
    revoke(scene, stolen.device)
    assert (await scene.reissue(stolen if has_arrived else stolen.fork(1))).amount_minor == 1900


def test_armed_reissue_ends_if_the_old_wristband_shows_later_taps(scene):
    basket = Basket(Operation.REISSUE, 2000, bytes(16), scene.band.sealed[:RECORD_BYTES])
    assert amount_for(basket, presented(scene.band)) == 2000
    scene.band.sell(scene.dead, 500)
    assert amount_for(basket, presented(scene.band)).reason is DeclineReason.USED_SINCE


def test_a_number_names_one_wristband_or_says_why_not():
    one, other = bytes.fromhex("3f9a77c200000001"), bytes.fromhex("3f9a77c200000002")
    assert wristband_number(one) == "3f9a-77c2"
    assert find_wristband("3F9A-77C2", [one]) == one
    assert find_wristband("3f9a77c200000002", [one, other]) == other
    for number, why in (("3f9a", "not a wristband number"), ("3f9a-77cx", "not a wristband number")):
        with pytest.raises(NoSuchWristband, match=why):
            find_wristband(number, [one])
    with pytest.raises(NoSuchWristband, match="wristband 0000-0000 was not found"):
        find_wristband("0000-0000", [one])
    with pytest.raises(NoSuchWristband, match="3f9a77c200000001, 3f9a77c200000002"):
        find_wristband("3f9a-77c2", [one, other])


async def test_till_warns_that_bars_are_out_of_touch(scene):
    async with scene.open_till() as device:
        order = await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
        assert "No contact with bar (+2): purchases there" in with_sync_warning(order, device, 0).note


async def test_purchases_from_before_a_replacement_are_neither_moved_on_nor_paid_in_cash(scene):
    scene.others.append(ClonedWristband().office)
    old, scene.band = scene.band, Wristband(scene.venue, 2)
    scene.bank.time_ms += 60_000
    scene.band.reissue(scene.bank, old, 2000)
    old.sell(scene.bar, 1500)

    async def cash():
        async with scene.open_till(again=True) as device:
            band = scene.band
            status = VenueViews(device.views, bytes.hex).settlement_status(band.card, band.record)
            presented = PresentedWristband(band.card, ValidWristband(band.record, band.sealed, 0, None), None, status)
            return amount_for(Basket(Operation.PAYOUT, 0, bytes(16)), presented)

    order = await scene.reissue()
    assert order.amount_minor == await cash() == 500 and "EUR 15.00 is held back" in order.note
    scene.band.tap(scene.bank, Operation.PAYOUT, 500)
    assert "previous wristband" in (await cash()).staff
    async with scene.open_till(again=True) as device:
        with pytest.raises(CannotReissue, match="held back"):
            await parse_account_command(f"reissue {scene.number} override {PIN}", device, None)
