"""Reimbursement of a clone's purchases at a till, up to the venue's cap."""

from copy import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.giveaway import Giveaway, GiveawayReason
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.running.device import Device, open_device
from mesh.payments.views.wristbands.number import wristband_number
from reader.register.dispute import CannotReimburse
from reader.register.permissions import PinNeeded
from reader.register.reissue import CannotReissue, parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason, TapRefusal
from tests.support.devices.replicas import store_logs
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.histories import clone_case
from tests.support.manager_pin import PIN, STORED_PIN
from tests.support.rules import config_log
from tests.support.wording import Effect


class ClonedWristband:
    """EUR 20.00; its owner paid 1.00 at Bar A, and the copy 2.00 and 4.00 at Bar B."""

    def __init__(
        self, directory: Path, cap_minor: int = 1000, role: Role = Role.TILL, rules: int = RULES_LATEST
    ) -> None:
        self.venue = Venue()
        self.desk = self.venue.device("desk", role)
        self.till, bar_a, bar_b = (LogWriter(self._device(name)) for name in ("Till", "Bar A", "Bar B"))
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.till, 2000)
        copy = self.band.clone()
        self.band.sell(bar_a, 100)
        copy.sell(bar_b, 200)
        copy.sell(bar_b, 400)
        self.number = wristband_number(self.band.card)
        self.directory = self.desk.write_directory(directory / "desk")
        config = config_log(
            self.venue, rules, limits=ConfiguredLimits(copy_cap_minor=cap_minor), override_pin=STORED_PIN
        )
        store_logs(self.directory, config, self.till, bar_a, bar_b)

    def _device(self, name: str) -> EnrolledDevice:
        return self.venue.device(name, Role.TILL, Role.READER)

    async def side_of(self, device: Device, bar: str) -> int:
        """Return the number of the double-spend branch with the payments at `bar`."""
        order = await parse_account_command(f"reissue {self.number} override {PIN}", device, None)
        assert order is not None
        return next(number for number in (1, 2) if bar in order.note.split(f"{number}: ")[1].split(";")[0])


def reimbursements(device: Device, band: Wristband) -> list[int]:
    return [claim.amount_minor for claim in device.cards.account(band.card).borne]


@pytest.mark.parametrize(("action", "movable_minor"), [(CaseAction.CREDIT, 4000), (CaseAction.WRITE_OFF, 1000)])
async def test_till_follows_a_managers_decision(tmp_path, action, movable_minor):
    scene = clone_case.ClonedWristband()
    scene.decide(action, scene.own)
    store_logs(clone_case.VENUE.device("desk", Role.TILL).write_directory(tmp_path / "desk"), *scene.logs)
    command, refusals = f"reissue {wristband_number(scene.band.card)}", []
    blocked = Red(scene.band.card, None, TapRefusal(DeclineReason.HELD, "", ""))
    async with open_device(tmp_path / "desk") as device:
        for side in (1, 2):
            try:
                await parse_account_command(f"{command} not {side}", device, blocked)
            except CannotReimburse as error:
                refusals.append("a manager has decided" in str(error))
        order = await parse_account_command(command, device, blocked)
        assert not device.own_logs, "the till signed no reimbursement of its own"
    assert refusals == [True] * (1 if action is CaseAction.CREDIT else 2)
    assert order.amount_minor == movable_minor and "Bar B" not in order.note


@pytest.mark.proves("C3")
async def test_reissue_with_reimbursement_is_idempotent(tmp_path):
    scene = ClonedWristband(tmp_path)
    async with open_device(scene.directory) as device:
        command = f"reissue {scene.number} not {await scene.side_of(device, 'Bar B')}"
        order = await parse_account_command(f"{command} override {PIN}", device, None)
        assert order is not None and (order.operation, order.amount_minor) == (Operation.REISSUE, 1900)
        assert "EUR 6.00 reimbursed by the venue" in order.note and "manager" not in order.note
    async with open_device(scene.directory) as device:
        assert await parse_account_command(f"{command} override {PIN}", device, None) == order, (
            "idempotent across a restart"
        )
        assert await parse_account_command(f"reissue {scene.number} override {PIN}", device, None) == order
        assert reimbursements(device, scene.band) == [600]


async def test_reimbursement_is_authorised_before_it_is_recorded(tmp_path):
    scene = ClonedWristband(tmp_path)
    async with open_device(scene.directory) as device:
        command = f"reissue {scene.number} not {await scene.side_of(device, 'Bar B')}"
        with pytest.raises(PinNeeded):
            await parse_account_command(
                f"{command} override {PIN}", device, None, authorise=Mock(side_effect=PinNeeded("", "approve"))
            )
        assert not reimbursements(device, scene.band)
        await parse_account_command(
            f"{command} override {PIN}", device, None, authorise=lambda amounts: Giveaway(amounts, 1, 2)
        )
        assert device.views.giveaways.of_cashier(1, 1) == [Giveaway({GiveawayReason.REIMBURSEMENT: 600}, 1, 2)]


async def test_a_wristband_that_was_just_refused_needs_no_number_and_a_good_one_does(tmp_path):
    scene = ClonedWristband(tmp_path)
    refused = Red(scene.band.card, None, TapRefusal(DeclineReason.HELD, "", ""))
    async with open_device(scene.directory) as device:
        order = await parse_account_command("reissue", device, refused)
        assert order is not None and order.amount_minor == 1300
        short_of_money = replace(refused, refusal=TapRefusal(DeclineReason.NOT_ENOUGH_BALANCE, "", ""))
        for last in (None, Balance(scene.band.card, 1, 1300), short_of_money, replace(refused, card=b"")):
            with pytest.raises(CannotReissue, match="enter the number"):
                await parse_account_command("reissue", device, last)


async def test_staff_who_chose_the_wrong_side_choose_again(tmp_path):
    scene = ClonedWristband(tmp_path)
    async with open_device(scene.directory) as device:
        sides = {bar: await scene.side_of(device, bar) for bar in ("Bar A", "Bar B")}
        for bar, left in (("Bar A", 1400), ("Bar B", 1900), ("Bar A", 1400)):
            order = await parse_account_command(f"reissue {scene.number} not {sides[bar]} override {PIN}", device, None)
            assert isinstance(order, NewOrder) and order.amount_minor == left


async def test_reimbursement_after_a_reissue_can_only_increase(tmp_path):
    scene = ClonedWristband(tmp_path)
    new = Wristband(scene.venue, 2)
    async with open_device(scene.directory) as device:
        own, stolen = [f"reissue {scene.number} not {await scene.side_of(device, bar)}" for bar in ("Bar A", "Bar B")]
        order = await parse_account_command(f"{own} override {PIN}", device, None)
        tap = new.propose(scene.desk, Operation.REISSUE, order.amount_minor, about=order.about)
        await device.append(Lane.MONEY, Kind.TAP, tap.encode())
        assert device.cards.account(new.card).balance_minor == 1400
        sync = await parse_account_command(f"{stolen} override {PIN}", device, None)
        assert (sync.card, sync.amount_minor) == (new.card, 1900)
        with pytest.raises(CannotReimburse, match="already been moved"):
            await parse_account_command(f"{own} override {PIN}", device, None)
        assert device.cards.account(new.card).balance_minor == 1900
        assert device.cards.conflicts(new.card) == ()


async def test_above_the_cap_a_manager_decides_and_the_rest_is_moved(tmp_path):
    scene = ClonedWristband(tmp_path, cap_minor=250)
    async with open_device(scene.directory) as device:
        number = await scene.side_of(device, "Bar B")
        order = await parse_account_command(f"reissue {scene.number} not {number} override {PIN}", device, None)
    assert order is not None and order.amount_minor == 1300 + 250
    assert "Another EUR 3.50 is above the reimbursement cap: a manager can raise the cap and credit it" in order.note


async def test_reimbursement_needs_a_double_spend_and_a_till(tmp_path):
    scene = ClonedWristband(tmp_path, role=Role.READER)
    async with open_device(scene.directory) as device:
        for line, why in (("not 1", "only a till"), ("not 3", "1 to 2"), ("not x", "1 to 2"), ("not ²", "1 to 2")):
            with pytest.raises(CannotReimburse, match=why):
                await parse_account_command(f"reissue {scene.number} {line} override {PIN}", device, None)
        assert reimbursements(device, scene.band) == []


async def test_dispute_that_leaves_nothing_to_move_says_that_it_was_recorded(tmp_path):
    scene = ClonedWristband(tmp_path)
    band, till = Wristband(scene.venue, 2), LogWriter(scene.venue.device("Other till", Role.TILL, Role.READER))
    band.issue(till, 500)
    bar = LogWriter(scene.venue.device("Bar C", Role.READER))
    band.clone().sell(bar, 500)
    band.sell(till, 500)
    store_logs(scene.directory, till, bar)
    async with open_device(scene.directory) as device:
        for outcome in ("The dispute was recorded", Effect.NOTHING_CHANGED):
            with pytest.raises(CannotReissue, match=f"no balance to move. {outcome}$"):
                await parse_account_command(f"reissue {wristband_number(band.card)} not 1 override {PIN}", device, None)
            assert reimbursements(device, band) == [500]
