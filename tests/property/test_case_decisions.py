"""Concurrent decisions and reimbursements converge and never pay twice, on readers, in the ledger and in the audit."""

import random
from collections import defaultdict
from contextlib import closing, suppress

import pytest

from gateway.backends.local_ledger import open_local_ledger
from gateway.settlement.audit import audit as verify_ledger
from gateway.settlement.cases import open_ledger_cases
from gateway.settlement.ledger import Account
from gateway.settlement.report import ledger_report
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.commands.cases_json import cases_document
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind
from mesh.core.offline_limits import ConfiguredLimits
from mesh.entries.case_decision import CaseAction
from mesh.entries.reimbursement import ReimbursementBody
from mesh.entries.rules import RULES_LATEST
from mesh.views.wristbands.cases import find_cases
from mesh.views.wristbands.reimbursements import cap_left_minor, spend_branches
from mesh.views.wristbands.resolution import CannotResolve, draft_decision
from tests.cases import MANAGERS, VENUE, ClonedWristband
from tests.harness import runs_of
from tests.property.test_reckoning import Deliveries, assert_matches_ledger, assert_matches_views, audit, build_views

SEEDS = [*range(12), *(pytest.param(seed, marks=pytest.mark.full) for seed in range(12, 60))]


class Dispute(ClonedWristband):
    """Copies keep spending, while two managers and a till act on whichever logs they happen to have."""

    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        self.caps = [rng.choice([2000, 3500, 15000])]
        super().__init__(self.caps[0])
        self.chips, self.bars = [self.band, self.copy, self.spare], [self.bar_a, self.bar_b, self.bar_c]
        steps = [self.sell, self.clone, self.rule, self.claim, self.abort, self.raise_cap]
        for step in rng.choices(steps, weights=[4, 2, 6, 2, 0.5, 0.5], k=rng.randint(4, 14)):
            step()
        if rng.random() < 0.3:
            cutoff = self.deputy, rng.randint(0, self.deputy.head_seq)
            self.office.append(Kind.REVOCATION, VENUE.revocation(MANAGERS[1], cutoff))

    def partial_replica(self):
        return self.replica(without=[log for log in (self.deputy, *self.bars) if self.rng.random() < 0.2])

    def sell(self):
        chip = self.rng.choice(self.chips)
        return chip.sell(self.rng.choice(self.bars), min(chip.balance, self.rng.randint(1, 400)))

    def clone(self):
        self.chips.append(self.rng.choice(self.chips).clone())
        self.sell()

    def abort(self):
        chip, bar = self.rng.choice(self.chips).clone(), self.rng.choice(self.bars)
        tap = chip.sell(bar, min(chip.balance, 50))
        self.rule()
        bar.abort(tap.tap_id, tap.written)

    def raise_cap(self):
        self.caps.append(self.caps[-1] + 1000)
        self.edit(limits=ConfiguredLimits(copy_cap_minor=self.caps[-1]))

    def rule(self):
        replica = self.partial_replica()
        for case in self.rng.sample(cases := replica.cases(), min(1, len(cases))):
            action, kept = self.rng.choice([*CaseAction, CaseAction.UNBLOCK]), self.rng.choice(case.branches)
            with suppress(CannotResolve):
                draft = draft_decision(replica.source, case, action, kept, replica.views.venue.document())
                self.rng.choice([self.office, self.deputy]).append(Kind.CASE_DECISION, draft.decision.encode())

    def claim(self):
        """Reimburse as a till does. It always knows its own claims, but perhaps none of the decisions."""
        account = self.replica(without=[self.office, self.deputy]).account(self.band)
        side = self.rng.choice(spend_branches(account))
        amount_minor = min(side.took_minor, cap_left_minor(account, side.consumed, self.caps[-1]))
        if amount_minor > 0 and all(credit.consumed != side.consumed for credit in account.borne):
            body = ReimbursementBody(self.band.card, side.consumed, side.taps[0].tap_id, amount_minor)
            self.till.append(Kind.BORNE, body.encode())

    def deliveries(self):
        batches = [batch for log in self.logs for batch in runs_of(log, length=self.rng.randint(1, 3))]
        return Deliveries(VENUE.root, self.rng.sample(batches, len(batches)) + self.rng.choices(batches, k=3))


def upload(ledger, batches):
    """Offer the batches one by one, and again while their predecessors are missing."""
    offers = [OfferedBatch(batch.log_id, len(batch.entries), encode_batch(batch.entries)) for batch in batches]
    while offers:
        offers = [offer for offer in offers if ledger.accept([offer])[0].code is BatchStatus.NEED]


@pytest.mark.proves("C3")
@pytest.mark.parametrize("seed", SEEDS)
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


@pytest.mark.parametrize("seed", SEEDS[::4])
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
