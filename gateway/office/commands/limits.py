"""`tapmesh venue limits`: offline limits for wristbands, and caps for tills (top-up stations)."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from gateway.office.text.office_warnings import chip_limit_lines
from mesh.commands.options import DIRECTORY, track_venue
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.core.currency import Currency, currency_of
from mesh.core.offline_limits import DEFAULT_LIMITS, ConfiguredLimits
from mesh.errors import LocalError
from mesh.formatting.table import format_table
from mesh.limits import ALLOWANCE_PERIOD_MAX
from mesh.office.planning.draft import parse_velocity
from mesh.office.planning.plan import format_length, parse_length
from mesh.office.planning.profile import SpendingProfile, suggest
from mesh.office.venue import edit_document, read_config
from mesh.views.config.automerge_document import ConfigEdit
from mesh.views.config.document import VenueConfig

_AMOUNT_FIELDS: Final = {
    "ceiling": "offline_ceiling_minor",
    "top_up_cap": "top_up_cap_minor",
    "credit_cap": "credit_cap_minor",
    "payout_cap": "payout_cap_minor",
    "till_top_ups": "till_top_ups_cap_minor",
    "till_payouts": "till_payouts_cap_minor",
    "copy_cap": "copy_cap_minor",
}
"""Maps each monetary option to the configuration field that it sets."""


class NoVenue(LocalError):
    """Neither `--venue` nor `--suggest` was given."""


class NoMorePeriods(LocalError):
    """The venue's period counter is at its maximum."""


@click.command("limits")
@click.option("--venue", type=DIRECTORY, callback=track_venue, help="Event directory created by 'venue init'.")
@click.option("--ceiling", metavar="AMOUNT", help="Maximum offline spend per wristband.")
@click.option("--taps", type=click.IntRange(0), metavar="NUMBER", help="Maximum offline taps per wristband.")
@click.option("--velocity", metavar="TAPS/TIME", help="Maximum taps per time window, for example 12/10m.")
@click.option(
    "--periods",
    type=click.IntRange(0, ALLOWANCE_PERIOD_MAX),
    help="Further periods (days) for which a wristband stays usable offline.",
)
@click.option("--top-up-cap", metavar="AMOUNT", help="Maximum amount per top-up.")
@click.option("--credit-cap", metavar="AMOUNT", help="Maximum credit without receipt, up to the top-up cap.")
@click.option("--payout-cap", metavar="AMOUNT", help="Maximum amount per payout.")
@click.option("--till-top-ups", metavar="AMOUNT", help="Maximum total of top-ups per till and period (day).")
@click.option("--till-payouts", metavar="AMOUNT", help="Maximum total of payouts per till and period (day).")
@click.option("--copy-cap", metavar="AMOUNT", help="Maximum reimbursement for a cloned wristband.")
@click.option("--next-period", is_flag=True, help="Start the next period now, for example on the second day.")
@click.option("--suggest", "suggests", is_flag=True, help="Suggest limits from expected spending; changes nothing.")
@click.option("--spend", default="30", show_default=True, help="With --suggest: daily spend per guest.")
@click.option("--sale", default="8", show_default=True, help="With --suggest: average sale amount.")
@click.option("--open-hours", default="12h", show_default=True, help="With --suggest: daily opening hours.")
@click.option("--offline", default="1h", show_default=True, help="With --suggest: longest expected outage.")
@click.option("--currency", default="EUR", show_default=True, help="With --suggest: currency, unless --venue is given.")
def limits_command(venue: Path | None, *, suggests: bool, next_period: bool, currency: str, **options: Any) -> None:
    """Show, set or suggest offline limits and till caps.

    Offline limits cap what a wristband can spend until its taps are settled. Above a limit, the reader asks the
    settlement service for approval, and declines the tap if there is no response. Till caps on top-ups and payouts
    always apply, and a till that exceeds them is reported. A period is normally one day: see --next-period.

    \b
    Examples:
      tapmesh venue limits --venue ./event
      tapmesh venue limits --suggest --spend 45 --sale 9 --offline 45m
      tapmesh venue limits --venue ./event --ceiling 120 --velocity 10/5m
      tapmesh venue limits --venue ./event --payout-cap 200 --till-payouts 5000
    """
    with exit_on_error():
        if venue is None and not suggests:
            raise NoVenue("pass --venue with the event's directory, or --suggest; nothing was changed")
        config = None if venue is None else read_config(venue)
        if suggests:
            _print_suggestion(config.currency if config else currency_of(currency), venue, options)
            return
        assert config is not None and venue is not None
        changes = parse_limit_changes(config, options, next_period=next_period)
        if changes != DEFAULT_LIMITS:
            config = trio.run(partial(edit_document, venue, ConfigEdit(limits=changes)))
        echo_lines(limit_lines(config))


def limit_settings(config: VenueConfig) -> tuple[tuple[str, str, int | None, str], ...]:
    """Return each limit's label, its value as text, its stated value (None for a default) and its option."""
    limits, caps, stated, money = config.limits, config.caps, config.stated, config.currency.format
    velocity = f"{limits.velocity_taps_max} per {format_length(limits.velocity_window_s)}"
    return (
        ("Offline spending per wristband", money(limits.ceiling_minor), stated.offline_ceiling_minor, "--ceiling"),
        ("Offline taps per wristband", str(limits.taps_max), stated.offline_taps_max, "--taps"),
        ("Offline tap rate per wristband", velocity, stated.velocity_taps_max, "--velocity"),
        ("Further periods usable offline", str(limits.periods), stated.allowance_periods, "--periods"),
        ("Single top-up", money(caps.top_up_minor), stated.top_up_cap_minor, "--top-up-cap"),
        ("Till top-ups per period", money(caps.till_top_ups_minor), stated.till_top_ups_cap_minor, "--till-top-ups"),
        ("Single credit without receipt", money(caps.credit_minor), stated.credit_cap_minor, "--credit-cap"),
        ("Single payout", money(caps.payout_minor), stated.payout_cap_minor, "--payout-cap"),
        ("Till payouts per period", money(caps.till_payouts_minor), stated.till_payouts_cap_minor, "--till-payouts"),
        ("Reimbursement per cloned wristband", money(caps.copy_minor), stated.copy_cap_minor, "--copy-cap"),
    )


def limit_lines(config: VenueConfig) -> list[str]:
    """Format the limits and caps as a table that marks defaults and names each limit's option."""
    settings = limit_settings(config)
    rows = [(label, text, "(default)" if value is None else "", option) for label, text, value, option in settings]
    return [
        *format_table([("Limit", "Maximum", "", "Option"), *rows], "<><"),
        f"Current period: {config.limits.period}. Start a new one each day with 'tapmesh venue limits --next-period'.",
        *chip_limit_lines(config),
    ]


def parse_limit_changes(config: VenueConfig, options: dict[str, Any], *, next_period: bool) -> ConfiguredLimits:
    """`options` are named like those of the command. A missing one keeps its limit."""
    changes = ConfiguredLimits(offline_taps_max=options.get("taps"), allowance_periods=options.get("periods"))
    for option, field in _AMOUNT_FIELDS.items():
        if options.get(option) is not None:
            changes = replace(changes, **{field: config.currency.parse(options[option])})
    if options.get("velocity") is not None:
        taps, window_s = parse_velocity(options["velocity"])
        changes = replace(changes, velocity_taps_max=taps, velocity_window_s=window_s)
    if next_period:
        period = config.limits.period + 1
        if period > ALLOWANCE_PERIOD_MAX:
            raise NoMorePeriods(f"period {config.limits.period} is the last possible period; nothing was changed")
        changes = replace(changes, period=period)
    return changes


def _print_suggestion(currency: Currency, venue: Path | None, options: dict[str, Any]) -> None:
    profile = SpendingProfile(
        spend_minor=currency.parse(options["spend"]),
        sale_minor=currency.parse(options["sale"]),
        open_s=parse_length(options["open_hours"]),
        offline_s=parse_length(options["offline"]),
    )
    suggestion = suggest(profile)
    limits = suggestion.limits.with_cap(suggestion.per_tap_cap_minor)
    cap, ceiling = (
        currency.format(amount).removeprefix(f"{currency.code} ")
        for amount in (suggestion.per_tap_cap_minor, limits.ceiling_minor)
    )
    spend = currency.format(profile.spend_minor)
    echo(f"Suggested limits for guests who spend {spend} a day, and outages of up to {options['offline']}:")
    directory = "./event" if venue is None else venue
    velocity = f"{limits.velocity_taps_max}/{format_length(limits.velocity_window_s)}"
    echo(f"  tapmesh venue edit --venue {directory} --per-tap-cap {cap}")
    echo(
        f"  tapmesh venue limits --venue {directory} --ceiling {ceiling} --taps {limits.taps_max} --velocity {velocity}"
    )
    echo("To estimate the resulting risk: tapmesh exposure --venue ... (docs/PLANNING.md)")
