"""Decide whether the office may return a wristband to its factory state.

A wristband keeps its id through a reset, so this event would take the blank chip for an erased one. And the chip may
show money that the logs do not. A used wristband is therefore reset only when the event is over and nothing is owed.
"""

from typing import Final

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.currency import Currency
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.payable import HOLD_TEXTS, assess_payable
from mesh.payments.views.wristbands.payouts import PayoutState

_NOT_ENDED: Final = "the event has not ended: run 'tapmesh night end-event' when it has"
_INCOMPLETE: Final = "the office may lack some taps: run 'tapmesh venue publish', and see 'tapmesh night show'"


class ResetPolicy:
    """The rules, applied to a snapshot of the office's logs."""

    def __init__(self, holdings: Holdings, currency: Currency, now_ms: int) -> None:
        self._holdings, self._currency = holdings, currency
        self.event_obstacle: str | None = None
        """Why no used wristband can be reset yet, if that is so."""
        if holdings.views.closes.last_night() is None:
            self.event_obstacle = _NOT_ENDED
        elif not night_report(holdings, now_ms).is_complete:
            self.event_obstacle = _INCOMPLETE

    def obstacle(self, card: bytes, record_hash: bytes | None) -> str | None:
        """Return why a wristband must keep its keys, or None. `record_hash` is None if it is blank."""
        views = self._holdings.views
        if record_hash is None and not views.cards.taps(card):
            return None
        if self.event_obstacle is not None:
            return self.event_obstacle
        payable = assess_payable(views, card, entry_reader(self._holdings))
        if payable.amount_minor:
            return f"the guest is owed {self._currency.format(payable.amount_minor)}"
        if payable.holds:
            return HOLD_TEXTS[payable.holds[0]]
        if any(payout.state is PayoutState.PENDING for payout in payable.payouts):
            return "its bank payout has not been released yet"
        if record_hash is not None and not self._is_accounted_for(card, record_hash):
            return "the office has no valid entry for its last tap"
        return None

    def _is_accounted_for(self, card: bytes, record_hash: bytes) -> bool:
        """Return True if a valid tap or a cancelled debit wrote the record. A cancelled credit may have been paid."""
        cards = self._holdings.views.cards
        is_cancelled = bool(cards.given_up_by(record_hash[:HASH_PREFIX_BYTES]))
        return cards.writes(card, record_hash) or (is_cancelled and not cards.has_aborted_credit(card))
