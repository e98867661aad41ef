"""A paper voucher that is to pay an order: whether it may, and how much of it. Pure.

1. It pays once, up to what it is worth, and nothing of it is given back. Where the guest would lose some, staff says
   first that it is taken all the same.
2. It was used where any log that this register holds says so. What this one does not know yet shows later, by name.
3. What cannot be taken changes nothing: the order waits as it did.
"""

from __future__ import annotations

from dataclasses import replace

from mesh.entries.sale import TenderKind
from mesh.views.register.voucher_number import VOUCHER_DIGITS, worth_of
from reader.orders.intent import Basket
from reader.orders.local_time import clock
from reader.orders.order import Part
from reader.tap.events import Notice, PayVoucher, Show
from reader.tap.state import Around, Machine, Offer, Step, amber


def voucher_part(machine: Machine, event: PayVoucher, basket: Basket, around: Around) -> Part | Step:
    """What the voucher pays of this order; or what staff is told instead."""
    rung, terms, number = basket.rung, around.terms, event.number

    def says(notice: Notice, note: str = "") -> Step:
        return machine, (Show(replace(amber(notice, basket), note=note)),)

    assert rung is not None, "only what was rung up is paid by voucher"
    if rung.left_minor < 0:
        return says(Notice.NOTHING_TO_PAY)
    if not number and machine.offered is not None and machine.offered.is_for(rung):
        number = machine.offered.number
    if len(number) != VOUCHER_DIGITS:
        return says(Notice.VOUCHER_DIGITS, str(len(number)))
    if terms is None or terms.card_mac_key is None:
        return says(Notice.VOUCHER_UNCHECKED)
    worth, reference = worth_of(terms.card_mac_key, number), number.encode()
    if worth is None:
        return says(Notice.NO_VOUCHER)
    if any(part.reference == reference for part in rung.paid):
        return says(Notice.VOUCHER_PAYS_ALREADY)
    if uses := around.voucher_uses(reference):
        return says(Notice.VOUCHER_USED, f"{around.name_of(uses[0].log_id)}, {clock(uses[0].time_ms)}")
    if worth > rung.left_minor and event.number:
        asks = replace(machine, offered=Offer(number, worth, rung.nonce, rung.left_minor))
        return asks, (Show(replace(amber(Notice.VOUCHER_WORTH_MORE, basket), note=terms.currency.format(worth))),)
    return Part(TenderKind.VOUCHER, min(worth, rung.left_minor), reference)
