"""With bank payouts and adjustments, the ledger, its closing summary, devices and the independent audit agree."""

from collections import Counter
from copy import replace
from decimal import Decimal

import pytest

from gateway.office.text.cases_json import history_document
from gateway.settlement.accounting.takings import compute_takings, place_adjustments
from gateway.settlement.audit import audit as verify_ledger
from gateway.settlement.cases import open_ledger_cases
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.reading import read_journal
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.summary import closing_summary, replica_summary
from gateway.settlement.reports.takings_report import stored_balances, wristband_rows
from mesh.core.kinds import Kind
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.scope import WHOLE_EVENT
from mesh.payments.views.night.shifts import stored_shifts
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from tests.support.histories.adjustments import AdjustedHistory, ReplacedHistory
from tests.support.histories.clone_case import MANAGERS, VENUE, uploads
from tests.support.histories.decisions import upload
from tests.support.histories.payouts import PaidOutHistory
from tests.support.night.logs import HeldLogs
from tests.support.night.reports import troubled_night
from tests.support.settlement.auditor import assert_matches_ledger, assert_matches_views, audit, build_views
from tests.support.tiers import first_is_quick, seed_sweep


@pytest.mark.parametrize("seed", seed_sweep(range(5), quick=1))
@pytest.mark.parametrize("has_older_rules", first_is_quick([False, True]))
def test_the_summary_and_the_export_agree_with_the_audit(ledgers, seed, has_older_rules, tmp_path):
    history = PaidOutHistory(seed, has_older_rules=has_older_rules)
    arrived = history.deliveries()
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        upload(ledger, arrived.runs)
        report = ledger_report(ledger)
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        summary = closing_summary(ledger)
        _, *rows = wristband_rows(ledger.reports.wristband_balances(), {}, ledger.document())
        ledger.book_anew()
        assert ledger_report(ledger) == report
    assert not verify_ledger(tmp_path, VENUE.root).differences

    audited = audit(arrived, history.rng, history.rules)
    assert_matches_ledger(audited, report)
    accounts, states = audited.accounts, Counter()
    for payout in audited.payouts:
        states[payout.state] += payout.amount
    assert summary.difference_minor == 0
    assert summary.cash_top_ups_minor - summary.cash_payouts_minor == accounts["top_up_cash"]
    assert summary.lost_minor + summary.credited_top_ups_minor == accounts["loss"] + accounts["borne_by_venue"]
    assert summary.sold_minor == -accounts["venue_sales"]
    assert (summary.bank_payouts_minor, summary.donated_minor) == (-accounts["bank_payouts"], -accounts["donations"])
    assert (summary.pending_minor, summary.in_doubt_minor) == (states["pending"], states["in_doubt"])
    assert summary.owed_minor == -accounts["card_liability"] == 100 * sum(Decimal(left) for _, left, _ in rows)

    replica = history.replica()
    with open_ledger_cases(tmp_path, VENUE.root) as source:
        for card in {payout.card for payout in history.payouts}:
            assert history_document(source, card) == history_document(replica.source, card)


@pytest.mark.parametrize("seed", seed_sweep(range(16), quick=3))
@pytest.mark.parametrize("has_older_rules", first_is_quick([False, True]))
def test_devices_and_the_night_report_agree_with_the_audit(seed, has_older_rules):
    history = PaidOutHistory(seed, has_older_rules=has_older_rules)
    for arrived in (history.deliveries(0.7), complete := history.deliveries()):
        views = build_views(arrived)
        assert_matches_views(audited := audit(arrived, history.rng, views.money_rules()), views)
    revocations = [entry.body for entry in complete.control_entries(Kind.REVOCATION)]
    money = HeldLogs(VENUE, history.logs, seed=seed, revocations=revocations).money()
    totals, accounts = money.totals, audited.accounts
    assert money.places.on_wristbands_minor == -accounts["card_liability"]
    assert (totals.bank_payouts_minor, totals.donations_minor) == (-accounts["bank_payouts"], -accounts["donations"])
    assert totals.lost_minor + totals.credited_top_ups_minor == accounts["loss"] + accounts["borne_by_venue"]
    report = replace(troubled_night(), money=money.places, totals=totals)
    assert sum(report.money_places().values()) == sum(report.money_sources().values())


@pytest.mark.parametrize("seed", seed_sweep(range(100), quick=2, in_ci=2, keep=[48]))
@pytest.mark.parametrize("rules", first_is_quick([RULES_LATEST, RULES_ADJUSTMENTS]))
def test_adjustments_are_posted_alike_in_any_order(new_ledger, seed, rules):
    assert_posted_alike(new_ledger, AdjustedHistory(seed, rules))


@pytest.mark.parametrize("seed", seed_sweep(range(100), quick=1, in_ci=3))
def test_balances_are_carried_over_alike_in_any_order(sqlite_ledgers, seed):
    assert_posted_alike(sqlite_ledgers.new, ReplacedHistory(seed))


def assert_posted_alike(new_ledger, history):
    arrived = history.deliveries()
    with new_ledger(VENUE.root) as ledger:
        upload(ledger, arrived.runs)
        report, balances = ledger_report(ledger), ledger.reports.wristband_balances()
        ledger.book_anew()
        assert ledger_report(ledger) == report
    audited = audit(arrived, history.rng, history.rules)
    assert_matches_ledger(audited, report)
    assert Counter(balances) == audited.balances
    assert_matches_views(audited, build_views(arrived))
    listed = Counter(borne_by_venue=sum(one["amount_minor"] for one in report["borne"]))
    for loss in report["losses"]:
        listed[loss["account"]] += loss["amount_minor"]
    assert listed == Counter({name: audited.accounts[name] for name in ("loss", "suspense", "borne_by_venue")})


@pytest.mark.parametrize("seed", seed_sweep(range(60), quick=1, in_ci=3))
def test_the_ledger_and_a_replica_have_the_same_summary(sqlite_ledgers, seed):
    with sqlite_ledgers.new(VENUE.root) as ledger:
        ledger.accept(uploads((ReplacedHistory if seed % 2 else AdjustedHistory)(seed).logs))
        expected, holdings = closing_summary(ledger), ledger.reports.holdings()
        holdings.certificate, views = MANAGERS[0].certificate, holdings.views
        holdings.fold_all()
        takings = compute_takings(stored_shifts(holdings, WHOLE_EVENT))
        takings.add_adjustments(place_adjustments((one.body for one in views.cards.adjustments()), views), None)
        report, wristbands = night_report(holdings, 0), examine_wristbands(holdings, TapReader(holdings))
        summary = replica_summary(holdings, ledger.document(), report, wristbands, takings)
        journal = read_journal(holdings).balances()
        stated = -journal[Account.GUESTS], journal[Account.LOSSES] + journal[Account.GAINS], journal[Account.SUSPENSE]
        assert stated == (expected.owed_to_guests_minor, expected.lost_minor, expected.suspense_minor)
        balances = ledger.reports.wristband_balances(), ledger.reports.unposted_changes()
        assert stored_balances(holdings) == balances
        _, *rows = wristband_rows(*balances, ledger.document())
    assert sum(summary.currency.parse(row[1]) for row in rows) == expected.owed_to_guests_minor
    assert summary == replace(expected, owed_wristbands=0, paid_before_reissue_minor=0)
    assert (expected.difference_minor, expected.owed_to_guests_minor) == (0, report.owed_to_guests_minor)
