"""`tapmesh exposure`: an upper bound on the loss from cloned wristbands or a stolen device."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import click
from rich.console import Console

from gateway.office.commands.plan import split_assignment, with_readers
from gateway.office.text.office_warnings import FIELD_OPTIONS
from mesh.commands.options import FILE
from mesh.commands.output import echo, exit_on_error
from mesh.core.currency import Currency
from mesh.core.offline_limits import BOUNDS, DEFAULT_LIMITS, ConfiguredLimits
from mesh.limits import PLAN_BYTES_MAX
from mesh.office.planning.draft import CloneAssumptions, PlanDraft, parse_plan_amount, parse_velocity
from mesh.office.planning.exposure import CloneExposure, CloneThreat, compute_exposure
from mesh.office.planning.exposure_plot import save_plot
from mesh.office.planning.exposure_report import as_json, show
from mesh.office.planning.key_protection import explain_keys, keys_json
from mesh.office.planning.plan import BadPlan, VenuePlan, parse_length
from mesh.office.planning.plan_file import EXAMPLE, read_plan
from mesh.office.planning.plot import require_plot_file
from mesh.office.planning.stolen import ChipKind, StolenDeviceExposure
from mesh.office.venue import read_config
from mesh.shell.system.files import read_file
from mesh.views.config.document import VenueConfig
from mesh.views.membership.chip_keys import KeySettings

WRISTBANDS_MAX: Final = 1_000_000
EXAMPLE_CAP: Final = 50
"""The per-tap cap suggested when no limit is set, in major currency units."""


@click.command()
@click.argument("plan_file", metavar="[PLAN.toml]", required=False, type=FILE)
@click.option("--example", is_flag=True, help="Print a commented example PLAN.toml and exit.")
@click.option("--venue", type=click.Path(path_type=Path, file_okay=False), help="Event directory to read limits from.")
@click.option("--zone", "zones", multiple=True, metavar="NAME=READERS", help="Readers and tills in a zone; repeatable.")
@click.option("--balance", metavar="AMOUNT", help="Highest balance on a cloned wristband.  [default: unlimited]")
@click.option("--per-tap-cap", metavar="AMOUNT", help="Maximum amount per tap.  [default: the ceiling]")
@click.option("--ceiling", metavar="AMOUNT", help="Maximum offline spend per wristband.  [default: 3 times the cap]")
@click.option("--taps", type=click.IntRange(0), metavar="NUMBER", help="Offline taps per wristband.  [default: 30]")
@click.option("--velocity", metavar="TAPS/TIME", help="Maximum taps per time window.  [default: 12/10m]")
@click.option("--wristbands", type=click.IntRange(1, WRISTBANDS_MAX), help="Wristbands cloned.  [default: 10]")
@click.option("--noticed", metavar="TIME", help="Delay until taps reach the other readers.  [default: 1h]")
@click.option("--pace", metavar="TIME", help="Time between a clone's taps.  [default: 1m]")
@click.option("--revoked", metavar="TIME", help="Delay until a revocation reaches readers.  [default: --noticed]")
@click.option("--sales-per-reader-minute", type=float, metavar="NUMBER", help="Peak sales rate.  [default: 1.5]")
@click.option(
    "--tills", type=click.IntRange(0), default=1, show_default=True, help="How many of the readers are tills."
)
@click.option("--plot", type=FILE, metavar="FILE.svg", help="Also save a plot as SVG.")
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object.")
def exposure(
    plan_file: Path | None, venue: Path | None, plot: Path | None, *, example: bool, in_json: bool, **options: Any
) -> None:
    """Estimate the worst-case loss from clones or a stolen device while the venue is offline.

    Describe the venue with a 'tapmesh plan' file, with options, or both. --venue uses an event's actual limits. The
    result is an upper bound. It names the limit that determines the loss, and the effect of halving that limit.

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
        draft = _load_draft(plan_file, options)
        config = None if venue is None else read_config(venue)
        if plot is not None:
            require_plot_file(plot)
        clones, stolen, currency = estimate_exposure(draft, config, options)
        if plot is not None:
            save_plot(clones, currency, plot)
        _print_result(clones, stolen, KeySettings.of(config), currency, plot, in_json=in_json)


def estimate_exposure(
    draft: PlanDraft, config: VenueConfig | None, options: dict[str, Any]
) -> tuple[CloneExposure, StolenDeviceExposure, Currency]:
    """`options` are named like those of the command. Only `tills` is required."""
    if config is not None:
        draft = replace(draft, currency=config.currency.code)
    plan = draft.plan()
    zones = sum(zone.readers > 0 for zone in plan.zones)
    threat = _build_clone_threat(draft, plan, options, config)
    clones = compute_exposure(threat, zones, plan.readers)
    return clones, _build_theft_threat(threat, draft, plan, config, options["tills"]), plan.currency


def _print_result(
    clones: CloneExposure,
    stolen: StolenDeviceExposure,
    keys: KeySettings,
    currency: Currency,
    plot: Path | None,
    *,
    in_json: bool,
) -> None:
    if in_json:
        echo(json.dumps(as_json(clones, stolen, currency) | {"keys": keys_json(keys)}, indent=2))
        return
    show(clones, stolen, currency, Console(highlight=False), explain_keys(keys))
    if plot is not None:
        echo(f"Plot written to {plot}.")


def _load_draft(path: Path | None, options: dict[str, Any]) -> PlanDraft:
    draft = PlanDraft()
    if path is not None:
        draft = read_plan(str(path), read_file(path, bytes_max=PLAN_BYTES_MAX, meaning="the plan")).draft
    for text in options["zones"]:
        draft = with_readers(draft, *split_assignment("--zone", text, "main=12"))
    if not draft.zones:
        raise BadPlan(
            "No zones were given: pass a plan file, or list the zones as in --zone main=12 --zone forest=4. "
            "'tapmesh exposure --example > venue-plan.toml' writes a template"
        )
    amounts = {key: options[key] for key in ("balance", "per_tap_cap") if options[key] is not None}
    clones = draft.copies
    noticed_s = clones.noticed_s if options["noticed"] is None else parse_length(options["noticed"])
    revoked_s = clones.revoked_s if options["revoked"] is None else parse_length(options["revoked"])
    wristbands = options["wristbands"] or clones.wristbands
    pace_s = draft.thief.pace_s if options["pace"] is None else parse_length(options["pace"])
    return replace(
        draft,
        amounts={**draft.amounts, **amounts},
        copies=CloneAssumptions(wristbands, noticed_s, revoked_s),
        sales_per_reader_minute=options["sales_per_reader_minute"] or draft.sales_per_reader_minute,
        thief=replace(draft.thief, pace_s=pace_s),
    )


def _build_clone_threat(
    draft: PlanDraft, plan: VenuePlan, options: dict[str, Any], config: VenueConfig | None
) -> CloneThreat:
    cap, configured, ceiling = plan.money.per_tap_cap_minor, draft.limits, draft.ceiling
    if config is not None:
        configured, ceiling = config.stated, None
        if options.get("per_tap_cap") is None:
            cap = config.per_tap_cap_minor
    ceiling = options.get("ceiling") or ceiling
    if ceiling is not None:
        configured = replace(configured, offline_ceiling_minor=parse_plan_amount(plan.currency, "ceiling", ceiling))
    if options.get("taps") is not None:
        configured = replace(configured, offline_taps_max=options["taps"])
    if options.get("velocity") is not None:
        taps, window_s = parse_velocity(options["velocity"])
        configured = replace(configured, velocity_taps_max=taps, velocity_window_s=window_s)
    _validate_bounds(configured, draft.copies, plan.currency)
    example_cap = EXAMPLE_CAP * 10**plan.currency.exponent
    effective_cap = cap or configured.offline_ceiling_minor
    threat = CloneThreat(
        limits=configured.with_cap(example_cap if effective_cap is None else effective_cap),
        per_tap_cap_minor=example_cap if effective_cap is None else effective_cap,
        balance_minor=None if options.get("balance") is None else plan.money.balance_minor,
        wristbands=draft.copies.wristbands,
        noticed_s=draft.copies.noticed_s,
        pace_s=plan.thief.pace_s,
        tills=options["tills"],
        stated=configured,
    )
    if effective_cap is None:
        example_loss = plan.currency.format(threat.exposure_minor(plan.readers))
        raise BadPlan(
            "Without limits, a cloned wristband can spend any amount. Set the per-tap cap: with --per-tap-cap "
            f"{EXAMPLE_CAP}, {threat.wristbands} cloned wristbands could cost up to {example_loss}. Use --venue to "
            "apply an event's limits"
        )
    return threat


def _build_theft_threat(
    threat: CloneThreat, draft: PlanDraft, plan: VenuePlan, config: VenueConfig | None, tills: int
) -> StolenDeviceExposure:
    """Model a stolen device under the same limits. Without a venue configuration, assume every chip is accepted."""
    revoked_s = threat.noticed_s if draft.copies.revoked_s is None else draft.copies.revoked_s
    accepts_all_chips = config is None or (config.takes_small_chips and not KeySettings.of(config).keyed_only)
    return StolenDeviceExposure(
        limits=threat.limits,
        per_tap_cap_minor=threat.per_tap_cap_minor,
        readers=plan.readers,
        sales_per_reader_minute=plan.money.sales_per_reader_minute,
        revoked_s=revoked_s,
        chips=tuple(ChipKind) if accepts_all_chips else (ChipKind.ISO_DEP,),
        tills=tills,
        stated=DEFAULT_LIMITS if config is None else config.stated,
    )


def _validate_bounds(configured: ConfiguredLimits, clones: CloneAssumptions, currency: Currency) -> None:
    for key, (minimum, maximum) in BOUNDS.items():
        value = getattr(configured, key)
        if value is not None and not minimum <= value <= maximum:
            low, high, given = map(currency.format if key.endswith("_minor") else str, (minimum, maximum, value))
            raise BadPlan(f"{FIELD_OPTIONS.get(key, key)} must be from {low} to {high}, not {given}")
    if not 1 <= clones.wristbands <= WRISTBANDS_MAX:
        raise BadPlan(f"the number of cloned wristbands must be from 1 to {WRISTBANDS_MAX}, not {clones.wristbands}")
