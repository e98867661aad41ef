"""How much of a replaced wristband's overdraft is held back from, and charged to, its replacements.

A till moves the balance that it knows of. Purchases, payouts and rival reissues that it did not know of overdraw the
old account. Purchases from before the replacement are probably the guest's own, so their amount is held back until a
manager decides (spec/money.md, "Charges"). Clocks decide only that, and never change a balance.

For example, a till moves 150.00. An offline bar had sold the guest 135.00, and a finder later spends 10.00:

| Amount | Before a charge | After the suggested charge |
|---|---|---|
| shortfall, and maximum charge | 145.00 | 145.00 |
| own shortfall, and suggested charge | 135.00 | 135.00 |
| charged | 0.00 | 135.00 |
| undecided, and held back | 135.00 | 0.00 |

Either way, a payout of the replacement pays 15.00. The venue loses the finder's 10.00.
"""

from typing import Final

from msgspec import Struct

from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.decisions import is_decided
from mesh.payments.views.wristbands.late_purchases import LatePurchase
from mesh.payments.views.wristbands.reimbursements import reimbursed_minor
from mesh.payments.views.wristbands.reissues import (
    ChargeReview,
    charge_adjustments,
    disposed_minor,
    latest_review,
    transferred_minor,
)

_NO_REVIEW: Final = ChargeReview(accepted_minor=0, shortfall_minor=0)


class ReplacedAccount(Struct, frozen=True):
    card: bytes
    account: WristbandAccount
    replaced_ms: int
    purchases: tuple[LatePurchase, ...]
    kept: dict[bytes, int]
    """The guest's replacements, each with the most that it can be charged."""
    rejected: dict[bytes, int]
    """The replacements that stay blocked after a double reissue, each with the money that it has not spent."""
    duplicated_minor: int
    """What those have spent or paid out."""
    deducted: frozenset[bytes] = frozenset()
    """The records of the taps that the till lacked, but that precede the replacement because the ledger had them."""
    lapsed_minor: int = 0
    """The credits that the till may have moved, but that were cancelled, or are no longer carried over."""

    @property
    def shortfall_minor(self) -> int:
        """The overdraft without any charge, once the rejected replacements have returned their money."""
        uncharged_overdraft_minor = transferred_minor(self.account) - self.account.balance_minor
        return max(0, uncharged_overdraft_minor - sum(self.rejected.values()))

    @property
    def own_shortfall_minor(self) -> int:
        """The shortfall without later or disputed spending. What the office debited is always the guest's part."""
        spent_by_others_minor = sum(purchase.amount_minor for purchase in self.purchases if not purchase.is_own)
        caused_by_others_minor = max(0, spent_by_others_minor - reimbursed_minor(self.account))
        caused_by_office_minor = min(self.shortfall_minor, disposed_minor(self.account))
        return max(caused_by_office_minor, self.shortfall_minor - caused_by_others_minor)

    def due_minor(self, *, with_purchases: bool) -> int:
        """Return the part of the shortfall that the guest has received twice, with or without their own purchases."""
        charges_all_debits = rules_of(self.account.rules).charges_all_debits
        own_purchases_minor = sum(purchase.amount_minor for purchase in self.purchases if purchase.is_own)
        office_debits_minor = disposed_minor(self.account, despite_cases=charges_all_debits)
        received_twice_minor = office_debits_minor + self.duplicated_minor
        # If the till has moved a credit that does not count, that shows as a shortfall which no purchase explains.
        unexplained_minor = self.own_shortfall_minor - own_purchases_minor
        if not (charges_all_debits and self._has_rejected_taps):  # A rejection has no amount to limit it by.
            unexplained_minor = min(unexplained_minor, received_twice_minor + self.lapsed_minor)
        received_twice_minor = max(received_twice_minor, unexplained_minor)
        if with_purchases:
            received_twice_minor += own_purchases_minor
        return min(received_twice_minor, self.own_shortfall_minor)

    @property
    def charged_minor(self) -> int:
        """What the guest's replacements have paid back so far, by charges or carry-over."""
        return sum(transferred_minor(self.account, new) for new in self.kept)

    @property
    def maximum_minor(self) -> int:
        """The largest charge. It must not overdraw the replacements."""
        return min(self.shortfall_minor, sum(self.kept.values()))

    @property
    def minimum_minor(self) -> int:
        """The smallest charge: what the office had paid out. No further payout includes it, so it cannot stay owed."""
        return min(self.maximum_minor, disposed_minor(self.account))

    @property
    def suggested_minor(self) -> int:
        return min(self.maximum_minor, self.due_minor(with_purchases=True))

    @property
    def standard_minor(self) -> int:
        """The charge that leaves nothing held back or overcharged, and changes no earlier decision."""
        settled_minor = max(self.charged_minor - self.overcharged_minor, self.minimum_minor)
        # A further tap reopens a case, and holds back the purchases that were written off too.
        decisions = (signed.body for signed in self.account.decisions if latest_review(self.account) is None)
        written_off = {record for body in decisions if not (body.kept or body.is_deferred) for record in body.seen}
        own = (purchase for purchase in self.purchases if purchase.is_own)
        written_off_minor = sum(purchase.amount_minor for purchase in own if purchase.record in written_off)
        due_minor = max(self.due_minor(with_purchases=False), self.due_minor(with_purchases=True) - written_off_minor)
        return max(settled_minor, min(settled_minor + self.held_back_minor, due_minor))

    @property
    def accepted_purchases(self) -> set[bytes]:
        """The purchases that a charge took for the guest's. It records only their sum, so these are the earliest."""
        records = set()
        left_minor = max(self.charged_minor, self._review.accepted_minor) if self._review.accepted_minor else 0
        # After the replacement, the standard outcome charges only cash payouts.
        for purchase in sorted(self.purchases, key=lambda purchase: not (purchase.is_own or purchase.is_payout)):
            left_minor -= purchase.amount_minor
            if left_minor >= 0:
                records.add(purchase.record)
        return records

    def find_unseen_purchases(self) -> list[LatePurchase]:
        """Return the purchases that no manager has decided about.

        After a charge, take the latest ones to explain what the shortfall has grown by.
        """
        decisions = (signed.body for signed in self.account.decisions if not signed.body.is_deferred)
        seen = {record for decision in decisions for record in decision.seen}
        candidates = [purchase for purchase in self.purchases if purchase.record not in seen]
        if latest_review(self.account) is None:
            return candidates
        unseen = []
        growth_minor = self.shortfall_minor + self.undecided_netted_minor - self._review.shortfall_minor
        while candidates and growth_minor > 0:
            unseen.append(candidates.pop())
            growth_minor -= unseen[-1].amount_minor
        return unseen

    @property
    def undecided_minor(self) -> int:
        """The amount to hold back, beyond what payouts deduct anyway.

        It is what the guest has received twice, and no manager has decided about:

        1. Start with what is *due*. That excludes the guest's purchases if a case decision has waived them.
        2. Leave out what the manager *waived* in the last charge. Both waivers may concern the same purchases, so
           only the larger applies.
        3. Subtract what is *deducted* already: the charge, or the office's debits if they are more. A charge
           includes those debits, so the two are not added.
        4. Limit the rest to the *growth* of the shortfall since the last charge, even if that charged nothing.

        For example, an offline bar had sold the guest 90.00 before the replacement:

        | Event | Shortfall | Due | Waived | Deducted | Growth | Undecided |
        |---|---|---|---|---|---|---|
        | that purchase arrives | 90.00 | 90.00 | 0.00 | 0.00 | 90.00 | 90.00 |
        | a manager charges 60.00 | 90.00 | 90.00 | 30.00 | 60.00 | 0.00 | 0.00 |
        | a finder spends 10.00 | 100.00 | 90.00 | 30.00 | 60.00 | 10.00 | 0.00 |
        | another earlier purchase of 7.00 arrives | 107.00 | 97.00 | 30.00 | 60.00 | 17.00 | 7.00 |

        The finder's purchase is growth too, but does not reopen what the manager waived.
        """
        due_minor = self.due_minor(with_purchases=not self._are_purchases_waived)
        due_minor = min(due_minor, self.due_minor(with_purchases=True) - self._review.waived_minor)
        deducted_minor = max(self.charged_minor, disposed_minor(self.account))
        outstanding_minor = due_minor - deducted_minor
        unreviewed_minor = self.shortfall_minor - self._review.shortfall_minor
        return max(0, min(outstanding_minor, unreviewed_minor))

    @property
    def held_back_minor(self) -> int:
        """The part of the undecided amount which the replacements still have."""
        deducted_minor = max(self.charged_minor, self.minimum_minor)
        chargeable_minor = self.maximum_minor - deducted_minor
        return max(0, min(self.undecided_minor, chargeable_minor))

    @property
    def overcharged_minor(self) -> int:
        """The part of the charge that a void or an untrusted tap has left without a cause.

        A finder's purchase must not take the place of a voided one. If 135.00 was charged, 45.00 of it is voided, and
        a finder spends 45.00, the shortfall is the same, but 45.00 is overcharged.
        """
        review = self._review
        has_shortfall_fallen = self.shortfall_minor < review.shortfall_minor
        limit_minor = self.suggested_minor if has_shortfall_fallen else self.maximum_minor
        attributed_to_guest_minor = self.own_shortfall_minor + review.accepted_minor
        justified_minor = min(limit_minor, attributed_to_guest_minor)
        return max(0, self.charged_minor - justified_minor)

    @property
    def netted_minor(self) -> int:
        """The purchases in doubt that a late credit has paid for, so that they are in no overdraft.

        If a finder spends 20.00 and a credit of 12.00 arrives, the shortfall is 8.00, and 12.00 is netted.
        """
        in_doubt_minor = sum(purchase.amount_minor for purchase in self.purchases if purchase.is_in_doubt)
        shortfall_from_purchases_minor = self.shortfall_minor - self.due_minor(with_purchases=False)
        return max(0, in_doubt_minor - shortfall_from_purchases_minor)

    @property
    def undecided_netted_minor(self) -> int:
        """The part of the netted amount which no charge has accepted. The guest is owed it if a finder spent it."""
        signed_charges_minor = sum(charge.wristband_minor for charge in charge_adjustments(self.account))
        # Purchases that were charged before the credit arrived are decided, although it has lowered the shortfall.
        charged_before_credit_minor = max(0, signed_charges_minor - self.shortfall_minor)
        return max(0, self.netted_minor - self._review.accepted_minor - charged_before_credit_minor)

    @property
    def needs_decision(self) -> bool:
        if self.held_back_minor or self.overcharged_minor or self.undecided_netted_minor:
            return True
        is_undercharged = self.charged_minor < self.minimum_minor
        has_unsettled_rejection = any(
            transferred_minor(self.account, new) != unspent_minor for new, unspent_minor in self.rejected.items()
        )
        return is_undercharged or has_unsettled_rejection

    @property
    def _review(self) -> ChargeReview:
        return latest_review(self.account) or _NO_REVIEW

    @property
    def _has_rejected_taps(self) -> bool:
        """An amount of zero rejects the missing or untrusted taps that it names (spec/money.md, "Adjustments")."""
        return any(signed.body.posts_taps and not signed.body.wristband_minor for signed in self.account.adjustments)

    @property
    def _are_purchases_waived(self) -> bool:
        """True if the wristband has cases, all are decided, and that leaves no late purchase for the guest to pay."""
        if not self.account.conflicts or not is_decided(self.account):
            return False
        decisions = [signed.body for signed in self.account.decisions]
        if any(decision.is_deferred for decision in decisions):
            return False
        left_to_guest = {record for decision in decisions for record in decision.own}
        has_only_credits = all(decision.action is CaseAction.CREDIT for decision in decisions)
        if rules_of(self.account.rules).charges_all_debits and has_only_credits:
            # A credit settles only the other branches. Purchases on the kept one are still the guest's to pay.
            on_other_branches = {record for decision in decisions for record in decision.seen}
            left_to_guest |= {purchase.record for purchase in self.purchases} - on_other_branches
        return left_to_guest.isdisjoint(purchase.tap.written for purchase in self.purchases if purchase.tap is not None)
