"""`tapmesh venue limits`: what a wristband may do while the settlement service is away, and a till at any time."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from mesh.commands.device import DIRECTORY
from mesh.commands.document_warnings import chip_limit_lines
from mesh.commands.output import echo, exit_on_error
from mesh.core.currency import Currency, currency_of
from mesh.core.offline_limits import DEFAULT_LIMITS, ConfiguredLimits
from mesh.errors import LocalError
from mesh.limits import ALLOWANCE_PERIOD_MAX
from mesh.planning.draft import parse_velocity
from mesh.planning.plan import format_length, parse_length
from mesh.planning.profile import SpendingProfile, suggest
from mesh.shell.office.venue import edit_document
from mesh.views.config.automerge_document import ConfigEdit
from mesh.views.config.document import VenueConfig

_AMOUNT_FIELDS: Final = {
    "ceiling": "offline_ceiling_minor",
    "top_up_cap": "top_up_cap_minor",
    "payout_cap": "payout_cap_minor",
    "till_top_ups": "till_top_ups_cap_minor",
    "till_payouts": "till_payouts_cap_minor",
    "copy_cap": "copy_cap_minor",
}
"""Options that are amounts, and the fields of the venue document that they set."""


class NoVenue(LocalError):
    """Neither an event nor a currency to speak of."""


class NoMorePeriods(LocalError):
    """The last venue period has begun already."""


@click.command("limits")
@click.option("--venue", type=DIRECTORY, help="The directory that 'venue init' made.")
@click.option("--ceiling", metavar="AMOUNT", help="The most a wristband spends offline.")
@click.option("--taps", type=click.IntRange(0), metavar="NUMBER", help="The most taps it makes offline.")
@click.option("--velocity", metavar="TAPS/TIME", help="The most taps in a short time, as 12/10m.")
@click.option("--periods", type=click.IntRange(0, ALLOWANCE_PERIOD_MAX), help="How many periods an allowance outlives.")
@click.option("--top-up-cap", metavar="AMOUNT", help="The most that a till puts on a wristband in one tap.")
@click.option("--payout-cap", metavar="AMOUNT", help="The most that a till pays out in one tap.")
@click.option("--till-top-ups", metavar="AMOUNT", help="The most that one till puts on wristbands in a period.")
@click.option("--till-payouts", metavar="AMOUNT", help="The most that one till pays out in a period.")
@click.option("--copy-cap", metavar="AMOUNT", help="The most that the venue bears of what a copied wristband bought.")
@click.option("--next-period", is_flag=True, help="The next venue period begins now, for example the second day.")
@click.option("--suggest", "suggests", is_flag=True, help="Suggest limits from what is expected; changes nothing.")
@click.option("--spend", default="30", show_default=True, help="With --suggest: what a guest spends in a day.")
@click.option("--sale", default="8", show_default=True, help="With --suggest: an average sale.")
@click.option("--open-hours", default="12h", show_default=True, help="With --suggest: how long bars are open in a day.")
@click.option("--offline", default="1h", show_default=True, help="With --suggest: the longest time without a network.")
@click.option("--currency", default="EUR", show_default=True, help="With --suggest and without --venue.")
def limits_command(venue: Path | None, *, suggests: bool, next_period: bool, currency: str, **options: Any) -> None:
    """Show, set or suggest how far a wristband goes while nobody hears of it, and what a till may do.

    Each tap in an area without a network uses up some of a wristband's allowance; it begins anew as soon as a receipt
    shows that the last tap is settled. Past a limit the reader asks the venue's settlement service, and declines
    where nobody answers. A till refuses what is above its caps, with a network too, and a device that signed more is
    named.

    \b
      tapmesh venue limits --venue ./event
      tapmesh venue limits --suggest --spend 45 --sale 9 --offline 45m
      tapmesh venue limits --venue ./event --ceiling 120 --velocity 10/5m
      tapmesh venue limits --venue ./event --payout-cap 200 --till-payouts 5000
    """
    with exit_on_error():
        if venue is None and not suggests:
            raise NoVenue("give --venue with the event's directory, or --suggest; nothing was changed")
        document = None if venue is None else trio.run(edit_document, venue, ConfigEdit())
        if suggests:
            _print_suggestion(document.currency if document else currency_of(currency), venue, options)
            return
        assert document is not None and venue is not None
        stated = _parse_changes(document, options, next_period=next_period)
        if stated != DEFAULT_LIMITS:
            document = trio.run(partial(edit_document, venue, ConfigEdit(limits=stated)))
        for line in limit_lines(document):
            echo(line)


def limit_lines(document: VenueConfig) -> list[str]:
    """What a venue document says of limits and caps, for people; what nobody set is marked."""
    limits, caps, stated = document.limits, document.caps, document.stated

    def marked(text: str, value: int | None) -> str:
        return text if value is not None else f"{text} (usual)"

    money, window = document.currency.format, format_length(limits.velocity_window_s)
    return [
        "A wristband that nobody hears of",
        marked(f"  spends at most {money(limits.ceiling_minor)}", stated.offline_ceiling_minor),
        marked(f"  makes at most {limits.taps_max} taps", stated.offline_taps_max),
        marked(f"  and at most {limits.velocity_taps_max} within {window}", stated.velocity_taps_max),
        marked(
            f"  in the period it was last heard of and {limits.periods} more; this is period {limits.period}",
            stated.allowance_periods,
        ),
        "A till",
        marked(f"  puts at most {money(caps.top_up_minor)} on a wristband in one tap", stated.top_up_cap_minor),
        marked(f"  and {money(caps.till_top_ups_minor)} in a period", stated.till_top_ups_cap_minor),
        marked(f"  pays out at most {money(caps.payout_minor)} in one tap", stated.payout_cap_minor),
        marked(f"  and {money(caps.till_payouts_minor)} in a period", stated.till_payouts_cap_minor),
        marked(f"The venue bears at most {money(caps.copy_minor)} of what a copy bought", stated.copy_cap_minor),
        *chip_limit_lines(document),
    ]


def _parse_changes(document: VenueConfig, options: dict[str, Any], *, next_period: bool) -> ConfiguredLimits:
    """What is to be changed."""
    stated = ConfiguredLimits(offline_taps_max=options["taps"], allowance_periods=options["periods"])
    for option, field in _AMOUNT_FIELDS.items():
        if options[option] is not None:
            stated = replace(stated, **{field: document.currency.parse(options[option])})
    if options["velocity"] is not None:
        taps, window_s = parse_velocity(options["velocity"])
        stated = replace(stated, velocity_taps_max=taps, velocity_window_s=window_s)
    if next_period:
        period = document.limits.period + 1
        if period > ALLOWANCE_PERIOD_MAX:
            raise NoMorePeriods(f"this is period {document.limits.period}, the last there is; nothing was changed")
        stated = replace(stated, period=period)
    return stated


def _print_suggestion(currency: Currency, venue: Path | None, options: dict[str, Any]) -> None:
    profile = SpendingProfile(
        spend_minor=currency.parse(options["spend"]),
        sale_minor=currency.parse(options["sale"]),
        open_s=parse_length(options["open_hours"]),
        offline_s=parse_length(options["offline"]),
    )
    found = suggest(profile)
    limits = found.limits.with_cap(found.per_tap_cap_minor)
    cap, ceiling = (
        currency.format(amount).removeprefix(f"{currency.code} ")
        for amount in (found.per_tap_cap_minor, limits.ceiling_minor)
    )
    echo(
        f"For guests who spend {currency.format(profile.spend_minor)} a day, {options['offline']} offline at the most:"
    )
    where = "./event" if venue is None else venue
    velocity = f"{limits.velocity_taps_max}/{format_length(limits.velocity_window_s)}"
    echo(f"  tapmesh venue edit --venue {where} --per-tap-cap {cap}")
    echo(f"  tapmesh venue limits --venue {where} --ceiling {ceiling} --taps {limits.taps_max} --velocity {velocity}")
    echo("What that exposes the venue to: tapmesh exposure --venue ... (docs/PLANNING.md)")
