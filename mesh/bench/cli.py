"""`tapmesh bench`: benchmark commands with text or JSON output."""

from __future__ import annotations

import json
from typing import Any

import click

from mesh.bench.disk import BenchDisk
from mesh.bench.sync import measure_sync
from mesh.bench.workload import WorkloadSize
from mesh.commands.output import echo
from reader.chips.timing import Chip

_DISKS = "This machine's disk, a RAM disk, or simulated flash storage."


@click.group()
def bench() -> None:
    """Run benchmarks on this machine. Results have no pass or fail threshold."""


@bench.command()
@click.option("--entries", default=200_000, show_default=True, type=click.IntRange(min=1_000), help="Signed entries.")
@click.option("--logs", default=50, show_default=True, type=click.IntRange(min=2), help="Number of logs.")
@click.option("--readers", default=None, type=click.IntRange(min=1), help="Number of readers  [default: one per log]")
@click.option("--cards", default=None, type=click.IntRange(min=10), help="Wristbands  [default: 2 in 5 entries]")
@click.option("--clones", default=100, show_default=True, type=click.IntRange(min=0), help="Wristbands spent twice.")
@click.option("--rounds", default=5, show_default=True, type=click.IntRange(min=1), help="Repetitions of the test.")
@click.option("--seed", default=1, show_default=True, help="Random seed for the workload.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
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
    """Replicate a festival's taps between two processes over TLS, and find every cloned wristband.

    The median of the rounds is reported.
    """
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
@click.option("--held", default=60_000, show_default=True, type=click.IntRange(min=1_000), help="Initial entry count.")
@click.option(
    "--arriving",
    default=400_000,
    show_default=True,
    type=click.IntRange(min=5_000),
    help="Entries to replicate during the taps.",
)
@click.option("--give-way/--no-give-way", "gives_way", default=True, help="Pause replication during taps [yes].")
@click.option("--seed", default=1, show_default=True, help="Random seed for the workload and tap timing.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def tap(
    *, taps: int, chip: str, disk: str, held: int, arriving: int, seed: int, gives_way: bool, as_json: bool
) -> None:
    """Measure tap latency while the reader catches up with a peer.

    "Own" is the software's share, excluding NFC air time and disk syncs. Air time is modelled from the chip's timing
    table and added to the measurement.
    """
    # Imported lazily: only this command needs the reader package and nfcpy.
    from mesh.bench.tap import TapWorkload, measure_tap  # noqa: PLC0415

    workload = TapWorkload(taps, held, arriving, BenchDisk(disk), gives_way, seed, Chip(chip))
    result = measure_tap(workload, _quiet if as_json else echo)
    if as_json:
        click.echo(json.dumps(result))
    else:
        _show_tap(result)


@bench.command()
@click.option("--entries", default=50_000, show_default=True, type=click.IntRange(min=1_000), help="Signed entries.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def settle(entries: int, *, as_json: bool) -> None:
    """Measure the settlement ledger's throughput, in one process and without a network.

    Reports entries posted per second, with and without signature verification. Compare 50,000 entries with 500,000:
    throughput should barely fall as the ledger grows.
    """
    # Imported lazily: only this command needs the settlement service.
    from mesh.bench.settle import measure_settle  # noqa: PLC0415

    result = measure_settle(entries, _quiet if as_json else echo)
    if as_json:
        click.echo(json.dumps(result))
    else:
        last, cpu = result["last_batch_entries_per_s"], result["cpu_us_per_entry"]
        echo(f"{result['entries_per_s']:,} entries/s booked, {last:,} in the last batch; {cpu} us of CPU an entry")
        echo(f"{result['verified_entries_per_s']:,} entries/s until all signatures are checked too")


def _quiet(text: str) -> None:
    """Discard progress messages in JSON mode."""


def _show_tap(result: dict[str, Any]) -> None:
    echo(f"{'milliseconds':<20}" + "".join(f"{name.replace('_', '.'):>9}" for name in result["total_ms"]))
    rows = {"whole tap": result["total_ms"], "own": result["own_ms"], **result["stages"]}
    for name, values in rows.items():
        echo(f"{name.replace('_', ' '):<20}" + "".join(f"{value:>9.2f}" for value in values.values()))
    share, rate = result["overlap_share"], result["taken_in_entries_per_s"]
    echo(f"{share:.1%} of {result['taps']:,} taps overlapped with replication, which ran at {rate:,} entries/s")
    echo(f"Air time is modelled for the chip {result['chip']}. The NFC reader's serial or USB link is excluded.")


def _show_sync(result: dict[str, Any]) -> None:
    memory = result["peak_rss_mb"]
    echo(f"{result['entries_per_s']:,} entries/s of {result['entry_bytes']} bytes, until all wristbands can be queried")
    limit = result["limit_entries_per_s"]
    echo(f"{result['share_of_limit']:.0%} of decode, links and insert alone ({limit:,} entries/s)")
    echo(f"every signature verified after {result['all_signatures_verified_s']} s")
    echo(f"{result['wire_bytes_per_entry']} bytes on the wire and {result['disk_bytes_per_entry']} on disk an entry")
    echo(f"peak memory: sender {memory['sender']} MB, receiver {memory['receiver']} MB")
    echo(f"{result['conflicts_found']} cloned wristbands among {result['cards']:,}, all found")
