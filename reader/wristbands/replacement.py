"""The amount that a replacement moves, which may fall between the order and its tap.

Suppose that staff order the move of 100.00, and a purchase of 30.00 then arrives. The tap moves 70.00, and names that
purchase's record, so that no clock has to decide whether the purchase came first. A metered till lacks the
record, so it labels its tap instead (:func:`mesh.payments.views.wristbands.late_purchases.deducted_by_ledger`).
"""

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import WristbandRecord, decode_record, record_hash
from mesh.payments.formats.tap_labels import as_lowered
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.stale_adjustments import stale_credit_minor
from mesh.payments.views.replacement_holds import replacement_holds
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.statement import AccountStatement, account_statement
from mesh.values import replace
from reader.orders.intent import Basket
from reader.wristbands.presented import PresentedWristband


def withheld_minor(views: DeviceViews, card: bytes, statement: AccountStatement) -> int:
    """Return the part of a balance that stays behind until a manager has decided about it."""
    held_minor = replacement_holds(views, card).from_payouts_minor + stale_credit_minor(views, card, statement)
    return min(statement.movable_minor, held_minor)


def later_balance(views: DeviceViews, record: WristbandRecord) -> tuple[bytes, int] | None:
    """Return the record to name instead of this one, and what is left to move. None if no later tap is known."""
    if moves := outgoing_reissues(views.cards.account(record.card)):
        # An order that knew of them names the empty record that the latest one left.
        digest = record_hash(record.encode())[:HASH_PREFIX_BYTES]
        is_rival = record.balance > 0 or any(move.consumed == digest for move in moves)
        return (record.encode(), 0) if is_rival else None
    statement = account_statement(views.cards, record.card, ())
    if not statement.newest or decode_record(statement.newest).seq <= record.seq:
        return None
    return statement.newest, statement.movable_minor - withheld_minor(views, record.card, statement)


def with_current_balance(basket: Basket, presented: PresentedWristband) -> Basket:
    """Lower a replacement to what is left of the old wristband's account. Return any other order as it is."""
    if basket.operation is not Operation.REISSUE or decode_record(basket.about).card == presented.card:
        return basket
    old = presented.replaced
    about, left_minor = old.later_balance() or (basket.about, basket.amount_minor)
    left_minor, tap_id = min(basket.amount_minor, left_minor), basket.tap_id
    # Any other till soon has the purchases that the ledger has deducted, but a metered one never gets them.
    has_response = old.approval is not None and old.approval.is_for(basket.tap_id) and old.is_approved
    if old.omits_sales and has_response and old.response is not None and not old.reserved_minor:
        tap_id = as_lowered(tap_id) if old.response.allowed_minor < left_minor else tap_id
        left_minor = min(left_minor, old.response.allowed_minor)
    return replace(basket, tap_id=tap_id, about=about, amount_minor=left_minor)
