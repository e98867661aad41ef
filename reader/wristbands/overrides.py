"""What the manager's PIN has waived for a tap that is about to be written (spec/check.md, "Overrides")."""

from mesh.core.kinds import Operation
from mesh.payments.entries.override import Override, Waived
from mesh.payments.entries.wristband_record import decode_record
from reader.orders.intent import Basket
from reader.wristbands.presented import PresentedWristband


def find_override(basket: Basket, presented: PresentedWristband) -> Override | None:
    """Return the entry to log for an authorised tap, or None if it would have passed without the PIN."""
    if not basket.is_overridden:
        return None
    card, settlement = presented.card, presented.settlement
    if basket.operation is Operation.REISSUE:
        card, settlement = decode_record(basket.about).card, presented.replaced
    waived = Waived.PROOF if basket.lacks_proof else Waived(0)
    if settlement.guards_balance and not settlement.is_approved:
        waived |= Waived.LEDGER
    if not waived:
        return None
    return Override(basket.tap_id, basket.operation, card, basket.amount_minor, basket.cashier, waived)
