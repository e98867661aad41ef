"""`tapmesh bench`: measurements, for people and (`--json`) for programs."""

from __future__ import annotations

import json
from typing import Any

import click

from mesh.bench.disk import BenchDisk
from mesh.bench.sync import measure_sync
from mesh.bench.workload import WorkloadSize
from mesh.commands.output import echo
from reader.chips.timing import Chip

_DISKS = "This one, none that takes time, or a board's flash."


@click.group()
def bench() -> None:
    """Measure this machine. Nothing here is a test: numbers are for reading and comparing."""


@bench.command()
@click.option("--entries", default=200_000, show_default=True, type=click.IntRange(min=1_000), help="Signed entries.")
@click.option("--logs", default=50, show_default=True, type=click.IntRange(min=2), help="Logs that hold them.")
@click.option(
    "--readers", default=None, type=click.IntRange(min=1), help="Devices that wrote them  [default: a log each]"
)
@click.option("--cards", default=None, type=click.IntRange(min=10), help="Wristbands  [default: 2 in 5 entries]")
@click.option("--clones", default=100, show_default=True, type=click.IntRange(min=0), help="Wristbands spent twice.")
@click.option("--rounds", default=5, show_default=True, type=click.IntRange(min=1), help="The median is reported.")
@click.option("--seed", default=1, show_default=True, help="Varies cards and amounts.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object, for programs.")
def sync(
    entries: int,
    logs: int,
    readers: int | None,
    cards: int | None,
    clones: int,
    rounds: int,
    seed: int,
    *,
    as_json: bool,
) -> None:
    """Replicate a festival's taps between two processes over TLS, and find every cloned wristband."""
    scale = WorkloadSize(entries, logs, entries * 2 // 5 if cards is None else cards, clones, readers)
    result = measure_sync(scale, rounds, seed, _quiet if as_json else echo)
    if as_json:
        click.echo(json.dumps(result))
    else:
        _show_sync(result)


@bench.command()
@click.option("--taps", default=20_000, show_default=True, type=click.IntRange(min=1), help="Sales.")
@click.option(
    "--chip",
    type=click.Choice([chip.value for chip in Chip]),
    default=Chip.ISO_DEP.value,
    show_default=True,
    help="The wristbands' chip. iso-dep exists only in the emulator.",
)
@click.option(
    "--disk", type=click.Choice([disk.value for disk in BenchDisk]), default="here", show_default=True, help=_DISKS
)
@click.option("--held", default=60_000, show_default=True, type=click.IntRange(min=1_000), help="Entries held before.")
@click.option(
    "--arriving",
    default=400_000,
    show_default=True,
    type=click.IntRange(min=5_000),
    help="Entries to take in.",
)
@click.option(
    "--give-way/--no-give-way", "gives_way", default=True, help="Whether replication gives way to taps [yes]."
)
@click.option("--seed", default=1, show_default=True, help="Varies cards, amounts and moments.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object, for programs.")
def tap(
    *, taps: int, chip: str, disk: str, held: int, arriving: int, seed: int, gives_way: bool, as_json: bool
) -> None:
    """Sell while the reader takes in everything that the venue holds, and say how long a tap took.

    "Own" is what this program adds to the wristband's time on air and to the disk's. Air time goes by the table of the
    chip: it is added, not waited for.
    """
    # Here, because only this needs the reader, and so nfcpy.
    from mesh.bench.tap import TapWorkload, measure_tap  # noqa: PLC0415

    work = TapWorkload(taps, held, arriving, BenchDisk(disk), gives_way, seed, Chip(chip))
    result = measure_tap(work, _quiet if as_json else echo)
    if as_json:
        click.echo(json.dumps(result))
    else:
        _show_tap(result)


@bench.command()
@click.option("--entries", default=50_000, show_default=True, type=click.IntRange(min=1_000), help="Signed entries.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object, for programs.")
def settle(entries: int, *, as_json: bool) -> None:
    """Book a night in the settlement's ledger, in one process and without a network.

    Says how many entries a second are booked, from the first batch to the last, and how many until all their signatures
    are checked too. Compare 50,000 entries with 500,000: a ledger that grows should hardly become slower.
    """
    # Here, because only this needs the settlement service.
    from mesh.bench.settle import measure_settle  # noqa: PLC0415

    result = measure_settle(entries, _quiet if as_json else echo)
    if as_json:
        click.echo(json.dumps(result))
    else:
        last, cpu = result["last_batch_entries_per_s"], result["cpu_us_per_entry"]
        echo(f"{result['entries_per_s']:,} entries/s booked, {last:,} in the last batch; {cpu} us of CPU an entry")
        echo(f"{result['verified_entries_per_s']:,} entries/s until all signatures are checked too")


def _quiet(text: str) -> None:
    """A program reads the result only."""


def _show_tap(result: dict[str, Any]) -> None:
    echo(f"{'milliseconds':<20}" + "".join(f"{name.replace('_', '.'):>9}" for name in result["total_ms"]))
    rows = {"whole tap": result["total_ms"], "own": result["own_ms"], **result["stages"]}
    for name, values in rows.items():
        echo(f"{name.replace('_', ' '):<20}" + "".join(f"{value:>9.2f}" for value in values.values()))
    share, rate = result["overlap_share"], result["taken_in_entries_per_s"]
    echo(f"{share:.1%} of {result['taps']:,} taps met replication at work, which took in {rate:,} entries/s")
    echo(f"Air time is modelled for the chip {result['chip']}. The NFC reader's serial or USB link is excluded.")


def _show_sync(result: dict[str, Any]) -> None:
    memory = result["peak_rss_mb"]
    echo(
        f"{result['entries_per_s']:,} entries/s of {result['entry_bytes']} bytes, until the last card can be asked for"
    )
    limit = result["limit_entries_per_s"]
    echo(f"{result['share_of_limit']:.0%} of decode, links and insert alone ({limit:,} entries/s)")
    echo(f"every signature verified after {result['all_signatures_verified_s']} s")
    echo(f"{result['wire_bytes_per_entry']} bytes on the wire and {result['disk_bytes_per_entry']} on disk an entry")
    echo(f"peak memory: sender {memory['sender']} MB, receiver {memory['receiver']} MB")
    echo(f"{result['conflicts_found']} cloned wristbands among {result['cards']:,}, all found")
