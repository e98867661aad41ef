"""An evening without the ledger: seeds of the scenario, and faults that its oracle must notice."""

from collections import Counter
from copy import replace

import pytest

from mesh.payments.running.site import Site
from mesh.payments.views.night import presence
from mesh.testing.command.packaged import find_scenario
from mesh.testing.command.report import SimReport, format_report
from mesh.testing.run import play
from mesh.testing.scenario import OutageConfig
from mesh.testing.sweep import SeedResult
from reader.wristbands import limit_checks
from tests.support.tiers import seed_sweep

SCENARIO = find_scenario("no-ledger")
ABSENT = replace(SCENARIO, duration_s=150, outage=OutageConfig(absent=1.0))
RESTORED = replace(SCENARIO, outage=OutageConfig(begins_s=(50, 50), lasts_s=(90, 90), restored=1.0))


def false_claims(scenario):
    return "\n".join(str(violation) for violation in play(scenario, 1).violations)


@pytest.mark.parametrize("seed", seed_sweep(range(1, 201), quick=0, in_ci=2))
def test_evening_violates_nothing(seed):
    assert play(SCENARIO, seed).violations == ()


@pytest.mark.full
def test_tills_decline_top_ups_while_the_ledger_is_absent():
    outcome = play(ABSENT, 1)
    assert outcome.violations == ()
    fired = Counter(outcome.fired)
    assert fired["top_up_declined"] and fired["expected_no_ledger"] and fired["expected_courier"]
    assert not fired["expected_online"]

    sales = Counter(outcome.honest_sales)
    report = "\n".join(format_report(SimReport("no-ledger", ABSENT, [SeedResult(1, outcome)], 1.0)))
    assert sales["spending_limit"]
    assert f"of {sales.total()} honest sales declined: " in report
    assert f"spending_limit {sales['spending_limit'] / sales.total():.1%}" in report


@pytest.mark.full
def test_devices_notice_that_a_restored_ledger_is_back():
    outcome = play(RESTORED, 1)
    assert outcome.violations == ()
    fired = Counter(outcome.fired)
    assert fired["ledger_restored"] and fired["expected_no_ledger"] and fired["expected_online"] and fired["grant"]


@pytest.mark.full
def test_oracle_notices_a_peer_that_is_taken_for_the_ledger(monkeypatch):
    monkeypatch.setattr(Site, "reaches_ledger", lambda site, now_s: bool(site._node.links))
    assert "till main 1 said online instead of no_ledger" in false_claims(ABSENT)


@pytest.mark.full
def test_oracle_notices_a_top_up_that_cannot_be_spent(monkeypatch):
    monkeypatch.setattr(limit_checks, "_can_check_online", lambda current, settlement: not settlement.is_offline)
    assert "of which nothing could be spent" in false_claims(ABSENT)


@pytest.mark.full
def test_oracle_notices_a_metered_bar_that_blames_other_sites(monkeypatch):
    monkeypatch.setattr(presence, "find_unknown_devices", lambda *arguments: frozenset())
    assert "silent, although it does not download its entries" in false_claims(ABSENT)
