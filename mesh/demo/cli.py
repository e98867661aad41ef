"""`tapmesh demo`: taps, a clone caught offline and idempotent settlement, with the real programs."""

import json
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import click
import trio

from mesh.commands.options import DIRECTORY
from mesh.commands.output import echo_lines
from mesh.commands.running import run_interruptible
from mesh.demo.event import LOOPBACK, OFFICE, RIVERSIDE
from mesh.demo.festival.festival import Festival
from mesh.demo.festival.rehearsal import read_profile
from mesh.demo.festival.server import FestivalServer
from mesh.demo.festival.site import LEDGER, ZONES
from mesh.demo.fiscal_play import PANELS as FISCAL_PANELS
from mesh.demo.fiscal_play import play_day
from mesh.demo.patience import show_delay
from mesh.demo.phone import local_address
from mesh.demo.play import PANELS, play_demo
from mesh.demo.processes import DemoFailed
from mesh.demo.stage import LineStage, PanelStage, Stage
from mesh.demo.watch import play_script
from mesh.shell.system.interrupts import STOP_OR_HANG_UP, receive_signals
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import input_lines


@click.command()
@click.option("--seed", default=1, show_default=True, type=click.IntRange(min=1), help="Seed for ids and amounts.")
@click.option("--no-courier", is_flag=True, help="Control run: no logs are carried, so the clone is approved again.")
@click.option(
    "--phone", is_flag=True, help="Carry the logs with your phone, via a QR code. Falls back to a local browser."
)
@click.option(
    "--fiscal", is_flag=True, help="Run the fiscal demo instead: French tax reporting through a day-long outage."
)
@click.option("--keyed", is_flag=True, help="Use keyed wristbands, so that the clone is declined at its first tap.")
@click.option("--play", is_flag=True, help="Run a small festival that you play in a browser, until Ctrl-C.")
@click.option("--watch", is_flag=True, help="Run that festival with a script as its player, until Ctrl-C.")
@click.option("--rehearse", type=DIRECTORY, help="Practise with the prices of the event in this directory.")
@click.option("--bar", metavar="NAME", help="Rehearse with the products of this bar [default: all products].")
@click.option("--until-eof", is_flag=True, help="End the festival when standard input closes; for use as a subprocess.")
@click.option("--verbose", "-v", is_flag=True, help="Also show each process's log; on a terminal, as live panels.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@click.option(
    "--out",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    default=Path(),
    help="Directory for case.cbor and venue.pem.  [default: current directory]",
)
def demo(  # noqa: PLR0913 - one parameter per option
    seed: int,
    out: Path,
    *,
    no_courier: bool,
    phone: bool,
    fiscal: bool,
    keyed: bool,
    play: bool,
    watch: bool,
    rehearse: Path | None,
    bar: str | None,
    until_eof: bool,
    verbose: bool,
    as_json: bool,
) -> None:
    """Run a demo event on this machine, in which a cloned wristband is caught offline.

    Runs four bars, a courier, a gateway and a settlement service. Writes the double-spend proof to case.cbor and the
    root certificate that verifies it to venue.pem. The exit code is 0 only if every check passes.
    """
    if bar is not None and rehearse is None:
        raise click.UsageError("--bar needs --rehearse")
    play = play or rehearse is not None
    _require_one_mode(play=play, keyed=keyed, watch=watch, fiscal=fiscal, phone=phone, no_courier=no_courier)
    panels = FISCAL_PANELS if fiscal else (*ZONES, LEDGER) if play or watch else PANELS
    stage = Stage() if as_json else PanelStage(panels) if verbose and sys.stdout.isatty() else LineStage(verbose)
    show_delay.set(stage.delay)
    if play or watch:
        profile = RIVERSIDE if rehearse is None else trio.run(read_profile, rehearse, bar)
        server = FestivalServer(seed, stage, is_scripted=watch, profile=profile)
        work = partial(_run_festival, server, stage, Output(as_json))
        with stage.showing():
            trio.run(partial(_until_stopped, work, until_eof=until_eof))
        return
    is_interactive = sys.stdout.isatty() and not as_json
    phone_at = (local_address() if is_interactive else LOOPBACK) if phone else None
    play_clone = partial(play_demo, out=out, with_courier=not no_courier, phone_at=phone_at, keyed=keyed)
    with stage.showing():
        result = run_interruptible(partial(play_day if fiscal else play_clone, seed, stage))
    echo_lines([json.dumps(result.figures)] if as_json else ["", *result.summary])
    if failed := [name for name, passed in result.checks.items() if not passed]:
        raise DemoFailed("these checks failed: " + "; ".join(failed))


def _require_one_mode(**modes: bool) -> None:
    chosen = [f"--{name.replace('_', '-')}" for name, is_chosen in modes.items() if is_chosen]
    if len(chosen) > 1:
        raise click.UsageError(f"{chosen[0]} cannot be combined with {' or '.join(chosen[1:])}")


async def _until_stopped(work: Callable[[], Awaitable[None]], *, until_eof: bool) -> None:
    received = None
    with receive_signals(STOP_OR_HANG_UP) as signals:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(work)
                if until_eof:
                    nursery.start_soon(_cancel_at_eof, nursery.cancel_scope)
                received = await anext(signals)
                nursery.cancel_scope.cancel()
        except* DemoFailed, trio.BrokenResourceError:
            if received is None:  # Ctrl-C reaches the programs too, and `work` may notice their exit first.
                raise


async def _cancel_at_eof(scope: trio.CancelScope) -> None:
    async for _ in input_lines():
        pass
    scope.cancel()


async def _run_festival(server: FestivalServer, stage: Stage, output: Output) -> None:
    stage.act("Starting a till, two bars, a gateway, the ledger and the office...")
    async with trio.open_nursery() as nursery:
        address = await nursery.start(server.run)
        assert server.festival is not None
        if server.festival.is_scripted:
            server.festival.tasks.start_soon(play_script, server.festival, address, stage, output)
        else:
            announce = partial(_announce, output, address)
            announce(server.festival)
            server.on_ready = announce
            stage.act(f"Open {address}")
            stage.narrate("Ctrl-C stops the festival, and deletes its data.")


def _announce(output: Output, address: str, festival: Festival) -> None:
    programs = festival.programs
    output.emit("festival", None, address=address, directory=str(programs.site), office=programs.pages[OFFICE])
