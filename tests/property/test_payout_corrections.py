"""Devices, the ledger and the independent audit agree about corrected payouts, whichever entries have arrived."""

import pytest

from gateway.settlement.reports.report import ledger_report
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.payments.entries.rules import RULES_LATEST
from tests.support.histories.clone_case import VENUE
from tests.support.histories.decisions import upload
from tests.support.histories.payouts import PaidOutHistory
from tests.support.settlement.auditor import assert_matches_ledger, assert_matches_views, audit, build_views
from tests.support.tiers import seed_sweep


@pytest.mark.parametrize("seed", seed_sweep(range(12), quick=1))
def test_corrected_payouts_agree_with_the_audit(ledgers, seed, tmp_path):
    history = PaidOutHistory(seed, has_older_rules=True)  # The corrections may arrive before the new rules.
    rng, reasons = history.rng, [None, None, ReversalReason.RETURNED, ReversalReason.WITHDRAWN]
    for payout in history.payouts * 2:
        history.correct_payout(payout, rng.randint(1, 2), rng.choice(reasons), by=history.manager())
        history.reverse_one(None)
    history.edit(rules=RULES_LATEST)
    for arrived in (history.deliveries(0.7), history.deliveries()):
        views = build_views(arrived)
        assert_matches_views(audited := audit(arrived, rng, views.money_rules()), views)
        assert {one.id: one.state for one in audited.payouts} == {
            one.id: one.state for one in views.cards.payouts.all()
        }
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        upload(ledger, arrived.runs)
        assert_matches_ledger(audited, ledger_report(ledger))
