"""The outcome of an order that a page has submitted, so that it keeps unpaid orders and forgets paid ones."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from enum import StrEnum
from typing import Final, assert_never

from reader.orders.order_id import id_in_nonce, order_id_of
from reader.tap import phases
from reader.tap.events import Green, OrderSettled, Screen
from reader.tap.state import TapState

PAID_ORDERS_MAX: Final = 500
"""Paid orders to remember: about one busy evening, for a tablet that was away when its order was paid."""


class Outcome(StrEnum):
    OPEN = "open"
    """The reader is taking the payment."""
    PAID = "paid"
    UNPAID = "unpaid"
    """The order was rejected, cancelled or replaced, timed out, or was lost in a restart."""


def open_order_id(state: TapState) -> bytes:
    """Return the id of the order that the reader is taking a payment for, or empty bytes."""
    if state.partial is not None:
        return id_in_nonce(state.partial.order.nonce)
    match state.phase:
        case phases.Idle(unpaid=basket):
            return b"" if basket is None else order_id_of(basket)
        case phases.Armed() | phases.AwaitingTerminal() | phases.ConfirmingCharge():
            return order_id_of(state.phase.basket)
        case phases.IntentPending(draft=draft):
            return order_id_of(draft)
        case phases.Committing() | phases.Acknowledging() | phases.Aborting() | phases.ConfirmingServed():
            return order_id_of(state.phase.armed or state.phase.intent)
        case phases.Writing() | phases.ReadingBack() | phases.Unfinished():
            return order_id_of(state.phase.intent)
        case _:
            assert_never(state.phase)


def paid_order_id(screen: Screen) -> bytes:
    """Return the id of the order that this screen reports as paid, or empty bytes."""
    match screen:
        case Green(intent=intent):
            return order_id_of(intent)
        case OrderSettled(order=order):
            return id_in_nonce(order.nonce)
        case _:
            return b""


class PaidOrders:
    """The ids of this register's most recently paid orders."""

    def __init__(self) -> None:
        self._ids = deque[bytes](maxlen=PAID_ORDERS_MAX)

    def add(self, order_ids: Iterable[bytes]) -> None:
        """Add ids, oldest first."""
        self._ids.extend(order_ids)

    def outcome(self, order_id: bytes, state: TapState) -> Outcome:
        just_paid = b"" if state.last_sale is None else id_in_nonce(state.last_sale.nonce)
        if order_id == just_paid or order_id in self._ids:
            return Outcome.PAID
        return Outcome.OPEN if order_id == open_order_id(state) else Outcome.UNPAID
