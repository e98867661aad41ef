"""The amounts of the night report. tests/property/test_night_money.py compares them with the ledger's."""

from copy import replace

import pytest

from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.courier_pickup import Pickup, encode_pickup
from mesh.payments.entries.end import EndBody, UnfinishedTap
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_LATEST
from mesh.payments.entries.sale import LineKind, Tender
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import TillAction
from mesh.payments.entries.wristband_record import RECORD_BYTES
from mesh.payments.formats.currency import Currency
from mesh.payments.views.monitoring.money_at_risk import sum_money_at_risk
from mesh.payments.views.night.drawers import LISTED_MAX
from mesh.payments.views.night.losses import ITEMS_PER_REASON_MAX
from mesh.payments.views.night.report import Case, MoneyPlaces
from mesh.payments.views.night.undecided import find_undecided
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.register.voucher_number import make_voucher_number
from mesh.payments.views.sales.running_totals import RUN_ENTRIES
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.reissues import record_after_reissue
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.night.logs import HeldLogs, acknowledgements
from tests.support.night.reports import troubled_night
from tests.support.register.money_log import RegisterLog, cash, line
from tests.support.rules import config_log


class Event:
    def __init__(self, rules=RULES_LATEST):
        self.venue = Venue("Money")
        self.till = LogWriter(self.venue.device("Till", Role.TILL))
        self.bar, self.far = (LogWriter(self.venue.device(name, Role.READER)) for name in ("Bar", "Far"))
        self.config = config_log(self.venue, rules)
        self._numbers = iter(range(1000))

    def wristband(self, amount_minor=5000, mac_key=None):
        band = Wristband(self.venue, next(self._numbers), mac_key)
        if amount_minor:
            band.issue(self.till, amount_minor)
        return band

    def hold(self, logs, **options):
        return HeldLogs(self.venue, [self.config, *logs], **options)

    def money(self, *others, **options):
        return self.hold([self.till, self.bar, self.far, *others], **options).money()

    def without_far(self, *others):
        """Return the section, and the far bar's part of it, as seen without that bar's sales."""
        money = self.hold([self.till, self.bar, self.far.fork(1), *others]).money()
        return money, money.devices[self.far.device.certificate.serial]


@pytest.fixture
def event():
    return Event()


def close(log, *unfinished):
    """Return the control log of a device that has closed."""
    control, head = (
        LogWriter(log.device, Lane.CONTROL, number=log.head_seq),
        KnownHead(log.log_id, log.head_seq, log.head_id),
    )
    control.append(Kind.CLOSE, CloseBody(is_final=True, money=(head,), was_selling=True, seen=b"").encode())
    control.append(Kind.END, EndBody(head, unfinished).encode())
    return control


def test_each_sale_counts_where_it_has_come_furthest(event):
    band = event.wristband()
    for amount_minor in (100, 200, 400):
        band.sell(event.bar, amount_minor)
    control = LogWriter(event.bar.device, Lane.CONTROL)
    control.append(Kind.CARRIED, encode_pickup(Pickup(bytes(8), ((event.bar.log_id, 2),))))
    others = control, acknowledgements(event.venue, (event.bar, 1, 100))

    assert event.money(*others).places == MoneyPlaces(4300, 400, 200, 0, 100, 5000, 5000)
    assert event.money(*others, role=Role.GATEWAY).places == MoneyPlaces(4300, 0, 0, 600, 100, 5000, 5000)


def test_a_sale_that_only_a_wristband_shows_is_in_one_place(event):
    band = event.wristband(5000)
    band.sell(event.far, 1950)
    band.sell(event.bar, 500)
    money, _ = event.without_far()

    report = replace(troubled_night(), money=money.places, totals=money.totals)

    assert (report.money_places()["on wristbands"], report.money_places()["at bars only"]) == (2550, 2450)
    assert sum(report.money_places().values()) == sum(report.money_sources().values()) == 5000


def test_a_device_has_the_amount_that_its_status_shows(event):
    register, band = RegisterLog(event.venue), event.wristband()
    band.void(register.log, band.sell(register.log, 300))
    band.top_up(register.log, 1000)
    register.sell([line(-250)], cash(-250))

    money = event.money(register.log).devices[register.log.device.certificate.serial]

    assert money.held_minor == money.unsettled_minor == sum_money_at_risk(register.log.entries).amount_minor == 1850
    assert (money.sales_minor, money.top_ups_minor) == (-250, 1000)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("restarts", [False, True])
def test_only_a_refund_without_a_receipt_is_a_credit(event, seed, restarts):
    band, register = event.wristband(), RegisterLog(event.venue)
    register.log = event.till
    band.tap(event.till, Operation.REFUND, 3000)
    event.till.append(Kind.SUPPLEMENT, Supplement(cashier=1).encode())
    cups = band.tap(event.till, Operation.REFUND, 400)
    if restarts:
        register.log = LogWriter(event.till.device, number=1, known=[event.till])
    register.sell([line(-400, kind=LineKind.CUP_BACK)], Tender(PaymentMethod.WRISTBAND, -400, cups.tap_id))

    (night,) = event.money(*[register.log] * restarts, seed=seed).nights

    assert (night.turnover_minor, night.credits_minor) == (-400, 3000)


def test_only_the_entries_around_the_acknowledged_one_are_read(event):
    for _ in range(10):
        band = event.wristband()
        for _ in range(RUN_ENTRIES // 2):
            band.sell(event.bar, 10)
    held = event.hold([event.till, event.bar, acknowledgements(event.venue, (event.bar, 150, 1500))])

    assert held.money().places.in_ledger_minor == 1500
    assert 0 < held.entries_read <= RUN_ENTRIES


@pytest.mark.parametrize("mac_key", [None, bytes(16)], ids=["signed", "small chip"])
def test_a_record_that_another_bar_read_shows_a_missing_sale(event, mac_key):
    seen, unseen = event.wristband(mac_key=mac_key), event.wristband(mac_key=mac_key)
    seen.sell(event.far, 750)
    unseen.sell(event.far, 300)
    seen.sell(event.bar, 100)

    money, far = event.without_far()

    assert (far.missing_minor, money.places.at_bars_minor) == (750, 850)


def test_a_forged_record_accuses_nobody(event):
    band = event.wristband()
    band.sell(event.far, 750)
    band.sealed = band.sealed[:-1] + bytes([band.sealed[-1] ^ 1])
    band.sell(event.bar, 100)

    assert event.without_far()[1].missing_minor == 0


def test_a_series_of_missing_taps_counts_for_the_venue_but_for_no_device(event):
    band = event.wristband()
    for log in (event.far, event.far, event.bar):
        band.sell(log, 200)

    money, far = event.without_far()

    assert (far.missing_minor, money.places.at_bars_minor) == (0, 600)
    assert [(one.code, one.subject, one.amount_minor) for one in money.problems] == [("missing_taps", "Far", 400)]


@pytest.mark.parametrize("has_genesis", [True, False])
def test_sales_that_the_ledger_has_are_not_at_the_bar(event, has_genesis):
    band = event.wristband()
    event.wristband().sell(event.far, 300)
    band.sell(event.far, 750)
    band.sell(event.bar, 100)
    known = event.far.fork(1) if has_genesis else LogWriter(event.far.device, Lane.CONTROL)
    logs = [event.till, event.bar, known, acknowledgements(event.venue, (event.far, 2, 1050))]

    money = event.hold(logs).money()

    assert (money.places.at_bars_minor, money.places.in_ledger_minor) == (100, 1050)
    assert money.devices[event.far.device.certificate.serial].missing_minor == (1050 if has_genesis else 750)


def test_an_unfinished_tap_is_listed_and_not_missing(event):
    band = event.wristband()
    tap = band.propose(event.far.device, Operation.SALE, 750)
    band.sealed = tap.written
    band.sell(event.bar, 100)

    money, far = event.without_far(close(event.far, UnfinishedTap(tap.tap_id, Operation.SALE, 750, band.card)))

    assert far.missing_minor == 0
    assert [(one.account, one.reason, one.amount_minor, one.device) for one in money.losses] == [
        ("unposted", "unfinished_tap", 750, "Far")
    ]


def test_spending_on_a_replaced_wristband_is_explained(event):
    lost = event.wristband()
    event.wristband(0).reissue(event.till, lost, 5000)
    lost.sell(event.far, 750)

    [problem] = event.money().problems
    held = event.hold([event.till, event.bar, event.far])
    [charge] = find_undecided(held, Wording(Currency("EUR", 2), 0)).warnings

    assert charge.code == "undecided_charge"
    assert (problem.code, problem.subject) == ("loss_replaced_wristband", wristband_number(lost.card))
    assert problem.text.startswith(f"EUR 7.50 is lost. Wristband {problem.subject} at Far: a lost wristband was used")


@pytest.mark.parametrize(("resolution", "problems"), [(None, ["loss_double_spend"]), ("written_off", [])])
def test_a_loss_is_a_problem_until_its_case_is_resolved(event, resolution, problems):
    band = event.wristband(500)
    band.clone().sell(event.far, 400)
    band.sell(event.bar, 300)
    case = Case("id", wristband_number(band.card), 400, resolution, ())

    money = event.hold([event.till, event.bar, event.far]).money(cases=[case])

    assert [(loss.amount_minor, loss.device) for loss in money.losses] == [(200, "Bar and Far")]
    assert [problem.code for problem in money.problems] == problems


def test_a_second_reissue_is_explained(event):
    lost = event.wristband()
    for _ in range(2):
        event.wristband(0).reissue(event.till, lost, 5000)

    assert [(one.reason, one.amount_minor) for one in event.money().losses] == [("reissued_twice", 5000)]


@pytest.mark.parametrize(("rules", "reason"), [(RULES_LATEST, "invalid_credit"), (RULES_ACCOUNTS, "unexplained")])
def test_spending_an_aborted_top_up_is_a_loss(rules, reason):
    event = Event(rules)
    band = event.wristband(100)
    aborted = band.propose(event.till.device, Operation.TOP_UP, 900)
    event.till.abort(aborted.tap_id, aborted.written)
    band.sealed = aborted.written
    band.sell(event.bar, 600)

    assert [(one.account, one.reason, one.amount_minor) for one in event.money().losses] == [("loss", reason, 500)]


def test_a_reused_voucher_is_listed_with_its_second_payment(event):
    registers, number = [RegisterLog(event.venue, name) for name in "AB"], make_voucher_number(bytes(32), 500, 1)
    for register, amount_minor in zip(registers, (500, 400), strict=True):
        register.sell([line(amount_minor)], Tender(PaymentMethod.VOUCHER, amount_minor, number.encode()))

    (loss,) = event.money(*(register.log for register in registers)).losses

    assert (loss.reason, loss.amount_minor, loss.device) == ("voucher_used_twice", 400, "A and B")


def test_a_long_list_of_losses_is_shortened_and_keeps_its_sum(event):
    for _ in range(ITEMS_PER_REASON_MAX + 10):
        event.wristband().sell(event.far, 100)

    money = event.money(revocations=[event.venue.revocation(event.far.device, (event.far, 0))])

    assert [loss.amount_minor for loss in money.losses] == [100] * ITEMS_PER_REASON_MAX + [1000]
    assert [(one.code, one.subject, one.amount_minor) for one in money.problems] == [
        ("suspense_revoked_device", "Far", 6000)
    ]


def test_an_uncounted_drawer_is_a_problem_once_its_device_has_closed(event):
    event.wristband(2000)

    assert [drawer.expected_minor for drawer in event.money().drawers] == [2000]
    assert not event.money().problems
    assert [(one.code, one.amount_minor) for one in event.money(close(event.till)).problems] == [
        ("drawer_not_counted", 2000)
    ]


def test_the_largest_differences_get_a_problem_each_and_the_others_share_one(event):
    registers = [RegisterLog(event.venue, f"Bar {number}") for number in range(1, LISTED_MAX + 3)]
    for number, register in enumerate(registers, 1):
        register.till(TillAction.FLOAT, 10_000)
        register.count(10_000 - 100 * number)

    problems = event.money(*(register.log for register in registers)).problems

    assert [problem.amount_minor for problem in problems] == [-700, -600, -500, -400, -300, -300]
    assert problems[0].text == "The cash drawer at Bar 7 is EUR 7.00 short (Z 1)."
    assert problems[-1].subject == "2 more drawers"


def two_nights(event):
    """Return a register's logs. Its drawer is EUR 1 short in the first night, and is counted after the close."""
    register = RegisterLog(event.venue)
    first = register.log
    register.sell([line(500)], cash(500))
    control, closing = close(first), register.days()[-1].closing
    register.log = LogWriter(first.device, number=1, known=[first, control], night=2)
    register.count(400, closing)
    register.sell([line(300)], cash(300))
    return first, control, register.log


def test_a_drawer_belongs_to_the_night_in_which_its_cash_moved(event):
    held = event.hold(two_nights(event))

    assert [[(one.z, one.expected_minor) for one in held.money(night).drawers] for night in (1, 2)] == [
        [(1, 500)],
        [(None, 700)],
    ]


def test_missing_entries_cause_no_false_difference(event):
    _, control, second = two_nights(event)
    held = event.hold([control, second])

    assert [one.difference_minor for one in held.money().drawers if one.z] == [-100]


@pytest.mark.parametrize("mac_key", [None, bytes(16)], ids=["signed", "small chip"])
def test_a_missing_sale_is_reported_after_its_wristband_was_replaced(event, mac_key):
    old = event.wristband(mac_key=mac_key)
    old.sell(event.far, 320)
    event.wristband(0, mac_key).reissue(event.till, old, 4680)

    assert [(one.code, one.subject, one.amount_minor) for one in event.without_far()[0].problems] == [
        ("missing_taps", "Far", 320)
    ]
    assert not event.money().problems


def missing_amounts(money):
    return [problem.amount_minor for problem in money.problems if problem.code == "missing_taps"]


def test_a_missing_top_up_is_reported_once_after_two_reissues(event):
    far_till, old = LogWriter(event.venue.device("Far till", Role.TILL)), event.wristband()
    old.top_up(far_till, 700)
    event.wristband(0).reissue(event.till, old, 5000)
    event.wristband(0).tap(event.till, Operation.REISSUE, 700, about=record_after_reissue(old.sealed[:RECORD_BYTES]))

    assert missing_amounts(event.money(far_till.fork(1))) == [700]
    assert missing_amounts(event.money(far_till)) == []


def test_a_missing_sale_that_a_reissue_and_a_later_tap_both_show_counts_once(event):
    old = event.wristband()
    old.sell(event.far, 320)
    event.wristband(0).reissue(event.till, old, 4680)
    old.sell(event.far, 100)
    old.sell(event.bar, 50)

    assert missing_amounts(event.without_far()[0]) == [420]
