"""CONFIRMATION: a device's statement that it, or a peer in sync with it, has certain urgent updates.

::

    body = [[key_id(4), update_ids(8 n)], ...]       ordered by key id; each device's ids are ascending

docs/spec/updates.md is normative.
"""

import hashlib
import struct
from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import CONFIRMATION_DEVICES_MAX, CONFIRMATION_UPDATES_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.wristband_record import KEY_ID_BYTES

UPDATE_ID_BYTES: Final = 8

type Confirmation = Mapping[bytes, Collection[int]]
"""The ids of updates, by the key id of the device that has them."""


def access_point_id(telemetry_log_id: bytes) -> int:
    """Return the id that a process confirms to announce that it serves phones. A restart thus withdraws that."""
    return int.from_bytes(hashlib.sha256(b"tapmesh/access-point/" + telemetry_log_id).digest()[:UPDATE_ID_BYTES])


def standing_id(row: bytes) -> int:
    """Return the id that a register confirms when this row of a standing update makes it decline a wristband."""
    return int.from_bytes(hashlib.sha256(b"tapmesh/standing/" + row).digest()[:UPDATE_ID_BYTES])


def pack_ids(ids: Iterable[int]) -> bytes:
    return b"".join(update_id.to_bytes(UPDATE_ID_BYTES) for update_id in sorted(ids))


def unpack_ids(packed: bytes) -> tuple[int, ...]:
    return struct.unpack(f">{len(packed) // UPDATE_ID_BYTES}Q", packed)


def encode_confirmation(confirmation: Confirmation) -> bytes:
    return encode([[device, pack_ids(ids)] for device, ids in sorted(confirmation.items())])


def decode_confirmation(body: bytes) -> Confirmation:
    """Decode and validate a CONFIRMATION body, or raise `PeerError`."""
    rows = [_parse_row(row) for row in decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX)]
    if not 1 <= len(rows) <= CONFIRMATION_DEVICES_MAX:
        raise PeerError(f"a CONFIRMATION body must name 1 to {CONFIRMATION_DEVICES_MAX} devices")
    if any(after <= before for (before, _), (after, _) in pairwise(rows)):
        raise PeerError("key ids must be unique and in ascending order")
    return dict(rows)


def _parse_row(row: Value) -> tuple[bytes, tuple[int, ...]]:
    match row:
        case [bytes(device), bytes(packed)] if len(device) == KEY_ID_BYTES and len(packed) % UPDATE_ID_BYTES == 0:
            ids = unpack_ids(packed)
        case _:
            raise PeerError("a row must be [key id(4), update ids(8 each)]")
    if not 1 <= len(ids) <= CONFIRMATION_UPDATES_MAX or any(after <= before for before, after in pairwise(ids)):
        raise PeerError(f"a row must have 1 to {CONFIRMATION_UPDATES_MAX} unique update ids in ascending order")
    return device, ids


def _show(confirmation: Confirmation) -> dict[str, DisplayValue]:
    rows: list[DisplayValue] = [
        {"key_id": device.hex(), "updates": [f"{update_id:016x}" for update_id in ids]}
        for device, ids in confirmation.items()
    ]
    return {"devices": rows}


CONFIRMATION: Final = EntryDefinition(Kind.CONFIRMATION, Lane.TELEMETRY, decode_confirmation, _show)
