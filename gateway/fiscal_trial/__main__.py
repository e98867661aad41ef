"""Command line of the mock fiscal API, which listens on 127.0.0.1 and forwards nothing::

    python -m gateway.fiscal_trial --port 8890 --systems 1

The server prints an API key. Commands on standard input inject faults, move the clock or show the journal.
"""

import secrets
from contextlib import aclosing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.fiscal_trial.faults import parse_clock_offset, parse_fault, parse_refusal
from gateway.fiscal_trial.initial_state import TrialKey, create_state, set_up_venue
from gateway.fiscal_trial.server import FiscalTrial
from gateway.fiscal_trial.settings import TrialSettings
from mesh.commands.output import exit_on_error
from mesh.commands.running import run_interruptible
from mesh.errors import LocalError
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import input_lines
from mesh.values import replace

LOOPBACK: Final = "127.0.0.1"


async def run(
    trial: FiscalTrial, output: Output, port: int, group: TrialKey, unit: TrialKey | None, systems: list[str]
) -> None:
    """Serve requests and execute commands from standard input until cancelled."""
    try:
        listeners = await trio.open_tcp_listeners(port, host=LOOPBACK)
    except OSError as error:
        raise LocalError(f"cannot listen on port {port} ({error}): choose another one with --port") from error
    port = listeners[0].socket.getsockname()[1]
    key = unit or group
    lines = [
        f"the mock fiscal API is listening on http://{LOOPBACK}:{port}",
        f"API key of the {'unit' if unit else 'GROUP'}: {key.key}, secret {key.secret}",
        *(f"system {id_}" for id_ in systems),
    ]
    output.emit(
        "listening",
        "\n".join(lines),
        port=port,
        group={"key": group.key, "secret": group.secret},
        unit={"key": unit.key, "secret": unit.secret} if unit else None,
        systems=systems,
    )
    async with trio.open_nursery() as nursery, aclosing(input_lines()) as commands:
        nursery.start_soon(trio.serve_listeners, trial.serve, listeners)
        async for line in commands:
            trial.run_command(line)


def _parse_settings(assignments: tuple[str, ...]) -> TrialSettings:
    settings = TrialSettings()
    for assignment in assignments:
        name, _, value = assignment.partition("=")
        settings = settings.with_value(name, value)
    return settings


def _check_writable(journal: Path) -> None:
    try:
        journal.open("a", encoding="utf-8").close()
    except OSError as error:
        raise LocalError(f"the journal cannot be written ({error}): choose another file with --journal") from error


@click.command()
@click.option("--port", type=click.IntRange(0, 65_535), default=8890, show_default=True, help="0 picks a free port.")
@click.option("--systems", type=click.IntRange(0, 1_000), default=0, help="Provision this many systems at startup.")
@click.option("--set", "chosen", multiple=True, metavar="NAME=VALUE", help="Override an undocumented behaviour.")
@click.option("--does", default="", metavar="TROUBLE", help="Initial fault, for example: always busy 3.")
@click.option("--clock", default="now", help="An offset such as +23h, or a time with a UTC offset.")
@click.option(
    "--journal", type=click.Path(dir_okay=False, path_type=Path), help="Append received records to this file."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON Lines.")
def fiscal_trial(
    port: int, systems: int, chosen: tuple[str, ...], does: str, clock: str, journal: Path | None, as_json: bool
) -> None:
    """Run a mock fiscal API on 127.0.0.1. Type 'help' for the commands that control it."""
    with exit_on_error():
        output = Output(as_json)
        now = datetime.now(UTC)
        try:
            settings = _parse_settings(chosen)
            clock_offset = parse_clock_offset(clock, now, timedelta())
        except ValueError as error:
            raise LocalError(str(error)) from error
        if does and not (parse_fault(does) or parse_refusal(does)):
            raise LocalError(f"{does!r} is not a known fault: start without --does and type help")
        if journal:
            _check_writable(journal)
        state, group = create_state(secrets.token_bytes(32), now + clock_offset)
        state, unit, ids = replace(state, settings=settings), None, list[str]()
        if systems:
            state, unit, ids = set_up_venue(state, group, systems, now + clock_offset)
        trial = FiscalTrial(output, state, clock_offset, journal)
        if does:
            trial.run_command(does)
        run_interruptible(partial(run, trial, output, port, group, unit, ids))


if __name__ == "__main__":
    fiscal_trial()
