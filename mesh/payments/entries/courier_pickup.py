"""CARRIED: a device's note that a courier phone picked up unsettled entries.

::

    body = [phone(8), [[log_id(16), last_seq], ...]]       ordered by log id
"""

from itertools import pairwise
from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import CARRIED_LOGS_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in

PHONE_ID_BYTES: Final = 8


class BadPickup(PeerError):
    """Malformed CARRIED entry body."""


class Pickup(Struct, frozen=True):
    """A phone's id, and the (log id, last seq) of each log that it downloaded."""

    phone: bytes
    logs: tuple[tuple[bytes, int], ...]


def encode_pickup(load: Pickup) -> bytes:
    return encode([load.phone, [[log_id, seq] for log_id, seq in sorted(load.logs)]])


def decode_pickup(body: bytes) -> Pickup:
    """Decode and validate a CARRIED body, or raise :class:`BadPickup` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(phone), list(logs)] if len(phone) == PHONE_ID_BYTES and 1 <= len(logs) <= CARRIED_LOGS_MAX:
            positions = tuple(map(_parse_log_position, logs))
        case _:
            raise BadPickup("a CARRIED body must be [phone(8), [[log, last seq], ...]]")
    if any(after <= before for (before, _), (after, _) in pairwise(positions)):
        raise BadPickup("log ids must be unique and in ascending order")
    return Pickup(phone, positions)


def _parse_log_position(value: object) -> tuple[bytes, int]:
    match value:
        case [bytes(log_id), seq] if len(log_id) == LOG_ID_BYTES and is_int_in(seq, 0, ENTRY_SEQ_MAX):
            return log_id, seq
        case _:
            raise BadPickup("a log position must be [log id(16), last seq]")


def _show(pickup: Pickup) -> dict[str, DisplayValue]:
    logs: list[DisplayValue] = [{"log": log_id.hex(), "last_seq": seq} for log_id, seq in pickup.logs]
    return {"phone": pickup.phone.hex(), "logs": logs}


CARRIED: Final = EntryDefinition(Kind.CARRIED, Lane.CONTROL, decode_pickup, _show)
