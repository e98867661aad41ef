"""TOP_UP_CREDIT: a manager's statement that a till took top-ups whose entries are lost or untrusted.

::

    body = [card(8), till(4), amount_minor, count, number]

It says that the till with this key id topped up the wristband by `amount_minor` at least `count` times in all.
:mod:`mesh.payments.views.wristbands.missing_top_ups` credits those that no valid tap accounts for.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_bytes_of, is_int_in
from mesh.payments.entries.wristband_record import KEY_ID_BYTES, WRISTBAND_ID_BYTES


class TopUpCredit(Struct, frozen=True):
    card: bytes
    till: bytes
    amount_minor: int
    count: int
    """The number of such top-ups, including those that have a valid entry."""
    number: int
    """One more than that of the statement which this one supersedes; 1 for the first."""

    def encode(self) -> bytes:
        return encode([self.card, self.till, self.amount_minor, self.count, self.number])


def decode_top_up_credit(body: bytes) -> TopUpCredit:
    """Decode and validate a TOP_UP_CREDIT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [card, till, amount, count, number] if (
            is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_bytes_of(till, KEY_ID_BYTES)
            and is_int_in(amount, 1, AMOUNT_MINOR_MAX)
            and is_int_in(count, 0, AMOUNT_MINOR_MAX // amount)
            and is_int_in(number, 1, ENTRY_SEQ_MAX)
        ):
            return TopUpCredit(card, till, amount, count, number)
        case _:
            raise PeerError("a TOP_UP_CREDIT body must be [card, till, amount_minor, count, number]")


def _show(credit: TopUpCredit) -> dict[str, DisplayValue]:
    return {
        "card": credit.card.hex(),
        "till": credit.till.hex(),
        "amount_minor": credit.amount_minor,
        "count": credit.count,
        "number": credit.number,
    }


TOP_UP_CREDIT: Final = EntryDefinition(Kind.TOP_UP_CREDIT, Lane.CONTROL, decode_top_up_credit, _show, MANAGERS)
