"""What a replaced wristband's overdraft means for its replacements (accounting rules version 5, docs/spec/money.md).

A till moves the balance that it knows of. Purchases, payouts and rival reissues that it did not know of overdraw the
old account. Purchases from before the replacement are probably the guest's own, so their amount is held back until a
manager decides (:mod:`mesh.payments.views.wristbands.charges`). Clocks decide only that, and never change a balance.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.decisions import is_decided
from mesh.payments.views.wristbands.reissues import (
    charge_adjustments,
    disposed_minor,
    latest_review,
    outgoing_reissues,
    reviewed_minor,
    transferred_minor,
)
from mesh.payments.views.wristbands.risk import SPENDING
from mesh.payments.views.wristbands.witnesses import Wristbands


class LatePurchase(NamedTuple):
    """Spending that the reissuing till did not know of, less its voids. A filled gap has no `tap` and no time."""

    tap: Transaction | None
    time_ms: int | None
    amount_minor: int
    is_own: bool
    """False if it came after the replacement, or is disputed."""
    is_in_doubt: bool = False
    """True if it provably follows what the till knew, and nobody has said whose it was."""
    record: bytes = b""


@dataclass(frozen=True, slots=True)
class ReplacedAccount:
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

    @property
    def shortfall_minor(self) -> int:
        """The overdraft without any charge, once the rejected replacements have returned their money."""
        return max(0, transferred_minor(self.account) - self.account.balance_minor - sum(self.rejected.values()))

    @property
    def charged_minor(self) -> int:
        return sum(transferred_minor(self.account, new) for new in self.kept)

    @property
    def maximum_minor(self) -> int:
        return min(self.shortfall_minor, sum(self.kept.values()))

    @property
    def minimum_minor(self) -> int:
        """The money that the office had already paid out. No payout includes it, so it must not stay owed."""
        return min(self.maximum_minor, disposed_minor(self.account))

    @property
    def suggested_minor(self) -> int:
        return min(self.maximum_minor, self.due_minor(with_purchases=True))

    @property
    def undecided_minor(self) -> int:
        """The amount to hold back, beyond what payouts deduct anyway."""
        decisions = [signed.body for signed in self.account.decisions]
        confirmed = {record for one in decisions for record in one.own}
        has_only_credits = all(decision.action is CaseAction.CREDIT for decision in decisions)
        if rules_of(self.account.rules).charges_all_debits and has_only_credits:
            # A credit settles only the other branches. Purchases on the kept one are still the guest's to pay.
            confirmed |= {one.record for one in self.purchases}.difference(*(one.seen for one in decisions))
        is_confirmed = any(one.tap is not None and one.tap.written in confirmed for one in self.purchases)
        is_closed = bool(self.account.conflicts) and is_decided(self.account) and not is_confirmed
        deducted_minor = max(self.charged_minor, disposed_minor(self.account))
        unreviewed_minor = self.shortfall_minor - (reviewed_minor(self.account) or 0)
        return max(0, min(self.due_minor(with_purchases=not is_closed) - deducted_minor, unreviewed_minor))

    @property
    def held_back_minor(self) -> int:
        """The part of that amount which the replacements still have."""
        return max(0, min(self.undecided_minor, self.maximum_minor - max(self.charged_minor, self.minimum_minor)))

    @property
    def overcharged_minor(self) -> int:
        """The part of the charge that a void or an untrusted tap has left without a cause."""
        others_minor, seen_minor = latest_review(self.account) or (0, 0)
        limit_minor = self.suggested_minor if self.shortfall_minor < seen_minor else self.maximum_minor
        return max(0, self.charged_minor - min(limit_minor, self.own_shortfall_minor + others_minor))

    @property
    def netted_minor(self) -> int:
        """The purchases in doubt that a late credit has paid for, so that they are in no overdraft."""
        in_doubt_minor = sum(one.amount_minor for one in self.purchases if one.is_in_doubt)
        return max(0, in_doubt_minor - self.shortfall_minor + self.due_minor(with_purchases=False))

    @property
    def undecided_netted_minor(self) -> int:
        """The part of that amount which no charge has accepted. The guest is owed it if a finder spent it."""
        charged_minor = sum(one.wristband_minor for one in charge_adjustments(self.account))
        accepted_minor, _ = latest_review(self.account) or (0, 0)
        return max(0, self.netted_minor - accepted_minor - max(0, charged_minor - self.shortfall_minor))

    @property
    def needs_decision(self) -> bool:
        is_stranded = any(transferred_minor(self.account, new) != left for new, left in self.rejected.items())
        is_undercharged = self.charged_minor < self.minimum_minor
        amounts = self.held_back_minor, self.overcharged_minor, self.undecided_netted_minor
        return any(amounts) or is_stranded or is_undercharged

    @property
    def own_shortfall_minor(self) -> int:
        """The shortfall without later or disputed spending."""
        others_minor = sum(one.amount_minor for one in self.purchases if not one.is_own)
        others_minor -= sum(credit.amount_minor for credit in self.account.borne if not credit.is_top_up)
        paid_minor = min(self.shortfall_minor, disposed_minor(self.account))
        return max(paid_minor, self.shortfall_minor - max(0, others_minor))

    def due_minor(self, *, with_purchases: bool) -> int:
        """Return the part of the shortfall that the guest has received twice."""
        account, own_minor = self.account, sum(one.amount_minor for one in self.purchases if one.is_own)
        follows_guest = rules_of(account.rules).charges_all_debits
        twice_minor = disposed_minor(account, despite_cases=follows_guest) + self.duplicated_minor
        if follows_guest and any(one.body.posts_taps and not one.body.wristband_minor for one in account.adjustments):
            twice_minor = max(twice_minor, self.own_shortfall_minor - own_minor)  # The till moved a rejected credit.
        return min(twice_minor + (own_minor if with_purchases else 0), self.own_shortfall_minor)


def assess_replaced(cards: Wristbands, card: bytes, account: WristbandAccount | None = None) -> ReplacedAccount | None:
    """Return None unless the wristband was replaced. Pass `account` to preview a decision."""
    account = account or cards.account(card)
    if not (reissues := outgoing_reissues(account)) or not rules_of(cards.rules()).has_adjustments:
        return None
    refused = rejected_reissues(account)
    accepted = [reissue for reissue in reissues if reissue not in refused]
    kept, rejected = dict[bytes, int](), dict[bytes, int]()
    for new in replacements(cards, card, reissues):
        balances = [cards.account(one).balance_minor for one in with_successors(cards, [new], card)]
        if new in replacements(cards, card, refused):
            rejected[new] = max(0, transferred_minor(account, new) + sum(balances))
        else:
            kept[new] = transferred_minor(account, new) + sum(max(0, balance) for balance in balances)
    replaced_ms, first = min((cards.time_ms(card, reissue), reissue) for reissue in accepted or reissues)
    purchases = sorted(_late_purchases(cards, card, account, first), key=lambda one: one.time_ms or 0)
    duplicated_minor = max(0, sum(reissue.amount_minor for reissue in refused) - sum(rejected.values()))
    return ReplacedAccount(card, account, replaced_ms, tuple(purchases), kept, rejected, duplicated_minor)


def _late_purchases(
    cards: Wristbands, card: bytes, account: WristbandAccount, reissue: Transaction
) -> Iterator[LatePurchase]:
    writers = {tap.written: tap for tap in (*account.uncounted, *account.history)}
    known = _ancestry(reissue.consumed, writers)
    decided = account.disputed.union(*(signed.body.own for signed in account.decisions if signed.body.kept))
    spending = [tap for tap in account.counted if tap.operation in SPENDING]
    sales = {(tap.author, tap.tap_id): tap.written for tap in spending}
    debits = {tap.written: -tap.delta_minor for tap in spending if not tap.voided}
    for void in (tap for tap in spending if tap.voided):
        debits[sales[void.author, void.voided]] -= void.amount_minor
    debits |= {one.body.subject: -one.body.wristband_minor for one in account.adjustments if one.body.posts_taps}
    gaps = {one.body.subject for one in account.adjustments if one.body.reason is Reason.MISSING_TAPS}
    # A gap breaks the chain of hashes, so the counters must show what follows the reissue's record.
    seqs = {tap.written: decode_record(written).seq for tap, written in cards.taps(card)} if gaps else {}
    seqs |= {one.body.subject: one.body.gap.last_seq for one in account.adjustments if one.body.gap}
    later = {reissue.consumed, *(one for one in gaps if seqs[one] > seqs.get(reissue.consumed, seqs[one]))}
    for record, amount_minor in sorted(debits.items()):
        if amount_minor > 0 and record not in known:
            tap = None if record in gaps else writers[record]
            time_ms = None if tap is None else cards.time_ms(card, tap)
            is_own = (time_ms or 0) < cards.time_ms(card, reissue) and record not in account.disputed
            is_late = rules_of(cards.rules()).carries_over and (
                not is_own or not later.isdisjoint(_ancestry(record, writers))
            )
            yield LatePurchase(tap, time_ms, amount_minor, is_own, is_late and record not in decided, record)


def _ancestry(record: bytes, writers: Mapping[bytes, Transaction]) -> set[bytes]:
    records = {record}
    while record in writers and (record := writers[record].consumed) not in records:
        records.add(record)
    return records


def held_back_minor(cards: Wristbands, card: bytes) -> int:
    """Return how much of this wristband's money must not be paid out or reissued. It may exceed the balance."""
    held = Counter[bytes]()
    for old, (new, replaced) in reversed(previous_wristbands(cards, card).items()):
        held[new] += replaced.undecided_minor + max(0, held[old] - max(0, replaced.account.balance_minor))
    return held[card]


def paid_again(cards: Wristbands, card: bytes) -> dict[bytes, int]:
    """Return the replacements to which a till on older rules moved money that was carried over and used already."""
    virtual = set(map(cards.virtual_record, reissues := outgoing_reissues(cards.account(card))))
    if not rules_of(cards.rules()).carries_over or not (again := [one for one in reissues if one.consumed in virtual]):
        return {}
    first = with_successors(cards, replacements(cards, card, set(reissues).difference(again)), card)
    short_minor = min(
        sum(one.amount_minor for one in again), -sum(min(0, cards.account(one).balance_minor) for one in first)
    )
    return dict.fromkeys(replacements(cards, card, again), short_minor) if short_minor else {}


def previous_wristbands(cards: Wristbands, card: bytes) -> dict[bytes, tuple[bytes, ReplacedAccount]]:
    """Map the guest's previous wristbands, newest first, to their direct replacement and their account."""
    pending, chain = [card], dict[bytes, tuple[bytes, ReplacedAccount]]()
    while pending:
        new = pending.pop()
        for old in sorted(cards.replaced_by_reissue(new) - {card, *chain}):
            if (replaced := assess_replaced(cards, old)) and new in replaced.kept:
                chain[old] = new, replaced
                pending.append(old)
    return chain


def rejected_reissues(account: WristbandAccount) -> list[Transaction]:
    """Return the reissues whose wristbands stay blocked because a manager unblocked another one."""
    unblocks = (signed.body for signed in account.decisions if signed.body.action is CaseAction.UNBLOCK)
    rejected = {record for decision in unblocks for record in decision.disputed}
    return [reissue for reissue in outgoing_reissues(account) if reissue.written in rejected]


def replacements(cards: Wristbands, card: bytes, reissues: Collection[Transaction]) -> list[bytes]:
    """Return the ids of the wristbands that these reissues of `card` wrote."""
    taps = cards.taps(card) if reissues else ()
    return sorted({decode_record(written).card for txn, written in taps if txn in reissues})


def with_successors(cards: Wristbands, first: Iterable[bytes], origin: bytes) -> dict[bytes, bytes]:
    """Map these replacements of `origin`, and then theirs, to the wristband that each replaced."""
    found, pending = dict[bytes, bytes](), [(new, origin) for new in first]
    while pending:
        new, old = pending.pop(0)
        if new != origin and new not in found:
            found[new] = old
            pending += [(one, new) for one in replacements(cards, new, outgoing_reissues(cards.account(new)))]
    return found


def with_predecessors(cards: Wristbands, card: bytes) -> Iterator[bytes]:
    """Yield a wristband, and all that a reissue, valid or not, has moved to it."""
    pending, seen = [card], {card}
    while pending:
        member = pending.pop()
        yield member
        earlier = cards.replaced_by_reissue(member) - seen
        seen |= earlier
        pending += earlier
