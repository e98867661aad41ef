"""The JSON of `POST /carry`: a phone's inventory, and the device's plan (docs/spec/bundle.md). No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.courier.errands import Errand
from mesh.courier.exchange import Offer, VisitPlan
from mesh.courier.load import LOAD_BYTES_MAX
from mesh.courier.parcels import BadParcel, ChunkName, parse_chunk_name
from mesh.courier.snapshot import Snapshot
from mesh.courier.summaries import SUMMARIES_PER_PHONE_MAX
from mesh.entries.courier_pickup import PHONE_ID_BYTES
from mesh.entries.fields import is_int_in
from mesh.limits import TIME_MS_MAX, ZONE_CHARS_MAX
from mesh.shell.system.output import Json
from mesh.views.night.undelivered import UndeliveredUpdate

_SUMMARY_ID: Final = re.compile(r"[0-9a-f]{32}")


@dataclass(frozen=True, slots=True)
class InventoryRequest:
    phone: bytes
    names: set[ChunkName]
    summaries: dict[str, str]
    """The zone of each summary, by its id."""
    visited: dict[str, str]
    """The zone of each device that the phone has a summary of, by its name."""
    budget_bytes: int
    unix_ms: int | None = None
    """The phone's clock, through which the clocks of separate zones are compared."""


def parse_inventory(body: bytes) -> InventoryRequest:
    """Parse the body of `POST /carry`, or raise :class:`BadParcel`."""
    try:
        inventory = json.loads(body)
        phone, names = bytes.fromhex(inventory["phone"]), inventory["names"]
        summaries = inventory.get("summaries", [])[:SUMMARIES_PER_PHONE_MAX]
        zones = {parse_summary_id(summary["id"]): str(summary["zone"]) for summary in summaries}
        visited = {str(one["place"]): _parse_zone(one["zone"]) for one in summaries if "place" in one}
        budget_bytes = inventory.get("budget", LOAD_BYTES_MAX)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadParcel("the request must be a JSON object with 'phone', 'names' and optional 'summaries'") from error
    if len(phone) != PHONE_ID_BYTES or not isinstance(names, list):
        raise BadParcel(f"'phone' must have {PHONE_ID_BYTES} bytes, and 'names' must be a list")
    if type(budget_bytes) is not int or budget_bytes < 0:
        raise BadParcel("'budget' must be a number of bytes")
    chunks = {parse_chunk_name(str(name)) for name in names}
    unix_ms = inventory["unix_ms"] if is_int_in(inventory.get("unix_ms"), 0, TIME_MS_MAX) else None
    return InventoryRequest(phone, chunks, zones, visited, min(budget_bytes, LOAD_BYTES_MAX), unix_ms)


def parse_summary_id(text: str) -> str:
    if not _SUMMARY_ID.fullmatch(text):
        raise BadParcel("a summary's id must be 32 hexadecimal digits")
    return text


def _parse_zone(zone: object) -> str:
    if not isinstance(zone, str) or len(zone) > ZONE_CHARS_MAX or not zone.isprintable():
        raise BadParcel(f"a zone must have at most {ZONE_CHARS_MAX} printable characters")
    return zone


def describe_plan(plan: VisitPlan, logs: Snapshot) -> dict[str, Json]:
    return {
        "want": [str(name) for name in plan.want],
        "take": [_describe_offer(offer, logs) for offer in plan.take],
        "drop": [str(name) for name in plan.drop],
        "safe": [str(name) for name in plan.settled],
        "partly_safe": {str(name): amount_minor for name, amount_minor in plan.partly_settled.items()},
        "more": plan.has_more,
        "left_behind": plan.leaves_unsettled,
    }


def _describe_offer(offer: Offer, logs: Snapshot) -> dict[str, Json]:
    name = offer.chunk.name
    return {
        "name": str(name),
        "bytes": offer.chunk.size_bytes,
        "bar": logs[name.log_id].state.genesis.certificate.name,
        "minor": offer.money.amount_minor,
        "safe_minor": offer.settled_minor,
        "since": offer.money.oldest_ms,
        "open": offer.is_open,
        "urgent": offer.is_urgent,
        "replaces": [str(replaced) for replaced in offer.replaces],
    }


def describe_errands(
    errands: Sequence[Errand], undelivered: Iterable[UndeliveredUpdate], zones: Mapping[int, str]
) -> dict[str, Json]:
    bars = {bar.name: zones.get(bar.serial) for item in undelivered for bar in item.bars}
    return {
        "errands": [_describe_errand(errand) for errand in errands],
        "unconfirmed": [{"bar": name, "zone": bars[name]} for name in sorted(bars)],
    }


def _describe_errand(errand: Errand) -> dict[str, Json]:
    return {
        "id": f"{errand.update.id:016x}",
        "type": errand.update.type.value,
        "entries": [{"log": log_id.hex(), "seq": seq} for log_id, seq in errand.update.entries],
        "stops": [stop._asdict() for stop in errand.stops],
    }
