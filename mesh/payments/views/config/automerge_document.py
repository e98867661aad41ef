"""The adapter to the Automerge library: apply validated changes, read the venue's fields and create new changes.

The document has scalar fields (`_FIELDS`) and a map `zones`. Its keys are normalised names (:mod:`mesh.core.zone`),
which is all that older releases read. Each value is the zone's display name, or true if that equals the key.
A zone's courier interval is a further scalar, whose key is `_COURIER_PREFIX` and the normalised name. So is a device's
zone, under `_DEVICE_ZONE_PREFIX` and the device's name, and whether a product is sold out, under `_SOLD_OUT_KEY`.
:mod:`mesh.payments.views.config.bars` has the fields of bars.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import Any, Final

from automerge._automerge import Transaction
from automerge.core import ROOT, Document, ObjType, ScalarType

from mesh.core.device_name import plain_name
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, PeerError
from mesh.limits import (
    COURIER_INTERVAL_MINUTES_MAX,
    DOCUMENT_CHANGE_OPERATIONS_MAX,
    ENTRY_BODY_BYTES_MAX,
    MONEY_RULES_MAX,
    VENUE_NAME_CHARS_MAX,
    ZONE_CHARS_MAX,
    ZONES_MAX,
)
from mesh.payments.entries.automerge_change import parse_change
from mesh.payments.entries.fields import is_bytes_of, is_int_in
from mesh.payments.entries.packed_record import CARD_MAC_KEY_BYTES
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.currency import CURRENCY_EXPONENT_MAX, is_currency_code
from mesh.payments.formats.offline_limits import BOUNDS, DEFAULT_LIMITS, ConfiguredLimits
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.bars import KEY_PREFIXES, decode_bars
from mesh.payments.views.config.setting_types import Setting, ValueType, binary, integer
from mesh.payments.views.config.settings import DECLARATIONS, PER_TAP_CAP, SETTINGS, OptionalFields

EVENT_BYTES: Final = 4
CARD_ID_KEY_BYTES: Final = 16
ACTOR_BYTES: Final = 16
NO_FISCAL: Final = "none"
"""The value of `fiscal` after fiscal reporting has been switched off."""
_COURIER_PREFIX: Final = "courier_minutes:"
_DEVICE_ZONE_PREFIX: Final = "device_zone:"
_SOLD_OUT_PREFIX: Final = "sold_out:"
_SOLD_OUT_KEY: Final = re.compile(_SOLD_OUT_PREFIX + "([1-9][0-9]{0,9})")


class FiscalCountry(Enum):
    """A country to whose fiscal API sales can be reported."""

    FR = "fr"


class UnreadableChange(PeerError):
    """Automerge cannot apply these changes."""


class BadConfig(PeerError):
    """A field of the venue configuration is missing or invalid."""


class BadEdit(LocalError):
    """An edit is invalid or has no effect. No change was made."""


# Dataclasses collect fields from their last base class first, so `OptionalFields` follow those of these bases.
@dataclass(frozen=True, init=False, repr=False, eq=False)
class _BaseFields:
    name: str
    currency: str
    exponent: int
    zones: tuple[str, ...]
    per_tap_cap_minor: int
    event: bytes
    card_id_key: bytes
    limits: ConfiguredLimits = DEFAULT_LIMITS
    card_mac_key: bytes | None = None
    rules: int = field(kw_only=True)
    card_key_id: bytes | None = None
    fiscal: FiscalCountry | None = None
    cash_rounding_minor: int = NO_ROUNDING


@dataclass(frozen=True)
class ConfigFields(OptionalFields, _BaseFields):
    """The validated fields as stored. :class:`~mesh.payments.views.config.document.VenueConfig` describes them."""


@dataclass(frozen=True, init=False, repr=False, eq=False)
class _BaseEdit:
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
    cash_rounding_minor: int | None = None


@dataclass(frozen=True)
class ConfigEdit(OptionalFields, _BaseEdit):
    """A manager's edit; None keeps a field. Zones merge individually, and other fields by last writer wins."""


def _is_venue_name(value: object) -> bool:
    return isinstance(value, str) and 1 <= len(value) <= VENUE_NAME_CHARS_MAX and value.isprintable()


_REQUIRED: Final = {
    "name": ValueType(str, _is_venue_name),
    "currency": ValueType(str, lambda value: isinstance(value, str) and is_currency_code(value)),
    "exponent": integer(0, CURRENCY_EXPONENT_MAX),
    PER_TAP_CAP.key: PER_TAP_CAP.type,
    "event": binary(EVENT_BYTES),
    "card_id_key": binary(CARD_ID_KEY_BYTES),
}
_FIELDS: Final = {
    **_REQUIRED,
    **{key: integer(*bounds) for key, bounds in BOUNDS.items()},
    "card_mac_key": binary(CARD_MAC_KEY_BYTES),
    "rules": integer(RULES_INITIAL, MONEY_RULES_MAX),
    "card_key_id": binary(CARD_MAC_KEY_BYTES),
    **{key: one.type if isinstance(one, Setting) else one for key, one in DECLARATIONS.items()},
}
"""The scalar fields, in the order in which a change writes them."""
_SCALAR_TYPES: Final = {str: ScalarType.Str, int: ScalarType.Int, bytes: ScalarType.Bytes, bool: ScalarType.Boolean}


def load(changes: Sequence[bytes]) -> Document:
    """Apply a causally closed set of raw changes, ancestors first, or raise :class:`UnreadableChange`."""
    document = _guarded(lambda: Document.load(b"".join(changes)))
    applied = _guarded(lambda: [change.raw_bytes for change in document.get_changes([])])
    if len(applied) != len(changes):
        raise UnreadableChange("Automerge dropped a change")
    # Automerge rebuilds changes from its operations. If the bytes differ, it has misread a malformed change, and may
    # report wrong values or panic at the next edit.
    if set(applied) != set(changes):
        raise UnreadableChange("Automerge cannot reproduce a change that it applied")
    return document


def read_fields(document: Document) -> ConfigFields:
    """Read and check the venue's fields, or raise :class:`BadConfig`."""
    values: dict[str, Any] = {}
    for key, value_type in _FIELDS.items():
        value = _guarded(partial(_read_scalar, document, key))
        if value is None and key not in _REQUIRED:
            continue
        if value_type.is_valid(value):
            values[key] = value
        elif key not in SETTINGS or SETTINGS[key].strict:
            problem = "missing or invalid" if key in _REQUIRED else "invalid"
            raise BadConfig(f"venue configuration field {key!r} is {problem}: a manager must correct it")
    zones = _guarded(lambda: _read_zones(document))
    if not 1 <= len(zones) <= ZONES_MAX:
        raise BadConfig("the venue configuration's zones are missing or invalid: a manager must set at least one")
    values["fiscal"] = next((country for country in FiscalCountry if country.value == values.get("fiscal")), None)
    limits = ConfiguredLimits(**{key: values.pop(key) for key in BOUNDS if key in values})
    values["device_zones"] = _guarded(lambda: _read_device_zones(document, zones))
    bar_keys = _guarded(lambda: sorted(key for key in document.keys(ROOT) if key.startswith(KEY_PREFIXES)))
    values["bars"] = decode_bars(_guarded(partial(_read_scalar, document, key)) for key in bar_keys)
    values["courier_zones"] = _read_courier_zones(document, zones)
    values["sold_out_switches"] = _guarded(lambda: _read_sold_out_switches(document))
    rules = values.pop("rules", RULES_INITIAL)  # The first release stored no version.
    return ConfigFields(zones=zones, limits=limits, rules=rules, **values)


def _read_device_zones(document: Document, zones: Sequence[str]) -> tuple[tuple[str, str], ...]:
    """A value that names no current zone is ignored."""
    spelling = {plain_zone(zone): zone for zone in zones}
    keys = sorted(key for key in document.keys(ROOT) if key.startswith(_DEVICE_ZONE_PREFIX))
    values = ((key.removeprefix(_DEVICE_ZONE_PREFIX), _read_scalar(document, key)) for key in keys)
    return tuple((name, spelling[zone]) for name, zone in values if isinstance(zone, str) and zone in spelling)


def _read_sold_out_switches(document: Document) -> tuple[tuple[int, bool], ...]:
    keys = filter(None, map(_SOLD_OUT_KEY.fullmatch, document.keys(ROOT)))
    return tuple(sorted((int(key[1]), _read_scalar(document, key[0]) is True) for key in keys))


def _read_courier_zones(document: Document, zones: Sequence[str]) -> tuple[tuple[str, int], ...]:
    """An invalid interval is ignored, because the configuration must be valid wherever older releases accept it."""
    values = ((zone, _guarded(partial(_read_scalar, document, _COURIER_PREFIX + plain_zone(zone)))) for zone in zones)
    return tuple((zone, minutes) for zone, minutes in values if is_int_in(minutes, 1, COURIER_INTERVAL_MINUTES_MAX))


def make_change(changes: Sequence[bytes], actor: bytes, edit: ConfigEdit) -> bytes:
    """Return the encoded change that applies `edit`, or raise :class:`BadEdit` if the result would be invalid.

    Args:
        changes: The current history, from `VenueConfigView.changes()`. If empty, `edit` must set all required fields.
        actor: The 16-byte id of the log to which the change will be appended.
        edit: The fields to change.
    """
    if len(actor) != ACTOR_BYTES:
        raise BadEdit("the actor of a change must be the 16-byte id of its log")
    _check_zones(edit.zones_added)
    check_limits(edit.limits)
    document = load(changes) if changes else Document()
    document.set_actor(actor)
    heads = document.get_heads()
    with document.transaction() as transaction:
        _apply(transaction, edit)
    new_changes = document.get_changes(heads)
    if not new_changes:
        raise BadEdit("the edit changes nothing; no change was made")
    raw = new_changes[0].raw_bytes
    if len(raw) > ENTRY_BODY_BYTES_MAX or parse_change(raw).operations > DOCUMENT_CHANGE_OPERATIONS_MAX:
        raise BadEdit("the edit is too large: split it into several smaller ones")
    try:
        fields = read_fields(load([*changes, raw]))
    except BadConfig as error:
        raise BadEdit(f"the edit was not made: {error}") from error
    _check_courier_zones(edit, fields.zones)
    return raw


def make_initial_change(actor: bytes, fields: ConfigFields) -> bytes:
    """Return the change that creates a venue's configuration. See :func:`make_change`."""
    check_fields(fields)
    values = {key: getattr(fields, key) for key in _FIELDS if key not in BOUNDS}
    values["rules"] = None if rules_of(fields.rules).is_initial else fields.rules
    values["fiscal"] = None if fields.fiscal is None else fields.fiscal.value
    values["cash_rounding_minor"] = None if fields.cash_rounding_minor == NO_ROUNDING else fields.cash_rounding_minor
    return make_change((), actor, ConfigEdit(zones_added=fields.zones, limits=fields.limits, **values))


def check_fields(fields: ConfigFields) -> None:
    """Raise :class:`BadEdit` if a required field, a limit, the MAC key or a zone name is invalid."""
    for key, value_type in _REQUIRED.items():
        if not value_type.is_valid(getattr(fields, key)):
            raise BadEdit(f"venue configuration field {key!r} cannot be {getattr(fields, key)!r}")
    check_limits(fields.limits)
    if fields.card_mac_key is not None and not is_bytes_of(fields.card_mac_key, CARD_MAC_KEY_BYTES):
        raise BadEdit(f"venue configuration field 'card_mac_key' must have {CARD_MAC_KEY_BYTES} bytes")
    _check_zones(fields.zones)


def check_limits(limits: ConfiguredLimits) -> None:
    """Raise :class:`BadEdit` if a limit is out of range."""
    for key, (minimum, maximum) in BOUNDS.items():
        value = getattr(limits, key)
        if value is not None and not minimum <= value <= maximum:
            raise BadEdit(f"venue configuration field {key!r} must be from {minimum} to {maximum}, not {value}")


def _check_courier_zones(edit: ConfigEdit, zones: Sequence[str]) -> None:
    for zone, minutes in edit.courier_zones:
        if plain_zone(zone) not in map(plain_zone, zones):
            raise BadEdit(f"there is no zone {zone!r} (zones: {', '.join(zones)}); no change was made")
        if not 0 <= minutes <= COURIER_INTERVAL_MINUTES_MAX:
            raise BadEdit(f"a courier interval is at most {COURIER_INTERVAL_MINUTES_MAX} minutes; no change was made")


def _check_zones(zones: tuple[str, ...]) -> None:
    for zone in zones:
        if not is_zone_name(zone):
            raise BadEdit(f"invalid zone name {zone!r}: it must have 1 to {ZONE_CHARS_MAX} printable characters")


def is_zone_name(zone: object) -> bool:
    """Return True for 1 to 32 printable characters without surrounding spaces, as needed for mDNS and for display."""
    if not isinstance(zone, str) or not 1 <= len(zone) <= ZONE_CHARS_MAX:
        return False
    return zone.isprintable() and zone == plain_name(zone)


def _read_scalar(document: Document, key: str) -> object:
    item = document.get(ROOT, key)
    if item is None or not isinstance(item[0], tuple):
        return None
    kind, value = item[0]
    # The bindings accept bytes but return a list of integers.
    return bytes(value) if kind == ScalarType.Bytes and isinstance(value, list | bytes) else value


def _read_zones(document: Document) -> tuple[str, ...]:
    """Return the zones' sorted display names, or nothing if any key is invalid."""
    item = document.get(ROOT, "zones")
    if item is None or item[0] != ObjType.Map:
        return ()
    keys = document.keys(item[1])
    if not all(key.isascii() and is_zone_name(key) for key in keys):
        return ()
    return tuple(sorted(_zone_display_name(document.get(item[1], key), key) for key in keys))


def _zone_display_name(item: object, key: str) -> str:
    """Return the stored display name if it normalises to `key`, otherwise `key`."""
    match item:
        case ((ScalarType.Str, str(name)), _) if is_zone_name(name) and plain_zone(name) == key:
            return name
        case _:
            return key


def _apply(transaction: Transaction, edit: ConfigEdit) -> None:
    for key, value_type in _FIELDS.items():
        value = getattr(edit.limits if key in BOUNDS else edit, key)
        if value is not None:
            transaction.put(ROOT, key, _SCALAR_TYPES[value_type.stored_as], value)
    for zone, minutes in edit.courier_zones:
        transaction.put(ROOT, _COURIER_PREFIX + plain_zone(zone), ScalarType.Int, minutes)
    for name, zone in edit.device_zones:
        transaction.put(ROOT, _DEVICE_ZONE_PREFIX + name, ScalarType.Str, zone and plain_zone(zone))
    for number, is_sold_out in edit.sold_out_switches:
        transaction.put(ROOT, f"{_SOLD_OUT_PREFIX}{number}", ScalarType.Boolean, is_sold_out)
    for key, encoded in edit.bars.encode():
        transaction.put(ROOT, key, ScalarType.Bytes, encoded)
    item = transaction.get(ROOT, "zones")
    if not edit.zones_added and not edit.zones_removed:
        return
    zones = item[1] if item is not None and item[0] == ObjType.Map else None
    if zones is None:
        zones = transaction.put_object(ROOT, "zones", ObjType.Map)
    for zone in edit.zones_added:
        key = plain_zone(zone)
        kind, value = (ScalarType.Boolean, True) if key == zone else (ScalarType.Str, zone)
        transaction.put(zones, key, kind, value)
    for zone in edit.zones_removed:
        transaction.delete(zones, plain_zone(zone))


def _guarded[T](call: Callable[[], T]) -> T:
    """Call into Automerge, and convert its failures to :class:`UnreadableChange`.

    The bindings raise a plain `Exception` for bad input. A Rust panic arrives as `pyo3_runtime.PanicException`, a
    `BaseException`, and leaves the document locked, so the caller must discard the document.
    """
    try:
        return call()
    except BaseException as error:
        if type(error) is Exception or type(error).__name__ == "PanicException":
            raise UnreadableChange(f"Automerge cannot apply a change: {error}") from error
        raise
