"""UNATTRIBUTED: a manager states an amount for the debt to unknown guests (docs/spec/journal.md). It moves no balance.

::

    body = [[] or [serial, night], time_ms, amount, ...]
"""

from dataclasses import dataclass
from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TIME_MS_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.takings import TillNight, encode_till, parse_till, show_till


@dataclass(frozen=True, slots=True)
class Unattributed:
    till: TillNight | None
    """A trader's lost till, and the night in which its count begins. None for the expiry."""
    time_ms: int
    amount_minor: int
    """All the money that the till received, or how much of the debt has expired."""

    def encode(self) -> bytes:
        return encode([encode_till(self.till), self.time_ms, self.amount_minor])


def decode_unattributed(body: bytes) -> Unattributed:
    """Decode and validate an UNATTRIBUTED body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [till, time_ms, amount_minor, *_] if is_int_in(time_ms, 0, TIME_MS_MAX) and is_int_in(
            amount_minor, -TOTAL_MINOR_MAX, TOTAL_MINOR_MAX
        ):
            return Unattributed(parse_till(till), time_ms, amount_minor)
    raise PeerError("an UNATTRIBUTED body must be [till, time_ms, amount]")


def _show(stated: Unattributed) -> dict[str, DisplayValue]:
    return {"till": show_till(stated.till), "time_ms": stated.time_ms, "amount_minor": stated.amount_minor}


UNATTRIBUTED: Final = EntryDefinition(Kind.UNATTRIBUTED, Lane.CONTROL, decode_unattributed, _show, MANAGERS)
