"""Spending that a wristband's owner bears only because of an unreliable time (docs/spec/time.md).

The standard outcomes go by the registers' clocks, and stay as they are. This finds what the owner lacks if the clocks
that the logs contradict were wrong in the worst way:

* A purchase or payout that is dated before the block or the replacement may have been a finder's, unless a later tap on
  the chip is reliably before it, or the replacing till knew of it.
* A top-up that is dated after it offsets a finder's purchases, but may have been the owner's.

Suppose that a guest tops up 70.00 at 17:00 and reports the loss at 18:00, and that a bar then sells for 40.00 "at
03:10". The guest is owed 30.00, and the 40.00 is a risk until it is reimbursed.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.unreliable_times import Stamp, TimeEvidence
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.late_cash import charged_cash_minor
from mesh.payments.views.wristbands.late_purchases import ancestry
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.reimbursements import gross_debit, net_debit
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import assess_replaced, replacements, with_predecessors
from mesh.payments.views.wristbands.use_after_block import (
    borne_by_owner_minor,
    find_use_after_block,
    moving_money,
    unreimbursed_after_block_minor,
)


@dataclass(frozen=True, slots=True)
class MisdatedSpending:
    card: bytes
    taps: tuple[Transaction, ...]
    """The debits and top-ups whose times are in doubt."""
    first: Transaction
    """The tap from which on a finder would have cost the owner most."""
    risk_minor: int
    """What the owner then lacks, beyond the amounts that other risks name."""


def find_misdated_spending(holdings: Holdings) -> Iterator[MisdatedSpending]:
    """Examine only the wristbands that were blocked or replaced."""
    cards = holdings.views.cards
    evidence = TimeEvidence(holdings)
    for card in sorted({*cards.case_candidates(), *holdings.views.blocks.all_blocked(cards)}):
        if found := _LostWristband(holdings, evidence, card).assess():
            yield found


class _LostWristband:
    def __init__(self, holdings: Holdings, evidence: TimeEvidence, card: bytes) -> None:
        self._holdings, self._evidence, self._card = holdings, evidence, card
        self._cards = holdings.views.cards
        self._account = self._cards.account(card)
        self._blocked_ms = holdings.views.blocks.blocked_ms(card, self._cards)
        self._writers = {tap.written: tap for tap in (*self._account.uncounted, *self._account.history)}
        self._taps = list(moving_money(self._account.counted))

    def assess(self) -> MisdatedSpending | None:
        cards, card = self._cards, self._card
        uses = find_use_after_block(cards, card, self._blocked_ms)
        later = {tap for use in uses for tap in use.taps}
        cutoffs = list(self._find_cutoffs())
        maybe_later = set[Transaction]()
        for cutoff, earlier in cutoffs:
            for tap, stamp in self._taps_that_may_follow(cutoff, earlier):
                (later if stamp.time_ms > cutoff.time_ms else maybe_later).add(tap)
        debits = {tap for tap in maybe_later - later if tap.delta_minor < 0}
        top_ups = {tap for tap in later if tap.operation in TOP_UPS and self._may_precede(tap, cutoffs)}

        records = self._account.disputed.union(tap.written for tap in later | debits)
        worst_minor = borne_by_owner_minor(self._account, records.difference(tap.written for tap in top_ups))
        in_doubt_minor = gross_debit(debits) + sum(tap.amount_minor for tap in top_ups)
        if not (worst_minor and in_doubt_minor):
            return None
        named_minor = unreimbursed_after_block_minor(cards, card, self._blocked_ms) + charged_cash_minor(cards, card)
        risk_minor = min(in_doubt_minor, worst_minor - named_minor)
        starts = sorted(tap for tap in later | debits if tap.delta_minor < 0)
        if risk_minor <= 0 or not starts:
            return None
        children = index_by_record_read(self._account.history)
        first = max(starts, key=lambda tap: net_debit(moving_money(walk_branch(tap, children))))
        return MisdatedSpending(card, tuple(sorted(debits | top_ups)), first, risk_minor)

    def _find_cutoffs(self) -> Iterator[tuple[Stamp, set[bytes]]]:
        """Yield the times of the block and of the replacement, each with the records that certainly precede it."""
        cards, card = self._cards, self._card
        if self._blocked_ms is not None:
            for member in with_predecessors(cards, card):  # The block may be inherited.
                for block, (log_id, _) in self._holdings.views.blocks.history(member).items():
                    if block.blocked_ms == self._blocked_ms:
                        yield Stamp(self._holdings.geneses[log_id].certificate, block.blocked_ms), set()
        if (replaced := assess_replaced(cards, card)) is None or not replaced.purchases:
            return
        for reissue in outgoing_reissues(self._account):
            if cards.time_ms(card, reissue) == replaced.replaced_ms:
                # Its successors are on the new wristband.
                (new,) = replacements(cards, card, [reissue])
                written = next((tap for tap, _ in cards.taps(new) if tap.entry_id == reissue.entry_id), None)
                stamp = self._evidence.stamp(card, reissue) if written is None else self._evidence.stamp(new, written)
                yield stamp, ancestry(reissue.consumed, self._writers)

    def _taps_that_may_follow(self, cutoff: Stamp, earlier: set[bytes]) -> Iterator[tuple[Transaction, Stamp]]:
        """Go back along the chip. A tap that is reliably before the cutoff vouches for all that led up to it."""
        earlier = set(earlier)
        ancestries = {tap: ancestry(tap.written, self._writers) for tap in self._taps}
        for tap in sorted(self._taps, key=lambda tap: -len(ancestries[tap])):
            if tap.written in earlier:
                continue
            stamp = self._evidence.stamp(self._card, tap)
            if self._evidence.may_follow(stamp, cutoff):
                yield tap, stamp
            else:
                earlier |= ancestries[tap]

    def _may_precede(self, tap: Transaction, cutoffs: list[tuple[Stamp, set[bytes]]]) -> bool:
        """Return True if the tap may be earlier than every cutoff, although it counts as later than one."""
        stamp = self._evidence.stamp(self._card, tap)
        # It may count as later only because it follows such a tap, and then that one's time decides.
        led_up = ancestry(tap.consumed, self._writers)
        stamps = [stamp, *(self._evidence.stamp(self._card, tap) for tap in self._taps if tap.written in led_up)]
        return all(self._evidence.may_follow(cutoff, stamp) for cutoff, _ in cutoffs for stamp in stamps)
