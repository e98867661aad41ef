"""The void of a top-up returns money once, and only after the wristband has lost it."""

from contextlib import closing
from copy import replace
from unittest.mock import Mock

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.formatting.labels import operation_label
from mesh.payments.views.register.day import business_days
from mesh.payments.views.register.z_report import ReportHeading, z_report_lines
from mesh.payments.views.wristbands.top_up_voids import is_top_up_void
from mesh.payments.views.wristbands.view import WristbandsView
from reader.display.lines import format_line
from reader.display.panels import steady_panel, transient_panel
from reader.orders.intent import Basket
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.top_up_voids import CARD_REFUND_DUE
from reader.register.drawer import RegisterError
from reader.register.last_top_up import find_last_top_up
from reader.screen.night_commands import NightCommands
from reader.tap import events
from reader.tap.events import TapNotice
from reader.tap.recovery import ReturnedEntries, apply_returned_entries
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.orders import CARD, CASH, order, told
from tests.support.register.partitions import Site
from tests.support.register.tap_scenarios import balance, scenario

TAP_STEPS = [events.StoreIntent, events.WriteSlot, events.ReadBack, events.CommitEntry, events.Show, events.DropIntent]


def entries(till):
    return [decode_entry(data) for data in till.log.entries[1:]]


def last_top_up(till):
    return find_last_top_up(reversed(entries(till))).top_up


def day(till):
    ((open_day, _),) = business_days(entries(till))
    return open_day


def top_up(till, amount_minor=50_000, *, by_card=False, chip=None):
    """Top up at a venue whose offline ceiling lets a till void all of it without an online check."""
    chip, terms = chip or till.world.chip(0), till.world.terms
    till.world.terms = replace(terms, stated=replace(terms.stated, offline_ceiling_minor=100_000))
    till.ring(Operation.TOP_UP, amount_minor)
    if by_card:
        till.happens(Pay(CARD))
        till.happens(events.CardCharged(b"77"))
    assert greens(till.hold(chip))
    return chip


def correct(till, corrected_minor=0, recorded=None):
    recorded = recorded or last_top_up(till)
    change_minor = corrected_minor - recorded.amount_minor
    operation = Operation.TOP_UP if change_minor > 0 else Operation.PAYOUT
    till.world.tap_ids += 1
    basket = Basket(operation, abs(change_minor), till.world.tap_ids.to_bytes(16), card=recorded.record.card)
    return till.happens(events.Arm(replace(basket, corrects=recorded)))


def decline_reason(screens):
    (red,) = reds(screens)
    assert not greens(screens)
    return red.refusal.reason


@scenario
def test_till_without_the_reader_role_lowers_raises_and_voids(world, bar):
    till, chip = world.counter("till", Role.TILL), world.chip(700)
    world.round_cash_to(5)
    top_up(till, 10_002, chip=chip)
    for corrected_minor, cash_minor, text in (
        (5003, 5005, "Keep EUR 50.05 in total, and return the rest."),
        (6001, 6000, "pays EUR 60.00 in total."),
        (0, 0, "Return any cash paid for it."),
    ):
        correct(till, corrected_minor)
        assert steady_panel(till.machine, EUR, Abilities()).choices == ("cancel",)
        (green,), abilities = greens(till.hold(chip)), Abilities(cash_increment=5)
        assert format_line(green, EUR, abilities).endswith(text)
        staff = transient_panel(green, EUR, abilities)[0].staff
        assert text in staff and "rounded" not in staff
        giveaway = [] if corrected_minor == 6001 else [Kind.GIVEAWAY]
        assert till.transactions[-1] == [*giveaway, Kind.ADJUSTMENT, Kind.SUPPLEMENT, Kind.TAP]
        assert (balance(till, chip), day(till).expected_minor) == (700 + corrected_minor, cash_minor)
        assert (day(till).drawer.top_ups_minor, last_top_up(till).amount_minor) == (corrected_minor, corrected_minor)
    assert (day(till).adjusted_minor(None), day(till).drawer.paid_out_minor) == (4999 + 6001, 0)
    assert not day(till).is_empty
    bar.sale(700)
    assert greens(bar.hold(chip))


def test_only_the_unused_wristband_of_the_top_up_is_changed(world, bar):
    other, chip = world.chip(60_000), top_up(bar)
    correct(bar)
    assert notices(bar.hold(other)) == [TapNotice.NOT_THE_ONE_THAT_PAID]
    assert notices(bar.void_last()) == [TapNotice.VOID_ARMED], "a double touch does not cancel it"
    offline = world.counter("offline", view=WristbandsView(rules=lambda: RULES_LATEST))
    offline.sale(1)
    assert greens(offline.hold(chip))
    screens = bar.hold(chip)
    assert decline_reason(screens) is DeclineReason.USED_SINCE and "return no money" in told(screens)
    assert (balance(bar, chip), balance(bar, other)) == (50_000, 60_000)


def test_second_void_is_declined_on_the_wristband_and_on_its_copy(world, bar):
    chip = top_up(bar, 2000, chip=world.chip(5000))
    copy, stale = chip.clone(), last_top_up(bar)
    correct(bar)
    assert greens(bar.hold(chip))
    for presented, reason in ((chip, DeclineReason.USED_SINCE), (copy, DeclineReason.OLDER_STATE)):
        correct(bar, recorded=stale)
        assert decline_reason(bar.hold(presented)) is reason
    assert balance(bar, chip) == 5000


@pytest.mark.parametrize("repeats", [False, True], ids=["resumed", "entered again"])
@pytest.mark.parametrize("step", TAP_STEPS)
def test_power_cut_voids_once(bar, step, repeats):
    chip = top_up(bar)
    stale = last_top_up(bar)
    correct(bar, 5000)
    bar.hold(chip, killed_before=step)
    bar.restart()
    if repeats or step is events.StoreIntent:
        correct(bar, 5000, stale)
    (green,) = greens(bar.hold(chip))
    assert (green.balance_minor, balance(bar, chip), day(bar).expected_minor) == (5000, 5000, 5000)
    assert not bar.stored and not bar.machine.tap_id


def test_cancelled_torn_void_leaves_the_top_up(bar):
    chip = top_up(bar)
    correct(bar)
    assert notices(bar.hold(chip, torn_after=50)) == [TapNotice.HOLD_AGAIN]
    bar.cancel()
    assert (balance(bar, chip), day(bar).expected_minor) == (50_000, 50_000)
    correct(bar)
    assert greens(bar.hold(chip)) and day(bar).expected_minor == 0


def test_torn_void_returns_nothing_once_a_copy_has_spent_the_top_up(world, bar):
    chip, other = top_up(bar), world.counter("other")
    copy = chip.clone()
    correct(bar)
    bar.hold(chip, away_after_write=True)
    other.sale(500)
    assert greens(other.hold(copy))
    assert decline_reason(bar.hold(chip)) is DeclineReason.SPENT_ELSEWHERE
    assert day(bar).expected_minor == 50_000


@scenario
def test_card_is_refunded_after_the_tap_and_only_once(world, bar):
    chip = top_up(bar, by_card=True)
    correct(bar, 5000)
    bar.happens(Pay(CARD))
    assert len(bar.at_terminal) == 1, "the wristband still has the money"
    assert notices(bar.hold(chip)) == [CARD_REFUND_DUE]
    assert steady_panel(bar.machine, EUR, Abilities()).choices == ("card", "cancel")
    for event in (Pay(CASH), events.Arm(bar.basket(1, 99)), events.VoidLast(bytes(16))):
        assert notices(bar.happens(event)) == [CARD_REFUND_DUE]
    bar.happens(Pay(CARD))
    assert notices(bar.happens(events.CardNotCharged())) == [TapNotice.CARD_NOT_CHARGED]
    bar.happens(Pay(CARD))
    assert notices(bar.happens(events.CardResultUnknown(is_manual=True))) == [TapNotice.ASK_TERMINAL]
    assert notices([*bar.hold(chip), *bar.happens(Pay(CARD)), *bar.cancel()]) == [TapNotice.ASK_TERMINAL] * 3
    assert notices(bar.happens(events.CardCharged())) == [TapNotice.TOP_UP_REFUNDED]
    assert [amount for amount, _ in bar.at_terminal] == [50_000, -45_000, -45_000]
    assert (balance(bar, chip), day(bar).card_top_ups_minor, day(bar).expected_minor) == (5000, 5000, 0)
    assert bar.half is None and not bar.stored and not bar.sales
    bar.sale(650)
    assert greens(bar.hold(chip))


@pytest.mark.parametrize("step", TAP_STEPS[1:])
def test_card_refund_survives_a_power_cut(bar, step):
    chip = top_up(bar, by_card=True)
    correct(bar)
    bar.hold(chip, killed_before=step)
    bar.restart()
    bar.hold(chip)
    assert notices(bar.restart()) == [TapNotice.ASK_TERMINAL], "a restored store may be older than the refund"
    bar.happens(events.CardNotCharged())
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    assert [amount for amount, _ in bar.at_terminal] == [50_000, -50_000]
    assert (balance(bar, chip), day(bar).card_top_ups_minor, bar.half, bar.stored) == (0, 0, None, {})


def test_torn_void_by_card_waits_for_another_saved_order(bar):
    chip = top_up(bar, by_card=True)
    correct(bar)
    bar.hold(chip, away_after_write=True)
    order(bar, 1000)
    bar.happens(Pay(CASH, 500))
    assert notices(bar.hold(chip)) == [TapNotice.FINISH_FIRST]
    bar.happens(Pay(CASH))
    assert notices(bar.hold(chip)) == [CARD_REFUND_DUE]


def test_cancelled_card_refund_goes_back_on_the_wristband(bar):
    chip = top_up(bar, by_card=True)
    correct(bar)
    bar.hold(chip)
    assert notices(bar.cancel()) == [TapNotice.TOP_UP_PAID]
    backup = bar.machine
    (green,) = greens(bar.hold(chip))
    assert (balance(bar, chip), day(bar).card_top_ups_minor, len(bar.at_terminal)) == (50_000, 50_000, 1)
    restored, _ = apply_returned_entries(backup, ReturnedEntries(taps={green.intent.tap_id}))
    assert restored.partial is None, "a restored till does not put it back again"


def void_by_card(till):
    chip = top_up(till, 3000, by_card=True)
    correct(till)
    assert notices(till.hold(chip)) == [CARD_REFUND_DUE]
    assert day(till).card_refunds_due_minor == 3000
    return chip


@pytest.mark.parametrize("outcome", ["refunded earlier", "refunded now", "put back"])
def test_till_that_lost_the_saved_refund_asks_until_it_has_an_outcome(bar, outcome):
    chip = void_by_card(bar)
    bar.half = None
    assert notices([*bar.restart(), *bar.tick()]) == [TapNotice.ASK_TERMINAL]
    if outcome != "refunded earlier":
        bar.happens(events.CardNotCharged())
        bar.cancel() if outcome == "put back" else bar.happens(Pay(CARD))
    bar.hold(chip) if outcome == "put back" else bar.happens(events.CardCharged(b"78"))
    at_terminal_minor = sum(amount for amount, _ in bar.at_terminal) - 3000 * (outcome == "refunded earlier")
    assert balance(bar, chip) == day(bar).card_top_ups_minor == at_terminal_minor
    assert (day(bar).card_refunds_due_minor, bar.restart(), bar.tick()) == (0, [], [])


def test_abandoned_card_refund_stays_due_without_blocking_the_till(bar):
    void_by_card(bar)
    bar.cancel()
    bar.cancel()
    bar.served()
    assert (bar.tick(), bar.half) == ([], None)
    top_up(bar, 700, by_card=True)
    report = z_report_lines(day(bar), ReportHeading("Till", str, str), EUR)
    assert "Card refunds still due 30.00" in " ".join(" ".join(report).split())
    assert notices(bar.happens(Pay(CARD))) == [TapNotice.ASK_TERMINAL]
    bar.happens(events.CardCharged())
    assert day(bar).card_refunds_due_minor == 0


def test_card_is_not_refunded_while_a_torn_top_up_may_have_put_the_money_back(bar):
    chip = void_by_card(bar)
    bar.cancel()
    bar.hold(chip, away_after_write=True)
    bar.restart()
    bar.cancel()
    bar.restart()
    bar.cancel()
    assert (bar.tick(), day(bar).card_refunds_due_minor) == ([], 3000)
    assert greens(bar.hold(chip))
    assert (balance(bar, chip), day(bar).card_refunds_due_minor) == (3000, 0)


def test_void_counts_towards_the_payout_cap(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(payout_cap_minor=30_000))
    chip = top_up(bar)
    correct(bar)
    assert "in steps of at most EUR 300.00" in told(bar.hold(chip))
    for corrected_minor in (20_000, 0):
        correct(bar, corrected_minor)
        assert greens(bar.hold(chip))


def test_offline_voids_and_sales_share_the_ceiling_although_no_acknowledgement_has_arrived(tmp_path):
    with closing(Site(tmp_path)) as site:
        till, bar = site.reader("till"), site.reader("bar")
        till.is_online = False
        chip = site.top_up(till, 50_000)
        site.gateway.pull(till.replica)  # The courier does not come back.
        site.sync(bar)
        copy = chip.clone()
        assert sum(bar.pay(copy, 5000) for _ in range(10)) == 50_000
        correct(till)
        assert decline_reason(till.hold(chip)) is DeclineReason.CHECK_UNANSWERED
        correct(till, 40_000)
        assert greens(till.hold(chip))
        correct(till, 30_000)
        assert decline_reason(till.hold(chip)) is DeclineReason.CHECK_UNANSWERED
        assert [till.pay(chip, 5000) for _ in range(2)] == [5000, 0]


def test_void_of_a_settled_top_up_needs_a_check_above_the_ceiling(tmp_path):
    with closing(Site(tmp_path)) as site:
        till, bar = site.reader("till"), site.reader("bar")
        chip = site.top_up(till, 50_000)
        till.is_online = bar.is_online = False
        correct(till, 5000)
        assert decline_reason(screens := till.hold(chip)) is DeclineReason.CHECK_UNANSWERED
        assert "This void needs an online check" in told(screens) and "pay out" not in told(screens)
        till.is_online = True
        correct(till, 5000)
        assert notices(till.hold(chip)) == [TapNotice.CHECK_NEEDED]
        site.sync(till)
        till.wait(1)
        assert greens(till.hold(chip))
        assert bar.pay(chip.clone(), 2500), "the record's counters do not include the void"
        site.sync(till)
        other = site.reader("other bar")
        other.is_online = False
        other.replica.pull(till.replica)
        assert other.pay(chip, 5000)


def test_credit_without_a_receipt_has_its_own_cap(world, bar):
    chip = world.chip(100)
    assert world.terms.caps.credit_minor == world.terms.caps.top_up_minor
    world.terms = replace(world.terms, stated=ConfiguredLimits(credit_cap_minor=500))
    bar.ring(Operation.REFUND, 501)
    assert "limited to EUR 5.00" in told(bar.hold(chip))
    bar.ring(Operation.REFUND, 500)
    assert "credit without receipt of EUR 5.00" in told(greens(bar.hold(chip)))
    world.terms = replace(world.terms, stated=ConfiguredLimits(credit_cap_minor=0))
    bar.ring(Operation.REFUND, 1)
    assert "Credits without receipt are switched off" in told(bar.hold(chip))
    order(bar, -600)
    assert greens(bar.hold(chip)), "returned deposits have a receipt"
    top_up(bar, 700, chip=chip)


def test_cancelled_void_that_reached_the_wristband_is_not_called_a_use(bar):
    chip = top_up(bar)
    correct(bar)
    bar.hold(chip, away_after_write=True)
    bar.cancel()
    correct(bar)
    assert "has changed since the top-up. Tap it again to check its balance" in told(bar.hold(chip))
    assert "too little: type 'correct'" in told(bar.hold(chip))


@pytest.mark.parametrize("spent_minor", [0, 100])
def test_top_up_can_be_voided_after_a_cancelled_void_and_a_balance_sync(world, bar, spent_minor):
    chip, other = top_up(bar, 4000, chip=world.chip(700)), world.counter("other")
    for _ in range(2):
        correct(bar)
        bar.hold(chip, away_after_write=True)
        bar.cancel()
        if spent_minor:
            other.sale(spent_minor)
            other.hold(chip)
        (shown,) = bar.hold(chip)
        bar.ring(Operation.REISSUE, shown.account.account_minor, shown.account.signed_record[:RECORD_BYTES], chip.card)
        assert "Sync balance: tap the same wristband" in told(bar.screens[-1:])
        assert greens(bar.hold(chip))
        if spent_minor:
            break
    correct(bar)
    assert bool(greens(bar.hold(chip))) == (not spent_minor)
    assert (balance(bar, chip), day(bar).expected_minor) == ((4600, 4000) if spent_minor else (700, 0))


def test_statement_names_a_void(bar):
    chip = top_up(bar)
    correct(bar, 5000)
    bar.hold(chip)
    bar.ring(Operation.PAYOUT, 0)
    bar.hold(chip)
    statement = told(bar.hold(chip))
    assert "- EUR 450.00 top-up void at" in statement and "- EUR 50.00 payout at" in statement


def test_statement_does_not_call_a_credit_a_refund(bar):
    chip = top_up(bar)
    bar.ring(Operation.REFUND, 300)
    bar.hold(chip)
    assert "+ EUR 3.00 credit or returned deposit at" in told(bar.hold(chip))


@pytest.mark.parametrize("line", ["count 500", "close", "close the night"])
async def test_shift_and_night_stay_open_during_a_correction(bar, line):
    top_up(bar)
    correct(bar)
    commands = NightCommands(Mock(), Mock(), lambda: bar.machine, is_stall=False)
    with pytest.raises(RegisterError, match="cancel the top-up correction first"):
        await commands.execute(line, "")


@pytest.mark.parametrize(("first_minor", "second_minor"), [(15_000, 14_999), (30_001, 0), (15_000, None)])
def test_steps_do_not_avoid_the_check_of_a_settled_top_up(tmp_path, first_minor, second_minor):
    with closing(Site(tmp_path)) as site:
        till = site.reader("till")
        chip = site.top_up(till, 30_000)
        correct(till, first_minor)
        assert greens(till.hold(chip))
        till.is_online = False
        if second_minor is None:
            till.ring(Operation.PAYOUT, 0)
        else:
            correct(till, second_minor)
        assert decline_reason(till.hold(chip)) is DeclineReason.CHECK_UNANSWERED
        till.is_online = True
        site.sync(till)
        correct(till, last_top_up(till).amount_minor - 100)
        assert greens(till.hold(chip))


def test_office_can_tell_a_void_from_a_payout(bar):
    chip = top_up(bar)
    correct(bar, 5000)
    bar.hold(chip)
    bar.ring(Operation.PAYOUT, 0)
    bar.hold(chip)
    taps = [decode_tap(entry.body) for entry in entries(bar) if entry.kind == Kind.TAP]
    labels = [operation_label(tap.operation, is_void=is_top_up_void(tap)) for tap in taps]
    assert labels == ["top-up", "top-up void", "payout"]
