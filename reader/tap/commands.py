"""Commands that staff and peripherals send to the tap loop."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol, TypeAlias

import trio

from mesh.core.kinds import Operation
from reader.orders.order import CheckoutOrder
from reader.orders.pricing import PricedOrder
from reader.tap import events


@dataclass(frozen=True, slots=True)
class NewOrder:
    """Staff rings up an order; its tap id is minted when it is taken."""

    operation: Operation
    amount_minor: int
    about: bytes = b""
    card: bytes = b""
    note: str = ""
    """As in :class:`reader.orders.intent.Basket`."""
    products: PricedOrder | None = None
    """What is sold by the price list."""
    cashier: int = 0
    """Who rang it up, by their number in the venue's list of staff."""


@dataclass(frozen=True, slots=True)
class VoidLastSale:
    """Staff takes back the last sale of this reader."""


@dataclass(frozen=True, slots=True)
class Barrier:
    """Nothing for the counter: `reached` is set once all that was asked of it before is done."""

    reached: trio.Event


@dataclass(frozen=True, slots=True)
class RefundOrder:
    """Staff takes back what this says, of an earlier sale."""

    order: CheckoutOrder


@dataclass(frozen=True, slots=True)
class BankCardResult:
    """What the card terminal answered to the request with this number."""

    result: events.CardCharged | events.CardNotCharged | events.CardResultUnknown
    request: int


Command: TypeAlias = (
    NewOrder
    | VoidLastSale
    | RefundOrder
    | Barrier
    | events.Cancel
    | events.Served
    | events.NotServed
    | events.InvalidCommand
    | events.PayCash
    | events.PayCard
    | events.PayWristband
    | events.PayVoucher
    | events.CardCharged
    | events.CardNotCharged
    | BankCardResult
)


class Display(Protocol):
    """Where screens go."""

    def show(self, screen: events.Screen, stages_ms: Mapping[str, float]) -> None:
        """Show it now; it has been seen when this returns. Stages are those of the tap so far, in order."""
        ...

    def show_foreign_tag(self, reason: str) -> None:
        """Something else than a wristband of ours is on the reader."""
        ...
