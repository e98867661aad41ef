"""Removal of vouchers that another register redeemed while they were part of this register's partially paid order.

The check runs before every further payment and after a restart. It runs again once a tap or a bank card has been
charged, because either can take a long time. That payment is kept, and the order waits for the rest.
"""

from mesh.values import replace
from reader.orders.intent import Intent, next_basket
from reader.orders.order import CheckoutOrder
from reader.orders.saved_order import SavedOrder
from reader.payments import voucher
from reader.tap.events import Amber, SaveOrder, Show
from reader.tap.phases import Armed, Idle
from reader.tap.state import TapContext, TapState, Transition, order_notice


def remove_spent_vouchers(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition | None:
    """Save `order` without its spent vouchers, and show the new amount due. Return None if it has none."""
    rest = voucher.without_spent(order, context.voucher_uses)
    if rest == order:
        return None
    basket, saved = next_basket(rest), SavedOrder(rest) if rest.payments else None
    phase = Idle(basket, context.now_us) if isinstance(state.phase, Idle) else Armed(basket, context.now_us)
    notice = removal_notice(order, rest, context)
    assert notice is not None
    return replace(state, phase=phase, partial=saved), (SaveOrder(saved), Show(notice))


def without_spent_vouchers(intent: Intent, context: TapContext) -> Intent:
    """Return the intent to commit for a tap that has reached its wristband."""
    if intent.order is None or not intent.order.payments:
        return intent
    return replace(intent, order=voucher.without_spent(intent.order, context.voucher_uses))


def removal_notice(before: CheckoutOrder, after: CheckoutOrder, context: TapContext) -> Amber | None:
    """Return the notice about the payments that were removed from `before`, or None if there are none."""
    removed = [payment for payment in before.payments if payment not in after.payments]
    if not removed:
        return None
    note = voucher.describe_use(context.voucher_uses(removed[0].reference), context.name_of)
    return replace(order_notice(voucher.REMOVED, next_basket(after)), note=note)
