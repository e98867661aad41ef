"""CARRIED: which entries a phone took along."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.kinds import Kind, Lane
from mesh.entries.definition import DisplayValue, EntryDefinition
from mesh.errors import PeerError
from mesh.limits import CARRIED_LOGS_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX

PHONE_ID_BYTES: Final = 8


class BadPickup(PeerError):
    """The body of a CARRIED entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class Pickup:
    """What one phone took: each log up to a seq."""

    phone: bytes
    logs: tuple[tuple[bytes, int], ...]


def decode_pickup(body: bytes) -> Pickup:
    """Parse the body of a CARRIED entry strictly, or raise :class:`BadPickup` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(phone), list(logs)] if len(phone) == PHONE_ID_BYTES and 1 <= len(logs) <= CARRIED_LOGS_MAX:
            found = tuple(map(_parse_log_position, logs))
        case _:
            raise BadPickup("what a phone carries is [phone(8), [[log, last seq], ...]]")
    if any(after <= before for (before, _), (after, _) in pairwise(found)):
        raise BadPickup("the logs that a phone carries are ordered by their ids, each once")
    return Pickup(phone, found)


def _parse_log_position(value: object) -> tuple[bytes, int]:
    match value:
        case [bytes(log_id), int(seq)] if (
            len(log_id) == LOG_ID_BYTES and seq is not True and seq is not False and 0 <= seq <= ENTRY_SEQ_MAX
        ):
            return log_id, seq
        case _:
            raise BadPickup("a log that a phone carries is [log id(16), last seq]")


def _show(load: Pickup) -> dict[str, DisplayValue]:
    logs: list[DisplayValue] = [{"log": log_id.hex(), "last_seq": seq} for log_id, seq in load.logs]
    return {"phone": load.phone.hex(), "logs": logs}


CARRIED: Final = EntryDefinition(Kind.CARRIED, Lane.CONTROL, lambda body, root: decode_pickup(body), _show)


def encode_pickup(load: Pickup) -> bytes:
    """The body of a CARRIED entry."""
    return encode([load.phone, [[log_id, seq] for log_id, seq in sorted(load.logs)]])
