"""A cash payout pays the account, if the till can explain every write to the wristband. Otherwise it pays the record.

No tap can take more than a record has, so a wristband that shows too little first gets a balance sync. That tap has
no green light. The payout is then armed again, and completes if the wristband stays on the reader.
"""

from hashlib import sha256

from mesh.core.kinds import Operation
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.values import replace
from reader.orders.intent import Basket, Intent
from reader.orders.order_id import nonce_with_id, order_id_of
from reader.tap.events import Show, TapNotice
from reader.tap.state import TapContext, TapState, Transition, close_intent, order_notice
from reader.wristbands.authorisation import PresentedWristband, TapRefusal, check_wristband


def owed_minor(basket: Basket, presented: PresentedWristband, context: TapContext) -> int | None:
    """Return what a cash payout should pay instead of the record's balance (spec/tap.md, "Payouts and sightings").

    Return None if the record decides, if the payout will be declined, or if this is another kind of order.
    """
    is_cash_payout = basket.operation is Operation.PAYOUT and basket.corrects is None
    if not is_cash_payout or context.terms is None:
        return None
    # The authorisation declines these three, and says why.
    if check_wristband(presented, context.terms, context.name_of) is not None:
        return None
    if presented.standing is not None and presented.standing.in_doubt_minor:
        return None
    if presented.settlement.has_stale_correction():
        return None

    exact_minor = presented.settlement.exact_minor()
    if exact_minor is not None:
        return exact_minor
    if presented.settlement.deducted_minor:  # Taps are missing, but this part of the record is known to be gone.
        return presented.usable_minor
    return None


def check_presented(basket: Basket, presented: PresentedWristband, context: TapContext) -> TapRefusal | None:
    """Return why a payout's wristband is not accepted at all, which matters more to staff than its balance."""
    if basket.operation is not Operation.PAYOUT or basket.corrects is not None or context.terms is None:
        return None
    return check_wristband(presented, context.terms, context.name_of)


def sync_before(payout: Basket, presented: PresentedWristband, account_minor: int | None) -> Basket | None:
    """Return the balance sync that must precede a payout, if any."""
    record = presented.record
    if account_minor is None or record is None:
        return None
    if account_minor - presented.settlement.holds.from_payouts_minor <= record.balance:
        return None
    about = record.encode()
    return Basket(Operation.REISSUE, account_minor, _sync_tap_id(payout, about), about=about, card=presented.card)


def resume_after_sync(state: TapState, committed: Intent, context: TapContext) -> Transition | None:
    """Arm the payout again if this tap was its balance sync. Otherwise return None."""
    payout = state.waiting_payout
    if payout is None or committed.tap_id != _sync_tap_id(payout, committed.about):
        return None
    payout = replace(payout, amount_minor=0, card=committed.card)
    state, dropped = close_intent(replace(state, waiting_payout=None), committed, payout, context)
    return state, (Show(order_notice(TapNotice.BALANCE_SYNCED, committed)), *dropped)


def _sync_tap_id(payout: Basket, record: bytes) -> bytes:
    return nonce_with_id(sha256(payout.tap_id + record).digest()[:TAP_ID_BYTES], order_id_of(payout))
