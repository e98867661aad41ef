"""A till pays out or moves a balance only with the ledger's approval or the manager's PIN."""

from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest

from gateway.settlement.accounting.authorisation import CheckDecision, decide_check
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.device.connection import Connection
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.override import Override, Waived
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.payable import Hold, assess_payable
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.reissues import record_after_reissue
from reader.card import record_of
from reader.display.panels import transient_panel
from reader.orders.intent import Basket
from reader.register.drawer import RegisterError
from reader.register.last_top_up import find_last_top_up
from reader.register.ownership import AtCounter, Proof, clear_replacement
from reader.register.permissions import PinNeeded
from reader.tap.events import Arm, TapNotice
from reader.wristbands.offline_limits import Doubt
from reader.wristbands.refusal import DeclineReason
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.partitions import Site


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path)) as site:
        site.publishes_standings = False  # Their log would tell the till of a settlement service.
        yield site


@pytest.fixture
def till(site):
    till = site.reader("Till")
    till.has_manager = False
    return till


def end_event(site):
    site.publish(Kind.DEVICE, site.service.certificate.der)
    site.publish(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())


def overrides(till):
    return [recorded.override for recorded in till.replica.views.overrides.all()]


def order_reissue(till, old, amount_minor, **options):
    about = till.view.taps(old.card)[-1][1]
    till.happens(Arm(Basket(Operation.REISSUE, amount_minor, till.signer.public_key[:16], about, **options)))


def test_payouts_and_reissues_need_the_ledger(site, till):
    chip, new = site.top_up(till, 2000), site.world.chip(0)
    till.is_online = False
    assert not till.pay_out(chip) and not till.reissue(chip, new)
    prompts = [transient_panel(red, EUR)[0].pin_prompt[0] for red in reds(till.screens)]
    assert prompts == ["payout override", f"reissue {wristband_number(chip.card)} override"]
    assert till.pay(chip, 500)
    till.is_online = True
    assert till.reissue(chip, new) == till.pay_out(new) == 1500
    assert not overrides(till)


def test_stall_needs_no_ledger(site, till):
    chip, new = site.top_up(till, 2000), site.world.chip(0)
    till.is_online, till.is_stall = False, True
    till.restart()
    assert till.reissue(chip, new) == till.pay_out(new) == 2000


def test_till_that_has_peers_but_no_ledger_asks_for_the_pin_at_once(site, till):
    chip = site.top_up(till, 2000)
    till.connection = Connection.NO_LEDGER
    till.ring(Operation.PAYOUT, 0)
    assert [red.refusal.cause for red in reds(till.hold(chip))] == [Doubt.UNAPPROVED]


def test_each_override_is_logged_with_its_tap_and_what_it_waived(site, till):
    chip, new = site.top_up(till, 40_000), site.world.chip(0)
    small = site.top_up(till, 2000)
    till.is_online = False
    order_reissue(till, chip, 40_000, is_overridden=True, lacks_proof=True, cashier=7)
    till.cancel()
    assert not overrides(till)
    order_reissue(till, chip, 40_000, is_overridden=True, lacks_proof=True, cashier=7)
    (moved,) = greens(till.hold(new))
    till.happens(Arm(Basket(Operation.PAYOUT, 0, b"t" * 16, is_overridden=True)))
    assert greens(till.hold(small))
    assert set(overrides(till)) == {
        Override(moved.intent.tap_id, Operation.REISSUE, chip.card, 40_000, 7, Waived.LEDGER | Waived.PROOF),
        Override(b"t" * 16, Operation.PAYOUT, small.card, 2000, 0, Waived.LEDGER),
    }


@pytest.mark.parametrize("has_ended", [False, True])
def test_last_top_up_is_voided_offline_until_the_office_can_pay_by_bank(site, till, has_ended):
    chip = site.top_up(till, 2000)
    if has_ended:
        end_event(site)
    till.is_online = False
    top_up = find_last_top_up(map(decode_entry, reversed(till.log.entries))).top_up
    till.happens(Arm(Basket(Operation.PAYOUT, 2000, b"t" * 16, card=chip.card, corrects=top_up)))
    assert bool(greens(till.hold(chip))) != has_ended


def test_purchase_that_arrives_after_the_order_lowers_the_replacement_and_opens_no_case(site, till):
    bar, chip, new = site.reader("Bar"), site.top_up(till, 10_000), site.world.chip(0)
    assert bar.pay(chip, 3000)
    order_reissue(till, chip, 10_000)
    assert notices(till.hold(new)) == [TapNotice.CHECK_NEEDED]
    site.sync(bar, till)
    assert notices(till.hold(new)) == [TapNotice.CHECK_NEEDED]
    site.sync()
    assert [green.balance_minor for green in greens(till.hold(new))] == [7000]
    site.sync()
    account = site.gateway.views.cards.account(chip.card)
    assert (account.balance_minor, account.conflicts) == (0, ())


@pytest.mark.parametrize("has_tap_arrived", [False, True])
def test_second_till_moves_nothing_even_if_the_account_covers_both(site, till, has_tap_arrived):
    other, chip = site.reader("Other"), site.top_up(till, 2000)
    order_reissue(till, chip, 2000)
    order_reissue(other, chip, 2000)
    assert site.reader("Third").perform(chip, Operation.TOP_UP, 5000)
    first, second = site.world.chip(0), site.world.chip(0)
    till.hold(first)
    site.sync()
    if has_tap_arrived:
        assert greens(till.hold(first))
        site.sync(till)
    other.hold(second)
    site.sync(other)
    assert [red.refusal.reason for red in reds(other.hold(second))] == [DeclineReason.NOT_IN_THE_BOOKS]


@pytest.mark.parametrize(("balance_minor", "is_paid"), [(15_000, True), (15_001, False)])
def test_manager_overrides_the_check_within_the_offline_limits(site, till, balance_minor, is_paid):
    chip = site.top_up(till, balance_minor)
    till.is_online = False
    till.happens(Arm(Basket(Operation.PAYOUT, 0, b"t" * 16, is_overridden=True)))
    assert bool(greens(till.hold(chip))) == is_paid


@pytest.mark.parametrize("is_overridden", [False, True])
@pytest.mark.parametrize("spent_minor", [0, 5000])
def test_payout_beyond_the_offline_limit_names_it_and_asks_for_no_pin(site, till, spent_minor, is_overridden):
    chip = site.top_up(till, 20_000)
    till.is_online = False
    assert not spent_minor or till.pay(chip, spent_minor)
    till.happens(Arm(Basket(Operation.PAYOUT, 0, b"t" * 16, is_overridden=is_overridden)))
    (red,) = reds(till.hold(chip))
    panel, _seconds = transient_panel(red, EUR)
    assert "Try again when this till is online" in panel.staff and "offline limit of EUR 150.00" in panel.staff
    assert panel.pin_prompt is None


@pytest.mark.parametrize("is_answered", [True, False])
def test_override_waits_for_a_reachable_ledger(site, till, is_answered):
    chip, new = site.top_up(till, 2000), site.world.chip(0)
    till.happens(Arm(Basket(Operation.REISSUE, 2000, b"t" * 16, till.view.taps(chip.card)[-1][1], is_overridden=True)))
    assert notices(till.hold(new)) == [TapNotice.CHECK_NEEDED]
    if is_answered:
        site.sync()
    till.wait(1 if is_answered else 30)
    assert greens(till.hold(new))
    assert len(overrides(till)) == (not is_answered)


def test_approved_payout_holds_back_the_bank_payout_until_its_tap_arrives(site, till):
    chip = site.top_up(till, 2000)
    end_event(site)
    assert till.pay_out(chip)
    assert assess_payable(site.gateway.views, chip.card, lambda *_: ()).holds == (Hold.RESERVED,)
    site.sync()
    payable = assess_payable(site.gateway.views, chip.card, lambda *_: ())
    assert (payable.amount_minor, payable.holds) == (0, ())


def test_ledger_approves_the_record_of_a_cancelled_sale(site, till):
    bar, chip = site.reader("Bar"), site.top_up(till, 2000)
    bar.sale(800)
    bar.hold(chip, torn_after=len(chip.slots[0]))
    bar.cancel()
    site.sync()
    assert till.presented(chip).view.record.balance == 1200
    decide = partial(decide_check, record_hash(till.presented(chip).view.record.encode()), 1200, has_gaps=False)
    assert decide(till.view.account(chip.card)) is None
    assert decide(till.view.account(chip.card), is_aborted=True) == CheckDecision(CheckVerdict.ALLOWED, 2000)
    assert till.pay_out(chip)


@pytest.mark.parametrize("is_copy", [False, True])
def test_torn_replacement_that_is_topped_up_as_blank_looks_like_a_copy_and_loses_nothing(site, till, is_copy):
    """The write either never reached the chip, or did, and a blank copy was topped up. The logs are the same."""
    other, lost, new = site.reader("Other"), site.top_up(till, 2000), site.world.chip(0)
    blank, other.is_online = new.clone(), False
    order_reissue(till, lost, 2000)
    till.hold(new)
    site.sync()
    till.hold(new, **({"away_after_write": True} if is_copy else {"torn_after": 0}))
    till.cancel()
    assert other.perform(blank if is_copy else new, Operation.TOP_UP, 500)
    site.sync(till, other)
    records = sorted((record_of(written).seq, record_of(written).balance) for _, written in till.view.taps(new.card))
    assert records == [(1, 500), (1, 2000)] and len(till.view.account(new.card).conflicts) == 1
    other.is_online = True
    assert other.reissue(new, site.world.chip(0)) == 2500


@pytest.mark.parametrize("is_online", [True, False])
@pytest.mark.parametrize(("operation", "own_minor"), [(Operation.TOP_UP, 500), (Operation.ISSUE, 0)])
def test_next_guest_in_the_queue_does_not_get_the_balance(site, till, operation, own_minor, is_online):
    lost, next_guest = site.top_up(till, 2000), site.world.chip(0)
    till.perform(next_guest, operation, own_minor)
    till.is_online, till.has_manager = is_online, True
    assert not till.reissue(lost, next_guest)
    assert reds(till.screens)[-1].refusal.reason is DeclineReason.ISSUED_ALREADY
    assert till.view.account(next_guest.card).balance_minor == own_minor
    assert till.reissue(lost, site.world.chip(0)) == 2000


def test_rest_of_a_balance_moves_onto_the_guests_own_replacement(site, till):
    lost, new = site.top_up(till, 2000), site.world.chip(0)
    record, till.has_manager = till.view.taps(lost.card)[-1][1], True
    assert till.perform(new, Operation.REISSUE, 1500, record) and till.pay(new, 300)
    till.is_online = False
    assert till.perform(new, Operation.REISSUE, 500, record_after_reissue(record)) == 500
    assert till.view.account(new.card).balance_minor == till.presented(new).record.balance == 1700


def replace_twice_with_a_hold(site, till):
    """Return a wristband whose chip has 150.00, and whose account has 300.00, of which 150.00 is held back."""
    desk, old = site.reader("Desk"), site.top_up(till, 30_000)
    second, third = site.world.chip(0), site.world.chip(0)
    desk.is_online = False
    assert desk.reissue(old, second) == till.pay_out(old) == 30_000
    desk.is_online = True
    site.sync()
    assert till.perform(third, Operation.REISSUE, 15_000, till.view.taps(second.card)[-1][1]) == 15_000
    site.sync()
    return third


def sync_balance(till, chip):
    about = till.presented(chip).record.encode()
    till.happens(Arm(Basket(Operation.REISSUE, 30_000, b"s" * 16, about, card=chip.card)))
    assert [green.balance_minor for green in greens(till.hold(chip))] == [15_000]


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_hold_is_deducted_once_from_a_second_replacement(site, till, is_synced):
    bar = site.reader("Bar")
    chip = replace_twice_with_a_hold(site, till)
    if is_synced:
        sync_balance(till, chip)
        site.sync()
    (shown,) = bar.hold(chip)
    assert (shown.balance_minor, shown.account.shortfall_minor) == (15_000, 0)
    for left_minor in 10_000, 5000, 0:
        assert bar.pay(chip, 5000) and greens(bar.screens)[-1].balance_minor == left_minor
        site.sync()
    assert not bar.pay(chip, 1)


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_payout_leaves_nothing_to_spend_beside_a_hold(site, till, is_synced):
    bar = site.reader("Bar")
    chip = replace_twice_with_a_hold(site, till)
    bar.is_online = False
    if is_synced:
        sync_balance(till, chip)
        site.sync()
    assert till.pay_out(chip) == 15_000 and greens(till.screens)[-1].balance_minor == 0
    assert till.presented(chip).record.balance == (15_000 if is_synced else 0)
    assert bar.presented(chip).free_minor == 0


def test_a_purchase_that_has_not_arrived_does_not_double_a_hold(site, till):
    bar, other = site.reader("Bar"), site.reader("Other")
    chip = replace_twice_with_a_hold(site, till)
    assert other.pay(chip, 500)
    assert bar.presented(chip).free_minor == 14_500


@pytest.mark.parametrize("spent_minor", [0, 400, 2500])
def test_a_top_up_that_has_not_arrived_does_not_raise_a_hold(site, till, spent_minor):
    """Until its entry arrives, the top-up may be a balance sync, so it frees nothing either."""
    bar, other = site.reader("Bar"), site.reader("Other")
    chip = replace_twice_with_a_hold(site, till)
    assert till.perform(chip, Operation.TOP_UP, 1000)
    if spent_minor:
        assert other.pay(chip, spent_minor)
    assert bar.presented(chip).free_minor == 15_000 - spent_minor
    site.sync()
    assert bar.presented(chip).free_minor == 16_000 - spent_minor


def test_a_balance_sync_that_has_not_arrived_frees_no_hold(site, till):
    bar = site.reader("Bar")
    chip = replace_twice_with_a_hold(site, till)
    sync_balance(till, chip)
    assert bar.presented(chip).free_minor == 15_000


async def test_an_offline_replacement_is_not_replaced_offline_until_the_ledger_has_it(site, till, tmp_path):
    site.publish(Kind.DEVICE, site.service.certificate.der)
    old, new = site.top_up(till, 2000), site.world.chip(0)
    till.is_online, till.has_manager = False, True
    assert till.reissue(old, new)
    views = till.replica.views
    device = SimpleNamespace(
        views=views, cards=views.cards, venue=views.venue, identity=SimpleNamespace(directory=tmp_path)
    )
    replace_again = partial(clear_replacement, device, new.card, Proof(), AtCounter(is_offline=True), "reissue")
    with pytest.raises(RegisterError, match="itself a replacement"):
        await replace_again()
    site.sync(till)
    with pytest.raises(PinNeeded):
        await replace_again()
