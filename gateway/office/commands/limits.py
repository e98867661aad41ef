"""`tapmesh venue limits`: offline limits for wristbands, and caps for tills (top-up stations)."""

from pathlib import Path
from typing import Any

import click

from gateway.office.text.settings import limit_lines
from mesh.commands.default_venue import default_venue
from mesh.commands.options import DIRECTORY, track_venue
from mesh.commands.output import echo, echo_lines
from mesh.commands.venue_settings import setting_options
from mesh.office.limits import LIMITS, change_limits
from mesh.office.planning.plan import format_length, parse_length
from mesh.office.planning.profile import SpendingProfile, suggest
from mesh.office.venue import read_config
from mesh.payments.formats.currency import Currency, currency_of
from mesh.payments.formats.numbers import parse_typed_amount


@click.command("limits")
@click.option(
    "--venue", type=DIRECTORY, callback=track_venue, help="Event directory [default: found here, or the last one used]."
)
@setting_options(*LIMITS)
@click.option("--next-period", is_flag=True, help="Start the next period, which renews the caps now.")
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
    always apply, and a till that exceeds them is reported. Their totals start again with each night.

    \b
    Examples:
      tapmesh venue limits --venue ./event
      tapmesh venue limits --suggest --spend 45 --sale 9 --offline 45m
      tapmesh venue limits --venue ./event --ceiling 120 --velocity 10/5m
      tapmesh venue limits --venue ./event --payout-cap 200 --till-payouts 5000
    """
    if suggests:
        _print_suggestion(read_config(venue).currency if venue else currency_of(currency), venue, options)
    else:
        venue = venue or default_venue()
        period = read_config(venue).limits.period if next_period else None
        echo_lines(limit_lines(change_limits(venue, options, end_period=period).after))


def _print_suggestion(currency: Currency, venue: Path | None, options: dict[str, Any]) -> None:
    profile = SpendingProfile(
        spend_minor=parse_typed_amount(currency, options["spend"]),
        sale_minor=parse_typed_amount(currency, options["sale"]),
        open_s=parse_length(options["open_hours"]),
        offline_s=parse_length(options["offline"]),
    )
    suggestion = suggest(profile)
    limits = suggestion.limits.with_cap(suggestion.per_tap_cap_minor)
    cap, ceiling = (currency.format_plain(amount) for amount in (suggestion.per_tap_cap_minor, limits.ceiling_minor))
    spend = currency.format(profile.spend_minor)
    echo(f"Suggested limits for guests who spend {spend} a day, and outages of up to {options['offline']}:")
    directory = "./event" if venue is None else venue
    velocity = f"{limits.velocity_taps_max}/{format_length(limits.velocity_window_s)}"
    echo(f"  tapmesh venue edit --venue {directory} --per-tap-cap {cap}")
    echo(
        f"  tapmesh venue limits --venue {directory} --ceiling {ceiling} --taps {limits.taps_max} --velocity {velocity}"
    )
    echo("To estimate the resulting risk: tapmesh exposure --venue ... (docs/guide/without-a-network.md)")
