"""Translatable descriptions of the rows of a wristband's history."""

from typing import Final

from mesh.messages import _, join
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.sale import LineKind
from mesh.payments.views.wristbands.movements import Activity, Item, Movement

ACTIVITY_LABELS: Final = {
    Activity.TOP_UP: _("Wristband top-up"),
    Activity.TOP_UP_CORRECTION: _("Correction of a top-up"),
    Activity.PURCHASE: _("Purchase"),
    Activity.VOID: _("Payment cancelled"),
    Activity.REFUND: _("Money back"),
    Activity.CREW_ALLOWANCE: _("Crew allowance"),
    Activity.CASH_PAYOUT: _("Paid out in cash"),
    Activity.MOVED_IN: _("Moved from your previous wristband"),
    Activity.MOVED_OUT: _("Moved to a new wristband"),
    Activity.REIMBURSEMENT: _("Credited by the organiser"),
    Reason.MISSING_TAPS: _("Missing or interrupted transactions, added later"),
    Reason.UNTRUSTED_TAP: _("Transaction checked by the organiser"),
    Reason.PAID_BY_HAND: _("Paid out by the organiser"),
    Reason.EXPIRY: _("Unclaimed balance expired"),
    Reason.CORRECTION: _("Correction by the organiser"),
    Reason.OWN_PURCHASES: _("Spent or paid out with the replaced wristband"),
    Reason.DUPLICATE_CREDIT: _("Ticket credit that was cancelled or loaded twice"),
    Reason.REFUND: _("Purchase refunded"),
}
_UNNAMED_ITEMS: Final = {
    LineKind.GOODS: _("Other item"),
    LineKind.CUP_OUT: _("Cup deposit"),
    LineKind.CUP_BACK: _("Deposit returned"),
    LineKind.TIP: _("Tip"),
}


def describe_movement(movement: Movement) -> str:
    if movement.activity is Reason.REFUND and not movement.delta_minor:
        return _("Refund no longer counts: it was cancelled, or the money was returned another way")
    activity, items = ACTIVITY_LABELS[movement.activity], describe_items(movement)
    if not items:
        return activity
    return items if movement.activity is Activity.PURCHASE else join(" \N{MIDDLE DOT} ", (activity, items))


def describe_items(movement: Movement) -> str:
    """List the products of an order. Empty if none has a name."""
    if all(item.kind is LineKind.GOODS and not item.name for item in movement.items):
        return ""
    items = join(", ", map(_describe_item, movement.items))
    return _("Part of an order: {items}").format(items=items) if movement.is_part_payment else items


def _describe_item(item: Item) -> str:
    name = item.name if item.name and item.kind is not LineKind.CUP_BACK else _UNNAMED_ITEMS[item.kind]
    return name if item.quantity == 1 else join(" \N{MULTIPLICATION SIGN} ", (str(item.quantity), name))
