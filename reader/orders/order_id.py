"""The id by which a page follows an order that it has submitted.

The page chooses the id, and the reader makes it the last bytes of the order's nonce. It therefore reaches the SALE
entry in the same transaction as the payment, and shows even after a power cut whether the order was paid. The first
bytes stay the reader's own random ones, so an order that is submitted again never repeats a tap id.
"""

from typing import Final

from reader.orders.intent import Basket, Intent, IntentDraft

ORDER_ID_BYTES: Final = 8


def nonce_with_id(random_nonce: bytes, order_id: bytes) -> bytes:
    """Return a nonce that carries `order_id`, which may be empty."""
    return random_nonce[: len(random_nonce) - len(order_id)] + order_id


def id_in_nonce(nonce: bytes) -> bytes:
    return nonce[-ORDER_ID_BYTES:]


def order_id_of(tap: Basket | Intent | IntentDraft) -> bytes:
    """Return the id of a tap's order. A top-up in cash has no `order`, and its tap id is its nonce."""
    return id_in_nonce(tap.tap_id if tap.order is None else tap.order.nonce)
