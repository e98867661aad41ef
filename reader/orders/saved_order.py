"""What own.db keeps beside the taps that are under way, under names that are no tap ids. Pure.

* An order of which a part is paid, until the rest is, or until it is given up. A register has one at a time.
* Who sells, and whether cash is taken: what the last TILL entries say, so that a start need not look for them.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import StorageError
from mesh.limits import INTENT_BYTES_MAX
from reader.orders.order import CheckoutOrder, decode_checkout_order

SAVED_ORDER_KEY: Final = b"order half paid."
REGISTER_KEY: Final = b"register's state"


@dataclass(frozen=True, slots=True)
class SavedOrder:
    """What was rung up, with the parts that are paid."""

    order: CheckoutOrder
    at_terminal: bool = False
    """The card terminal was asked for the rest, and whether the card was charged is not known."""
    is_aborted: bool = False
    """Nobody has seen yet what is to be handed back."""

    def encode(self) -> bytes:
        """As own.db has it under :data:`SAVED_ORDER_KEY`."""
        fields: list[Value] = [self.at_terminal, self.order.as_value()]
        return encode([*fields, True] if self.is_aborted else fields)


@dataclass(frozen=True, slots=True)
class RegisterState:
    """Written in the transaction of each TILL entry."""

    cashier: int = 0
    """Who sells; 0: nobody signed in."""
    is_open: bool = False
    """Whether the drawer was counted before it, so that cash is taken."""

    def encode(self) -> bytes:
        """As own.db has it under :data:`REGISTER_KEY`."""
        return encode([self.cashier, self.is_open])


def read_register_state(rows: Iterable[tuple[bytes, bytes]]) -> RegisterState:
    """What own.db says of the register."""
    kept = dict(rows).get(REGISTER_KEY)
    match [0, False] if kept is None else decode_array(kept, bytes_max=64):
        case [int(cashier), bool(is_open)]:
            return RegisterState(cashier, is_open)
        case _:
            raise StorageError("the register's state in this device's store cannot be read: stop selling on it")


def split_intent_rows(rows: Iterable[tuple[bytes, bytes]]) -> tuple[list[bytes], SavedOrder | None]:
    """What own.db keeps of taps under way, and the order that is half paid, if there is one."""
    kept = dict(rows)
    kept.pop(REGISTER_KEY, None)
    half = kept.pop(SAVED_ORDER_KEY, None)
    return list(kept.values()), None if half is None else _decode(half)


def _decode(data: bytes) -> SavedOrder:
    match decode_array(data, bytes_max=INTENT_BYTES_MAX):
        case [bool(at_terminal), rung, *more] if (
            more in ([], [True]) and (read := decode_checkout_order(rung)) is not None
        ):
            return SavedOrder(read, at_terminal, bool(more))
        case _:
            raise StorageError("a half-paid order in this device's store cannot be read: stop selling on it")
