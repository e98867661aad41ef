"""Commands that staff and peripherals send to the tap loop."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Protocol

import trio

from mesh.core.kinds import Operation
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.ticket import CreditPart
from mesh.payments.formats.tap_labels import ALLOWANCE, CONFIRMED_OWNER, PURCHASE_REFUND, with_prefix
from mesh.values import replace
from reader.orders.intent import Basket, next_basket
from reader.orders.order import CheckoutOrder, order_for_amount
from reader.orders.pricing import PricedOrder
from reader.orders.recorded_top_up import RecordedTopUp
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.events import Cancel, CardCharged, CardNotCharged, InvalidCommand, NotServed, Served

_LABELS: Final = {
    CreditReason.CREW: ALLOWANCE,
    CreditReason.OVERCHARGED: PURCHASE_REFUND,
    CreditReason.UNDELIVERED: PURCHASE_REFUND,
}


@dataclass(frozen=True, slots=True)
class NewOrder:
    """An order that staff entered. The tap loop turns it into a :class:`reader.orders.intent.Basket` with a tap id."""

    operation: Operation
    amount_minor: int
    about: bytes = b""
    card: bytes = b""
    note: str = ""
    products: PricedOrder | None = None
    """The items, if the order was entered from the price list."""
    cashier: int = 0
    """The cashier's number in the venue's staff list."""
    order_id: bytes = b""
    """The id that a page gave to the order (:mod:`reader.orders.order_id`)."""
    amends: bytes = b""
    """As in :class:`reader.tap.events.Arm`."""
    corrects: RecordedTopUp | None = None
    reason: CreditReason = CreditReason.UNSTATED
    is_overridden: bool = False
    """True if a manager's PIN was entered with the order."""
    lacks_proof: bool = False
    """True for a replacement for which only that PIN vouches that the guest is the owner."""
    supervisor: int = 0
    credit: CreditPart | None = None
    asks_method: bool = False
    is_queue: bool = False
    """True for a crew allowance that each presented wristband gets, until staff cancel."""
    is_owner_confirmed: bool = False

    def to_basket(self, nonce: bytes, begun_ms: int) -> Basket:
        """`nonce` is 16 fresh random bytes, and `begun_ms` is Unix time."""
        tap_id = with_prefix(nonce, CONFIRMED_OWNER if self.is_owner_confirmed else _LABELS.get(self.reason, b""))
        basket = Basket(self.operation, self.amount_minor, tap_id, self.about, self.card)
        if self.products is not None:
            order = CheckoutOrder(nonce, self.products.to_order(begun_ms, self.cashier), summary=self.products.summary)
            basket = next_basket(replace(order, supervisor=self.supervisor))
        elif self.operation is Operation.SALE:
            order = order_for_amount(self.amount_minor, nonce, begun_ms, self.cashier)
            basket = replace(basket, tap_id=order.tap_id, order=replace(order, supervisor=self.supervisor))
        else:
            basket = replace(basket, cashier=self.cashier, supervisor=self.supervisor)
        return replace(
            basket,
            note=self.note,
            corrects=self.corrects,
            reason=self.reason,
            is_overridden=self.is_overridden,
            lacks_proof=self.lacks_proof,
            credit=self.credit,
            asks_method=self.asks_method,
            served=frozenset() if self.is_queue else None,
        )


@dataclass(frozen=True, slots=True)
class VoidLastSale:
    """Refund this reader's last sale."""

    cashier: int = 0
    supervisor: int = 0
    authorised: bytes | None = None
    """As in :class:`reader.tap.events.VoidLast`."""


@dataclass(frozen=True, slots=True)
class Barrier:
    """A marker whose `reached` event is set once all earlier commands have been processed."""

    reached: trio.Event


@dataclass(frozen=True, slots=True)
class RefundOrder:
    """Refund all or part of an earlier sale."""

    order: CheckoutOrder
    history_version: int = 0
    """The version of the register's history on which the order is based."""


@dataclass(frozen=True, slots=True)
class BankCardResult:
    """The card terminal's result for the request with this sequence number."""

    result: events.TerminalResult
    request: int


type _DirectEvent = Cancel | Served | NotServed | InvalidCommand | Pay | CardCharged | CardNotCharged
"""Commands that the tap loop passes to the machine unchanged."""
type Command = NewOrder | VoidLastSale | RefundOrder | Barrier | BankCardResult | _DirectEvent


class Display(Protocol):
    def show(self, screen: events.Screen, stages_ms: Mapping[str, float]) -> None:
        """Display a screen, which counts as seen on return. `stages_ms` has the tap's stage durations so far."""
        ...

    def show_foreign_tag(self, reason: str) -> None:
        """Report that the tag on the reader is not a usable wristband."""
        ...
