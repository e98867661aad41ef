"""What a tap id says about its tap (spec/allowances.md, "Labels").

A label travels with its tap, so devices and the ledger need no other entry to read it. Earlier releases ignore it.
"""

from typing import Final

ALLOWANCE: Final = b"\xffcrew"
"""Begins the id of a credit that gives an allowance."""
PURCHASE_REFUND: Final = b"\xffback"
"""Begins the id of a credit that refunds goods without their receipt."""
CONFIRMED_OWNER: Final = b"\xffowns"
"""Begins the id of a lost wristband's reissue, if the till has checked the PIN."""
VOIDED_DEPOSITS: Final = b"\xffcups"
"""Turns the id of an interrupted void or refund that has both goods and deposits into a second adjustment's subject."""
REPAID_DEPOSITS: Final = b"\xffdeps"
"""Begins the subject of a correction by which a trader repays deposit returns."""
UNTAPPED_REST: Final = b"\xffrest"
"""Begins the id of a refund's owed rest that returns nothing that a wristband has paid."""
_GOODS: Final = b"\xffgd"
_GOODS_AT: Final = 10
_AMOUNT_BYTES: Final = 3
_LOWERED: Final = b"\xffl"
_LOWERED_AT: Final = len(CONFIRMED_OWNER)


def with_prefix(tap_id: bytes, label: bytes) -> bytes:
    return label + tap_id[len(label) :]


def as_lowered(tap_id: bytes) -> bytes:
    """State that a reissue moves less than its till knew of, because the ledger had later taps."""
    return tap_id[:_LOWERED_AT] + _LOWERED + tap_id[_LOWERED_AT + len(_LOWERED) :]


def is_lowered(tap_id: bytes) -> bool:
    return tap_id.startswith(_LOWERED, _LOWERED_AT)


def with_goods(tap_id: bytes, goods_minor: int) -> bytes:
    """State the most that a tap pays or refunds for goods. Any rest is for deposits and tips."""
    stated_minor = min(max(0, goods_minor), 256**_AMOUNT_BYTES - 1)
    return tap_id[:_GOODS_AT] + _GOODS + stated_minor.to_bytes(_AMOUNT_BYTES, "big")


def states_goods(tap_id: bytes) -> bool:
    return tap_id.startswith(_GOODS, _GOODS_AT)


def goods_part(tap_id: bytes, amount_minor: int) -> int:
    """Return how much of a tap's amount is for goods.

    >>> goods_part(with_goods(bytes(16), 500), 700), goods_part(bytes(16), 700)
    (500, 700)
    """
    if not states_goods(tap_id):
        return amount_minor
    return min(amount_minor, int.from_bytes(tap_id[-_AMOUNT_BYTES:], "big"))
