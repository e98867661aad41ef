"""Settings: limits with the exposure that follows from them, and the rest of the venue configuration."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Final

import trio

from gateway.guest_page.settings import Organiser, make_settings
from gateway.office.commands.exposure import estimate_exposure
from gateway.office.commands.limits import limit_settings, parse_limit_changes
from gateway.office.commands.plan import with_readers
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.text.keys import describe_setting, key_warnings, waiting_lines
from gateway.office.text.office_warnings import chip_limit_lines
from mesh.core.cash_rounding import NO_ROUNDING
from mesh.core.kinds import SELLING, Role
from mesh.entries.rules import RULES_LATEST
from mesh.errors import LocalError
from mesh.office import key_rollout
from mesh.office.planning.draft import PlanDraft
from mesh.office.planning.exposure_report import BOUND, explain, explain_theft
from mesh.office.seller import seller_changes, vat_number_warning
from mesh.office.settings import SettingsChange, change_settings, parse_cap
from mesh.office.state import load_office
from mesh.office.venue import edit_document, read_config
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.views.config.automerge_document import NO_FISCAL, ConfigEdit, FiscalCountry
from mesh.views.config.document import VenueConfig
from mesh.views.config.seller import SELLER_OPTIONS
from mesh.views.membership.chip_keys import KeySettings

READERS_ASSUMED: Final = 10
"""For the exposure, until two readers are enrolled."""
_COUNTRY_NAMES: Final = {FiscalCountry.FR: "France"}
_SAVED: Final = "Saved. The Lists page shows which bars have the new settings."

routes = Routes()


@dataclass(frozen=True, slots=True)
class Exposure:
    readers: int
    tills: int
    clones_minor: int
    stolen_minor: int
    explanation: list[str]


@routes.page("/settings")
def settings(visit: Visit) -> Page:
    with visit.replica() as replica:
        config = replica.config
    keys = KeySettings.of(config)
    return Page(
        "settings.html",
        config=config,
        limits=_limits(config),
        exposure=_exposure(visit, config),
        warning=" ".join(chip_limit_lines(config)),
        values=_values(config),
        countries={NO_FISCAL: "None"} | {country.value: _COUNTRY_NAMES[country] for country in FiscalCountry},
        newest_rules=RULES_LATEST,
        keys=keys,
        keys_text=describe_setting(keys),
    )


def _limits(config: VenueConfig) -> dict[str, tuple[str, str]]:
    """Return each limit's label and value as it is typed, by the name of its option."""
    rows = [("Single tap", config.currency.format(config.per_tap_cap_minor), None, "--cap"), *limit_settings(config)]
    return {
        option.lstrip("-").replace("-", "_"): (label, _typed(config, text).replace(" per ", "/"))
        for label, text, _, option in rows
    }


def _typed(config: VenueConfig, amount: str) -> str:
    return amount.removeprefix(f"{config.currency.code} ")


def _values(config: VenueConfig) -> dict[str, str]:
    rounding, large = config.cash_rounding_minor, config.confirm_top_up_minor
    return {field: getattr(config, field) or "" for field in SELLER_OPTIONS} | {
        "rounding": "none" if rounding == NO_ROUNDING else _typed(config, config.currency.format(rounding)),
        "large_top_up": "" if large is None else _typed(config, config.currency.format(large)),
        "guest_page": config.guest_page or "",
        "ledger": config.ledger or "",
        "fiscal": NO_FISCAL if config.fiscal is None else config.fiscal.value,
    }


def _exposure(request: Visit | Submission, config: VenueConfig) -> Exposure:
    bars = [one for one in open_authority(request.venue / AUTHORITY_DIRECTORY).active_devices() if one.roles & SELLING]
    readers, tills = len(bars), sum(Role.TILL in one.roles for one in bars)
    if readers < 2:
        readers, tills = READERS_ASSUMED, 1
    draft = with_readers(PlanDraft(), config.zones[0], str(readers))
    clones, stolen, currency = estimate_exposure(draft, config, {"tills": tills})
    explanation = [*explain(clones, currency), *explain_theft(clones, stolen, currency), BOUND]
    return Exposure(readers, tills, clones.worst.exposure_minor, stolen.total_minor, explanation)


def _edited(form: Submission, names: Mapping[str, object]) -> dict[str, Any]:
    """Return only the fields that the user changed, so that an old page does not undo a newer change."""
    return {name: form.text(name) for name in names if form.text(name) != form.text(f"was_{name}")}


def _whole_number(text: str, meaning: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 10):
        raise LocalError(f"{meaning} must be a whole number, not {text!r}")
    return int(text)


@routes.action("/settings/limits", "Checking the limits")
def change_limits(form: Submission) -> Done:
    config = read_config(form.venue)
    before = _limits(config)
    options = _edited(form, before)
    for name in options.keys() & {"taps", "periods"}:
        options[name] = _whole_number(options[name], before[name][0])
    cap_minor = parse_cap(config.currency, options["cap"]) if "cap" in options else None
    limits = parse_limit_changes(config, options, next_period=False)
    stated = replace(config.stated, **{name: value for name, value in asdict(limits).items() if value is not None})
    planned = replace(config, stated=stated, per_tap_cap_minor=cap_minor or config.per_tap_cap_minor)
    changes = [(*before[name], after) for name, (_, after) in _limits(planned).items() if after != before[name][1]]
    if not changes:
        return Done("The limits are unchanged.")
    exposures, warning = (_exposure(form, config), _exposure(form, planned)), " ".join(chip_limit_lines(planned))
    form.confirm(
        "limits_preview.html", button="Change the limits", changes=changes, exposures=exposures, warning=warning
    )
    trio.run(edit_document, form.venue, ConfigEdit(per_tap_cap_minor=cap_minor, limits=limits))
    return Done(_SAVED)


@routes.action("/settings/period", "Starting the next period")
def next_period(form: Submission) -> Done:
    config = read_config(form.venue)
    if form.text("period") != str(config.limits.period):
        raise LocalError(f"period {config.limits.period} has begun since you opened this page. Nothing was changed")
    trio.run(edit_document, form.venue, ConfigEdit(limits=parse_limit_changes(config, {}, next_period=True)))
    return Done(_SAVED)


@routes.action("/settings/venue", "Saving the settings")
def change_venue(form: Submission) -> Done:
    config = read_config(form.venue)
    edited = _edited(form, _values(config))
    seller = seller_changes({field: edited.pop(field, None) for field in SELLER_OPTIONS}, config)
    return _apply(form, SettingsChange(seller=seller, **edited))


@routes.action("/settings/ledger", "Saving the ledger's address")
def change_ledger(form: Submission) -> Done:
    return _apply(form, SettingsChange(**_edited(form, {"ledger": None})))


@routes.action("/settings/guest-page", "Writing the guest page's settings")
def download_guest_page_settings(form: Submission) -> Download:
    organiser = Organiser(form.text("contact"), form.text("legal_url"), form.text("time_zone"))
    office = trio.run(partial(load_office, form.venue, read_only=True))
    return Download("guest-page.json", "application/json", make_settings(office, organiser).encode())


@routes.action("/settings/zones", "Saving the zones")
def change_zones(form: Submission) -> Done:
    zone = form.text("zone")
    if form.flag("remove"):
        return _apply(form, SettingsChange(removed_zones=(zone,)))
    config = read_config(form.venue)
    minutes = _whole_number(form.text("minutes") or "0", "The courier interval")
    couriers = () if minutes == dict(config.courier_zones).get(zone, 0) else ((zone, minutes),)
    return _apply(form, SettingsChange(added_zones=() if zone in config.zones else (zone,), courier_zones=couriers))


@routes.action("/settings/reissue", "Saving the settings")
def change_reissue_code(form: Submission) -> Done:
    return _apply(form, SettingsChange(reissue_code=form.flag("on")))


@routes.action("/settings/rules", "Switching the accounting rules")
def upgrade_rules(form: Submission) -> Done:
    return _apply(form, SettingsChange(newest_rules=True))


def _apply(form: Submission, change: SettingsChange) -> Done:
    result = trio.run(change_settings, form.venue, change)
    if result.pin:
        return Done(f"Manager's PIN, to replace a wristband without its code: {result.pin}. Write it down now.", _SAVED)
    if (warning := vat_number_warning(change.seller.get("vat_number"))) is not None:
        return Done(warning, _SAVED)
    if result.notes:
        return Done(" ".join(result.notes), _SAVED)
    return Done(_SAVED if result.has_changed else "The settings are unchanged.")


@routes.action("/settings/keys", "Sending the wristband keys")
def change_keys(form: Submission) -> Done:
    venue, pending = form.venue, "Keyed wristbands are not on yet"
    advance = partial(key_rollout.turn_on, venue, keyed_only=form.flag("keyed_only"), in_bulk=form.flag("in_bulk"))
    if form.text("step") == "off":
        advance = partial(key_rollout.turn_off, venue)
    elif form.text("step") == "rotate":
        form.confirm(
            "rotate_preview.html", button="Rotate the key", status=trio.run(key_rollout.read_key_status, venue)
        )
        advance, pending = partial(key_rollout.rotate, venue), "The new key is not active yet"
    step = key_rollout.roll_out(venue, advance, lambda: bool(form.sync()))
    if not step.is_complete:
        verdict, _, *details = (" ".join(line.split()) for line in waiting_lines(step.status, pending))
        raise LocalError(f"{verdict} {'; '.join(details[:-2])}. {' '.join(details[-2:])}")
    return Done(f"Keyed wristbands: {describe_setting(step.status.settings)}.", *key_warnings(step.status, venue))
