"""What is paid when a till dies with a replacement or a payout, and when a register is stolen."""

from copy import replace
from functools import partial

import pytest

from gateway.office.text.payouts import describe_hold
from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind
from mesh.office.adjustments.manual import Party, PartyType, plan_correction, plan_payment
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import plan_closing
from mesh.office.payouts import holds
from mesh.office.payouts.doubted_claims import OWNERS_DAYS
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import event_config, plan_run
from mesh.office.payouts.selection import Decision
from mesh.office.payouts.unpaid import find_undecided
from mesh.payments.entries.takings import CashAndCard
from mesh.payments.views.adjusting.unposted import Verdict
from tests.simulators.people.money import closing, payouts
from tests.simulators.people.money.scenes import after, play

DAY_MS = 86_400_000


def settle(event, changes=None):
    plan = plan_closing(event.copy_office("Office", event.venue.office).as_holdings(), Answers(changes=changes or {}))
    for kind, body in plan.entries:
        event.venue.publish(kind, body)
    event.venue.sync()
    return plan


def close(event):
    closing.gather(event)
    return settle(event)


def enter_totals(event, euros):
    office, recorded = event.venue.office, read_journal(event.office).totals.recorded
    takings = office.views.takings.draft(None, CashAndCard(100 * euros), recorded, office.process.wall_ms())
    event.venue.publish(Kind.TAKINGS, takings.encode())


def claim_all(event, *, one_account=False):
    for _, band in event.wristbands():
        payouts.file_claim(event, band, "Ann")
    if one_account:
        payee = event.claims[0].claim.payee
        event.claims[:] = [replace(one, claim=replace(one.claim, payee=payee)) for one in event.claims]


def paid_euros(event):
    return sum(payment.payable.amount_minor for payment in plan_run(event.office, event.claims).payments) / 100


def choose_last(event):
    event.claims[-1] = replace(event.claims[-1], decision=Decision.CHOSEN)


# -- A replacement that the ledger approved ----------------------------------------------------------------------------

APPROVED = "top_up=300 lose_wristband ask_at_till@B!x"


def test_approved_replacement_is_paid_once():
    with after(f"{APPROVED} lose@B buy=5 write_off#1") as event:
        assert [row.chosen for row in close(event).outcomes] == ["accept", "open"]
        enter_totals(event, 300)
        assert [row.chosen for row in settle(event).outcomes] == ["replaced"]
        claim_all(event)
        assert paid_euros(event) == 295
        journal = read_journal(event.office)
        assert journal.totals.surplus_minor(journal.totals.stated.received) == 0


def test_approved_replacement_counts_once_when_the_till_is_found():
    with after(f"{APPROVED} lose@B buy=5 write_off#1") as event:
        close(event)
        enter_totals(event, 300)
        settle(event)
        play(event, "find")
        close(event)
        assert [
            event.office.views.cards.account(event.counters.cards[band]).balance_minor for _, band in event.wristbands()
        ] == [0, 295_00]


def test_approval_is_released_if_no_wristband_shows_the_replacement():
    with after(f"{APPROVED} Bob.top_up@B=40 lose@B Bob.buy=5 write_off#1") as event:
        assert [row.chosen for row in close(event).outcomes] == ["accept", "release"]
        claim_all(event)
        enter_totals(event, 340)
        assert paid_euros(event) == 335


def test_strangers_equal_top_up_takes_nothing_from_a_cancelled_replacement():
    with after("top_up=20 lose_wristband ask_at_till@B!cx Bob.top_up@B=20 lose@B Bob.buy=1 write_off#1") as event:
        close(event)
        enter_totals(event, 40)
        assert [row.chosen for row in settle(event).outcomes] == ["release"]
        claim_all(event)
        assert paid_euros(event) == 39


# -- One by override ---------------------------------------------------------------------------------------------------

REPLACED = "top_up={0} partition@B lose_wristband ask_at_till@B lose@B buy=5 write_off"
TOPPED_UP = "top_up={0} partition@B Bob.top_up@B={0} lose@B Bob.buy=5 write_off"


def test_replacement_and_first_top_up_leave_the_same_data():
    def observe(story):
        with after(story.format(100)) as event:
            closing.gather(event)
            cards = event.office.views.cards
            rows = [(row.detail, row.options) for row in settle(event).outcomes]
            accounts = [cards.account(event.counters.cards[band]) for _, band in event.wristbands()]
            posted = [(one.body.amounts, one.body.gap) for one in cards.adjustments()]
            return rows, posted, [[tap.delta_minor for tap in account.counted] for account in accounts]

    assert observe(REPLACED) == observe(TOPPED_UP)


@pytest.mark.parametrize(
    ("story", "one_account", "received", "euros"),
    [
        pytest.param(REPLACED, True, 100, 95, id="one guest"),
        pytest.param(REPLACED, False, 100, 0, id="accomplice"),
        pytest.param(TOPPED_UP, True, 200, 195, id="family"),
        pytest.param(TOPPED_UP, True, 190, 195, id="family and a small shortage"),
    ],
)
def test_count_and_claims_tell_them_apart(story, one_account, received, euros):
    with after(story.format(100)) as event:
        close(event)
        enter_totals(event, received)
        claim_all(event, one_account=one_account)
        assert paid_euros(event) == euros


@pytest.mark.parametrize(("one_account", "euros"), [(True, 0), (False, 100)], ids=["one guest", "accomplice"])
def test_replacement_after_a_lost_sale_has_two_histories(one_account, euros):
    """No balance equals the credit of 80.00, which is all spent. Or Bob paid that in, and the cash is gone."""
    replaced = "buy@B=20 lose_wristband ask_at_till@B lose@B buy=40 buy=40"
    evidence = []
    for story in (replaced, "Bob.top_up@B=80 lose@B Bob.buy=40 Bob.buy=40"):
        with after(f"top_up=100 partition@B {story} write_off") as event:
            close(event)
            enter_totals(event, 100)
            claim_all(event, one_account=one_account)
            accounts = [event.office.views.cards.account(card) for card in event.counters.cards.values()]
            evidence.append([(one.balance_minor, [tap.delta_minor for tap in one.counted]) for one in accounts])
            assert paid_euros(event) == euros
    assert evidence[0] == evidence[1]


def test_venue_bears_a_replacement_up_to_the_cap():
    with after(REPLACED.format(30)) as event:
        assert event_config(event.office.views).caps.copy_minor == 30_00
        close(event)
        enter_totals(event, 30)
        claim_all(event)
        assert paid_euros(event) == 55


def test_first_credit_above_the_cap_waits_for_its_money_or_the_manager():
    with after(TOPPED_UP.format(300)) as event:
        assert event_config(event.office.views).caps.copy_minor < 300_00
        close(event)
        claim_all(event)
        assert paid_euros(event) == 0
        enter_totals(event, 600)
        assert paid_euros(event) == 595
        enter_totals(event, 300)
        assert {held.reasons for held in plan_run(event.office, event.claims).held} == {
            (ClaimHold.POSSIBLE_REPLACEMENT,)
        }
        assert "Enter the totals" not in describe_hold(ClaimHold.POSSIBLE_REPLACEMENT)
        assert paid_euros(event) == 0
        choose_last(event)
        assert paid_euros(event) == 295


@pytest.mark.parametrize("is_by_hand", [False, True], ids=["to another wristband", "by hand"])
def test_credit_that_counts_twice_cannot_leave_the_wristband(is_by_hand):
    with after("top_up=50 Bob.top_up partition@B top_up@B=20 lose@B write_off make_up_for_top_up find") as event:
        source, target = (Party(PartyType.WRISTBAND, event.number(band)) for _, band in event.wristbands())
        by_hand = partial(plan_payment, event.office, source.name, note="gone home")
        plan = by_hand if is_by_hand else partial(plan_correction, event.office, source=source, target=target, note="x")
        assert plan(amount="70").adjustments
        with pytest.raises(CannotAdjust, match=r"may have EUR 20\.00 twice"):
            plan(amount="70.01")


# -- A reserved payout -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("received", "chosen", "euros"), [(800, "release", 300), (500, "paid", 0), (495, "paid", 0), (780, "release", 300)]
)
def test_reservation_is_released_unless_the_count_lacks_it(received, chosen, euros):
    with after("top_up=300 Bob.top_up=250 Bob.top_up=250 pay_out@B!x lose@B write_off#1 claim") as event:
        assert not close(event).entries
        enter_totals(event, received)
        assert [row.chosen for row in settle(event).outcomes] == [chosen]
        assert paid_euros(event) == euros
        assert list(find_undecided(event.office, event.claims).values()) == ([] if euros else [300_00])


@pytest.mark.parametrize(
    ("story", "received"),
    [
        pytest.param("Bob.top_up=10 pay_out@B!x Bob.top_up@B=70 lose@B", 80, id="payout"),
        pytest.param(
            "Bob.top_up=10 lose_wristband ask_at_till@B!x Bob.top_up@B=70 lose@B buy=5", 180, id="replacement"
        ),
    ],
)
def test_unseen_top_up_that_hides_part_of_the_shortage_releases_nothing(story, received):
    with after(f"top_up=100 {story} write_off#1") as event:
        close(event)
        assert sum(deal.taken_in_cash for deal in event.truth.deals()) == 100 * received
        enter_totals(event, received)
        assert [row.chosen for row in settle(event).outcomes] == ["open"]


def test_released_replacement_is_held_if_its_rejected_credit_is_accepted_later():
    with after("top_up=30 Bob.top_up lose_wristband ask_at_till@B!x Bob.top_up@B=20 lose@B revoke buy=5") as event:
        assert [row.chosen for row in close(event).outcomes] == ["reject", "release"]
        new = event.number(event.people[0, ""].chips[-1].wristband)
        event.adjust("accept", partial(plan_missing_taps, wristband=new, verdict=Verdict.ACCEPT))
        enter_totals(event, 60)
        claim_all(event)
        (held,) = plan_run(event.office, event.claims).held
        assert (held.amount_minor, held.reasons) == (30_00, (ClaimHold.POSSIBLE_REPLACEMENT,))
        assert paid_euros(event) == 30 + 10  # The purchase was declined, and no device has read Bob's second top-up.


RESERVED = {
    "payout": ("top_up=300 pay_out@B!x lose@B write_off#1", "paid", 0, 300),
    "replacement": (f"{APPROVED} lose@B buy=5 write_off#1", "replaced", 300, 600),
}
"""The story, the outcome if the tap was made, and the totals with and without it."""


def owed_euros(event):
    return read_journal(event.office).summary.owed_to_guests_minor / 100


@pytest.mark.parametrize("is_made", [True, False])
@pytest.mark.parametrize(("story", "made", "short", "whole"), RESERVED.values(), ids=RESERVED)
def test_corrected_totals_decide_a_reservation_again(story, made, short, whole, is_made):
    with after(story) as event:
        close(event)
        enter_totals(event, whole if is_made else short)
        assert [row.chosen for row in settle(event).outcomes] == ["release" if is_made else made]
        before = owed_euros(event)
        enter_totals(event, short if is_made else whole)
        assert [row.chosen for row in settle(event).outcomes] == [made if is_made else "cancel"]
        assert owed_euros(event) == before + (-300 if is_made else 300)
        assert not settle(event).outcomes


@pytest.mark.parametrize("is_made", [True, False])
@pytest.mark.parametrize(("story", "made", "short", "whole"), RESERVED.values(), ids=RESERVED)
def test_managers_choice_against_the_count_stands(story, made, short, whole, is_made):
    with after(story) as event:
        row = close(event).outcomes[-1]
        enter_totals(event, whole if is_made else short)
        assert [one.chosen for one in settle(event, {row.id: made if is_made else "release"}).outcomes] == [
            made if is_made else "release"
        ]
        assert not settle(event).outcomes


@pytest.mark.parametrize(("received", "chosen"), [(0, "paid"), (100, "open")])
def test_count_that_lacks_both_reserved_payouts_decides_both(received, chosen):
    with after("top_up=300 Bob.top_up=200 Bob.pay_out@B!x pay_out@A!x lose@A lose@B write_off#1") as event:
        close(event)
        enter_totals(event, received)
        assert [row.chosen for row in settle(event).outcomes] == [chosen, chosen]


def test_two_reserved_payouts_are_not_released_while_both_are_missing():
    with after("top_up=300 Bob.top_up=200 Bob.pay_out@B!x pay_out@A!x lose@A lose@B write_off#1") as event:
        close(event)
        enter_totals(event, 0)
        assert "release" not in {row.chosen for row in settle(event).outcomes}


# -- A stolen register -------------------------------------------------------------------------------------------------

STOLEN = "top_up=50 lose@C revoke"


def claim_on_page(event, monkeypatch, days_ago, **options):
    closing.gather(event)
    claim_all(event, **options)
    event.claims[:] = [replace(one, from_page=True) for one in event.claims]
    monkeypatch.setattr(holds, "unix_ms", lambda: event.claims[-1].claim.time_ms + days_ago * DAY_MS)


@pytest.mark.parametrize(
    ("story", "days_ago", "euros"), [(STOLEN, OWNERS_DAYS - 1, 0), (STOLEN, OWNERS_DAYS, 50), ("top_up=50", 0, 50)]
)
def test_claim_on_the_page_waits_for_the_owner_while_a_register_is_missing(story, days_ago, euros, monkeypatch):
    with after(story) as event:
        claim_on_page(event, monkeypatch, days_ago)
        assert paid_euros(event) == euros
        choose_last(event)
        assert paid_euros(event) == 50


def test_imported_claim_does_not_wait():
    with after(f"{STOLEN} claim") as event:
        assert paid_euros(event) == 50


def test_account_with_many_claims_waits_for_the_organiser(monkeypatch):
    with after(f"{STOLEN} {'lose_wristband top_up ' * 3}") as event:
        claim_on_page(event, monkeypatch, OWNERS_DAYS, one_account=True)
        assert [held.reasons for held in plan_run(event.office, event.claims).held] == [
            (ClaimHold.MISSING_REGISTER,)
        ] * 4
