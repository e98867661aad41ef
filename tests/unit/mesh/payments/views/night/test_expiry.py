"""Reports deduct expired balances without computing their accounts, and agree with those accounts."""

from unittest.mock import Mock

import pytest

from gateway.settlement.checkpoint import refresh_checkpoint
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries import manager_adjustment
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.service.night import open_night
from mesh.payments.views.wristbands import view
from mesh.payments.views.wristbands.adjustments import expired_minor
from tests.support.factory import Wristband
from tests.support.histories.adjustments import adjust
from tests.support.night.closing import ClosingNight


@pytest.fixture
def night(tmp_path):
    """One guest has EUR 35.00 left."""
    return ClosingNight(tmp_path)


def expire(log, card, amount_minor, number=1):
    adjust(log, Reason.EXPIRY, bytes(16), card=card, wristband_minor=-amount_minor, number=number)


def count_calls(monkeypatch, module, name):
    spy = Mock(wraps=getattr(module, name))
    monkeypatch.setattr(module, name, spy)
    return spy


def test_reports_and_running_devices_neither_decode_an_expiry_nor_compute_its_account(night, monkeypatch):
    expire(night.office, night.band.card, 3500)
    refresh_checkpoint(night.upload(), night.venue.root)
    accounts = count_calls(monkeypatch, view, "apply_rules")
    decodings = count_calls(monkeypatch, manager_adjustment, "decode_array")
    with open_night(night.ledger) as (holdings, reporter):
        assert reporter.report().adjusted.expired_minor == 3500
        assert holdings.views.urgent_updates.stale_wristbands() == []
    assert (accounts.call_count, decodings.call_count) == (0, 0)


def test_a_report_computes_each_account_of_a_replacement_once(night, monkeypatch):
    for number in range(10, 20):
        lost = Wristband(night.venue, number)
        lost.issue(night.till, 100)
        Wristband(night.venue, 100 + number).reissue(night.till, lost, 100)
    refresh_checkpoint(night.upload(), night.venue.root)
    accounts = count_calls(monkeypatch, view, "apply_rules")
    with open_night(night.ledger) as (_, reporter):
        reporter.report()
    assert accounts.call_count == 20


@pytest.mark.parametrize(
    ("event", "owed_minor", "total_minor", "lost_minor"),
    [
        ("restored", 3500, 0, 0),
        ("second office", 0, 3500, 0),
        ("revoked", 3500, 0, 0),
        ("late sale", 0, 3500, 400),
        ("late top-up", 400, 3500, 0),
        ("corrected", 400, 3500, 400),
        ("replaced", 0, 3500, 0),
        ("no taps", 0, 3900, 400),
    ],
)
def test_the_report_agrees_with_the_accounts(night, event, owed_minor, total_minor, lost_minor):
    deputy = night.open(night.venue.device("Deputy", Role.MANAGER), Lane.CONTROL)
    other = Wristband(night.venue, 2)
    expire(deputy, night.band.card, 3500)
    match event:
        case "restored":
            expire(night.office, night.band.card, 0, number=2)
        case "second office":
            expire(night.office, night.band.card, 3500)
        case "revoked":
            night.office.append(Kind.REVOCATION, night.venue.revocation(deputy.device, (deputy, 0)))
        case "late sale":
            night.band.sell(night.bar, 400)
        case "late top-up":
            night.band.top_up(night.till, 400)
        case "corrected":
            adjust(night.office, Reason.CORRECTION, card=night.band.card, wristband_minor=400)
        case "replaced":
            other.reissue(night.till, night.band, 3500)
        case "no taps":
            expire(deputy, other.card, 400)
    with open_night(night.upload()) as (holdings, reporter):
        report = reporter.report()
        cards = holdings.views.cards
        accounts = [cards.account(card) for card in sorted([night.band.card, other.card])]
        assert cards.adjustments() == [signed for account in accounts for signed in account.adjustments]
    assert report.money.on_wristbands_minor == sum(max(0, account.balance_minor) for account in accounts) == owed_minor
    assert report.adjusted.expired_minor == sum(map(expired_minor, accounts)) == total_minor
    assert report.totals.lost_minor == lost_minor
