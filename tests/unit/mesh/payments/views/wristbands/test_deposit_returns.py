"""A bar's deposit returns in the accounts of devices and of the ledger. The guest has paid in 50.00."""

from contextlib import closing

import pytest

from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.chain import validate_batch
from mesh.core.kinds import Kind, Operation
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Doubt, Verdict
from mesh.payments.views.night.exceeded_caps import exceeded_cap_problems
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.caps import TillCap
from mesh.payments.views.wristbands.movement_text import describe_movement
from mesh.payments.views.wristbands.movements import account_history
from mesh.payments.views.wristbands.overview import scan_wristbands
from reader.tap.venue_views import VenueViews
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband, uploads
from tests.support.histories.payouts import PayingOffice
from tests.support.rules import RULES_DEPOSIT_RETURNS


class Scene(PayingOffice, ClonedWristband):
    def __init__(self, **options):
        super().__init__(**options)
        self.guest = Wristband(VENUE, 2)
        self.guest.issue(self.till, 5000)

    def give_back(self, amount_minor, band=None):
        return (band or self.guest).tap(self.bar_c, Operation.DEPOSIT_RETURN, amount_minor)

    def balance(self):
        return self.replica().account(self.guest).balance_minor

    def status_at_till(self, band):
        return VenueViews(self.replica().views, bytes.hex).settlement_status(band.card, band.record)

    def cap_returns(self, cap_minor):
        self.edit(limits=ConfiguredLimits(bar_returns_cap_minor=cap_minor))


@pytest.fixture
def ledger(tmp_path):
    with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
        yield ledger


def posted(ledger, scene):
    """Return the guest's balance, and what the bar that took the cups is owed."""
    ledger.accept(uploads(scene.logs))
    assert closing_summary(ledger).difference_minor == 0
    owed = {device.name: takings.owed_minor for device, takings in ledger.reports.takings(int).by_device()}
    return ledger.reports.wristband_balances()[scene.guest.card], owed.get("Bar C", 0)


def test_a_return_counts_once_the_event_has_the_rules_whichever_arrives_first(ledger):
    scene = Scene(rules=RULES_DEPOSIT_RETURNS - 1)
    scene.give_back(200)
    views = scene.replica().views
    assert (scene.balance(), posted(ledger, scene)) == (5000, (5000, 0))
    assert scene.guest.card in scan_wristbands(views.tables, views.trust, {}, views.money_rules()).others
    assert scene.status_at_till(scene.guest).has_other_history, "no reader may let it overdraw"
    scene.edit(rules=RULES_DEPOSIT_RETURNS)
    assert (scene.balance(), posted(ledger, scene)) == (5200, (5200, -200))
    scene.give_back(400)
    assert (scene.balance(), posted(ledger, scene)) == (5600, (5600, -600))
    history = account_history(scene.replica().source, scene.guest.card)
    assert [describe_movement(one) for one in history.movements].count("Money back") == 2


def test_a_double_spend_by_a_return_is_reported_when_the_rules_arrive_after_it():
    scene = Scene(rules=RULES_DEPOSIT_RETURNS - 1)
    scene.guest.clone().sell(scene.bar_a, 500)
    scene.give_back(200)
    replica = scene.replica()
    reported = []
    replica.views.on_conflicts = reported.extend

    scene.edit(rules=RULES_DEPOSIT_RETURNS)
    log_id = scene.office.log_id
    replica.views.fold(validate_batch(log_id, scene.office.entries[-1:]), replica.geneses[log_id], None)
    assert replica.views.cards.conflicts(scene.guest.card)
    assert reported == [scene.guest.card]


@pytest.mark.parametrize("operation", [Operation.REFUND, Operation.TOP_UP, Operation.PAYOUT])
def test_a_bar_can_sign_no_other_credit_or_payout(ledger, operation):
    scene = Scene()
    scene.guest.tap(scene.bar_c, operation, 200)
    assert (scene.balance(), posted(ledger, scene)) == (5000, (5000, 0))


def test_devices_and_the_ledger_report_a_bar_above_its_cap(ledger):
    def violations():
        views = scene.replica().views
        config = views.venue.document()
        ledger.accept(uploads(scene.logs))
        found = views.cash.beyond(config.caps, config.limits.period)
        assert found == ledger.reports.beyond_caps()
        assert [one.subject for one in exceeded_cap_problems(views)] == [one.device.name for one in found]
        return [(one.device.name, one.cap, one.signed_minor) for one in found]

    scene = Scene()
    scene.cap_returns(1000)
    scene.give_back(1000)
    scene.guest.sell(scene.bar_c, 1000)
    assert violations() == []
    scene.give_back(1)
    assert violations() == [("Bar C", TillCap.BAR_RETURNS, 1001)]


@pytest.mark.parametrize("is_genuine", [True, False])
def test_returns_above_the_cap_are_not_paid_out_until_a_manager_decides(is_genuine):
    scene, replacement = Scene(), Wristband(VENUE, 3)
    scene.cap_returns(1000)
    scene.give_back(200)
    assert scene.payable(scene.guest).holds == ()
    scene.give_back(5_000_000)
    replacement.reissue(scene.till, scene.guest, 5200)
    assert scene.payable(replacement).holds == (Hold.EXCESS_RETURN,)
    assert scene.status_at_till(replacement).has_excess_return()
    if is_genuine:
        scene.cap_returns(6_000_000)
    else:
        scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_c.device, (scene.bar_c, 1)))
    payable = scene.payable(replacement)
    assert (payable.amount_minor, payable.holds) == (5_005_200 if is_genuine else 5200, ())


def test_a_stolen_readers_return_does_not_keep_a_guest_blocked():
    scene = Scene()
    scene.give_back(200, scene.guest.clone())
    scene.guest.sell(scene.bar_a, 500)
    assert not scene.replica().accepts(scene.guest)
    scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_c.device, (scene.bar_c, 1)))
    assert scene.replica().accepts(scene.guest) and scene.balance() == 4500


def test_a_lost_bars_return_is_drafted_as_a_refund_and_not_as_cash():
    scene = Scene()
    scene.office.append(Kind.DEVICE, scene.bar_c.device.certificate.der)
    scene.give_back(200)
    scene.guest.sell(scene.bar_a, 500)
    views = scene.replica(without=[scene.bar_c]).views
    (found,) = TapSearch(views, scene.read_entry, [scene.bar_c.device.certificate]).find([scene.guest.card])
    draft = found.decide(None)
    assert (draft.wristband_minor, draft.sales_minor, draft.top_ups_minor) == (200, -200, 0)


def test_a_return_after_the_cutoff_needs_more_than_accepting_the_sales():
    scene = Scene()
    scene.give_back(200)
    scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_c.device, (scene.bar_c, 0)))
    (found,) = TapSearch(scene.replica().views, scene.read_entry).find([scene.guest.card])
    assert (scene.balance(), found.doubt) == (5000, Doubt.UNTRUSTED)
    assert [found.decide(one).wristband_minor for one in (Verdict.SALES_ONLY, Verdict.ACCEPT)] == [0, 200]
