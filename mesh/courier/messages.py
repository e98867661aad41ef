"""The JSON of `POST /carry`: a phone's inventory, and the device's plan (docs/spec/bundle.md). No I/O."""

import json
import re
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.courier.exchange import Offer, VisitPlan
from mesh.courier.load import LOAD_BYTES_MAX
from mesh.courier.parcels import BadParcel, ChunkName, parse_chunk_name
from mesh.courier.snapshot import Snapshot, Tier
from mesh.courier.summaries import SUMMARIES_PER_PHONE_MAX
from mesh.limits import TIME_MS_MAX, ZONE_CHARS_MAX
from mesh.shell.system.output import Json

_PHONE_ID_BYTES: Final = 8
_SUMMARY_ID: Final = re.compile(r"[0-9a-f]{32}")
_VISITS_MAX: Final = 256


class Outcome(StrEnum):
    SYNCED = "synced"
    COLLECTED = "collected"
    """The phone took entries whose authors now wait for acknowledgements."""
    SKIPPED = "skipped"
    """The courier could not get there, or found nothing running."""


class Visit(NamedTuple):
    """A phone's last attempt to visit a device, or a whole zone. It has an age, so that no two clocks are compared."""

    zone: str
    bar: str | None
    age_ms: int
    outcome: Outcome = Outcome.SYNCED


@dataclass(frozen=True, slots=True)
class InventoryRequest:
    phone: bytes
    names: set[ChunkName]
    summaries: dict[str, str]
    """The zone of each summary, by its id."""
    visits: list[Visit]
    budget_bytes: int
    unix_ms: int | None = None
    """The phone's clock, through which the clocks of separate zones are compared."""
    is_remote: bool = False
    """True if the phone asks over the internet, and so is not at this device."""
    round_bytes: int | None = None
    """The size of a round that suits the phone's mobile link, if it says."""
    sizes: dict[ChunkName, int] = field(default_factory=dict)
    """The bytes with which chunks were offered to the phone, as far as it says."""


def parse_inventory(body: bytes) -> InventoryRequest:
    """Parse the body of `POST /carry`, or raise :class:`BadParcel`."""
    try:
        inventory = json.loads(body)
        phone, names = bytes.fromhex(inventory["phone"]), inventory["names"]
        summaries = inventory.get("summaries", [])[:SUMMARIES_PER_PHONE_MAX]
        zones = {parse_summary_id(summary["id"]): _parse_zone(summary["zone"]) for summary in summaries}
        visits = [_parse_visit(visit) for visit in inventory.get("visits", [])[:_VISITS_MAX]]
        budget_bytes = inventory.get("budget", LOAD_BYTES_MAX)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadParcel("the request must be a JSON object with 'phone', 'names' and optional 'summaries'") from error
    if len(phone) != _PHONE_ID_BYTES or not isinstance(names, list):
        raise BadParcel(f"'phone' must have {_PHONE_ID_BYTES} bytes, and 'names' must be a list")
    if type(budget_bytes) is not int or budget_bytes < 0:
        raise BadParcel("'budget' must be a number of bytes")
    if not isinstance(stated := inventory.get("sizes", []), list):
        raise BadParcel("'sizes' must be a list")
    chunks = [parse_chunk_name(str(name)) for name in names]
    sizes = {name: size for name, size in zip(chunks, stated, strict=False) if type(size) is int and size > 0}
    clock = inventory.get("unix_ms")
    unix_ms = clock if type(clock) is int and 0 <= clock <= TIME_MS_MAX else None
    return InventoryRequest(phone, set(chunks), zones, visits, min(budget_bytes, LOAD_BYTES_MAX), unix_ms, sizes=sizes)


def parse_summary_id(text: str) -> str:
    if not _SUMMARY_ID.fullmatch(text):
        raise BadParcel("a summary's id must be 32 hexadecimal digits")
    return text


def _parse_visit(visit: object) -> Visit:
    match visit:
        case {"zone": zone, "bar": str() | None as bar, "age_ms": int(age_ms), "outcome": outcome} if (
            0 <= age_ms <= TIME_MS_MAX and outcome in list(Outcome)
        ):
            return Visit(_parse_zone(zone), bar, age_ms, Outcome(outcome))
        case _:
            raise BadParcel(
                "a visit must have a zone, a device's name or null, an 'age_ms' of at least 0, and a known 'outcome'"
            )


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
        "minor": offer.amount.total,
        "safe_minor": offer.settled_minor,
        "since": offer.amount.oldest_ms,
        "open": offer.is_open,
        "urgent": offer.tier is Tier.URGENT,
        "rank": offer.rank,
        "replaces": [str(replaced) for replaced in offer.replaces],
        **({"order": list(order)} if (order := logs[name.log_id].order) else {}),
    }
