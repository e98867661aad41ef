"""`tapmesh wristband personalise` and `reset`. Keep imports light, as in :mod:`reader.cli_wristband`."""

from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from mesh.commands.options import venue_option
from mesh.commands.output import EXIT_LOCAL, echo

if TYPE_CHECKING:
    from reader.office import Job, WristbandDesk

_DEVICE = click.option("--device", "device_path", help="NFC reader, as for 'tapmesh reader run' [default: detected].")
_COUNT = click.option("--count", type=click.IntRange(1), help="Stop after this many wristbands [default: at Ctrl-C].")


@click.command()
@venue_option
@_DEVICE
@_COUNT
def personalise(venue: Path, device_path: str | None, count: int | None) -> None:
    """Write the event's keys to blank NTAG 424 DNA wristbands, at the office.

    First run 'tapmesh venue keys on'. The exit code is 2 if a wristband was refused.
    """
    _work(venue, device_path, count, lambda desk: desk.personalising(), "personalised")


@click.command()
@venue_option
@_DEVICE
@_COUNT
def reset(venue: Path, device_path: str | None, count: int | None) -> None:
    """Return NTAG 424 DNA wristbands to their factory state, at the office.

    A wristband that was used is reset only if the event has ended, the office has all its entries, and nothing is owed
    to the guest. First run 'tapmesh venue publish'. The exit code is 2 if a wristband was refused.
    """
    _work(venue, device_path, count, lambda desk: desk.resetting(), "reset")


def _work(
    venue: Path, device_path: str | None, count: int | None, choose: Callable[[WristbandDesk], Job], done: str
) -> None:
    from mesh.office.hosted import REGISTER_DIRECTORY  # noqa: PLC0415
    from reader.chips.radio import NO_DEVICE  # noqa: PLC0415
    from reader.office import Verdict, open_desk, process_wristbands  # noqa: PLC0415
    from reader.program.detection import open_reader  # noqa: PLC0415

    if device_path == NO_DEVICE:
        raise click.BadParameter("this command needs an NFC reader", param_hint="--device")
    tally = Counter[Verdict]()
    with open_desk(venue) as desk:
        job = choose(desk)
        _, antenna = open_reader(device_path, venue / REGISTER_DIRECTORY)
        with closing(antenna), suppress(KeyboardInterrupt):
            echo("Present wristbands one at a time. Press Ctrl-C to finish.")
            for outcome in process_wristbands(antenna, job):
                if outcome.verdict is not Verdict.INTERRUPTED:
                    tally[outcome.verdict] += 1
                echo(f"{'' if outcome.verdict is Verdict.INTERRUPTED else tally.total():>5}  {outcome.text}")
                if tally.total() == count:
                    break
    echo(f"{tally[Verdict.DONE]} {done}, {tally[Verdict.UNCHANGED]} unchanged, {tally[Verdict.REFUSED]} refused.")
    if tally[Verdict.REFUSED]:
        raise click.exceptions.Exit(EXIT_LOCAL)
