"""The venue configuration as text."""

from collections.abc import Iterator

from gateway.office.text.keys import describe_setting
from gateway.office.text.office_warnings import chip_limit_lines
from mesh.core.text import format_count
from mesh.messages import capitalise
from mesh.office.limits import LIMITS, RATE
from mesh.office.planning.plan import format_length
from mesh.office.seller import vat_number_warning
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import UseNewestRules, advise
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.seller import missing_seller_warning, seller_lines
from mesh.payments.views.config.setting_types import Setting
from mesh.payments.views.config.settings import settings_in
from mesh.payments.views.giveaways.rules import Limit, nightly_limits, order_deposit_limit_minor
from mesh.payments.views.membership.chip_keys import KeySettings


def format_value(setting: Setting, config: VenueConfig) -> str:
    return setting.type.format(config.currency, setting.value(config))


def describe_default(setting: Setting, config: VenueConfig, *, with_currency: bool = True) -> str:
    """Return what applies while the setting has no value. An amount is the one that the devices work out."""
    limits = nightly_limits(config)
    derived_minor = {
        "confirm_top_up_minor": config.large_top_up_minor,
        "giveaway_limit_minor": limits[Limit.GIVEAWAYS],
        "deposit_limit_minor": limits[Limit.DEPOSITS],
    }
    if setting.key in derived_minor:
        currency = config.currency.grouped()
        return (currency.format if with_currency else currency.format_plain)(derived_minor[setting.key])
    return capitalise(setting.default)


def describe_hint(setting: Setting, config: VenueConfig) -> str:
    """Return the setting's help, with the amount in place of the rule that gives it."""
    order_limit = config.currency.grouped().format(order_deposit_limit_minor(config))
    return setting.hint.format(order_limit=order_limit) or setting.help


def describe_value(setting: Setting, config: VenueConfig) -> str:
    """Return the current value in words, with its unit."""
    value = setting.value(config)
    if value in (None, ""):
        return f"{describe_default(setting, config)} (default)" if setting.default else "Not set"
    if setting.type is RATE:
        seconds = value.velocity_window_s
        window = format_count(seconds, "second") if seconds % 60 else format_count(seconds // 60, "minute")
        return f"{format_count(value.velocity_taps_max, 'tap')} in {window}"
    if setting.type.choices:
        return setting.type.choices[format_input(setting, config)]
    if value == setting.type.unset:
        return "None"
    if setting.type.unit:
        return format_count(value, setting.type.unit)
    return setting.type.format(config.currency.grouped(), value)


def format_input(setting: Setting, config: VenueConfig) -> str:
    """Return the current value as an operator would enter it."""
    value = setting.value(config)
    if value is None or isinstance(value, str):
        return value or ""
    if setting.type is RATE:
        return f"{value.velocity_taps_max}/{format_length(value.velocity_window_s)}"
    if setting.key.endswith("_minor") and value != setting.type.unset:
        return config.currency.format_plain(value)
    return format_value(setting, config)


def configuration_lines(config: VenueConfig) -> Iterator[str]:
    yield f"Event: {config.name}"
    yield f"Per-tap cap: {config.currency.format(config.per_tap_cap_minor)}"
    yield f"Zones: {', '.join(config.zones)}"
    yield from (f"Couriers serve {zone}, at least every {minutes} min" for zone, minutes in config.courier_zones)
    yield from optional_setting_lines(config)
    if not rules_of(config.rules).may_sell:
        yield advise(f"Registers cannot sell under accounting rules version {config.rules}; ", UseNewestRules())
    elif not rules_of(config.rules).is_latest:
        yield advise(f"Accounting rules version {config.rules} is in use; to upgrade, ", UseNewestRules())
    yield from ("", *limit_lines(config))


def optional_setting_lines(config: VenueConfig) -> Iterator[str]:
    """Describe the settings that are in use, and warn of wrong or missing seller details."""
    for setting in settings_in():
        if setting.row and setting.value(config) != setting.type.unset:
            yield setting.row.format(label=setting.label, value=format_value(setting, config))
    if config.chip_key_ids is not None:
        yield f"Keyed wristbands: {describe_setting(KeySettings.of(config))}"
    if lines := list(seller_lines(config)):
        yield "Seller details on receipts:"
        yield from (f"  {line}" for line in lines)
    if (warning := vat_number_warning(config.vat_number)) is not None:
        yield warning
    if (warning := missing_seller_warning(config)) is not None:
        yield f"WARNING: {warning}."


def limit_lines(config: VenueConfig) -> Iterator[str]:
    """Format the limits and caps as a table that marks defaults and names each limit's option."""
    rows = [("Limit", "Maximum", "", "Option")]
    for limit in LIMITS:
        note = "(default)" if getattr(config.stated, limit.key) is None else ""
        rows.append((limit.label, format_value(limit, config), note, limit.option))
    yield from format_table(rows, "<><")
    if rules_of(config.rules).renews_caps_nightly:
        renewal = "Caps renew with each night, and"
    else:
        renewal = "Renew the caps each day"
    yield f"Current period: {config.limits.period}. {renewal} with 'tapmesh venue limits --next-period'."
    yield from chip_limit_lines(config)
