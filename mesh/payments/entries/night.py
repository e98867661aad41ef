"""The entries that delimit nights: CLOSE, NIGHT_END and WRITE_OFF (docs/spec/night.md). None of them affects money.

::

    CLOSE body     = [is_final, [[log_id(16), seq, id(32)], ...], was_selling, seen]
    seen           = log_id(16) for each reopening, then (serial suffix(8) || log prefix(8)) for each device
    NIGHT_END body = [night, [[serial suffix(8), log prefix(0 or 8), is_closed], ...]]
    WRITE_OFF body = [serial, night, reason]
"""

from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.chain import KnownHead, parse_known_head
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, KNOWN_HEADS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition, show_head
from mesh.payments.entries.fields import UINT32_MAX, is_int_in

PREFIX_BYTES: Final = 8
SEEN_BYTES: Final = 2 * PREFIX_BYTES
ROSTER_DEVICES_MAX: Final = 1500
REASON_CHARS_MAX: Final = 200
EVERY_NIGHT: Final = 0
NIGHT_ENDERS: Final = frozenset({Role.GATEWAY, Role.MANAGER})


class BadNightEntry(PeerError):
    """Malformed CLOSE, NIGHT_END or WRITE_OFF entry body."""


class CloseBody(Struct, frozen=True):
    """A selling device's statement that `money` is all that it has recorded so far."""

    is_final: bool
    """False for a shutdown, which may turn out to be a restart in the middle of the night."""
    money: tuple[KnownHead, ...]
    was_selling: bool
    """True if this process has recorded money since it started or last closed."""
    seen: bytes
    """The reopenings that it confirms, and the newest money log of each other device that has closed before."""

    def encode(self) -> bytes:
        """Return the body, with as much of `seen` as fits into an entry."""
        fields: list[Value] = [self.is_final, [head.as_value() for head in self.money], self.was_selling]
        room = ENTRY_BODY_BYTES_MAX - len(encode(fields)) - SEEN_BYTES
        return encode([*fields, self.seen[: room - room % SEEN_BYTES]])

    def seen_logs(self) -> set[bytes]:
        """Return the items of `seen`, each a serial suffix followed by a log prefix."""
        return {self.seen[start : start + SEEN_BYTES] for start in range(0, len(self.seen), SEEN_BYTES)}


def decode_close(body: bytes) -> CloseBody:
    """Decode and validate a CLOSE body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bool(is_final), list(heads), bool(was_selling), bytes(seen)] if (
            len(heads) <= KNOWN_HEADS_MAX and len(seen) % SEEN_BYTES == 0
        ):
            return CloseBody(is_final, tuple(map(parse_known_head, heads)), was_selling, seen)
        case _:
            raise BadNightEntry("a CLOSE body must be [is_final, money heads, was_selling, seen logs]")


class RosterRow(NamedTuple):
    """One device of an ended night, and the id prefix of its last money log in that night; empty if it has none."""

    device: bytes
    last_log: bytes
    is_closed: bool


def serial_suffix(serial: int) -> bytes:
    """Return the short name of a device in CLOSE and NIGHT_END entries."""
    return (serial % 256**PREFIX_BYTES).to_bytes(PREFIX_BYTES, "big")


class NightEndBody(Struct, frozen=True):
    night: int
    roster: tuple[RosterRow, ...]

    def encode(self) -> bytes:
        return encode([self.night, [[row.device, row.last_log, row.is_closed] for row in self.roster]])


def decode_night_end(body: bytes) -> NightEndBody:
    """Decode and validate a NIGHT_END body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [night, list(rows)] if is_int_in(night, 1, UINT32_MAX) and len(rows) <= ROSTER_DEVICES_MAX:
            return NightEndBody(night, tuple(map(_parse_row, rows)))
        case _:
            raise BadNightEntry("a NIGHT_END body must be [night, devices]")


def _parse_row(value: Value) -> RosterRow:
    match value:
        case [bytes(device), bytes(log), bool(closed)] if len(device) == PREFIX_BYTES and len(log) in {0, PREFIX_BYTES}:
            return RosterRow(device=device, last_log=log, is_closed=closed)
        case _:
            raise BadNightEntry("a device of a NIGHT_END must be [serial suffix(8), log prefix(0 or 8), is_closed]")


class WriteOffBody(Struct, frozen=True):
    """A manager's decision to stop waiting for a device, in one night or in `EVERY_NIGHT`."""

    serial: int
    night: int
    reason: str

    def encode(self) -> bytes:
        return encode([encode_serial(self.serial), self.night, self.reason])


def decode_write_off(body: bytes) -> WriteOffBody:
    """Decode and validate a WRITE_OFF body, or raise :class:`BadNightEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [serial, night, str(reason)] if (
            is_encoded_serial(serial)
            and is_int_in(night, 0, UINT32_MAX)
            and len(reason) <= REASON_CHARS_MAX
            and reason.isprintable()
        ):
            return WriteOffBody(int.from_bytes(serial, "big"), night, reason)
        case _:
            raise BadNightEntry("a WRITE_OFF body must be [serial, night, reason]")


def _show_close(close: CloseBody) -> dict[str, DisplayValue]:
    return {
        "is_final": close.is_final,
        "money": [show_head(head) for head in close.money],
        "was_selling": close.was_selling,
        "seen": sorted(item.hex() for item in close.seen_logs()),
    }


def _show_night_end(end: NightEndBody) -> dict[str, DisplayValue]:
    return {
        "night": end.night,
        "devices": [
            {"device": row.device.hex(), "last_log": row.last_log.hex(), "is_closed": row.is_closed}
            for row in end.roster
        ],
    }


def _show_write_off(write_off: WriteOffBody) -> dict[str, DisplayValue]:
    return {"serial": str(write_off.serial), "night": write_off.night or None, "reason": write_off.reason}


CLOSE: Final = EntryDefinition(Kind.CLOSE, Lane.CONTROL, decode_close, _show_close, SELLING)
NIGHT_END: Final = EntryDefinition(Kind.NIGHT_END, Lane.CONTROL, decode_night_end, _show_night_end, NIGHT_ENDERS)
WRITE_OFF: Final = EntryDefinition(Kind.WRITE_OFF, Lane.CONTROL, decode_write_off, _show_write_off, MANAGERS)
