"""Transitions for a register that finds that it has lost entries, or gets them back from its peers.

Its store was restored to an earlier moment. An order or a torn tap that was open then may have been finished since, and
a sale that looks refundable may have been refunded.
"""

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Final

from mesh.messages import _
from mesh.payments.entries.card_refund import CardRefund
from mesh.values import replace
from reader.orders.intent import Basket
from reader.orders.saved_order import SavedOrder
from reader.payments.top_up_voids import refund_order
from reader.tap import events
from reader.tap.payment_flow import restore_order
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, ConfirmingServed, Idle, Unfinished
from reader.tap.state import TapState, Transition

REFUND_CANCELLED: Final = _("do not pay out. Enter the refund again: this register has just recovered earlier sales")
ALREADY_FINISHED: Final = _(
    "do not charge or refund anything: the open order was already completed before this register was restored"
)


@dataclass(frozen=True, slots=True)
class ReturnedEntries:
    """The ids in the entries that peers have returned."""

    sales: AbstractSet[bytes] = frozenset()
    """By nonce."""
    taps: AbstractSet[bytes] = frozenset()
    aborted_taps: AbstractSet[bytes] = frozenset()
    finished_refunds: AbstractSet[bytes] = frozenset()
    """The voids of top-ups whose refund to a bank card has an outcome."""

    def finishes(self, saved: SavedOrder) -> bool:
        """Return True if the order had ended, so that resuming it could pay twice (spec/register.md, "Restores")."""
        order = saved.order
        if order.top_up is not None:
            was_credited = order.tap_id in self.taps
            has_refund_outcome = order.nonce in self.finished_refunds
            if was_credited or has_refund_outcome:
                return True
        if order.is_settled:
            return False
        was_sold = order.nonce in self.sales
        has_aborted_payment = any(payment.reference in self.aborted_taps for payment in order.payments)
        return was_sold or has_aborted_payment


def apply_returned_entries(state: TapState, returned: ReturnedEntries) -> Transition:
    """Drop whatever the lost entries may have overtaken. Call this only between taps."""
    torn = {intent.tap_id for intent in state.torn_intents}
    finished = {tap_id for tap_id in torn if tap_id in returned.taps or tap_id in returned.aborted_taps}
    effects: list[events.Effect] = [events.DropIntent(tap_id) for tap_id in sorted(finished)]
    phase = state.phase
    saved = state.partial
    if isinstance(phase, Unfinished | ConfirmingServed) and phase.intent.tap_id in finished:
        phase = Idle()
    if saved is not None and returned.finishes(saved) and not isinstance(phase, AwaitingTerminal):
        if isinstance(phase, Idle | Armed | ConfirmingCharge):
            phase = Idle()
        saved = None
        effects.append(events.SaveOrder(None))
    if effects:
        previous = events.NO_PREVIOUS_ORDER
        if isinstance(phase, Armed) and saved is None:  # Staff may have entered the finished order again.
            previous = events.PreviousOrder(phase.basket)
            phase = Idle()
        effects.append(events.Show(events.CommandRejected(ALREADY_FINISHED, previous)))
    match phase:
        case Armed(basket=basket) | Idle(unpaid=Basket() as basket) if basket.is_refund and saved is None:
            phase = Idle()
            effects.append(events.Show(events.CommandRejected(REFUND_CANCELLED, events.PreviousOrder(basket))))
        case _:
            pass
    intents = tuple(opened for opened in state.open_intents if opened.intent.tap_id not in finished)
    return replace(state, phase=phase, open_intents=intents, partial=saved), tuple(effects)


def is_at_rest(state: TapState) -> bool:
    """Return True if no order is open, and staff have seen the result of every tap."""
    phase = state.phase
    return isinstance(phase, Idle) and phase.unpaid is None and state.partial is None and not state.committed_intents


def ask_about_card_refund(state: TapState, due: Iterable[CardRefund]) -> Transition:
    """Ask staff whether the first of these refunds was made. Skip one that a torn top-up may have put back."""
    torn = {intent.order.nonce for intent in state.torn_intents if intent.order is not None}
    refund = next((refund for refund in due if refund.void not in torn), None)
    if refund is None:
        return state, ()
    if state.cancelled_order is not None and state.cancelled_order.nonce == refund.void:
        state = replace(state, cancelled_order=None)  # Its reminder would ask for the same refund again.
    state, effects = restore_order(replace(state, partial=SavedOrder(refund_order(refund))))
    return state, (events.SaveOrder(state.partial), *effects)
