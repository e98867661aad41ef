"""A queue of crew allowances: one order that is armed again after each wristband, until it ends like any other."""

from hashlib import sha256

from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.values import replace
from reader.orders.intent import Basket, Intent


def next_in_queue(queue: Basket | None, given: Intent) -> Basket | None:
    """Return the basket for the next wristband, if `queue` is one and this tap gave its allowance."""
    if queue is None or queue.served is None or not queue.is_same_order(given):
        return None
    tap_id = with_prefix(sha256(queue.tap_id).digest()[:TAP_ID_BYTES], ALLOWANCE)
    return replace(queue, tap_id=tap_id, card=b"", served=queue.served | {given.card})
