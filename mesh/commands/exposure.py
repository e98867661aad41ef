"""`tapmesh exposure`: before the gates open, the most that copied wristbands and a stolen device can cost a venue."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click
import trio
from rich.console import Console

from mesh.commands.output import echo, exit_on_error
from mesh.commands.plan import split_assignment, with_readers
from mesh.core.currency import Currency
from mesh.core.offline_limits import BOUNDS, DEFAULT_LIMITS, ConfiguredLimits
from mesh.limits import PLAN_BYTES_MAX
from mesh.planning.draft import CloneAssumptions, PlanDraft, parse_plan_amount, parse_velocity
from mesh.planning.exposure import CloneExposure, CloneThreat, compute_exposure
from mesh.planning.exposure_plot import save_plot
from mesh.planning.exposure_report import as_json, show
from mesh.planning.plan import BadPlan, VenuePlan, parse_length
from mesh.planning.plan_file import EXAMPLE, read_plan
from mesh.planning.plot import require_plot_file
from mesh.planning.stolen import ChipKind, StolenDeviceExposure
from mesh.shell.office.venue import edit_document
from mesh.shell.system.files import read_file
from mesh.views.config.automerge_document import ConfigEdit
from mesh.views.config.document import VenueConfig

WRISTBANDS_MAX: Final = 1_000_000
EXAMPLE_CAP: Final = 50
"""In whole units of the currency: the example where somebody has set no limit at all."""
_FILE: Final = click.Path(path_type=Path, dir_okay=False)


@click.command()
@click.argument("plan_file", metavar="[PLAN.toml]", required=False, type=_FILE)
@click.option("--example", is_flag=True, help="Print an example PLAN.toml, with comments, and end.")
@click.option(
    "--venue", type=click.Path(path_type=Path, file_okay=False), help="Take the limits of this event's venue document."
)
@click.option("--zone", "zones", multiple=True, metavar="NAME=READERS", help="A bar area, or its number of readers.")
@click.option("--balance", metavar="AMOUNT", help="What if copied wristbands held no more?  [default: no such limit]")
@click.option("--per-tap-cap", metavar="AMOUNT", help="The most a tap may take  [default: the ceiling]")
@click.option("--ceiling", metavar="AMOUNT", help="The most a wristband spends offline  [default: 3 times the cap]")
@click.option("--taps", type=click.IntRange(0), metavar="NUMBER", help="The most taps it makes offline  [default: 30]")
@click.option("--velocity", metavar="TAPS/TIME", help="The most taps in a short time  [default: 12/10m]")
@click.option("--wristbands", type=click.IntRange(1, WRISTBANDS_MAX), help="Different ones copied  [default: 10]")
@click.option("--noticed", metavar="TIME", help="Until readers hear of each other's taps  [default: 1h]")
@click.option("--pace", metavar="TIME", help="From tap to tap of a copy  [default: 1m]")
@click.option("--revoked", metavar="TIME", help="Until readers hear that a device is stolen  [default: as --noticed]")
@click.option("--sales-per-reader-minute", type=float, metavar="NUMBER", help="At the peak  [default: 1.5]")
@click.option("--tills", type=click.IntRange(0), default=1, show_default=True, help="Tills that pay out.")
@click.option("--plot", type=_FILE, metavar="FILE.svg", help="Write the plot too.")
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object and nothing else.")
def exposure(
    plan_file: Path | None, venue: Path | None, plot: Path | None, *, example: bool, in_json: bool, **options: Any
) -> None:
    """What is the worst that copied wristbands, or a stolen device, can cost while the whole venue is offline?

    Describe the venue by the file of 'tapmesh plan', by options, or by both; --venue takes the limits that its readers
    really have. The answer is a bound, and says which limit it hangs on and what half of it would leave.

    \b
    Examples:
      tapmesh exposure venue-plan.toml
      tapmesh exposure venue-plan.toml --ceiling 40 --noticed 30m
      tapmesh exposure --venue ./event --zone main=18 --zone forest=6 --plot exposure.svg
    """
    if example:
        click.echo(EXAMPLE, nl=False)
        return
    with exit_on_error():
        written = _load_draft(plan_file, options)
        document = None if venue is None else trio.run(edit_document, venue, ConfigEdit())
        if document is not None:
            written = replace(written, currency=document.currency.code)
        if plot is not None:
            require_plot_file(plot)
        plan = written.plan()
        zones = sum(zone.readers > 0 for zone in plan.zones)
        threat = _build_clone_threat(written, plan, options, document)
        found = compute_exposure(threat, zones, plan.readers)
        stolen = _build_theft_threat(threat, written, plan, document, options["tills"])
        if plot is not None:
            save_plot(found, plan.currency, plot)
        _print_result(found, stolen, plan.currency, plot, in_json=in_json)


def _print_result(
    found: CloneExposure, stolen: StolenDeviceExposure, currency: Currency, plot: Path | None, *, in_json: bool
) -> None:
    if in_json:
        echo(json.dumps(as_json(found, stolen, currency), indent=2))
        return
    show(found, stolen, currency, Console(highlight=False))
    if plot is not None:
        echo(f"The plot is in {plot}.")


def _load_draft(path: Path | None, options: dict[str, Any]) -> PlanDraft:
    written = PlanDraft()
    if path is not None:
        written = read_plan(str(path), read_file(path, bytes_max=PLAN_BYTES_MAX, meaning="the plan")).draft
    for text in options["zones"]:
        written = with_readers(written, *split_assignment("--zone", text, "main=12"))
    if not written.zones:
        raise BadPlan(
            "There is no venue yet: give each zone and its readers, as --zone main=12 --zone forest=4, or a file. "
            "'tapmesh exposure --example > venue-plan.toml' writes one to begin with"
        )
    amounts = {key: options[key] for key in ("balance", "per_tap_cap") if options[key] is not None}
    copies = written.copies
    noticed_s = copies.noticed_s if options["noticed"] is None else parse_length(options["noticed"])
    revoked_s = copies.revoked_s if options["revoked"] is None else parse_length(options["revoked"])
    wristbands = options["wristbands"] or copies.wristbands
    pace_s = written.thief.pace_s if options["pace"] is None else parse_length(options["pace"])
    return replace(
        written,
        amounts={**written.amounts, **amounts},
        copies=CloneAssumptions(wristbands, noticed_s, revoked_s),
        sales_per_reader_minute=options["sales_per_reader_minute"] or written.sales_per_reader_minute,
        thief=replace(written.thief, pace_s=pace_s),
    )


def _build_clone_threat(
    written: PlanDraft, plan: VenuePlan, options: dict[str, Any], document: VenueConfig | None
) -> CloneThreat:
    cap, stated, ceiling = plan.money.per_tap_cap_minor, written.limits, written.ceiling
    if document is not None:
        stated, ceiling = document.stated, None
        if options["per_tap_cap"] is None:
            cap = document.per_tap_cap_minor
    ceiling = options["ceiling"] or ceiling
    if ceiling is not None:
        stated = replace(stated, offline_ceiling_minor=parse_plan_amount(plan.currency, "ceiling", ceiling))
    if options["taps"] is not None:
        stated = replace(stated, offline_taps_max=options["taps"])
    if options["velocity"] is not None:
        taps, window_s = parse_velocity(options["velocity"])
        stated = replace(stated, velocity_taps_max=taps, velocity_window_s=window_s)
    _validate_bounds(stated, written.copies)
    usual_cap = EXAMPLE_CAP * 10**plan.currency.exponent
    most = cap or stated.offline_ceiling_minor
    threat = CloneThreat(
        limits=stated.with_cap(usual_cap if most is None else most),
        per_tap_cap_minor=usual_cap if most is None else most,
        balance_minor=None if options["balance"] is None else plan.money.balance_minor,
        wristbands=written.copies.wristbands,
        noticed_s=written.copies.noticed_s,
        pace_s=plan.thief.pace_s,
    )
    if most is None:
        would_be = plan.currency.format(threat.exposure_minor(plan.readers))
        raise BadPlan(
            f"No limit bounds what a copied wristband can spend. Set the per-tap cap: with --per-tap-cap {EXAMPLE_CAP} "
            f"{threat.wristbands} copied wristbands could cost up to {would_be}. --venue takes the limits of an event"
        )
    return threat


def _build_theft_threat(
    threat: CloneThreat, written: PlanDraft, plan: VenuePlan, document: VenueConfig | None, tills: int
) -> StolenDeviceExposure:
    """The same limits and venue; without a venue document nobody knows which chips it takes."""
    revoked_s = threat.noticed_s if written.copies.revoked_s is None else written.copies.revoked_s
    takes_all = document is None or document.takes_small_chips
    return StolenDeviceExposure(
        limits=threat.limits,
        per_tap_cap_minor=threat.per_tap_cap_minor,
        readers=plan.readers,
        sales_per_reader_minute=plan.money.sales_per_reader_minute,
        revoked_s=revoked_s,
        chips=tuple(ChipKind) if takes_all else (ChipKind.ISO_DEP,),
        tills=tills,
        stated=DEFAULT_LIMITS if document is None else document.stated,
    )


def _validate_bounds(stated: ConfiguredLimits, copies: CloneAssumptions) -> None:
    for key, (least, most) in BOUNDS.items():
        value = getattr(stated, key)
        if value is not None and not least <= value <= most:
            raise BadPlan(f"{key.removesuffix('_minor').replace('_', ' ')} goes from {least} to {most}, not {value}")
    if not 1 <= copies.wristbands <= WRISTBANDS_MAX:
        raise BadPlan(f"from 1 to {WRISTBANDS_MAX} wristbands can be copied, not {copies.wristbands}")
