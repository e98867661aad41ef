"""Blocks of lost wristbands: between offices, at tills, and in payout runs."""

import pytest

from gateway.guest_page.statement import GuestLedger
from mesh.core.kinds import Kind, Lane
from mesh.errors import LocalError
from mesh.office.blocks import BlockDelivery, block_wristband, find_delivery, unblock_wristband
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.payments.entries.confirmation import encode_confirmation
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.membership.rules_version import RulesView
from reader.tap.events import Balance
from reader.wristbands.authorisation import DeclineReason
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.station import complete

BLOCKED = "top_up=50 lose_wristband report_loss"
REPLACED_WITHOUT_PIN = "top_up=50 partition@B report_loss swap_wristband@B"


def first_card(festival):
    return next(iter(festival.counters.cards.values()))


def sign(festival, office, change):
    return complete(change(office, first_card(festival).hex()))


def is_blocked(festival, station):
    return bool(station.views.blocks.in_force(first_card(festival), station.cards))


@pytest.mark.parametrize("remedy", ["ask_at_till", "hand_in"])
def test_owner_can_spend_the_whole_balance_again(remedy):
    with after(f"{BLOCKED} {remedy}") as festival:
        screen = festival.devices[-1].preview(festival.people[0, ""].chips[-1])
        assert isinstance(screen, Balance) and screen.balance_minor == 50_00


def test_unblocking_lifts_only_the_blocks_that_the_manager_knew():
    with after("top_up=50") as festival:
        office = festival.venue.office
        other = festival.copy_office("Manager B", office)
        sign(festival, other, block_wristband)
        play(festival, "lose_wristband report_loss hand_in")
        festival.venue.deliver(other, office)
        assert is_blocked(festival, office)
        for change in (unblock_wristband, block_wristband) * 2:  # All within one millisecond.
            sign(festival, office, change)
            festival.venue.deliver(office, other)
            assert is_blocked(festival, other) == (change is block_wristband)


def test_neither_a_till_nor_a_revoked_manager_can_unblock():
    with after(f"{BLOCKED} toggle_desk@A") as festival:
        till = festival.devices[0]
        stolen = festival.desks[0].station
        (block,) = till.views.blocks.in_force(first_card(festival), till.cards)
        till.publish(Kind.WRISTBAND_BLOCK, WristbandBlock(block.wristband, block.blocked_ms, is_lifted=True).encode())
        sign(festival, stolen, unblock_wristband)
        play(festival, "revoke_manager@B")
        festival.venue.load(stolen, till)
        assert is_blocked(festival, till)
        festival.venue.load(till, stolen)
        with pytest.raises(LocalError, match="is revoked"):
            sign(festival, stolen, block_wristband)


@pytest.mark.parametrize(
    ("story", "change", "error"),
    [
        ("partition@A top_up@A", block_wristband, "was not found"),
        ("top_up lose_wristband ask_at_till", block_wristband, "block it instead"),
        ("top_up", unblock_wristband, "is not blocked"),
        (f"{BLOCKED} ask_at_till", unblock_wristband, "was replaced"),
    ],
)
def test_office_refuses_a_change_without_effect(story, change, error):
    with after(story) as festival, pytest.raises(LocalError, match=error):
        sign(festival, festival.venue.office, change)


@pytest.mark.parametrize(
    "story",
    [
        "claim_as_finder report_loss end_event sign",
        "report_loss claim_as_finder hand_in end_event sign",
        "claim_as_finder end_event sign report_loss",
    ],
    ids=["before_the_block", "unblocked", "signed_already"],
)
def test_finders_claim_is_held_back(story):
    with after(f"top_up=50 lose_wristband {story} export") as festival:
        assert not festival.bank.transfers
        (held,) = plan_run(festival.office, festival.claims).held
        assert (held.amount_minor, held.reasons) == (50_00, (ClaimHold.LOST_WRISTBAND,))


@pytest.mark.parametrize(("by_owner", "transfers"), [("", 1), ("claim", 0)], ids=["uncontested", "contested"])
def test_without_a_block_only_the_owners_claim_stops_a_finders(by_owner, transfers):
    with after(f"top_up=50 lose_wristband claim_as_finder end_event {by_owner} sign export") as festival:
        assert len(festival.bank.transfers) == transfers


@pytest.mark.parametrize("again", ["", "swap_wristband@B"], ids=["once", "twice"])
def test_replacement_without_the_pin_inherits_the_block(again):
    with after(f"{REPLACED_WITHOUT_PIN} {again} connect_all") as festival:
        chip = festival.people[0, ""].chips[-1]
        assert festival.devices[0].preview(chip).refusal.reason is DeclineReason.LOST
        ledger = GuestLedger(festival.venue.ledger._rows, festival.venue.office.process.root)
        assert ledger.statement(festival.counters.cards[chip.wristband]).is_blocked
        play(festival, "pay_out ask_at_till end_event claim sign export")
        assert not festival.bank.transfers
        (held,) = plan_run(festival.office, festival.claims).held
        assert (held.amount_minor, held.reasons) == (50_00, (ClaimHold.LOST_WRISTBAND,))


@pytest.mark.parametrize("remedy", ["ask_at_till", "hand_in"])
def test_owner_can_spend_again_after_an_inherited_block(remedy):
    with after(f"{REPLACED_WITHOUT_PIN} connect_all lose_wristband report_loss {remedy}") as festival:
        assert "was already blocked" in " ".join(festival.story)
        assert festival.devices[-1].preview(festival.people[0, ""].chips[-1]).balance_minor == 50_00


def test_guest_page_shows_the_block():
    with after(BLOCKED) as festival:
        ledger = GuestLedger(festival.venue.ledger._rows, festival.venue.office.process.root)
        assert ledger.statement(first_card(festival)).is_blocked


def test_register_that_ignores_blocks_never_counts_as_informed():
    with after(BLOCKED) as festival:
        office = festival.venue.office
        informed, lacking, older = festival.devices
        office.views.rules = RulesView()
        for register in festival.devices:
            office.views.rules.fold(register.certificate, encode_rules(6 if register is older else RULES_LATEST))
        (update,) = office.views.urgent_updates.all()
        for register in (informed, older):
            confirmation = encode_confirmation({key_id(register.certificate.log_key): {update.id}})
            complete(office.append(Lane.TELEMETRY, Kind.CONFIRMATION, confirmation))
            delivery = find_delivery(office.views, first_card(festival))
            assert delivery == BlockDelivery([informed.name], sorted([lacking.name, older.name]))


@pytest.mark.parametrize("balance", ["place_register#3 give_allowance", "top_up buy"], ids=["allowance", "zero"])
def test_payout_is_declined_as_lost_whatever_the_balance(balance):
    with after(f"{balance} lose_wristband report_loss thief.pay_out") as festival:
        (payout,) = (line for line in festival.story if ": payout" in line)
        assert f"declined ({DeclineReason.LOST.value})" in payout
