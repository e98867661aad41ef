"""Cup returns and carry-over in the venue simulator, and proof that its checks see them."""

import pytest

from gateway.settlement.accounting.ledger import CONTRA_ACCOUNT, Account
from mesh.core.kinds import Operation
from mesh.testing.venue_sim.credit_faults import CREDIT_MINOR, CreditFaults
from mesh.testing.venue_sim.wristband import wristband_id_of
from tests.sim.episodes import BAR, FOREST_BAR, TILL, open_episode


@pytest.fixture
def episode():
    with open_episode() as episode:
        episode.tap(TILL, Operation.TOP_UP, 2000)
        yield episode


def balance(episode):
    return episode.world.office.process.cards.account(wristband_id_of(episode.guest.band)).balance_minor


def credit_late(episode):
    episode.disconnect_forest()
    assert episode.tap(FOREST_BAR, Operation.DEPOSIT_RETURN, 300) == 300
    episode.replace_wristband()
    assert balance(episode) == 2000


def test_torn_cup_return_is_credited_once(episode):
    CreditFaults(episode.world, episode.crowd).tear_return()
    episode.wait()
    assert episode.guest.band.tears == 1
    assert episode.violations() == []
    assert balance(episode) == 2000 + CREDIT_MINOR


def test_late_credit_fault_replaces_a_wristband_without_its_credit(episode):
    CreditFaults(episode.world, episode.crowd).credit_late()
    episode.wait(30)
    assert episode.guest.balance_minor == 2000
    assert episode.violations() == []
    assert balance(episode) == 2000 + CREDIT_MINOR


def test_late_credit_follows_two_replacements_and_is_paid_out(episode):
    credit_late(episode)
    episode.replace_wristband()
    assert episode.violations() == []
    episode.tap(TILL, Operation.PAYOUT)
    assert episode.violations() == []
    assert episode.world.truth.drawers[TILL].cash_minor == 2000 - 2300


def test_credit_that_stays_on_the_old_wristband_is_reported(episode, monkeypatch):
    monkeypatch.setattr("mesh.payments.views.wristbands.carry._carried_minor", lambda *args: 0)
    credit_late(episode)
    report = "\n".join(episode.violations())
    assert "should have 2300, but the devices count 2000" in report
    assert "should have 2300, but the ledger owes it 2000" in report


def test_deposit_posted_to_the_wrong_account_is_reported(episode, monkeypatch):
    monkeypatch.setitem(CONTRA_ACCOUNT, Operation.DEPOSIT_RETURN, Account.TOP_UP_CASH)
    episode.tap(BAR, Operation.SALE, 800)
    episode.tap(BAR, Operation.DEPOSIT_RETURN, 300)
    (violation,) = episode.violations()
    assert "the ledger pays the bars 800, but sales are 500 valid" in violation
