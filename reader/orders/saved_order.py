"""Two extra rows in own.db's intent table, under reserved keys: the partially paid order and the register state."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import StorageError
from mesh.limits import INTENT_BYTES_MAX
from reader.orders.order import CheckoutOrder, decode_checkout_order

SAVED_ORDER_KEY: Final = b"order half paid."
REGISTER_KEY: Final = b"register's state"
"""The row of :mod:`reader.register.state`."""


@dataclass(frozen=True, slots=True)
class SavedOrder:
    """An order that must survive a restart. A register has at most one."""

    order: CheckoutOrder
    at_terminal: bool = False
    """True while a card payment for the rest has an unknown result."""
    is_aborted: bool = False
    """True if the order is cancelled, but staff have not yet confirmed what to hand back."""
    is_cancelling: bool = False
    """True if the order is cancelled, and waits for a wristband that paid."""

    def encode(self) -> bytes:
        """Only a cancelled order has a third field, which is true once no wristband is left to refund."""
        fields: list[Value] = [self.at_terminal, self.order.as_value()]
        return encode([*fields, self.is_aborted] if self.is_aborted or self.is_cancelling else fields)


def split_intent_rows(rows: Iterable[tuple[bytes, bytes]]) -> tuple[list[bytes], SavedOrder | None]:
    """Split the table's rows into encoded intents and the saved order, if any."""
    stored = dict(rows)
    stored.pop(REGISTER_KEY, None)
    order = stored.pop(SAVED_ORDER_KEY, None)
    return list(stored.values()), None if order is None else _decode(order)


def _decode(data: bytes) -> SavedOrder:
    match decode_array(data, bytes_max=INTENT_BYTES_MAX):
        case [bool(at_terminal), value, *aborted] if (
            aborted in ([], [True], [False]) and (order := decode_checkout_order(value)) is not None
        ):
            return SavedOrder(order, at_terminal, is_aborted=aborted == [True], is_cancelling=aborted == [False])
        case _:
            raise StorageError("a partially paid order in this device's store cannot be read: stop using this device")
