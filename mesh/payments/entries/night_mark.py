"""The entries that number nights: NIGHT_MARK, SIGN_OFF and FIRST_NIGHT (docs/spec/night.md). None affects money.

::

    NIGHT_MARK body  = [event, night]
    SIGN_OFF body    = [type, serial, night, [[log_id(16), seq], ...], reason]
    FIRST_NIGHT body = [serial, night]

Released devices decode CLOSE, NIGHT_END and WRITE_OFF strictly, so each of those is preceded by one of the first two.
"""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, KNOWN_HEADS_MAX, NIGHTS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.night import NIGHT_ENDERS, REASON_CHARS_MAX, BadNightEntry


class NightEvent(IntEnum):
    ENTERED = 0
    """The reader has moved on to this night by itself."""
    OPENED = 1
    """Staff have opened this night at the reader."""
    CLOSED = 2
    """The next entry is the reader's CLOSE of this night."""
    ARCHIVED = 3
    """The next entry is the NIGHT_END of this night."""
    EVENT_ENDED = 4
    """This was the last night of the event."""
    EVENT_RESUMED = 5
    """Withdraws one EVENT_ENDED mark of this night."""

    @property
    def is_by_reader(self) -> bool:
        """True if a reader signs this about the night that it is in."""
        return _WRITERS[self] == SELLING


_WRITERS: Final = {
    NightEvent.ENTERED: SELLING,
    NightEvent.OPENED: SELLING,
    NightEvent.CLOSED: SELLING,
    NightEvent.ARCHIVED: NIGHT_ENDERS,
    NightEvent.EVENT_ENDED: MANAGERS,
    NightEvent.EVENT_RESUMED: MANAGERS,
}


class NightMark(Struct, frozen=True):
    event: NightEvent
    night: int

    def encode(self) -> bytes:
        return encode([int(self.event), self.night])


def decode_night_mark(body: bytes) -> NightMark:
    """Decode and validate a NIGHT_MARK body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [event, night] if is_int_in(event, 0, max(NightEvent)) and is_int_in(night, 1, NIGHTS_MAX):
            return NightMark(NightEvent(event), night)
        case _:
            raise BadNightEntry(f"a NIGHT_MARK body must be [event, night from 1 to {NIGHTS_MAX}]")


def _check_writer(body: bytes, author: DeviceCertificate) -> str | None:
    event = decode_night_mark(body).event
    return None if author.roles & _WRITERS[event] else f"this device may not sign the NIGHT_MARK {event.name}"


class SignOffType(IntEnum):
    CLOSED = 0
    """The manager closes the night for the device. Entries up to the heads are still awaited."""
    WRITTEN_OFF = 1
    """The night no longer waits for the device."""
    LOST = 2
    """No night waits for the device, unless it returns. `night` is the newest one that had begun."""
    RETIRED = 3
    """The device, of any role, is out of use. This gives up nothing."""


class SignOff(Struct, frozen=True):
    """A manager's decision about a device. It covers the device's logs up to `heads`, which has a seq by log id."""

    type: SignOffType
    serial: int
    night: int
    heads: Mapping[bytes, int]
    reason: str = ""

    def encode(self) -> bytes:
        heads: list[Value] = [[log_id, seq] for log_id, seq in sorted(self.heads.items())]
        return encode([int(self.type), encode_serial(self.serial), self.night, heads, self.reason])


def decode_sign_off(body: bytes) -> SignOff:
    """Decode and validate a SIGN_OFF body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [kind, serial, night, list(heads), str(reason)] if (
            is_int_in(kind, 0, max(SignOffType))
            and is_encoded_serial(serial)
            and is_int_in(night, 1, NIGHTS_MAX)
            and len(heads) <= KNOWN_HEADS_MAX
            and len(reason) <= REASON_CHARS_MAX
            and reason.isprintable()
        ):
            return SignOff(SignOffType(kind), int.from_bytes(serial, "big"), night, _parse_heads(heads), reason)
        case _:
            raise BadNightEntry("a SIGN_OFF body must be [type, serial, night, heads, reason]")


def _parse_heads(values: list[Value]) -> dict[bytes, int]:
    heads: dict[bytes, int] = {}
    for value in values:
        match value:
            case [bytes(log_id), seq] if len(log_id) == LOG_ID_BYTES and is_int_in(seq, 0, ENTRY_SEQ_MAX):
                heads[log_id] = seq
            case _:
                raise BadNightEntry("a head of a SIGN_OFF must be [log_id(16), seq]")
    if len(heads) != len(values) or list(heads) != sorted(heads):
        raise BadNightEntry("the heads of a SIGN_OFF must be in ascending order of their log ids")
    return heads


class FirstNight(Struct, frozen=True):
    """A manager's statement that a device was enrolled too late to sell before `night`."""

    serial: int
    night: int

    def encode(self) -> bytes:
        return encode([encode_serial(self.serial), self.night])


def decode_first_night(body: bytes) -> FirstNight:
    """Decode and validate a FIRST_NIGHT body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [serial, night] if is_encoded_serial(serial) and is_int_in(night, 1, NIGHTS_MAX):
            return FirstNight(int.from_bytes(serial, "big"), night)
        case _:
            raise BadNightEntry(f"a FIRST_NIGHT body must be [serial, night from 1 to {NIGHTS_MAX}]")


def _show_mark(mark: NightMark) -> dict[str, DisplayValue]:
    return {"event": mark.event.name.lower(), "night": mark.night}


def _show_sign_off(sign_off: SignOff) -> dict[str, DisplayValue]:
    heads: list[DisplayValue] = [{"log": log_id.hex(), "seq": seq} for log_id, seq in sign_off.heads.items()]
    return {
        "type": sign_off.type.name.lower(),
        "serial": str(sign_off.serial),
        "night": sign_off.night,
        "heads": heads,
        "reason": sign_off.reason,
    }


def _show_first_night(first: FirstNight) -> dict[str, DisplayValue]:
    return {"serial": str(first.serial), "night": first.night}


NIGHT_MARK: Final = EntryDefinition(
    Kind.NIGHT_MARK, Lane.CONTROL, decode_night_mark, _show_mark, SELLING | NIGHT_ENDERS, _check_writer
)
SIGN_OFF: Final = EntryDefinition(Kind.SIGN_OFF, Lane.CONTROL, decode_sign_off, _show_sign_off, MANAGERS)
FIRST_NIGHT: Final = EntryDefinition(Kind.FIRST_NIGHT, Lane.CONTROL, decode_first_night, _show_first_night, MANAGERS)
