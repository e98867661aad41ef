"""Commands that staff and peripherals send to the tap loop."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol, TypeAlias

import trio

from mesh.core.kinds import Operation
from reader.orders.order import Rung
from reader.orders.pricing import Priced
from reader.tap.events import (
    Cancel,
    CardCharged,
    CardNotCharged,
    CardUnknown,
    Misunderstood,
    NotServed,
    PayCard,
    PayCash,
    PayVoucher,
    PayWristband,
    Screen,
    Served,
)


@dataclass(frozen=True, slots=True)
class Ring:
    """Staff rings up an order; its tap id is minted when it is taken."""

    operation: Operation
    amount_minor: int
    about: bytes = b""
    card: bytes = b""
    note: str = ""
    """As in :class:`reader.orders.intent.Basket`."""
    products: Priced | None = None
    """What is sold by the price list."""
    cashier: int = 0
    """Who rang it up, by their number in the venue's list of staff."""


@dataclass(frozen=True, slots=True)
class TakeBackLast:
    """Staff takes back the last sale of this reader."""


@dataclass(frozen=True, slots=True)
class Mark:
    """Nothing for the counter: `reached` is set once all that was asked of it before is done."""

    reached: trio.Event


@dataclass(frozen=True, slots=True)
class TakeBack:
    """Staff takes back what this says, of an earlier sale."""

    rung: Rung


@dataclass(frozen=True, slots=True)
class CardSaid:
    """What the card terminal answered to the request with this number."""

    said: CardCharged | CardNotCharged | CardUnknown
    request: int


Command: TypeAlias = (
    Ring
    | TakeBackLast
    | TakeBack
    | Mark
    | Cancel
    | Served
    | NotServed
    | Misunderstood
    | PayCash
    | PayCard
    | PayWristband
    | PayVoucher
    | CardCharged
    | CardNotCharged
    | CardSaid
)


class Display(Protocol):
    """Where screens go."""

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        """Show it now; it has been seen when this returns. Stages are those of the tap so far, in order."""
        ...

    def not_ours(self, reason: str) -> None:
        """Something else than a wristband of ours is on the reader."""
        ...
