"""CLOCKS: how the clocks that a device has read differ from its own (docs/spec/heartbeat.md).

::

    body    = [reading, ...]
    reading = [party, offset_s, age_s]

The entry belongs to the HEARTBEAT that follows it. A heartbeat without one says that those clocks agree with its own.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import CLOCK_READINGS_MAX, HEARTBEAT_BYTES_MAX, TIME_MS_MAX
from mesh.payments.entries.courier_pickup import PHONE_ID_BYTES
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.wristband_record import KEY_ID_BYTES

LEDGER: Final = b""
"""The party that stands for the settlement service."""
OFFSET_S_MAX: Final = TIME_MS_MAX // 1000


class ClockOffset(NamedTuple):
    party: bytes
    """A device's key id, a phone's id, or `LEDGER`."""
    offset_s: int
    """Positive if the party's clock is ahead of the author's."""
    age_s: int
    """The time since the clock was read."""


def encode_clocks(offsets: Iterable[ClockOffset]) -> bytes:
    return encode([[offset.party, offset.offset_s, offset.age_s] for offset in offsets])


def decode_clocks(body: bytes) -> tuple[ClockOffset, ...]:
    """Decode and validate a CLOCKS body, or raise `PeerError`."""
    readings = decode_array(body, bytes_max=HEARTBEAT_BYTES_MAX)
    if len(readings) > CLOCK_READINGS_MAX:
        raise PeerError(f"a CLOCKS body has at most {CLOCK_READINGS_MAX} readings")
    return tuple(map(_parse_reading, readings))


def _parse_reading(value: Value) -> ClockOffset:
    match value:
        case [bytes(party), offset_s, age_s] if (
            len(party) in {len(LEDGER), KEY_ID_BYTES, PHONE_ID_BYTES}
            and is_int_in(offset_s, -OFFSET_S_MAX, OFFSET_S_MAX)
            and is_int_in(age_s, 0, UINT32_MAX)
        ):
            return ClockOffset(party, offset_s, age_s)
        case _:
            raise PeerError("a reading must be [party(0, 4 or 8), offset, age]")


def _show(offsets: tuple[ClockOffset, ...]) -> dict[str, DisplayValue]:
    readings: list[DisplayValue] = [
        {"id": party.hex() or "ledger", "offset_s": offset_s, "age_s": age_s} for party, offset_s, age_s in offsets
    ]
    return {"readings": readings}


CLOCKS: Final = EntryDefinition(Kind.CLOCKS, Lane.TELEMETRY, decode_clocks, _show)
