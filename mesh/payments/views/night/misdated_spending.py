"""The taps of a lost wristband that are the owner's only by an unreliable time (docs/spec/time.md).

If the logs contradict a clock, the standard outcomes assume the error that would cost the owner most:

* A purchase or payout that is dated before the block or the replacement was a finder's, unless a later tap on the chip
  is reliably before it, or the replacing till knew of it.
* A top-up that is dated after it was the owner's, and does not offset a finder's purchases.

A torn top-up whose entry was written only after the loss is the owner's too, and makes no earlier purchase a finder's.

Suppose that a guest tops up 70.00 at 17:00 and reports the loss at 18:00, and that a bar then sells for 40.00 "at
03:10". The guest is owed 70.00.
"""

from collections.abc import Iterator

from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.unreliable_times import Stamp, TimeEvidence
from mesh.payments.views.wristbands.late_purchases import ancestry
from mesh.payments.views.wristbands.missing_top_ups import TOP_UPS
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import assess_replaced, replacements, with_predecessors
from mesh.payments.views.wristbands.use_after_block import Doubts, find_use_after_block, moving_money


def find_misdated(holdings: Holdings, evidence: TimeEvidence, card: bytes) -> Doubts:
    """Find nothing unless the wristband was blocked or replaced."""
    return _LostWristband(holdings, evidence, card).assess()


class _LostWristband:
    def __init__(self, holdings: Holdings, evidence: TimeEvidence, card: bytes) -> None:
        self._holdings, self._evidence, self._card = holdings, evidence, card
        self._cards = holdings.views.cards
        self._account = self._cards.account(card)
        self._blocked_ms = holdings.views.blocks.blocked_ms(card, self._cards)
        self._writers = {tap.written: tap for tap in (*self._account.uncounted, *self._account.history)}
        self._taps = list(moving_money(self._account.counted))

    def assess(self) -> Doubts:
        uses = find_use_after_block(self._cards, self._card, self._blocked_ms)
        later = {tap for use in uses for tap in use.taps}
        cutoffs = list(self._find_cutoffs())
        maybe_later = set[Transaction]()
        for cutoff, earlier in cutoffs:
            for tap, stamp in self._taps_that_may_follow(cutoff, earlier):
                (later if stamp.time_ms > cutoff.time_ms else maybe_later).add(tap)
        torn = {tap for tap in self._taps if self._is_committed_late(tap, cutoffs)}
        top_ups = (tap for tap in later | torn if tap.operation in TOP_UPS and self._may_precede(tap, cutoffs))
        debits = frozenset(tap for tap in maybe_later - later if tap.delta_minor < 0)
        return Doubts(
            misdated=debits,
            owners_top_ups=frozenset(tap.written for tap in top_ups),
            owners_purchases=frozenset(tap.written for tap in later if self._only_follows(torn, tap, cutoffs)),
        )

    def _is_committed_late(self, tap: Transaction, cutoffs: list[tuple[Stamp, set[bytes]]]) -> bool:
        committed_ms = self._cards.time_ms(self._card, tap)
        is_after_cutoff = any(committed_ms >= cutoff.time_ms for cutoff, _ in cutoffs)
        return is_after_cutoff and self._evidence.stamp(self._card, tap).time_ms < committed_ms

    def _only_follows(self, torn: set[Transaction], tap: Transaction, cutoffs: list[tuple[Stamp, set[bytes]]]) -> bool:
        """Return True if the tap follows one of these top-ups on the chip, but is reliably before every cutoff."""
        records = ancestry(tap.written, self._writers)
        led_up = [other for other in self._taps if other.written in records]
        if torn.isdisjoint(led_up):
            return False
        stamps = (self._evidence.stamp(self._card, other) for other in led_up)
        return not any(self._evidence.may_follow(stamp, cutoff) for stamp in stamps for cutoff, _ in cutoffs)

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
                yield stamp, ancestry(reissue.consumed, self._writers) | replaced.deducted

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
