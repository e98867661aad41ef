"""Seeded histories in which copies spend, entries go missing, and managers and tills decide on what they know."""

import random
from contextlib import suppress
from copy import replace

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_DECISIONS, RULES_LATEST
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.wristbands.cases import NoSuchCase, branch_name
from mesh.payments.views.wristbands.missing_top_ups import draft_top_up_credit
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.other_hands import list_taps, select_dispute
from mesh.payments.views.wristbands.reimbursements import net_debit, spend_branches
from mesh.payments.views.wristbands.resolution import CannotResolve, draft_decision
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband
from tests.support.replication.network import runs_of
from tests.support.settlement.auditor import MAC_KEY, Deliveries

STOLEN, BROKEN = (VENUE.device(name, Role.READER, Role.TILL) for name in ("stolen", "broken"))
WEIGHTS = {
    "sell": 5,
    "clone": 3,
    "unposted_writes": 4,
    "top_up": 2,
    "lose_top_up": 1,
    "void": 2,
    "refund": 1,
    "abort_sale": 1,
    "reissue": 1,
    "revoke": 1.5,
    "decide_case": 4,
    "decide_taps": 4,
    "claim": 2,
    "credit_top_up": 1.5,
    "upgrade": 1,
}


class RenewedWristband(Wristband):
    """A wristband whose offline limits are renewed with every third record."""

    def _next(self, *arguments):
        record = super()._next(*arguments)
        return replace(record, allowance_seq=record.seq - record.seq % 3)


class DisputedHistory(ClonedWristband):
    """Adds a second wristband, which starts without a double spend, a revoked device and one whose log may be lost."""

    def __init__(self, seed, *, is_empty=False, has_older_rules=False):
        self.rng = rng = random.Random(seed)
        older_rules = rng.choice([RULES_DECISIONS, RULES_ACCOUNTS, RULES_ACCOUNTS])
        self.rules = older_rules if has_older_rules else RULES_LATEST
        super().__init__(rng.choice([700, 3500, 15000]), self.rules)
        self.bars, self.sales = [self.bar_a, self.bar_b, self.bar_c], []
        self.untrusted, self.missing = LogWriter(STOLEN), LogWriter(BROKEN)
        self.revocations = LogWriter(self.till.device, Lane.CONTROL)
        self.revocations.append(Kind.REVOCATION, VENUE.revocation(STOLEN))
        self.logs += [self.revocations, self.untrusted]
        self.chips = [rng.choice([Wristband, RenewedWristband])(VENUE, 2, rng.choice([None, MAC_KEY]))]
        self.chips[0].issue(rng.choice([self.till] * 5 + [self.untrusted, self.missing]), 5000)
        if rng.random() < 0.3:
            self.chips += [self.band, self.copy]
        for step in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=0 if is_empty else rng.randint(6, 24)):
            getattr(self, step)(rng.choice(self.chips))
        if rng.random() < 0.3:
            self.logs.append(self.missing)

    def deliveries(self, share=1.0):
        """Return each genesis and a share of the other batches, shuffled and with duplicates."""
        batches = [batch for log in self.logs for batch in runs_of(log, length=self.rng.randint(1, 3))]
        batches = [batch for batch in batches if not batch.first_seq or self.rng.random() < share]
        batches += self.rng.choices(batches, k=3)
        return Deliveries(VENUE.root, self.rng.sample(batches, len(batches)))

    # -- Taps ------------------------------------------------------------------------------------------------------

    def sell(self, chip, bar=None):
        bar = bar or self.rng.choice(self.bars)
        sale = chip.sell(bar, min(chip.balance, self.rng.randint(1, 600)))
        self.sales.append((chip.card, bar, sale))
        return sale

    def clone(self, chip):
        self.chips.append(chip.clone())
        for one in (chip, self.chips[-1]):
            self.rng.choice([self.sell, self.sell, self.unposted_writes, self.top_up, lambda _: None])(one)

    def unposted_writes(self, chip):
        """Write one to three records whose entries are missing, untrusted or aborted. Usually a valid sale follows."""
        for _ in range(self.rng.randint(1, 3)):
            bar = self.rng.choice([self.missing, self.missing, self.untrusted, self.rng.choice(self.bars)])
            sale = self.sell(chip, bar)
            if bar in self.bars:
                bar.abort(sale.tap_id, sale.written)
        if self.rng.random() < 0.8:
            self.sell(chip)

    def top_up(self, chip):
        chip.top_up(self.till, self.rng.choice([200, 500]))

    def lose_top_up(self, chip):
        chip.top_up(self.rng.choice([self.missing, self.untrusted]), 500)

    def refund(self, chip):
        chip.tap(self.till, self.rng.choice([Operation.REFUND, Operation.PAYOUT]), min(chip.balance, 150))

    def void(self, chip):
        """Void an earlier sale, which may have been made with another copy."""
        if sales := [(bar, sale) for card, bar, sale in self.sales if card == chip.card]:
            bar, sale = self.rng.choice(sales)
            chip.void(bar, sale, sale.amount_minor // self.rng.randint(1, 2))

    def abort_sale(self, _):
        if self.sales:
            _, bar, sale = self.rng.choice(self.sales)
            bar.abort(sale.tap_id, sale.written)

    def reissue(self, chip):
        """Replace a wristband. Its finder may go on spending."""
        self.chips.append(Wristband(VENUE, 100 + len(self.chips), chip.mac_key))
        self.chips[-1].reissue(self.till, chip, chip.balance)
        if self.rng.random() < 0.5:
            self.sell(chip)

    # -- The office and the till -----------------------------------------------------------------------------------

    def revoke(self, _):
        """Revoke a device, or move its cutoff."""
        log = self.rng.choice([*self.bars, *self.bars, self.untrusted, self.deputy, self.till])
        cutoff = log, self.rng.choice([log.head_seq, self.rng.randint(0, log.head_seq)])
        number = len(self.revocations.entries)
        self.revocations.append(Kind.REVOCATION, VENUE.revocation(log.device, cutoff, number=number))

    def upgrade(self, _):
        if self.rules < RULES_ACCOUNTS:
            self.rules = RULES_ACCOUNTS
            self.edit(rules=self.rules)

    def partial_replica(self):
        return self.replica(without=[log for log in (self.deputy, *self.bars) if self.rng.random() < 0.1])

    def sign(self, kind, body):
        self.rng.choice([self.office, self.office, self.deputy]).append(kind, body.encode())

    def resolve(self, replica, name, keep, first=None, last=None):
        """Do what `tapmesh cases resolve` does."""
        action, config = self.rng.choice([*CaseAction, CaseAction.CREDIT]), replica.views.venue.document()
        with suppress(CannotResolve, NoSuchCase):
            selection = select_dispute(replica.source, name, keep, first, last)
            draft = draft_decision(replica.source, selection.case, action, selection.kept, config, selection.disputed)
            self.sign(draft.decision.kind, draft.decision)

    def decide_case(self, chip):
        replica = self.partial_replica()
        if cases := [case for case in replica.cases() if case.card == chip.card]:
            case = self.rng.choice(cases)
            self.resolve(replica, case.id, self.rng.choice(case.branches).name)

    def decide_taps(self, chip):
        """Name the guest's last tap, or the first and perhaps the last tap that was someone else's."""
        replica = self.partial_replica()
        if names := [branch_name(tap.transaction.written) for tap in list_taps(replica.source, chip.card)]:
            index = self.rng.randrange(len(names))
            first, last = names[index], self.rng.choice(names[index:])
            arguments = self.rng.choice([(first,), (None, first), (None, first, last), (None, first, last)])
            self.resolve(replica, wristband_number(chip.card), *arguments)

    def claim(self, chip):
        if branches := spend_branches(self.partial_replica().account(chip)):
            branch = self.rng.choice(branches)
            tap = next(tap for tap in branch.taps if tap.is_posted)
            body = ReimbursementBody(chip.card, branch.consumed, tap.tap_id, max(1, net_debit(branch.taps)))
            self.till.append(Kind.BORNE, body.encode())

    def credit_top_up(self, chip):
        till = key_id(self.rng.choice([STOLEN, BROKEN, self.till.device]).public_key)
        account, amount_minor = self.partial_replica().account(chip), self.rng.choice([500, 500, 5000])
        if credit := draft_top_up_credit(chip.card, account, till, amount_minor, self.rng.randint(0, 2)):
            self.sign(Kind.TOP_UP_CREDIT, credit)
