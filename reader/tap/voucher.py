"""A paper voucher that is to pay an order: whether it may, and how much of it. Pure.

1. It pays once, up to what it is worth, and nothing of it is given back. Where the guest would lose some, staff says
   first that it is taken all the same.
2. It was used where any log that this register holds says so. What this one does not know yet shows later, by name.
3. What cannot be taken changes nothing: the order waits as it did.
"""

from __future__ import annotations

from dataclasses import replace

from mesh.entries.sale import PaymentMethod
from mesh.views.register.voucher_number import VOUCHER_DIGITS, voucher_value
from reader.orders.intent import Basket
from reader.orders.local_time import format_local_time
from reader.orders.order import OrderPayment
from reader.tap.events import PayVoucher, Show, TapNotice
from reader.tap.state import PendingVoucher, TapContext, TapState, Transition, order_notice


def voucher_part(machine: TapState, event: PayVoucher, basket: Basket, around: TapContext) -> OrderPayment | Transition:
    """What the voucher pays of this order; or what staff is told instead."""
    rung, terms, number = basket.order, around.terms, event.number

    def says(notice: TapNotice, note: str = "") -> Transition:
        return machine, (Show(replace(order_notice(notice, basket), note=note)),)

    assert rung is not None, "only what was rung up is paid by voucher"
    if rung.remaining_minor < 0:
        return says(TapNotice.NOTHING_TO_PAY)
    if not number and machine.pending_voucher is not None and machine.pending_voucher.is_for(rung):
        number = machine.pending_voucher.number
    if len(number) != VOUCHER_DIGITS:
        return says(TapNotice.VOUCHER_DIGITS, str(len(number)))
    if terms is None or terms.card_mac_key is None:
        return says(TapNotice.VOUCHER_UNCHECKED)
    worth, reference = voucher_value(terms.card_mac_key, number), number.encode()
    if worth is None:
        return says(TapNotice.NO_VOUCHER)
    if any(part.reference == reference for part in rung.payments):
        return says(TapNotice.VOUCHER_PAYS_ALREADY)
    if uses := around.voucher_uses(reference):
        return says(TapNotice.VOUCHER_USED, f"{around.name_of(uses[0].log_id)}, {format_local_time(uses[0].time_ms)}")
    if worth > rung.remaining_minor and event.number:
        asks = replace(machine, pending_voucher=PendingVoucher(number, worth, rung.nonce, rung.remaining_minor))
        return asks, (
            Show(replace(order_notice(TapNotice.VOUCHER_WORTH_MORE, basket), note=terms.currency.format(worth))),
        )
    return OrderPayment(PaymentMethod.VOUCHER, min(worth, rung.remaining_minor), reference)
