"""WRISTBAND_BLOCK: the office has blocked a lost wristband, or has lifted that block. No balance depends on it.

::

    body = [wristband(8), blocked_ms, is_lifted]
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TIME_MS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


class WristbandBlock(Struct, frozen=True):
    wristband: bytes
    blocked_ms: int
    """Identifies the block, so the entry that lifts it has the same time."""
    is_lifted: bool = False

    def encode(self) -> bytes:
        return encode([self.wristband, self.blocked_ms, self.is_lifted])


def decode_wristband_block(body: bytes) -> WristbandBlock:
    """Decode and validate a WRISTBAND_BLOCK body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(wristband), blocked_ms, bool(is_lifted)]:
            if len(wristband) == WRISTBAND_ID_BYTES and is_int_in(blocked_ms, 0, TIME_MS_MAX):
                return WristbandBlock(wristband, blocked_ms, is_lifted)
        case _:
            pass
    raise PeerError("a WRISTBAND_BLOCK body must be [wristband(8), blocked_ms, is_lifted]")


def _show(block: WristbandBlock) -> dict[str, DisplayValue]:
    return {"card": block.wristband.hex(), "blocked_ms": block.blocked_ms, "is_lifted": block.is_lifted}


WRISTBAND_BLOCK: Final = EntryDefinition(Kind.WRISTBAND_BLOCK, Lane.CONTROL, decode_wristband_block, _show, MANAGERS)
