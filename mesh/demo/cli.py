"""`tapmesh demo`: taps, a clone caught offline and idempotent settlement, with the real programs."""

from __future__ import annotations

import json
import sys
from functools import partial
from pathlib import Path

import click

from mesh.commands.output import echo, exit_on_error
from mesh.commands.running import run_interruptible
from mesh.demo.event import LOOPBACK
from mesh.demo.fiscal_play import PANELS as FISCAL_PANELS
from mesh.demo.fiscal_play import play_day
from mesh.demo.phone import local_address
from mesh.demo.play import PANELS, last_line, play_demo, raise_for_failures
from mesh.demo.processes import DemoFailed
from mesh.demo.stage import LineStage, PanelStage, SilentStage, Stage


@click.command()
@click.option("--seed", default=1, show_default=True, type=click.IntRange(min=1), help="Varies cards and amounts.")
@click.option("--no-courier", is_flag=True, help="The control: nobody carries the logs, and the third tap goes green.")
@click.option(
    "--phone",
    is_flag=True,
    help="Your own phone carries the logs, by a QR code; where none comes, a browser of this machine.",
)
@click.option(
    "--fiscal",
    is_flag=True,
    help="Another story: a day in France without internet, and a tax office that wants every sale.",
)
@click.option("--verbose", "-v", is_flag=True, help="Also show each process's log; on a terminal, as live panels.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object and nothing else.")
@click.option(
    "--out",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    default=Path(),
    help="Where case.cbor and venue.pem are left  [default: here]",
)
def demo(seed: int, out: Path, *, no_courier: bool, phone: bool, fiscal: bool, verbose: bool, as_json: bool) -> None:
    """Four bars, a cloned wristband, a courier, a gateway and a settlement service, as real processes on loopback.

    Exit code 0 only if every check held. Leaves case.cbor, the proof of the double spend, and venue.pem, the root from
    which anybody can check it.
    """
    panels = FISCAL_PANELS if fiscal else PANELS
    stage: Stage = (
        SilentStage() if as_json else PanelStage(panels) if verbose and sys.stdout.isatty() else LineStage(verbose)
    )
    if fiscal and (phone or no_courier):
        raise click.UsageError("--fiscal is a story of its own: --phone and --no-courier belong to the other one")
    if phone and no_courier:
        raise click.UsageError("--phone and --no-courier: either somebody carries the logs, or nobody does")
    if fiscal:
        _run_fiscal_demo(seed, stage, as_json=as_json)
        return
    watched = sys.stdout.isatty() and not as_json
    phone_at = (local_address() if watched else LOOPBACK) if phone else None
    with exit_on_error():
        work = partial(play_demo, seed, stage, with_courier=not no_courier, phone_at=phone_at)
        outcome = run_interruptible(work)
        if outcome.proof is not None:
            (out / "case.cbor").write_bytes(outcome.proof)
            (out / "venue.pem").write_bytes(outcome.root_pem)
        if as_json:
            click.echo(json.dumps(outcome.figures))
        else:
            echo("")
            if no_courier:
                echo("Without a courier, the clone was detected only when the gateway connected.")
            if outcome.proof is not None:
                echo(f"Proof of the double spend: {out / 'case.cbor'}, verifiable with {out / 'venue.pem'} alone.")
            echo(last_line(outcome.figures))
        raise_for_failures(outcome)


def _run_fiscal_demo(seed: int, stage: Stage, *, as_json: bool) -> None:
    with exit_on_error():
        outcome = run_interruptible(partial(play_day, seed, stage))
        if as_json:
            click.echo(json.dumps(outcome.figures))
        else:
            echo("")
            for name, holds in outcome.checks.items():
                echo(f"{'  held' if holds else 'FAILED'}  {name}")
            echo(outcome.last_line)
        failed = [name for name, holds in outcome.checks.items() if not holds]
        if failed:
            raise DemoFailed("these did not hold: " + "; ".join(failed))
