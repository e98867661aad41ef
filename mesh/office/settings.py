"""The venue's settings as an operator types them: those of a new event, and changes to them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from mesh.core.certificate import VenueRoot
from mesh.core.device_name import plain_name
from mesh.core.text import format_list
from mesh.errors import LocalError
from mesh.limits import VENUE_NAME_CHARS_MAX
from mesh.office.location import remember_venue
from mesh.office.manager_pin import new_stored_pin
from mesh.office.seller import ONE_COMPANY, require_fiscal_vat_number, seller_changes
from mesh.office.state import load_office
from mesh.office.traders.book import TraderBook
from mesh.office.venue import (
    allow_small_chips,
    create_venue,
    devices_in_zones,
    edit_document,
    pin_default_zone,
    upgrade_rules,
)
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.cash_rounding import default_increment
from mesh.payments.formats.currencies import known_currency
from mesh.payments.views.config.automerge_document import NO_FISCAL, ConfigEdit, ConfigFields
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.seller import SELLER_OPTIONS
from mesh.payments.views.config.settings import CASH_ROUNDING, FISCAL, PER_TAP_CAP, settings_in
from mesh.values import replace

_NAMES_MAX: Final = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class SettingsChange:
    """None keeps a setting. `tapmesh venue edit --help` describes them."""

    typed: Mapping[str, str | None] = field(default_factory=dict)
    """The input for declared settings (:mod:`mesh.payments.views.config.settings`), by key."""
    added_zones: tuple[str, ...] = ()
    removed_zones: tuple[str, ...] = ()
    courier_zones: tuple[tuple[str, int], ...] = ()
    new_pin: bool = False
    allow_ntag: bool = False
    newest_rules: bool = False


@dataclass(frozen=True, slots=True)
class ChangedSettings:
    config: VenueConfig
    has_changed: bool
    notes: tuple[str, ...] = ()
    """What the change means for devices."""


def new_event_fields(name: str, currency: str, zones: Iterable[str], cap: str, rounding: str | None) -> ConfigFields:
    """Return the configuration for `create_venue`, or raise `LocalError`."""
    name = plain_name(name)
    if not 1 <= len(name) <= VENUE_NAME_CHARS_MAX:
        raise LocalError(
            f"an event's name must have 1 to {VENUE_NAME_CHARS_MAX} characters, not {len(name)}. Nothing was created"
        )
    if not name.isprintable():
        raise LocalError("an event's name must be one line, without tabs or control characters. Nothing was created")
    money = known_currency(currency)
    cap_minor = PER_TAP_CAP.parse(money, cap)
    increment = default_increment(money) if rounding is None else CASH_ROUNDING.parse(money, rounding)
    names = tuple(map(plain_name, zones))
    return ConfigFields(
        name, money.code, money.exponent, names, cap_minor, b"", b"", cash_rounding_minor=increment, rules=RULES_LATEST
    )


async def create_event(
    directory: Path, name: str, currency: str, zones: Iterable[str], typed: Mapping[str, str | None], **options: Any
) -> VenueRoot:
    """Create an event and make it the default one. `typed` has settings by key; `options` are for `create_venue`."""
    fields = new_event_fields(name, currency, zones, typed[PER_TAP_CAP.key] or "", typed.get(CASH_ROUNDING.key))
    seller = seller_changes(typed, known_currency(currency), None)
    root = await create_venue(directory, fields=replace(fields, **seller), **options)
    remember_venue(directory)
    return root


async def change_settings(venue: Path, change: SettingsChange) -> ChangedSettings:
    """Record a change in the manager's log, or raise `LocalError`."""
    fields: dict[str, Any] = {}
    # Adding a zone must work without a valid configuration: two offices may have removed all zones between them.
    if typed := {key: text for key, text in change.typed.items() if text is not None}:
        fields = _changed_fields(typed, await edit_document(venue, ConfigEdit()))
    is_fiscal = fields.get(FISCAL.key, NO_FISCAL) != NO_FISCAL
    if is_fiscal and (traders := TraderBook.of((await load_office(venue)).views).holders()):
        raise LocalError(f"{ONE_COMPANY}, but traders have bars: {', '.join(traders)}. Nothing was changed")
    if change.allow_ntag:
        await allow_small_chips(venue)
    if change.newest_rules:
        await upgrade_rules(venue)
    if change.new_pin:
        fields["override_pin"] = new_stored_pin(venue)
    edit = ConfigEdit(
        zones_added=tuple(map(plain_name, change.added_zones)),
        zones_removed=tuple(map(plain_name, change.removed_zones)),
        courier_zones=tuple((plain_name(zone), minutes) for zone, minutes in change.courier_zones),
        **fields,
    )
    has_changed = change.allow_ntag or change.newest_rules or edit != ConfigEdit()
    kept_zone = await pin_default_zone(venue) if edit.zones_added else None
    displaced = await devices_in_zones(venue, edit.zones_removed) if edit.zones_removed else []
    config = await edit_document(venue, edit)
    notes = [f"Devices without a zone of their own stay in {kept_zone}."] if kept_zone in config.zones else []
    notes += [f"The event now uses accounting rules version {config.rules}."] * change.newest_rules
    notes += [
        f"{added} and {other} differ only in case, but are separate zones. If that is a mistake, remove one."
        for added in edit.zones_added
        for other in config.zones
        if added != other and added.casefold() == other.casefold()
    ]
    if edit.zones_removed:
        notes.append(_describe_removal(displaced))
    if edit.phone_uplink:
        notes.append("The phone uplink is untested. Once the server has this setting, run 'tapmesh doctor' there.")
    return ChangedSettings(config, has_changed, tuple(notes))


def _describe_removal(listed: Sequence[str]) -> str:
    """The office does not know the zones in devices' own settings, so it cannot say that nobody is affected."""
    such_as = f", such as {format_list(listed, _NAMES_MAX)}" if listed else ""
    return (
        f"Give a new zone to any device in a removed one{such_as}. Otherwise it may not start again, or may not find "
        "the other devices."
    )


def _changed_fields(typed: Mapping[str, str], config: VenueConfig) -> dict[str, Any]:
    """Omit optional fields that keep their value, so that they are not added to venues that do not need them."""
    seller = seller_changes(typed, config.currency, config) if typed.keys() & SELLER_OPTIONS else {}
    fields = {}
    for setting in settings_in():
        if setting.key in typed and setting.key not in SELLER_OPTIONS:
            value = setting.parse(config.currency, typed[setting.key])
            if value != setting.value(config) or setting == PER_TAP_CAP:
                fields[setting.key] = value
    if seller or FISCAL.key in typed:
        require_fiscal_vat_number(config, typed.get(FISCAL.key), seller)
    return seller | fields
