"""ADJUSTMENT: why a till changed a balance. It corrects an earlier top-up, or credits a wristband without a receipt.

::

    body = [top_up(0 or 16), corrected_minor, reason]

It is committed directly before a SUPPLEMENT and its TAP. The tap alone changes the balance, so earlier releases, which
relay this entry without reading it, compute the same accounts.
"""

from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES


class CreditReason(IntEnum):
    """The reason for a credit without a receipt. The names appear in typed orders and in JSON, in lower case."""

    UNSTATED = 0
    OVERCHARGED = 1
    UNDELIVERED = 2
    GOODWILL = 3
    OTHER = 4
    CREW = 5
    """An allowance (spec/allowances.md)."""


class Adjustment(Struct, frozen=True):
    top_up: bytes = b""
    """The tap id of the top-up that is corrected; empty for a credit."""
    corrected_minor: int = 0
    """That top-up's amount from now on; 0 if it is voided in full."""
    reason: int = CreditReason.UNSTATED

    @property
    def credit_reason(self) -> CreditReason:
        """The reason, or OTHER if a later release has added it."""
        return CreditReason(self.reason) if self.reason <= max(CreditReason) else CreditReason.OTHER

    def encode(self) -> bytes:
        return encode([self.top_up, self.corrected_minor, int(self.reason)])


def decode_adjustment(body: bytes) -> Adjustment:
    """Decode and validate an ADJUSTMENT body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(top_up), corrected, reason] if (
            len(top_up) in {0, TAP_ID_BYTES}
            and is_int_in(corrected, 0, AMOUNT_MINOR_MAX)
            and is_int_in(reason, 0, UINT32_MAX)
        ):
            return Adjustment(top_up, corrected, reason)
        case _:
            raise PeerError("an ADJUSTMENT body must be [top_up(0 or 16), corrected_minor, reason]")


def _show(adjustment: Adjustment) -> dict[str, DisplayValue]:
    if adjustment.top_up:
        return {"top_up": adjustment.top_up.hex(), "corrected_minor": adjustment.corrected_minor}
    return {"reason": adjustment.credit_reason.name}


ADJUSTMENT: Final = EntryDefinition(Kind.ADJUSTMENT, Lane.MONEY, decode_adjustment, _show, SELLING)
