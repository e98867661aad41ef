"""Caps renew with the night, but never on a till's own word."""

from contextlib import closing

import pytest

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Lane, Operation, Role
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.wristbands.caps import ZERO_TOTALS
from tests.support.factory import Wristband
from tests.support.night.event import Bar, Event
from tests.support.rules import RULES_NIGHTS

LIMITS = ConfiguredLimits(till_top_ups_cap_minor=100)


class Till(Bar):
    """It has topped up as much as it may in night 1, and has closed."""

    def __init__(self, rules=RULES_LATEST):
        event = Event(rules=rules, limits=LIMITS)
        super().__init__(event, "Till", Role.TILL)
        self.top_up()
        self.close()

    def top_up(self):
        self.money = self.open_log(Lane.MONEY)
        Wristband(self.event.venue, len(self.logs)).issue(self.money, 100)

    def used(self, period=0):
        totals = self.views().cash.signed([log.log_id for log in self.logs], period)
        return totals.get(period, ZERO_TOTALS).till_top_ups_minor

    def excesses(self):
        return [one.signed_minor for one in self.event.replica().views.cash.beyond(LIMITS.caps(5000), 0)]


def test_a_bars_cap_on_deposit_returns_renews_too():
    def returned():
        return bar.views().cash.signed([log.log_id for log in bar.logs], 0).get(0, ZERO_TOTALS).bar_returns_minor

    bar = Bar(Till().event, "Bar")
    bar.money = bar.open_log(Lane.MONEY)
    Wristband(bar.event.venue, 99).tap(bar.money, Operation.DEPOSIT_RETURN, 200)
    bar.close()
    assert returned() == 200
    bar.open()
    assert returned() == 0


def test_cap_renews_when_the_till_enters_the_next_night():
    till = Till()
    Bar(till.event, "Bar").close()
    assert till.used() == 100
    till.open()
    assert till.used() == 0
    till.top_up()
    assert (till.used(), till.excesses()) == (100, [])
    assert till.used(period=1) == 0, "the next period renews it too"


def test_archive_renews_the_cap_of_a_lone_till():
    till = Till()
    till.open()
    assert till.used() == 100
    till.event.archive(1)
    assert till.used() == 0


def test_till_cannot_renew_its_own_cap():
    till = Till()
    for _ in range(3):
        till.open()
        till.top_up()
        till.close()
    assert till.excesses() == [400]


@pytest.mark.full
@pytest.mark.parametrize(("is_archived", "excesses"), [(True, []), (False, [200])])
def test_ledger_applies_the_same_renewals(tmp_path, is_archived, excesses):
    till = Till()
    if is_archived:
        till.event.archive(1)
    till.open()
    till.top_up()
    with closing(SqliteLedger(tmp_path / "ledger.db", till.event.venue.root)) as ledger:
        ledger.accept([OfferedBatch(*batch) for log in till.event.logs for batch in log.runs()])
        assert [one.signed_minor for one in ledger.reports.beyond_caps()] == excesses


def test_bars_that_follow_invented_nights_renew_it_only_once():
    till = Till()
    for bar in [Bar(till.event, name) for name in "ABC"]:
        bar.close()
        till.open()
        bar.sell()
        till.top_up()
        till.close()
    assert till.excesses() == [300]


def test_event_on_older_rules_renews_only_by_period():
    till = Till(RULES_NIGHTS - 1)
    till.event.archive(1)
    till.open()
    assert (till.used(), till.used(period=1)) == (100, 0)
