"""The night report's amounts equal the ledger's on histories full of faults, and its lower bounds are true."""

from copy import replace
from functools import cache
from random import Random

import pytest

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.takings import compute_takings
from gateway.settlement.reports.takings_report import takings_fields
from gateway.settlement_api import OfferedBatch
from mesh.payments.formats.currency import Currency
from mesh.payments.views.monitoring.money_at_risk import sum_money_at_risk
from mesh.payments.views.night.money import EventMoney
from mesh.payments.views.night.scope import WHOLE_EVENT, NightIndex, Scope
from mesh.payments.views.night.shifts import stored_shifts
from mesh.payments.views.night.terms import ScopeKind
from mesh.payments.views.night.wording import Wording
from tests.support.choices import SCRIPTED
from tests.support.histories.ledger import Evening as LedgerEvening
from tests.support.histories.night import Evening, split_at_random
from tests.support.night.logs import HeldLogs, acknowledgements
from tests.support.night.reports import troubled_night
from tests.support.night.totals import amounts_in
from tests.support.tiers import script_or_soak

RANDOM_SEEDS = range(30)
SEEDS = (*RANDOM_SEEDS, SCRIPTED)


@cache
def play(new_ledger, seed):
    """Return the ledger's accounts and takings, and a device with the same entries."""
    evening = Evening(seed)
    logs = [*evening.logs, evening.office]
    with new_ledger(evening.venue.root) as ledger:
        ledger.accept([OfferedBatch(*batch) for log in logs for batch in log.runs()])
        contested = [(log.log_id, log.from_seq) for log in ledger.reports.contested_logs(100)]
        accounts, takings = ledger.totals().accounts, ledger.reports.takings()
    settled = {log.log_id: (log, evening.rng.randint(0, log.head_seq), None) for log in evening.logs}
    logs.append(acknowledgements(evening.venue, *settled.values()))
    held = HeldLogs(evening.venue, logs, seed=seed, revocations=evening.revocations, contested=contested)
    return accounts, takings, held


@pytest.mark.proves("C8")
@pytest.mark.parametrize("seed", SEEDS)
def test_losses_and_balances_equal_the_ledgers_accounts(new_ledger, seed):
    accounts, _, held = play(new_ledger, seed)
    money = held.money()
    for account in (Account.LOSS, Account.SUSPENSE, Account.BORNE_BY_VENUE):
        listed = sum(loss.amount_minor for loss in money.losses if loss.account == account.name.lower())
        assert listed == accounts[account], account
    assert money.places.on_wristbands_minor == -accounts[Account.CARD_LIABILITY]
    assert money.places.top_ups_minor == accounts[Account.TOP_UP_CASH]


@pytest.mark.parametrize("seed", SEEDS)
def test_sales_and_drawers_equal_the_takings(new_ledger, seed):
    _, report, held = play(new_ledger, seed)
    money = held.money()
    expected = {
        device.serial: (one.sold_minor - one.refunded_minor + one.by_method.total(), one.topped_up_minor)
        for device, one in report.by_device()
    }
    found = {serial: (one.sales_minor, one.top_ups_minor) for serial, one in money.devices.items()}
    assert found == dict.fromkeys(found, (0, 0)) | expected
    assert sum(money.places.credits) == report.total().credits_minor
    counts = [
        (register.name, signed.z, day.expected_minor, day.difference_minor)
        for register, day, signed in report.shifts
        if signed is not None
    ]
    drawers = [(one.device, one.z, one.expected_minor, one.difference_minor) for one in money.drawers]
    assert [drawer for drawer in drawers if drawer[1]] == counts
    open_shifts = {(shift.register.name, None, shift.day.expected_minor, None) for shift in report.shifts}
    assert {drawer for drawer in drawers if not drawer[1]} <= open_shifts


@pytest.mark.parametrize("seed", SEEDS)
def test_the_places_of_the_money_add_up_to_its_sources_whatever_is_missing(seed):
    evening = Evening(seed)
    rng, logs = evening.rng, [*evening.tills, *evening.bars]
    stored = [log.fork(rng.choice([None, rng.randint(1, len(log.entries))])) for log in logs]
    settled = acknowledgements(evening.venue, *((log, rng.randint(0, log.head_seq), 300) for log in logs))
    money = HeldLogs(
        evening.venue, [evening.config, *stored, evening.office, settled], revocations=evening.revocations
    ).money()
    report = replace(troubled_night(), money=money.places, totals=money.totals)
    assert sum(report.money_places().values()) == sum(report.money_sources().values())


@pytest.mark.parametrize("seed", SEEDS)
def test_takings_on_a_device_equal_the_ledgers(new_ledger, seed):
    _, expected, held = play(new_ledger, seed)
    found = compute_takings(stored_shifts(held, WHOLE_EVENT))
    assert takings_fields(found, {}) == takings_fields(expected, {})


@pytest.mark.parametrize("seed", SEEDS)
def test_nights_add_up_to_the_event_wherever_they_divide_a_log(new_ledger, seed):
    _, takings, held = play(new_ledger, seed)
    nights, wording = split_at_random(held, Random(seed)), Wording(Currency("EUR", 2), 0)
    parts = [EventMoney(held, nights, (), wording).section(night.number, night_only=True) for night in nights]
    assert amounts_in([(part.places, part.devices) for part in parts], but="on_wristbands_minor") == amounts_in(
        [(held.money().places, held.money().devices)], but="on_wristbands_minor"
    )
    scopes = [Scope(ScopeKind.NIGHT, night.number, NightIndex(nights).night_of) for night in nights]
    reports = [compute_takings(stored_shifts(held, scope)) for scope in scopes]
    assert amounts_in(map(additive_takings, reports)) == amounts_in([additive_takings(takings)])


def additive_takings(report):
    differences = {(shift.register.serial, shift.day.z): shift.day.difference_minor for shift in report.shifts}
    return dict(report.hours), dict(report.products.by_name), report.by_cashier(), differences


@pytest.mark.parametrize("seeds", script_or_soak(RANDOM_SEEDS))
def test_the_histories_have_losses_for_many_reasons(new_ledger, seeds):
    reasons = {loss.reason for seed in seeds for loss in play(new_ledger, seed)[2].money().losses}
    assert reasons >= {
        "double_spend",
        "invalid_credit",
        "missing_entries",
        "revoked_device",
        "untrusted_log",
        "reimbursement",
    }


class EveningWithAborts(LedgerEvening):
    def __init__(self, seed):
        self.aborted = []
        """The log, seq and amount of each aborted write. It counts as missing until its ABORT arrives."""
        super().__init__(seed)

    def give_up(self, band, bar):
        before = band.balance
        super().give_up(band, bar)
        self.aborted.append((bar, bar.head_seq, before - band.balance))


def check_missing_amounts():
    """Check the lower bounds on random parts of random histories, and return them."""
    bounds = []
    for seed in range(3 * len(RANDOM_SEEDS)):
        evening = EveningWithAborts(seed)
        if evening.lost or evening.control.head_seq:  # Those taps are in no money log.
            continue
        for _ in range(10):
            evening.sell(evening.rng.choice(evening.bands), evening.rng.choice(evening.bars))
        logs = [*evening.tills, *evening.bars]
        held = [log.fork(evening.rng.choice([None, evening.rng.randint(1, len(log.entries))])) for log in logs]
        devices = HeldLogs(evening.venue, [evening.config, *held]).money().devices
        for log, part in zip(logs, held, strict=True):
            bounds.append(devices[log.device.certificate.serial].missing_minor)
            aborted = sum(amount for one, seq, amount in evening.aborted if one is log and seq > part.head_seq)
            assert bounds[-1] <= aborted + sum_money_at_risk(log.entries[len(part.entries) :]).amount_minor, seed
    return bounds


@pytest.mark.full
def test_missing_amounts_never_exceed_the_missing_entries():
    check_missing_amounts()


@pytest.mark.soak
def test_random_histories_have_missing_amounts():
    assert sum(map(bool, check_missing_amounts())) >= 10


def test_sale_that_only_the_next_bar_has_read_is_missing():
    evening = LedgerEvening(SCRIPTED)
    band, (bar, next_bar, _) = evening.new_wristband(), evening.bars
    stored = bar.fork(None)
    band.sell(bar, 300)
    band.sell(next_bar, 100)
    devices = HeldLogs(evening.venue, [evening.config, *evening.tills, stored, next_bar]).money().devices
    assert devices[bar.device.certificate.serial].missing_minor == 300
