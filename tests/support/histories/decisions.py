"""A dispute about a cloned wristband, which managers decide while copies keep spending."""

import random
from contextlib import suppress

from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.wristbands.reimbursements import cap_left_minor, net_debit, spend_branches
from mesh.payments.views.wristbands.resolution import CannotResolve, draft_decision
from tests.support.histories.clone_case import MANAGERS, VENUE, ClonedWristband
from tests.support.replication.network import runs_of
from tests.support.settlement.auditor import Deliveries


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
        amount_minor = min(net_debit(side.taps), cap_left_minor(account, side.consumed, self.caps[-1]))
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
