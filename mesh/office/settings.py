"""The venue's settings as an operator types them: those of a new event, and changes to them."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from mesh.core.access_code import parse_page_address
from mesh.core.cash_rounding import default_increment, parse_increment
from mesh.core.currencies import known_currency
from mesh.core.currency import Currency
from mesh.core.device_name import plain_name
from mesh.core.ledger_address import parse_ledger_address
from mesh.entries.rules import RULES_REISSUE_CODE
from mesh.errors import LocalError
from mesh.office.seller import require_fiscal_vat_number
from mesh.office.venue import allow_small_chips, devices_in_zones, edit_document, pin_default_zone, upgrade_rules
from mesh.views.config.automerge_document import NO_FISCAL, ConfigEdit, ConfigFields
from mesh.views.config.document import VenueConfig
from mesh.views.config.override_pin import new_override_pin

_NAMES_MAX: Final = 5


class ZeroCap(LocalError):
    """The per-tap cap is zero, which would decline every sale."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettingsChange:
    """None keeps a setting. `tapmesh venue edit --help` describes them."""

    cap: str | None = None
    rounding: str | None = None
    large_top_up: str | None = None
    added_zones: tuple[str, ...] = ()
    removed_zones: tuple[str, ...] = ()
    courier_zones: tuple[tuple[str, int], ...] = ()
    fiscal: str | None = None
    guest_page: str | None = None
    ledger: str | None = None
    reissue_code: bool | None = None
    allow_ntag: bool = False
    newest_rules: bool = False
    seller: Mapping[str, str] = field(default_factory=dict)
    """The seller's details that change, already validated."""


@dataclass(frozen=True, slots=True)
class ChangedSettings:
    config: VenueConfig
    has_changed: bool
    pin: str
    """The manager's new PIN for reissues, or "". It cannot be read again."""
    notes: tuple[str, ...] = ()
    """What the change means for devices."""


def new_event_fields(name: str, currency: str, zones: Iterable[str], cap: str, rounding: str | None) -> ConfigFields:
    """Return the configuration for `create_venue`, or raise `LocalError`."""
    money = known_currency(currency)
    cap_minor = parse_cap(money, cap)
    increment = default_increment(money) if rounding is None else parse_increment(rounding, money)
    names = tuple(map(plain_name, zones))
    return ConfigFields(name, money.code, money.exponent, names, cap_minor, b"", b"", cash_rounding_minor=increment)


def parse_cap(currency: Currency, text: str) -> int:
    cap_minor = currency.parse(text)
    if cap_minor == 0:
        raise ZeroCap(f"--per-tap-cap {text} would decline every sale; nothing was changed. Use an amount above zero")
    return cap_minor


async def change_settings(venue: Path, change: SettingsChange) -> ChangedSettings:
    """Record a change in the manager's log, or raise `LocalError`."""
    fields: dict[str, Any] = dict(change.seller)
    # Adding a zone must work without a valid configuration: two offices may have removed all zones between them.
    if {change.cap, change.rounding, change.fiscal, change.large_top_up, change.guest_page, change.ledger} != {None}:
        fields |= _changed_fields(change, await edit_document(venue, ConfigEdit()))
    if change.seller or change.fiscal is not None:
        require_fiscal_vat_number(await edit_document(venue, ConfigEdit()), change.fiscal, change.seller)
    if change.allow_ntag:
        await allow_small_chips(venue)
    if change.newest_rules:
        await upgrade_rules(venue)
    pin = ""
    if change.reissue_code is not None:
        pin, fields["override_pin"] = _override_pin(await edit_document(venue, ConfigEdit()), on=change.reissue_code)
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
    notes += [
        f"{added} and {other} differ only in case, but are separate zones. If that is a mistake, remove one."
        for added in edit.zones_added
        for other in config.zones
        if added != other and added.casefold() == other.casefold()
    ]
    if edit.zones_removed:
        notes.append(_describe_removal(displaced))
    return ChangedSettings(config, has_changed, pin, tuple(notes))


def _describe_removal(listed: Sequence[str]) -> str:
    """The office does not know the zones in devices' own settings, so it cannot say that nobody is affected."""
    more = f" and {len(listed) - _NAMES_MAX} more" if len(listed) > _NAMES_MAX else ""
    such_as = f", such as {', '.join(listed[:_NAMES_MAX])}{more}" if listed else ""
    return (
        f"Give a new zone to any device in a removed one{such_as}. Otherwise it may not start again, or may not find "
        "the other devices."
    )


def _changed_fields(change: SettingsChange, config: VenueConfig) -> dict[str, object]:
    """Omit optional fields that keep their value, so that they are not added to venues that do not need them."""
    currency, fields = config.currency, dict[str, object]()
    if change.guest_page is not None:
        fields["guest_page"] = parse_page_address(change.guest_page) if change.guest_page else ""
    if change.ledger is not None:
        fields["ledger"] = parse_ledger_address(change.ledger) if change.ledger.strip() else ""
    if change.cap is not None:
        fields["per_tap_cap_minor"] = parse_cap(currency, change.cap)
    if change.rounding is not None:
        fields["cash_rounding_minor"] = parse_increment(change.rounding, currency)
    if change.large_top_up is not None:
        fields["confirm_top_up_minor"] = currency.parse(change.large_top_up)
    if change.fiscal is not None:
        fields["fiscal"] = change.fiscal
    current = {
        "guest_page": config.guest_page or "",
        "ledger": config.ledger or "",
        "cash_rounding_minor": config.cash_rounding_minor,
        "confirm_top_up_minor": config.confirm_top_up_minor,
        "fiscal": NO_FISCAL if config.fiscal is None else config.fiscal.value,
    }
    return {name: value for name, value in fields.items() if value != current.get(name)}


def _override_pin(config: VenueConfig, *, on: bool) -> tuple[str, bytes | None]:
    """Return a new manager's PIN or "", and the value for the configuration or None to leave it."""
    if not on:
        return "", b"" if config.reissue_needs_code else None
    if not config.has_access_codes:
        raise LocalError("this event has no access codes, because an older version created it. Nothing was changed")
    if config.rules < RULES_REISSUE_CODE:
        raise LocalError(
            "older tills would not ask for the code: update them, and add --newest-rules. Nothing was changed"
        )
    return new_override_pin(secrets.token_bytes)
