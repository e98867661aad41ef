"""REISSUE_OVERRIDE: a manager's PIN allowed a till to replace a wristband without its access code.

::

    body = [wristband(8), amount_minor, cashier]

Only earlier releases write it, before the reissue is armed. :mod:`mesh.payments.entries.override` has taken its place.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


class ReissueOverride(Struct, frozen=True):
    wristband: bytes
    amount_minor: int
    """The balance to move."""
    cashier: int

    def encode(self) -> bytes:
        return encode([self.wristband, self.amount_minor, self.cashier])


def decode_reissue_override(body: bytes) -> ReissueOverride:
    """Decode and validate a REISSUE_OVERRIDE body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(wristband), amount, cashier] if (
            len(wristband) == WRISTBAND_ID_BYTES
            and is_int_in(amount, 0, TOTAL_MINOR_MAX)
            and is_int_in(cashier, 0, UINT32_MAX)
        ):
            return ReissueOverride(wristband, amount, cashier)
        case _:
            raise PeerError("a REISSUE_OVERRIDE body must be [wristband(8), amount_minor, cashier]")


def _show(body: ReissueOverride) -> dict[str, DisplayValue]:
    return {"card": body.wristband.hex(), "amount_minor": body.amount_minor, "cashier": body.cashier}


REISSUE_OVERRIDE: Final = EntryDefinition(Kind.REISSUE_OVERRIDE, Lane.MONEY, decode_reissue_override, _show, TILLS)
