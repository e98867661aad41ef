"""`tapmesh exposure`: an upper bound on the loss from cloned wristbands or a stolen device."""

import json
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from gateway.office.commands.plan import load_draft, require_zones
from mesh.commands.options import FILE
from mesh.commands.output import echo
from mesh.office.exposure import WRISTBANDS_MAX, estimate_exposure
from mesh.office.planning.draft import CloneAssumptions, PlanDraft
from mesh.office.planning.exposure_plot import save_plot
from mesh.office.planning.exposure_report import as_json, show
from mesh.office.planning.key_protection import explain_keys, keys_json
from mesh.office.planning.plan import parse_length
from mesh.office.planning.plan_file import EXAMPLE
from mesh.office.planning.plot import require_plot_file
from mesh.office.tickets.exposure import TicketExposure, read_ticket_exposure
from mesh.office.venue import read_config
from mesh.payments.views.membership.chip_keys import KeySettings
from mesh.values import replace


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
    draft = _build_draft(plan_file, options)
    config = None if venue is None else read_config(venue)
    tickets = TicketExposure(0, 0, 0) if venue is None else read_ticket_exposure(venue)
    if plot is not None:
        require_plot_file(plot)
    clones, stolen, currency = estimate_exposure(draft, config, options)
    if plot is not None:
        save_plot(clones, currency, plot)
    keys = KeySettings.of(config)
    if in_json:
        document = as_json(clones, stolen, currency) | {"keys": keys_json(keys), "tickets": tickets.fields()}
        echo(json.dumps(document, indent=2))
        return
    show(clones, stolen, currency, Console(highlight=False), [*tickets.explain(currency), *explain_keys(keys)])
    if plot is not None:
        echo(f"Plot written to {plot}.")


def _build_draft(path: Path | None, options: dict[str, Any]) -> PlanDraft:
    _, draft = load_draft(path, options["zones"])
    require_zones(draft, "exposure")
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
