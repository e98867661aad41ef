"""Concurrent decisions and reimbursements converge and never pay twice, on readers, in the ledger and in the audit."""

from collections import defaultdict
from contextlib import closing

import pytest

from gateway.backends.local_ledger import open_local_ledger
from gateway.office.text.cases_json import cases_document
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.audit import audit as verify_ledger
from gateway.settlement.cases import open_ledger_cases
from gateway.settlement.reports.report import ledger_report
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import encode_batch
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.views.wristbands.cases import find_cases
from tests.support.histories.clone_case import VENUE
from tests.support.histories.decisions import Dispute, upload
from tests.support.settlement.auditor import assert_matches_ledger, assert_matches_views, audit, build_views
from tests.support.tiers import seed_sweep

SEEDS = range(60)


@pytest.mark.proves("C3")
@pytest.mark.parametrize("seed", seed_sweep(SEEDS, quick=12))
def test_decisions_converge_and_never_pay_twice(ledgers, seed, tmp_path):
    dispute = Dispute(seed)
    replica = dispute.replica()
    account = replica.account(dispute.band)

    credited_minor = sum(credit.amount_minor for credit in account.borne)
    assert 0 <= credited_minor <= dispute.caps[-1]
    assert credited_minor <= sum(-tap.delta_minor for tap in account.counted if tap.delta_minor < 0)
    for conflict in account.conflicts:
        paid_minor = sum(credit.amount_minor for credit in account.borne if credit.consumed == conflict.consumed)
        assert paid_minor <= conflict.at_risk_minor
    assert len({chip.sealed for chip in dispute.chips if replica.accepts(chip)}) <= 1

    arrived = dispute.deliveries()
    views = build_views(arrived)
    assert views.cards.account(dispute.band.card).balance_minor == account.balance_minor
    expected = [replica.standing(chip) for chip in dispute.chips]
    replica.views, reference = views, cases_document(replica.source, replica.cases())
    assert [replica.standing(chip) for chip in dispute.chips] == expected

    half = len(arrived.runs) // 2
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        ledger.accept([OfferedBatch(b.log_id, len(b.entries), encode_batch(b.entries)) for b in arrived.runs[:half]])
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        upload(ledger, arrived.runs)
        report = ledger_report(ledger)
        ledger.book_anew()
        assert ledger_report(ledger) == report
    assert report["balanced"] and report["accounts"]["borne_by_venue"] == credited_minor
    assert not verify_ledger(tmp_path, VENUE.root).differences
    with open_ledger_cases(tmp_path, VENUE.root) as source:
        assert cases_document(source, find_cases(source)) == reference

    books = audit(arrived, dispute.rng, RULES_LATEST)
    assert_matches_ledger(books, report)
    assert_matches_views(books, views)


@pytest.mark.parametrize("seed", seed_sweep(SEEDS[::4], quick=3))
def test_backends_converge_on_the_ledgers_credits(seed, tmp_path):
    """A backend keeps the highest revision of each amount, from whichever gateway and at whatever stage it was sent."""
    dispute, revisions = Dispute(seed), defaultdict(dict)
    for gateway in ("north", "south"):
        with closing(open_local_ledger(tmp_path / gateway, VENUE.root)) as ledger:
            batches = sorted(dispute.deliveries().runs, key=lambda batch: batch.first_seq)
            for batch in batches:
                upload(ledger, [batch])
                for change in ledger.outbox.changes_after(0, 1000):
                    if change.posted.account is Account.BORNE_BY_VENUE:
                        revisions[change.id][change.posted.revision] = change.posted.debit_minor
    credited_minor = sum(credit.amount_minor for credit in dispute.replica().account(dispute.band).borne)
    assert sum(amounts[max(amounts)] for amounts in revisions.values()) == credited_minor
