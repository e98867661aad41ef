"""The only file that talks to Automerge: apply checked changes, read the venue's fields, make a new change.

The bindings raise a plain `Exception` for bytes they dislike, and a Rust panic arrives as
`pyo3_runtime.PanicException`, a `BaseException` that leaves the document it happened in locked. Both are caught here,
in one place, and the document is dropped.

`zones` is a map with a key for each zone: its plain name (mesh.core.zone), which is all that earlier versions read. The
value is what people call the zone, or true where that is the same.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import Final, TypeGuard, TypeVar

from automerge._automerge import Transaction
from automerge.core import ROOT, Document, ObjType, ScalarType

from mesh.core.currency import CURRENCY_EXPONENT_MAX, is_currency_code
from mesh.core.device_name import plain_name
from mesh.core.offline_limits import BOUNDS, DEFAULT_LIMITS, ConfiguredLimits
from mesh.core.zone import plain_zone
from mesh.entries.automerge_change import parse_change
from mesh.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.entries.rules import RULES_INITIAL
from mesh.errors import LocalError, PeerError
from mesh.limits import (
    AMOUNT_MINOR_MAX,
    DOCUMENT_CHANGE_OPERATIONS_MAX,
    ENTRY_BODY_BYTES_MAX,
    MONEY_RULES_MAX,
    VENUE_NAME_CHARS_MAX,
    ZONE_CHARS_MAX,
    ZONES_MAX,
)

EVENT_BYTES: Final = 4
CARD_ID_KEY_BYTES: Final = 16
ACTOR_BYTES: Final = 16
NO_FISCAL: Final = "none"
"""What the document says of `fiscal` once that was ended."""
_T = TypeVar("_T")


class FiscalCountry(Enum):
    """Countries whose fiscal API hears of each sale."""

    FR = "fr"


class UnreadableChange(PeerError):
    """Automerge cannot apply these changes."""


class BadConfig(PeerError):
    """The document lacks a field, or a manager put something there that cannot be meant."""


class BadEdit(LocalError):
    """An edit that changes nothing or cannot be meant; no change was made."""


@dataclass(frozen=True, slots=True)
class ConfigFields:
    """The fields of a complete venue document, checked."""

    name: str
    currency: str
    exponent: int
    zones: tuple[str, ...]
    per_tap_cap_minor: int
    event: bytes
    card_id_key: bytes
    limits: ConfiguredLimits = DEFAULT_LIMITS
    card_mac_key: bytes | None = None
    """Not in documents that are older than it."""
    rules: int = RULES_INITIAL
    """Of money (mesh.views.membership.rules_version)."""
    card_key_id: bytes | None = None
    """Names the key for small chips, which devices that sell have in sealed boxes. Older documents hold the key."""
    fiscal: FiscalCountry | None = None
    """Not in the documents of venues elsewhere. What a later version puts there counts as None."""


@dataclass(frozen=True, slots=True)
class ConfigEdit:
    """What a manager changes; None leaves a field as it is. Zones merge one by one, other fields by last writer."""

    name: str | None = None
    currency: str | None = None
    exponent: int | None = None
    zones_added: tuple[str, ...] = ()
    zones_removed: tuple[str, ...] = ()
    per_tap_cap_minor: int | None = None
    event: bytes | None = None
    card_id_key: bytes | None = None
    limits: ConfiguredLimits = DEFAULT_LIMITS
    card_mac_key: bytes | None = None
    rules: int | None = None
    card_key_id: bytes | None = None
    fiscal: str | None = None
    """A country of :class:`FiscalCountry`, or :data:`NO_FISCAL`."""


def load(changes: Sequence[bytes]) -> Document:
    """Apply a closed set of raw changes, ancestors first, or raise :class:`UnreadableChange`."""
    document = _guarded(lambda: Document.load(b"".join(changes)))
    applied = _guarded(lambda: [change.raw_bytes for change in document.get_changes([])])
    if len(applied) != len(changes):
        raise UnreadableChange("Automerge left a change out")
    # Automerge rebuilds changes from its operations. If the bytes differ, it has misread a malformed change, and may
    # report wrong values or panic at the next edit.
    if set(applied) != set(changes):
        raise UnreadableChange("Automerge cannot reproduce a change that it applied")
    return document


def read_fields(document: Document) -> ConfigFields:
    """Read and check the venue's fields, or raise :class:`BadConfig`."""
    scalars = {field: _guarded(partial(_read_scalar, document, field)) for field in _SCALARS}
    for field, allowed in _SCALARS.items():
        if not allowed(scalars[field]):
            raise BadConfig(
                f"the venue document's field {field!r} is missing or cannot be meant: a manager corrects it"
            )
    zones = _guarded(lambda: _read_zones(document))
    if not 1 <= len(zones) <= ZONES_MAX:
        raise BadConfig("the venue document's zones are missing or cannot be meant: a manager corrects them")
    name, currency, exponent = scalars["name"], scalars["currency"], scalars["exponent"]
    cap, event, card_id_key = scalars["per_tap_cap_minor"], scalars["event"], scalars["card_id_key"]
    assert isinstance(name, str) and isinstance(currency, str) and isinstance(exponent, int)
    assert isinstance(cap, int) and isinstance(event, bytes) and isinstance(card_id_key, bytes)
    card_mac_key, card_key_id = _card_key(document, "card_mac_key"), _card_key(document, "card_key_id")
    rules = _guarded(partial(_read_scalar, document, "rules"))
    if rules is None:
        rules = RULES_INITIAL
    if type(rules) is not int or not RULES_INITIAL <= rules <= MONEY_RULES_MAX:
        raise BadConfig("the venue document's field 'rules' cannot be meant: a manager corrects it")
    limits, fiscal = _read_limits(document), _fiscal(document)
    return ConfigFields(
        name, currency, exponent, zones, cap, event, card_id_key, limits, card_mac_key, rules, card_key_id, fiscal
    )


def _fiscal(document: Document) -> FiscalCountry | None:
    """Whatever stands there, the document can be read: devices of earlier versions read it too."""
    found = _guarded(partial(_read_scalar, document, "fiscal"))
    return next((one for one in FiscalCountry if one.value == found), None)


def _card_key(document: Document, field: str) -> bytes | None:
    """The key for small chips, or its name."""
    found = _guarded(partial(_read_scalar, document, field))
    if found is None or _is_mac_key(found):
        return found
    raise BadConfig(f"the venue document's field {field!r} cannot be meant: a manager corrects it")


def _read_limits(document: Document) -> ConfiguredLimits:
    """Fields that documents older than they are, and managers who are content with the usual, leave out."""
    stated: dict[str, int] = {}
    for key, (least, most) in BOUNDS.items():
        value = _guarded(partial(_read_scalar, document, key))
        if value is None:
            continue
        if type(value) is not int or not least <= value <= most:
            raise BadConfig(f"the venue document's field {key!r} cannot be meant: a manager corrects it")
        stated[key] = value
    return ConfiguredLimits(**stated)


def make_change(changes: Sequence[bytes], actor: bytes, edit: ConfigEdit) -> bytes:
    """Return one raw change by `actor` (16 bytes: the log id it will be an entry of) on top of `changes`.

    `changes` are those that count (`VenueDocumentView.changes()`); empty makes the first document, and then the edit
    sets every field. Raises :class:`BadEdit` where the result would not be a readable document.
    """
    if len(actor) != ACTOR_BYTES:
        raise BadEdit("the actor of a change is the 16-byte id of the log it goes into")
    _check_zones(edit.zones_added)
    check_limits(edit.limits)
    document = load(changes) if changes else Document()
    document.set_actor(actor)
    heads = document.get_heads()
    with document.transaction() as transaction:
        _apply(transaction, edit)
    made = document.get_changes(heads)
    if not made:
        raise BadEdit("the edit changes nothing; no change was made")
    raw = made[0].raw_bytes
    if len(raw) > ENTRY_BODY_BYTES_MAX or parse_change(raw).operations > DOCUMENT_CHANGE_OPERATIONS_MAX:
        raise BadEdit("the edit does not fit into one entry: make several smaller ones")
    try:
        read_fields(load([*changes, raw]))
    except BadConfig as error:
        raise BadEdit(f"the edit was not made: {error}") from error
    return raw


def make_initial_change(actor: bytes, fields: ConfigFields) -> bytes:
    """The change that makes a venue's document; see :func:`make_change`."""
    check_fields(fields)
    edit = ConfigEdit(
        name=fields.name,
        currency=fields.currency,
        exponent=fields.exponent,
        zones_added=fields.zones,
        per_tap_cap_minor=fields.per_tap_cap_minor,
        event=fields.event,
        card_id_key=fields.card_id_key,
        limits=fields.limits,
        card_mac_key=fields.card_mac_key,
        rules=None if fields.rules == RULES_INITIAL else fields.rules,
        card_key_id=fields.card_key_id,
        fiscal=None if fields.fiscal is None else fields.fiscal.value,
    )
    return make_change((), actor, edit)


def check_fields(fields: ConfigFields) -> None:
    """Raise :class:`BadEdit` where a field cannot be meant; what :func:`read_fields` checks when reading."""
    for field, allowed in _SCALARS.items():
        if not allowed(getattr(fields, field)):
            raise BadEdit(f"the venue document's field {field!r} cannot be {getattr(fields, field)!r}")
    check_limits(fields.limits)
    if fields.card_mac_key is not None and not _is_mac_key(fields.card_mac_key):
        raise BadEdit(f"the venue document's field 'card_mac_key' has {CARD_MAC_KEY_BYTES} bytes")
    _check_zones(fields.zones)


def check_limits(limits: ConfiguredLimits) -> None:
    """Raise :class:`BadEdit` where a limit cannot be meant."""
    for key, (least, most) in BOUNDS.items():
        value = getattr(limits, key)
        if value is not None and not least <= value <= most:
            raise BadEdit(f"the venue document's field {key!r} goes from {least} to {most}, not {value}")


def _check_zones(zones: tuple[str, ...]) -> None:
    for zone in zones:
        if not is_zone_name(zone):
            raise BadEdit(f"{zone!r} cannot be a zone: it has 1 to {ZONE_CHARS_MAX} printable characters")


def is_zone_name(zone: object) -> bool:
    """Zones are announced in mDNS and shown to people: 1 to 32 printable characters, no space at either end."""
    if not isinstance(zone, str) or not 1 <= len(zone) <= ZONE_CHARS_MAX:
        return False
    return zone.isprintable() and zone == plain_name(zone)


def _is_name(value: object) -> bool:
    return isinstance(value, str) and 1 <= len(value) <= VENUE_NAME_CHARS_MAX and value.isprintable()


def _is_mac_key(value: object) -> TypeGuard[bytes]:
    return isinstance(value, bytes) and len(value) == CARD_MAC_KEY_BYTES


def _is_within(value: object, least: int, most: int) -> bool:
    return type(value) is int and least <= value <= most


_SCALARS: Final[dict[str, Callable[[object], bool]]] = {
    "name": _is_name,
    "currency": lambda value: isinstance(value, str) and is_currency_code(value),
    "exponent": lambda value: _is_within(value, 0, CURRENCY_EXPONENT_MAX),
    "per_tap_cap_minor": lambda value: _is_within(value, 1, AMOUNT_MINOR_MAX),
    "event": lambda value: isinstance(value, bytes) and len(value) == EVENT_BYTES,
    "card_id_key": lambda value: isinstance(value, bytes) and len(value) == CARD_ID_KEY_BYTES,
}


def _read_scalar(document: Document, key: str) -> object:
    found = document.get(ROOT, key)
    if found is None or not isinstance(found[0], tuple):
        return None
    kind, value = found[0]
    # The bindings take bytes and give back a list of integers.
    return bytes(value) if kind == ScalarType.Bytes and isinstance(value, list | bytes) else value


def _read_zones(document: Document) -> tuple[str, ...]:
    """The zones as people call them; none where one of them cannot be meant."""
    found = document.get(ROOT, "zones")
    if found is None or found[0] != ObjType.Map:
        return ()
    keys = document.keys(found[1])
    if not all(key.isascii() and is_zone_name(key) for key in keys):
        return ()
    return tuple(sorted(_zone_display_name(document.get(found[1], key), key) for key in keys))


def _zone_display_name(found: object, key: str) -> str:
    """What people call the zone with this plain name; a name that belongs to another one is passed over."""
    match found:
        case ((ScalarType.Str, str(name)), _) if is_zone_name(name) and plain_zone(name) == key:
            return name
        case _:
            return key


def _apply(transaction: Transaction, edit: ConfigEdit) -> None:
    for key, kind, value in (
        ("name", ScalarType.Str, edit.name),
        ("currency", ScalarType.Str, edit.currency),
        ("exponent", ScalarType.Int, edit.exponent),
        ("per_tap_cap_minor", ScalarType.Int, edit.per_tap_cap_minor),
        ("event", ScalarType.Bytes, edit.event),
        ("card_id_key", ScalarType.Bytes, edit.card_id_key),
        *((key, ScalarType.Int, getattr(edit.limits, key)) for key in BOUNDS),
        ("card_mac_key", ScalarType.Bytes, edit.card_mac_key),
        ("rules", ScalarType.Int, edit.rules),
        ("card_key_id", ScalarType.Bytes, edit.card_key_id),
        ("fiscal", ScalarType.Str, edit.fiscal),
    ):
        if value is not None:
            transaction.put(ROOT, key, kind, value)
    found = transaction.get(ROOT, "zones")
    if not edit.zones_added and not edit.zones_removed:
        return
    zones = found[1] if found is not None and found[0] == ObjType.Map else None
    if zones is None:
        zones = transaction.put_object(ROOT, "zones", ObjType.Map)
    for zone in edit.zones_added:
        key = plain_zone(zone)
        kind, value = (ScalarType.Boolean, True) if key == zone else (ScalarType.Str, zone)
        transaction.put(zones, key, kind, value)
    for zone in edit.zones_removed:
        transaction.delete(zones, plain_zone(zone))


def _guarded(call: Callable[[], _T]) -> _T:
    """Run a call into Automerge; see this module's first lines for what it may raise."""
    try:
        return call()
    except BaseException as error:
        if type(error) is Exception or type(error).__name__ == "PanicException":
            raise UnreadableChange(f"Automerge cannot apply a change: {error}") from error
        raise
