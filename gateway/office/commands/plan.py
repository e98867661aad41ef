"""`tapmesh plan`: estimate clone detection time and settlement delay for a venue layout."""

import json
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from mesh.commands.options import FILE
from mesh.commands.output import echo
from mesh.limits import PLAN_BYTES_MAX, PLAN_SAMPLES_MAX, PLAN_SEED_MAX
from mesh.office.planning.analysis import analyse_plan, as_json
from mesh.office.planning.draft import NOTHING, PlanDraft, parse_courier, parse_outage, split_names, with_zone
from mesh.office.planning.plan import BadPlan, PlannedZone, VenuePlan, parse_length
from mesh.office.planning.plan_file import EXAMPLE, PlanFile, read_plan
from mesh.office.planning.plot import require_plot_file, save_plot
from mesh.office.planning.report import show
from mesh.progress import show_step
from mesh.shell.system.files import read_file
from mesh.values import replace


@click.command()
@click.argument("plan_file", metavar="[PLAN.toml]", required=False, type=FILE)
@click.option("--example", is_flag=True, help="Print a commented example PLAN.toml and exit.")
@click.option("--zone", "zones", multiple=True, metavar="NAME=READERS", help="Readers in a zone; repeatable.")
@click.option("--gateway", "gateways", multiple=True, metavar="ZONE", help="Zone with an uplink; repeatable.")
@click.option("--network", "networks", multiple=True, metavar="ZONE,ZONE", help="Zones on one network; repeatable.")
@click.option("--outage", "outages", multiple=True, metavar="ZONE=6m/40m", help="Offline for 6 of every 40 minutes.")
@click.option(
    "--blackout",
    "blackouts",
    multiple=True,
    metavar="ZONE=2m/4h",
    help="The zone's access point fails for 2 minutes in every 4 hours, isolating each reader.",
)
@click.option(
    "--courier",
    "couriers",
    multiple=True,
    metavar="ZONE,ZONE:20m[/1m]",
    help="Courier route: a 20-minute round with 1-minute stops. any:5m/1m moves to a random zone every 5 minutes.",
)
@click.option("--currency", metavar="CODE", help="ISO 4217 currency code.  [default: EUR]")
@click.option("--balance", metavar="AMOUNT", help="Balance of the cloned wristband.  [default: 50]")
@click.option("--per-tap-cap", metavar="AMOUNT", help="Maximum amount per tap.  [default: the balance]")
@click.option("--sale", metavar="AMOUNT", help="Average sale amount.  [default: 8]")
@click.option("--sales-per-reader-minute", type=float, metavar="NUMBER", help="Peak sales rate.  [default: 1.5]")
@click.option("--pace", metavar="TIME", help="Time between a clone's taps within a zone.  [default: 1m]")
@click.option("--travel", metavar="TIME", help="Thief's time between zones; 0s with an accomplice.  [default: 5m]")
@click.option("--seed", type=click.IntRange(1, PLAN_SEED_MAX), help="Random seed.  [default: 1]")
@click.option("--samples", type=click.IntRange(1, PLAN_SAMPLES_MAX), help="Clones to simulate.  [default: 4000]")
@click.option("--plot", type=FILE, metavar="FILE.svg", help="Also save a plot as SVG.")
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object.")
def plan(plan_file: Path | None, plot: Path | None, *, example: bool, in_json: bool, **options: Any) -> None:
    """Estimate clone detection time, clone spending and settlement delay for a venue.

    Describe the venue with a file, with options, or both. --zone, --outage and --blackout override one zone of the
    file. --gateway, --network and --courier replace the file's whole list. 'none' clears a value. Zones exchange logs
    over a common network, through the ledger if both have a gateway, or by courier.

    \b
    Examples:
      tapmesh plan --example > venue-plan.toml
      tapmesh plan venue-plan.toml
      tapmesh plan venue-plan.toml --courier main,forest,gate:20m --courier forest,gate:10m
      tapmesh plan --zone main=18 --zone forest=6 --zone gate=2 --gateway gate --network main,gate \\
        --outage main=6m/40m --courier main,forest,gate:20m --plot plan.svg

    The figures come from a Monte Carlo model, not from the real programs. docs/spec/planning.md lists its assumptions.
    """
    if example:
        click.echo(EXAMPLE, nl=False)
        return
    draft, venue = _load_plan(plan_file, options)
    if plot is not None:
        require_plot_file(plot)
    with show_step("Simulating clones") as update:
        analysis = analyse_plan(venue, draft.seed, draft.samples, lambda fraction: update(int(100 * fraction), 100))
    if plot is not None:
        save_plot(analysis, plot)
    if in_json:
        echo(json.dumps(as_json(analysis), indent=2))
        return
    show(analysis, Console(highlight=False))
    if plot is not None:
        echo(f"Plot written to {plot}.")


def _load_plan(path: Path | None, options: dict[str, Any]) -> tuple[PlanDraft, VenuePlan]:
    """Read the plan file, if any, apply the options and validate the result."""
    plan_file, draft = load_draft(path, options["zones"])
    draft = _apply_options(draft, options)
    require_zones(draft, "plan")
    try:
        return draft, draft.plan()
    except BadPlan as error:
        raise (error if plan_file is None else plan_file.locate_error(error)) from error


def load_draft(path: Path | None, zones: Iterable[str]) -> tuple[PlanFile | None, PlanDraft]:
    """Return the plan file, if any, and its draft with the `--zone` options applied."""
    plan_file, draft = None, PlanDraft()
    if path is not None:
        plan_file = read_plan(str(path), read_file(path, bytes_max=PLAN_BYTES_MAX, meaning="the plan"))
        draft = plan_file.draft
    for text in zones:
        draft = _with_readers(draft, *_split_assignment("--zone", text, "main=12"))
    return plan_file, draft


def require_zones(draft: PlanDraft, command: str) -> None:
    if not draft.zones:
        raise BadPlan(
            "No zones were given: pass a plan file, or list the zones as in --zone main=12 --zone forest=4. "
            f"'tapmesh {command} --example > venue-plan.toml' writes a template"
        )


def _apply_options(draft: PlanDraft, options: dict[str, Any]) -> PlanDraft:
    for key, example in (("outage", "main=6m/40m"), ("blackout", "main=2m/4h")):
        for text in options[f"{key}s"]:
            name, value = _split_assignment(f"--{key}", text, example)
            times = None if value == NOTHING else _parse_option(f"--{key}", parse_outage, value)
            draft = _parse_option(f"--{key}", with_zone, draft, name, {key: times})
    if options["gateways"]:
        draft = replace(draft, zones=tuple(replace(zone, gateway=False) for zone in draft.zones))
        for name in _without_none(options["gateways"]):
            draft = _parse_option("--gateway", with_zone, draft, name, {"gateway": True})
    if options["networks"]:
        draft = replace(draft, networks=tuple(split_names(text) for text in _without_none(options["networks"])))
    if options["couriers"]:
        routes = tuple(_parse_option("--courier", parse_courier, text) for text in _without_none(options["couriers"]))
        draft = replace(draft, couriers=routes)
    amounts = {key: options[key] for key in ("balance", "per_tap_cap", "sale") if options[key] is not None}
    thief = draft.thief
    for key in ("pace", "travel"):
        if options[key] is not None:
            thief = replace(thief, **{f"{key}_s": _parse_option(f"--{key}", parse_length, options[key])})
    others = {
        key: options[key]
        for key in ("currency", "sales_per_reader_minute", "seed", "samples")
        if options[key] is not None
    }
    return replace(draft, amounts={**draft.amounts, **amounts}, thief=thief, **others)


def _with_readers(draft: PlanDraft, name: str, text: str) -> PlanDraft:
    """Return the draft with a zone's reader count set from `text`, adding the zone if it is new."""
    if not text.isascii() or not text.isdigit():
        raise BadPlan(f"--zone: {text!r} is not a number of readers: write --zone {name}=12")
    readers = int(text[:9])
    if all(zone.name != name for zone in draft.zones):
        return replace(draft, zones=(*draft.zones, PlannedZone(name, readers)))
    return with_zone(draft, name, {"readers": readers})


def _split_assignment(option: str, text: str, example: str) -> tuple[str, str]:
    """Split `NAME=VALUE`, or raise :class:`BadPlan`."""
    name, equals, value = text.partition("=")
    if not name.strip() or not equals or not value.strip():
        raise BadPlan(f"{option}: {text!r} is incomplete: write {option} {example}")
    return name.strip(), value.strip()


def _without_none(texts: Iterable[str]) -> list[str]:
    return [text for text in texts if text != NOTHING]


def _parse_option(option: str, parse: Callable[..., Any], *values: object) -> Any:
    """Call `parse`, prefixing any :class:`BadPlan` message with the option's name."""
    try:
        return parse(*values)
    except BadPlan as error:
        raise BadPlan(f"{option}: {error}") from error
