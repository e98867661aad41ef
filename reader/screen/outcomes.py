"""The outcomes of the screens' orders, so that each page keeps its unpaid orders and shows its own change."""

from collections import deque
from collections.abc import Iterable
from enum import StrEnum
from typing import Final, assert_never

from mesh.core.kinds import Operation
from mesh.limits import SCREEN_TABLETS_MAX, SCREEN_VIEWERS_MAX
from reader.orders.intent import Basket, Intent
from reader.orders.operations import TOP_UPS
from reader.orders.order_id import id_in_nonce, order_id_of
from reader.screen.origin import CONSOLE
from reader.tap import phases
from reader.tap.events import Green, OrderSettled, Red, Screen
from reader.tap.state import TapState

PAID_ORDERS_MAX: Final = 500
"""Paid orders to remember: about one busy evening, for a tablet that was away when its order was paid."""
_SCREENS_MAX: Final = SCREEN_TABLETS_MAX + SCREEN_VIEWERS_MAX


class Outcome(StrEnum):
    OPEN = "open"
    """The reader is taking the payment."""
    PAID = "paid"
    UNPAID = "unpaid"
    """The order was rejected, cancelled or replaced, timed out, or was lost in a restart."""
    UNRESOLVED = "unresolved"
    """A torn tap may have paid the order, which only its wristband can show."""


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


def leaves_top_up(tap: Intent) -> bool:
    """Return True for a top-up, and for a correction that leaves some of one."""
    is_corrected = tap.adjustment is not None and tap.adjustment.corrected_minor > 0
    return is_corrected or (tap.operation in TOP_UPS and tap.amount_minor > 0)


class PaymentTracker:
    """The register's recent payments, and the screens that took them."""

    def __init__(self) -> None:
        self.operator = CONSOLE
        """The screen that gave the checkout its latest command."""
        self.has_receipt = False
        """True if the latest result is that of the sale or refund with the latest receipt."""
        self._paid_ids = deque[bytes](maxlen=PAID_ORDERS_MAX)
        self._change_minor: dict[str, int] = {}
        self._last_seller = CONSOLE
        self._top_up_screen: str | None = None
        """The screen that took the latest payment, if that was a top-up."""
        self._armed: Basket | None = None

    def restore(self, paid_ids: Iterable[bytes]) -> None:
        """Add the ids of orders that were paid without a result on this process's screens, oldest first."""
        self._paid_ids.extend(paid_ids)

    def observe(self, screen: Screen, state: TapState) -> bytes:
        """Follow the checkout's screens. Return the id of the order that this one reports as paid, or empty bytes."""
        armed, self._armed = self._armed, state.phase.basket if isinstance(state.phase, phases.Armed) else None
        if isinstance(screen, Red) and screen.basket is not None:
            self.has_receipt, self._top_up_screen = False, None
        if not isinstance(screen, Green | OrderSettled):
            if open_order_id(state):
                self._set_change(0)  # If this order is cancelled, the previous guest's change must not come back.
            return b""
        order_id = self._record(screen)
        if (
            isinstance(screen, Green)
            and armed
            and order_id_of(armed) != order_id
            and armed.is_same_order(screen.intent)
        ):
            self._paid_ids.append(order_id_of(armed))  # An interrupted order was entered again (tap rule 5).
        return order_id

    def _record(self, result: Green | OrderSettled) -> bytes:
        """Attribute a completed payment to the operator, and return its order's id."""
        if isinstance(result, Green):
            order_id, change_minor, is_sale = order_id_of(result.intent), 0, result.intent.order is not None
            is_receipted = result.intent.operation is Operation.SALE or result.intent.order_after is not None
            self.has_receipt = is_receipted and not result.already_paid
        else:
            self.has_receipt = True
            order_id, is_sale = id_in_nonce(result.order.nonce), True
            change_minor = result.change_minor if result.order.total_minor > 0 else 0
        is_top_up = isinstance(result, Green) and leaves_top_up(result.intent)
        self._top_up_screen = self.operator if is_top_up else None
        self._paid_ids.append(order_id)
        self._set_change(change_minor)
        if is_sale:
            self._last_seller = self.operator
        return order_id

    def _set_change(self, change_minor: int) -> None:
        if self.operator == CONSOLE or len(self._change_minor) > _SCREENS_MAX:
            self._change_minor.clear()
        self._change_minor[self.operator] = change_minor

    def outcome(self, order_id: bytes, state: TapState) -> Outcome:
        just_paid = b"" if state.last_sale is None else id_in_nonce(state.last_sale.nonce)
        if order_id == just_paid or order_id in self._paid_ids:
            return Outcome.PAID
        if order_id == open_order_id(state):
            return Outcome.OPEN
        return Outcome.UNRESOLVED if order_id in map(order_id_of, state.torn_intents) else Outcome.UNPAID

    def change_minor(self, screen: str) -> int | None:
        return self._change_minor.get(screen, self._change_minor.get(CONSOLE))

    def operates(self, screen: str) -> bool:
        return self.operator in {CONSOLE, screen}

    def has_sold(self, screen: str) -> bool:
        return screen in self._change_minor

    def made_last_sale(self, screen: str) -> bool:
        return screen == CONSOLE or self._last_seller in {CONSOLE, screen}

    def has_just_topped_up(self, screen: str) -> bool:
        return self._top_up_screen in {CONSOLE, screen}
