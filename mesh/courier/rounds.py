"""The bodies of `POST /round`, which is a whole round of a visit in one request (docs/spec/phone-uplink.md). No I/O.

Like a bundle file, each is a line of JSON followed by parcels.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from mesh.courier.messages import InventoryRequest, parse_inventory, parse_summary_id
from mesh.courier.parcels import BadParcel, ChunkName, parse_chunk_name
from mesh.courier.summaries import SUMMARIES_PER_PHONE_MAX, SummaryDelta
from mesh.limits import PARCELS_PER_PHONE_MAX
from mesh.shell.system.output import Json
from mesh.values import replace

ROUND_REQUEST_BYTES_MAX: Final = 2 * 1024 * 1024
ROUND_CONTENT_TYPE: Final = "application/octet-stream"


@dataclass(frozen=True, slots=True)
class RoundRequest:
    inventory: InventoryRequest
    deltas: list[SummaryDelta]
    """The texts of the inventory's summaries."""
    known_summary: str
    """The id of the newest summary that the phone has from this device, or an empty string."""
    parcels: dict[ChunkName, bytes]
    challenge: bytes
    """The challenge of the bar for which the phone relays, if any."""


def parse_round(body: bytes) -> RoundRequest:
    """Parse a request, or raise :class:`BadParcel`."""
    line, _, data = body.partition(b"\n")
    inventory = parse_inventory(line)
    head = json.loads(line)
    round_bytes = head.get("round_bytes")
    if round_bytes is not None and (type(round_bytes) is not int or round_bytes <= 0):
        raise BadParcel("'round_bytes' must be a positive number of bytes")
    inventory = replace(inventory, is_remote=True, round_bytes=round_bytes)
    try:
        deltas = [
            SummaryDelta(parse_summary_id(summary["id"]), str(summary["base"]), summary["changes"].encode("ascii"))
            for summary in head["summaries"][:SUMMARIES_PER_PHONE_MAX]
        ]
        lengths = {parse_chunk_name(name): length for name, length in head["parcels"]}
        challenge = bytes.fromhex(head.get("challenge", ""))
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise BadParcel("a round needs 'parcels', and 'summaries' with 'base' and 'changes'") from error
    if max(len(inventory.names), len(lengths)) > PARCELS_PER_PHONE_MAX:
        raise BadParcel(f"a round may have at most {PARCELS_PER_PHONE_MAX} names, and as many parcels")
    return RoundRequest(inventory, deltas, str(head.get("known", "")), _split_parcels(data, lengths), challenge)


def _split_parcels(data: bytes, lengths: Mapping[ChunkName, int]) -> dict[ChunkName, bytes]:
    if not all(type(length) is int and length > 0 for length in lengths.values()) or sum(lengths.values()) != len(data):
        raise BadParcel("the lengths in 'parcels' do not match the rest of the request")
    parcels = {}
    offset = 0
    for name, length in lengths.items():
        parcels[name] = data[offset : offset + length]
        offset += length
    return parcels


def encode_round(fields: Mapping[str, Json], summary: SummaryDelta, parcels: Mapping[ChunkName, bytes]) -> bytes:
    """Return the body of a response."""
    head = {
        **fields,
        "summary": {"id": summary.id, "base": summary.base, "changes": summary.changes.decode("ascii")},
        "parcels": [[str(name), len(parcel)] for name, parcel in parcels.items()],
    }
    return b"".join([json.dumps(head, separators=(",", ":")).encode("ascii"), b"\n", *parcels.values()])
