"""Settings: limits with the exposure that follows from them, and the rest of the venue configuration."""

import re
from collections.abc import Mapping
from functools import partial
from typing import Final

import trio

from gateway.guest_page.settings import Organiser, make_settings
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.ledger_check import check_ledger_address
from gateway.office.text.keys import describe_setting, describe_waiting, key_warnings
from gateway.office.text.office_warnings import chip_limit_lines
from gateway.office.text.settings import describe_default, describe_hint, describe_value, format_input
from mesh.errors import LocalError
from mesh.limits import VELOCITY_WINDOW_S_MAX
from mesh.office import key_rollout
from mesh.office.exposure import venue_exposure
from mesh.office.limits import LIMITS, LimitsChange, change_limits, parse_count
from mesh.office.rules_preview import preview_rules
from mesh.office.seller import vat_number_warning
from mesh.office.settings import SettingsChange, change_settings
from mesh.office.state import load_office
from mesh.office.tickets.exposure import ticket_exposure
from mesh.office.venue import read_config
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Caution, advise
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.seller import missing_seller_warning
from mesh.payments.views.config.setting_types import Setting
from mesh.payments.views.config.settings import settings_in
from mesh.payments.views.membership.chip_keys import KeySettings

_RATE_PARTS: Final = ("velocity_taps", "velocity_minutes")
_SENDING: Final = "The Prices and lists page shows which registers have the new settings."

routes = Routes()


@routes.page("/settings")
def settings(visit: Visit) -> Page:
    with visit.replica() as replica:
        config, tickets = replica.config, ticket_exposure(replica.holdings.views)
        preview = list(preview_rules(replica.holdings))
    keys = KeySettings.of(config)
    rules = rules_of(config.rules)
    has_periods = not rules.renews_caps_nightly
    return Page(
        "settings.html",
        config=config,
        fields=lambda form: [one for name, one in _fields(form).items() if has_periods or name != "periods"],
        chosen=_chosen(config),
        has_periods=has_periods,
        inputs=partial(_inputs, config),
        describe=describe_value,
        describe_default=describe_default,
        describe_hint=describe_hint,
        exposure=venue_exposure(visit.venue, config, tickets),
        shows_exposure="exposure" in visit.query,
        warning=" ".join(chip_limit_lines(config)),
        rules=rules,
        rules_preview=preview,
        keys=keys,
        keys_text=describe_setting(keys),
    )


def _fields(form_name: str) -> dict[str, Setting]:
    return {one.form_field or one.key: one for one in (*settings_in(), *LIMITS) if one.form == form_name}


def _chosen(config: VenueConfig) -> list[Setting]:
    """Return the settings that the organiser has given a value."""
    settings = [setting for setting in settings_in() if setting.value(config) != setting.type.unset]
    return settings + [limit for limit in LIMITS if getattr(config.stated, limit.key) is not None]


def _inputs(config: VenueConfig, form_name: str) -> dict[str, str]:
    """Return the current values of a form's controls."""
    if form_name == "keys":
        keys = KeySettings.of(config)
        return {"keyed_only": "on" if keys.keyed_only else "", "in_bulk": "on" if keys.in_bulk else ""}
    inputs = {name: format_input(setting, config) for name, setting in _fields(form_name).items()}
    if form_name == "limits":
        minutes = round(config.limits.velocity_window_s / 60, 2)
        inputs |= {"velocity_taps": str(config.limits.velocity_taps_max), "velocity_minutes": f"{minutes:g}"}
    return inputs


def _merged(form: Submission, name: str, current: str, label: str) -> str:
    """Return a control's new value. Its form says what it showed, so that an old page never undoes a newer change."""
    typed, shown = form.text(name), form.text(f"was_{name}") if form.all(f"was_{name}") else current
    if typed != shown and current not in {shown, typed}:
        raise LocalError(
            f"'{label}' was changed to {current or 'nothing'} after you opened this page. Nothing was saved. "
            "Submit the form again to overwrite that change"
        )
    return current if typed == shown else typed


def _edited(form: Submission, form_name: str) -> dict[str, str]:
    """Return the input for the settings that the user changed, by key."""
    fields, current = _fields(form_name), _inputs(read_config(form.venue), form_name)
    new = dict(current)
    for name in filter(form.all, current):
        new[name] = _merged(form, name, current[name], fields["velocity" if name in _RATE_PARTS else name].label)
    if any(new.get(name) != current.get(name) for name in _RATE_PARTS):
        taps, minutes = (new[name] for name in _RATE_PARTS)
        if not re.fullmatch(r"[0-9]{1,3}([.,][0-9]{1,2})?", minutes):
            raise LocalError(
                f"the tap rate's minutes must be a number up to {VELOCITY_WINDOW_S_MAX // 60}, not {minutes!r}"
            )
        new["velocity"] = f"{_whole_number(taps, 'The number of taps')}/{minutes.replace(',', '.')}m"
    return {setting.key: new[name] for name, setting in fields.items() if new[name] != current[name]}


def _whole_number(text: str, meaning: str) -> int:
    if (number := parse_count(text)) is None:
        raise LocalError(f"{meaning} must be a whole number, not {text!r}")
    return number


@routes.action("/settings/limits", "Checking the limits")
def save_limits(form: Submission) -> Done:
    def review(plan: LimitsChange) -> None:
        rows = [
            (limit.label, *(describe_value(limit, config) for config in plan)) for limit in _fields("limits").values()
        ]
        form.confirm(
            "limits_preview.html",
            button="Change the limits",
            changes=[(label, old, new) for label, old, new in rows if old != new],
            exposures=[venue_exposure(form.venue, config) for config in plan],
            warning=" ".join(chip_limit_lines(plan.after)),
        )

    typed = _edited(form, "limits")
    change = change_limits(form.venue, typed, review)
    if not change.has_effect:
        return Done("The limits are unchanged.")
    values = (f"{limit.label}: {describe_value(limit, change.after)}" for limit in _settings_of(typed))
    return Done(f"Saved new limits for all registers ({'; '.join(values)}).", _SENDING)


@routes.action("/settings/period", "Starting the next period")
def next_period(form: Submission) -> Done:
    change_limits(form.venue, {}, end_period=_whole_number(form.text("period"), "The period"))
    return Done("All registers get a new period, in which their caps start again.", _SENDING)


@routes.action("/settings/venue", "Saving the settings")
def change_venue(form: Submission) -> Done:
    return _save_typed(form, _edited(form, "venue"))


@routes.action("/settings/ledger", "Saving the addresses")
def change_ledger(form: Submission) -> Done:
    typed = _edited(form, "ledger")
    if warning := trio.run(check_ledger_address, form.venue, typed.get("ledger")):
        lines = [advise(Caution("WARNING: "), f"{warning}. Devices keep any address that works.")]
        form.confirm("text_preview.html", button="Save it anyway", title="The ledger does not respond", lines=lines)
    return _save_typed(form, typed)


@routes.action("/settings/guest-page", "Writing the guest page's settings")
def download_guest_page_settings(form: Submission) -> Download:
    organiser = Organiser(form.text("contact"), form.text("legal_url"), form.text("time_zone"))
    office = trio.run(partial(load_office, form.venue, read_only=True))
    return Download("guest-page.json", "application/json", make_settings(office, organiser).encode())


@routes.action("/settings/zones", "Saving the zones")
def change_zones(form: Submission) -> Done:
    zone = form.text("zone")
    if form.flag("remove"):
        return _apply(form, SettingsChange(removed_zones=(zone,)), f"Removed the zone {zone}.")
    config = read_config(form.venue)
    if zone in form.all("was_zone") and zone not in config.zones:
        raise LocalError(f"the zone {zone} was removed after you opened this page. Nothing was saved")
    current = str(dict(config.courier_zones).get(zone, ""))
    typed = _merged(form, "minutes", current, "Courier interval") if form.all("minutes") else current
    minutes = _whole_number(typed or "0", "The courier interval")
    couriers = () if minutes == int(current or 0) else ((zone, minutes),)
    change = SettingsChange(added_zones=() if zone in config.zones else (zone,), courier_zones=couriers)
    interval = f", with a courier every {minutes} min" if minutes else ""
    return _apply(form, change, f"Saved the zone {zone}{interval}.")


@routes.action("/settings/rules", "Switching the accounting rules")
def upgrade_rules(form: Submission) -> Done:
    return _apply(form, SettingsChange(newest_rules=True), "All devices get the newest accounting rules.")


def _settings_of(typed: Mapping[str, str]) -> list[Setting]:
    return [setting for setting in (*settings_in(), *LIMITS) if setting.key in typed]


def _save_typed(form: Submission, typed: Mapping[str, str]) -> Done:
    labels = ", ".join(setting.label for setting in _settings_of(typed))
    return _apply(form, SettingsChange(typed=typed), f"Saved new settings for all devices: {labels}.")


def _apply(form: Submission, change: SettingsChange, summary: str) -> Done:
    result = trio.run(change_settings, form.venue, change)
    lines = [summary, _SENDING] if result.has_changed else ["The settings are unchanged."]
    lines += result.notes
    if "vat_number" in change.typed and (warning := vat_number_warning(result.config.vat_number)):
        lines.append(warning)
    if warning := missing_seller_warning(result.config):
        lines.append(advise(Caution("WARNING: "), warning, "."))
    return Done(*lines)


@routes.action("/settings/keys", "Sending the wristband keys")
def change_keys(form: Submission) -> Done:
    venue, pending = form.venue, "Keyed wristbands are not on yet"
    config = read_config(venue)
    if form.text("step") == "on" and form.flag("was_on") and not KeySettings.of(config).is_on:
        raise LocalError("keyed wristbands were turned off after you opened this page. Nothing was saved")
    options = {name: bool(_merged(form, name, value, name)) for name, value in _inputs(config, "keys").items()}
    advance = partial(key_rollout.turn_on, venue, **options)
    if form.text("step") == "off":
        advance = partial(key_rollout.turn_off, venue)
    elif form.text("step") == "rotate":
        form.confirm(
            "rotate_preview.html", button="Rotate the key", status=trio.run(key_rollout.read_key_status, venue)
        )
        advance, pending = partial(key_rollout.rotate, venue), "The new key is not active yet"
    step = key_rollout.roll_out(venue, advance, lambda: any(form.sync()))
    if not step.is_complete:
        raise LocalError(describe_waiting(step.status, pending))
    summary = f"Keyed wristbands: {describe_setting(step.status.settings)}."
    if form.text("step") == "rotate":
        summary += f" The new key is active. Rotations left: {step.status.rotations_left}."
    return Done(summary, *key_warnings(step.status, venue))
