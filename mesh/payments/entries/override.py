"""OVERRIDE: a manager's PIN stood in for the ledger's approval of a tap, or for the owner's proof.

::

    body = [tap_id(16), operation, wristband(8), amount_minor, cashier, waived, ...]

It is committed with the tap's intent, so no wristband is written without it. No balance depends on it. Further fields
are ignored, so that later releases can add some.
"""

from enum import IntFlag
from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane, Operation
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


class Waived(IntFlag):
    LEDGER = 1
    PROOF = 2


class Override(Struct, frozen=True):
    tap_id: bytes
    operation: Operation
    """PAYOUT or REISSUE."""
    wristband: bytes
    """The one whose account pays."""
    amount_minor: int
    cashier: int
    waived: Waived

    def encode(self) -> bytes:
        operation, waived = int(self.operation), int(self.waived)
        return encode([self.tap_id, operation, self.wristband, self.amount_minor, self.cashier, waived])


def decode_override(body: bytes) -> Override:
    """Decode and validate an OVERRIDE body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(tap_id), int(operation), bytes(wristband), amount, cashier, waived, *_] if (
            (len(tap_id), len(wristband)) == (TAP_ID_BYTES, WRISTBAND_ID_BYTES)
            and operation in {Operation.PAYOUT, Operation.REISSUE}
            and is_int_in(amount, 0, TOTAL_MINOR_MAX)
            and is_int_in(cashier, 0, UINT32_MAX)
            and is_int_in(waived, 1, Waived.LEDGER | Waived.PROOF)
        ):
            return Override(tap_id, Operation(operation), wristband, amount, cashier, Waived(waived))
        case _:
            raise PeerError("an OVERRIDE body must be [tap_id(16), operation, wristband(8), amount, cashier, waived]")


def _show(body: Override) -> dict[str, DisplayValue]:
    return {
        "tap_id": body.tap_id.hex(),
        "operation": body.operation.name,
        "card": body.wristband.hex(),
        "amount_minor": body.amount_minor,
        "cashier": body.cashier,
        "waived": [str(flag.name) for flag in body.waived],
    }


OVERRIDE: Final = EntryDefinition(Kind.OVERRIDE, Lane.MONEY, decode_override, _show, TILLS)
