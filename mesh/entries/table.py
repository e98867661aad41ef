"""The table of kinds: a new kind is a module beside this one and a row here.

A GENESIS has no row: it is read with the log that it begins (:func:`mesh.core.chain.parse_genesis`). Nor has an unknown
kind: it is carried for later versions, and breaks no rule.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.entries.catalogue import CATALOGUE
from mesh.entries.courier_pickup import CARRIED
from mesh.entries.definition import DisplayValue, EntryDefinition, InvalidEntry, show_device, show_head
from mesh.entries.end import END
from mesh.entries.fork_proof import FORK_PROOF
from mesh.entries.latency import LATENCY
from mesh.entries.manager import BUNDLE_KEY, CARD_KEY, DEVICE, VENUE_CHANGE
from mesh.entries.reimbursement import BORNE
from mesh.entries.revocation import REVOCATION
from mesh.entries.rules import RULES
from mesh.entries.sale import SALE
from mesh.entries.settlement import CHECK_ANSWER, CHECK_REQUEST, FISCAL_MARK, RECEIPT, SUCCESSION
from mesh.entries.staff import STAFF
from mesh.entries.stock import STOCK
from mesh.entries.tap import ABORT, TAP
from mesh.entries.till import TILL
from mesh.errors import PeerError

_ROWS: Final[tuple[EntryDefinition[Any], ...]] = (
    *(FORK_PROOF, REVOCATION, VENUE_CHANGE, DEVICE, BUNDLE_KEY, CARD_KEY, RECEIPT, CHECK_REQUEST, CHECK_ANSWER),
    *(END, RULES, CARRIED, CATALOGUE, STAFF, STOCK, FISCAL_MARK, SUCCESSION),
    *(TAP, ABORT, BORNE, SALE, TILL),
    LATENCY,
)
DEFINITIONS: Final[Mapping[int, EntryDefinition[Any]]] = {row.kind: row for row in _ROWS}


def kind_name(kind: int) -> str:
    """The name of a kind, or its number where this program does not know it."""
    return Kind(kind).name if kind in Kind.__members__.values() else f"kind {kind}"


def lane_error(kind: int, lane: Lane) -> str | None:
    """Why an entry of this kind counts for nothing in a log of this lane; None where it is in its place."""
    meaning = DEFINITIONS.get(kind)
    return None if meaning is None else meaning.lane_error(lane)


def validation_error(entry: Entry, genesis: Genesis, root: VenueRoot) -> str | None:
    """What is wrong with an entry, beside its place in the chain; None where every rule is kept."""
    if (meaning := DEFINITIONS.get(entry.kind)) is not None:
        try:
            meaning.read_valid(entry.body, genesis, root)
        except InvalidEntry as error:
            return str(error)
    return None


def entry_fields(entry: Entry, root: VenueRoot) -> dict[str, DisplayValue]:
    """Everything about one entry: position, time, kind, and its body as far as it can be read."""
    return {
        "seq": entry.seq,
        "id": entry.id.hex(),
        "prev": entry.prev.hex(),
        "time_ms": entry.time_ms,
        "kind": kind_name(entry.kind),
        "body": body_fields(entry, root),
    }


def body_fields(entry: Entry, root: VenueRoot) -> dict[str, DisplayValue]:
    """The body's fields; for an unknown kind its bytes; for a body that breaks its rules its bytes and which rule."""
    try:
        if entry.kind == Kind.GENESIS:
            return _genesis_fields(parse_genesis(entry.data, root))
        meaning = DEFINITIONS.get(entry.kind)
        return {"bytes": entry.body.hex()} if meaning is None else meaning.show(meaning.read(entry.body, root))
    except PeerError as error:
        return {"malformed": str(error), "bytes": entry.body.hex()}


def _genesis_fields(genesis: Genesis) -> dict[str, DisplayValue]:
    heads: list[DisplayValue] = [show_head(head) for head in genesis.known_heads]
    return {**show_device(genesis.certificate), "lane": genesis.lane.name, "known_heads": heads}
