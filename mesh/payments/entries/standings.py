"""STANDINGS: the ledger's update of the wristbands whose standing has changed (docs/spec/standings.md).

::

    body = [number, [1*256 row], * any]
    row  = wristband(8) || state(1) || seq(2) || record(2) || *16 spent(4)

A row is a byte string, so that a device stores it without decoding it. Only a tap does that.
"""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, TypeGuard

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, STANDING_SPENT_MAX, STANDINGS_PER_ENTRY_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES

RECORD_PREFIX_BYTES: Final = 2
"""A collision lets one copy in 65,536 pass, and declines nobody."""
SPENT_PREFIX_BYTES: Final = 4
"""A collision would decline an honest guest, so this prefix is longer."""
SEQ_MAX: Final = 2**16 - 1
NUMBER_MAX: Final = 2**63 - 1
_FIXED: Final = struct.Struct(f">BH{RECORD_PREFIX_BYTES}s")
_ROW_BYTES_MIN: Final = WRISTBAND_ID_BYTES + _FIXED.size
_ROW_BYTES: Final = frozenset(_ROW_BYTES_MIN + count * SPENT_PREFIX_BYTES for count in range(STANDING_SPENT_MAX + 1))


class StandingState(IntEnum):
    """The values are stored in entries."""

    CURRENT = 0
    REPLACED = 1
    HELD = 2


class Standing(Struct, frozen=True):
    """The records of one wristband that the ledger knows to be outdated. The default restricts nothing."""

    state: StandingState = StandingState.CURRENT
    seq: int = 0
    """The seq of the current record, which is 0 for a blank chip."""
    record: bytes = bytes(RECORD_PREFIX_BYTES)
    """The start of the current record's hash, or of the double-spent record's if the wristband is blocked."""
    spent: tuple[bytes, ...] = ()
    """The starts of the hashes of outdated records that do not precede the current one."""

    def encode(self) -> bytes:
        return _FIXED.pack(self.state, self.seq, self.record) + b"".join(self.spent)


def decode_standing(data: bytes) -> Standing:
    """Decode what follows the wristband id in a valid row. A later release's state restricts nothing."""
    state, seq, record = _FIXED.unpack_from(data)
    if state > max(StandingState):
        return Standing()
    starts = range(_FIXED.size, len(data), SPENT_PREFIX_BYTES)
    return Standing(StandingState(state), seq, record, tuple(data[at : at + SPENT_PREFIX_BYTES] for at in starts))


class StandingUpdate(Struct, frozen=True):
    number: int
    """Of two updates by one ledger, that with the higher number is the later."""
    rows: Sequence[bytes]
    """Each is a wristband id, followed by its encoded standing."""

    def encode(self) -> bytes:
        return encode([self.number, list(self.rows)])


def decode_standing_update(body: bytes) -> StandingUpdate:
    """Decode and validate a STANDINGS body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [number, list(rows), *_] if is_int_in(number, 0, NUMBER_MAX) and _are_rows(rows):
            return StandingUpdate(number, rows)
        case _:
            raise PeerError(f"a STANDINGS body must be [number, [1 to {STANDINGS_PER_ENTRY_MAX} rows]]")


def _are_rows(rows: Sequence[object]) -> TypeGuard[Sequence[bytes]]:
    if not 1 <= len(rows) <= STANDINGS_PER_ENTRY_MAX:
        return False
    return all(isinstance(row, bytes) and len(row) in _ROW_BYTES for row in rows)


def _show(update: StandingUpdate) -> dict[str, DisplayValue]:
    return {"number": str(update.number), "standings": [_show_row(row) for row in update.rows]}


def _show_row(row: bytes) -> dict[str, DisplayValue]:
    standing = decode_standing(row[WRISTBAND_ID_BYTES:])
    return {
        "card": row[:WRISTBAND_ID_BYTES].hex(),
        "state": standing.state.name.lower(),
        "seq": standing.seq,
        "record": standing.record.hex(),
        "spent": [record.hex() for record in standing.spent],
    }


STANDINGS: Final = EntryDefinition(
    Kind.STANDINGS, Lane.CONTROL, decode_standing_update, _show, frozenset({Role.SETTLEMENT})
)
