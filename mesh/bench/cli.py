"""`tapmesh bench`: benchmark commands with text or JSON output."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from mesh.bench.disk import BenchDisk
from mesh.bench.festival.layout import REFERENCE_READERS, REFERENCE_SALES, FestivalSize
from mesh.bench.festival.table import Row, format_table
from mesh.bench.sync import measure_sync
from mesh.bench.workload import WorkloadSize
from mesh.commands.output import echo
from mesh.core.text import format_count
from mesh.limits import BATCH_ENTRIES_MAX
from reader.chips.timing import LAYOUTS, Chip

_DISKS = "This machine's disk, a RAM disk, or simulated flash storage."
_BULK_TRANSFER_OPTIONS = ("held", "arriving", "gives_way", "frequent_checkpoints")
_sales_option = click.option(
    "--sales", default=REFERENCE_SALES, show_default=True, type=click.IntRange(2000), help="Size of the festival."
)
_readers_option = click.option(
    "--readers", default=REFERENCE_READERS, show_default=True, type=click.IntRange(5, 500), help="Bars and tills."
)
_keep_option = click.option(
    "--keep",
    type=click.Path(path_type=Path, file_okay=False),
    help="Keep the generated festival in this directory, or reuse that of 'bench festival --keep'.",
)


@click.group()
def bench() -> None:
    """Run benchmarks on this machine. Results have no pass or fail threshold."""


@bench.command()
@click.option(
    "--entries", default=200_000, show_default=True, type=click.IntRange(min=1_000), help="Number of log entries."
)
@click.option("--logs", default=50, show_default=True, type=click.IntRange(min=2), help="Number of logs.")
@click.option("--readers", default=None, type=click.IntRange(min=1), help="Number of readers  [default: one per log]")
@click.option("--cards", default=None, type=click.IntRange(min=10), help="Wristbands  [default: 2 in 5 entries]")
@click.option(
    "--clones", default=100, show_default=True, type=click.IntRange(min=0), help="Number of cloned wristbands."
)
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
    _print_result(result, _show_sync, as_json=as_json)


@bench.command()
@click.option(
    "--whole", is_flag=True, help="Time the whole tap, with a PN532's serial line and the screen. Needs Chromium."
)
@click.option(
    "--baud",
    default=921_600,
    show_default=True,
    type=click.IntRange(115_200, 921_600),
    help="With --whole: the speed of the serial line.",
)
@click.option(
    "--error-rate",
    default=0.0,
    type=click.FloatRange(0, 0.1),
    help="With --whole: the share of radio frames that are lost, garbled or refused, such as 0.001.",
)
@click.option("--taps", type=click.IntRange(min=1), help="Number of sales  [default: 20000, or 1000 with --whole]")
@click.option(
    "--chip",
    type=click.Choice([chip.value for chip in Chip]),
    help="The wristbands' chip. iso-dep exists only in the emulator  [default: iso-dep, or ntag213 with --whole]",
)
@click.option("--keyed", is_flag=True, help="Use keyed wristbands. Implies --chip ntag424.")
@click.option(
    "--disk", type=click.Choice([disk.value for disk in BenchDisk]), default="here", show_default=True, help=_DISKS
)
@click.option(
    "--held", default=60_000, show_default=True, type=click.IntRange(min=1_000), help="Entries already stored."
)
@click.option(
    "--arriving",
    default=400_000,
    show_default=True,
    type=click.IntRange(min=5_000),
    help="Entries to replicate during the taps.",
)
@click.option("--give-way/--no-give-way", "gives_way", default=True, help="Pause replication during taps [yes].")
@click.option("--frequent-checkpoints", is_flag=True, help="Write checkpoints back to back, so that taps overlap them.")
@click.option("--seed", default=1, show_default=True, help="Random seed for the workload and tap timing.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def tap(  # noqa: PLR0913 - one parameter per option
    *,
    whole: bool,
    baud: int,
    error_rate: float,
    taps: int | None,
    chip: str | None,
    keyed: bool,
    disk: str,
    held: int,
    arriving: int,
    seed: int,
    gives_way: bool,
    frequent_checkpoints: bool,
    as_json: bool,
) -> None:
    """Measure tap latency: the reader's share while it catches up with a peer, or with --whole the guest's wait.

    The "software" row excludes NFC air time and disk syncs. Air time is modelled from the chip's timing
    table and added to the measurement.

    --whole times an otherwise idle reader from the wristband's entering the field until Chromium has painted the
    result. nfcpy's driver talks to an emulated PN532 over a paced serial line. 1000 taps take about eight minutes.
    """
    # Imported lazily: only this command needs the reader package and nfcpy.
    from mesh.bench.tap import measure_tap  # noqa: PLC0415
    from mesh.bench.tap_process import TapWorkload  # noqa: PLC0415
    from mesh.bench.whole_tap import WholeTapWorkload, measure_whole_tap  # noqa: PLC0415

    if keyed and chip and Chip(chip) in LAYOUTS:
        raise click.UsageError(f"{chip} chips have no keys: use --keyed with --chip ntag424")
    model = Chip.NTAG424 if keyed else Chip(chip or (Chip.NTAG213 if whole else Chip.ISO_DEP))
    _check_tap_options(model, whole=whole)
    storage, report = BenchDisk(disk), _quiet if as_json else echo
    if whole:
        result = measure_whole_tap(
            WholeTapWorkload(taps or 1_000, model, baud, keyed, storage, seed, error_rate), report
        )
    else:
        workload = TapWorkload(
            taps or 20_000, held, arriving, storage, gives_way, seed, model, frequent_checkpoints, keyed
        )
        result = measure_tap(workload, report)
    _print_result(result, _show_whole_tap if whole else _show_tap, as_json=as_json)


def _check_tap_options(chip: Chip, *, whole: bool) -> None:
    """Refuse the options that the chosen measurement would ignore."""
    context = click.get_current_context()
    ignored = _BULK_TRANSFER_OPTIONS if whole else ("baud", "error_rate")
    for option in context.command.params:
        if option.name in ignored and context.get_parameter_source(option.name) is not ParameterSource.DEFAULT:
            raise click.UsageError(f"{option.opts[0]} {'cannot be used with' if whole else 'needs'} --whole")
    if whole and chip is Chip.ISO_DEP:
        raise click.UsageError("a PN532 reader does not accept iso-dep: use --whole with another --chip")


@bench.command()
@click.option(
    "--entries", default=50_000, show_default=True, type=click.IntRange(min=1_000), help="Number of log entries."
)
@click.option(
    "--live",
    "upload_entries",
    type=click.IntRange(1, BATCH_ENTRIES_MAX),
    help="Post a festival's receipts from 200 readers as they happen, this many entries per upload  [default: a "
    "backlog of taps in the largest uploads]",
)
@click.option(
    "--ledger",
    "address",
    metavar="postgresql://...",
    help="Also measure this database, on the same uploads. Uses temporary schemas, and drops them.",
)
@click.option("--venues", default=1, type=click.IntRange(1, 100), help="With --ledger: then run this many at once.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def settle(entries: int, upload_entries: int | None, address: str | None, venues: int, *, as_json: bool) -> None:
    """Measure the settlement ledger's throughput, without gateways.

    Reports entries posted per second, with and without signature verification. Compare 50,000 entries with 500,000:
    throughput should barely fall as the ledger grows.
    """
    # Imported lazily: only this command needs the settlement service.
    from mesh.bench.settle import measure_settle  # noqa: PLC0415

    if venues > 1 and address is None:
        raise click.UsageError("--venues needs --ledger")
    report = _quiet if as_json else echo
    result = measure_settle(entries, report, upload_entries=upload_entries, address=address, venues=venues)
    _print_result(result, _show_settle, as_json=as_json)


@bench.command()
@click.option(
    "--sales",
    default=REFERENCE_SALES,
    show_default=True,
    type=click.IntRange(1_000, 10 * REFERENCE_SALES),
    help="Sales at full size.",
)
@click.option(
    "--readers",
    default=REFERENCE_READERS,
    show_default=True,
    type=click.IntRange(5, 500),
    help="Number of bars and tills.",
)
@click.option(
    "--keep",
    type=click.Path(path_type=Path, file_okay=False),
    help="Keep the generated stores in this directory, and reuse those that are already there.",
)
@click.option(
    "--row",
    "rows",
    type=click.Choice([row.value for row in Row]),
    multiple=True,
    help="Run only this measurement; repeatable [default: all].",
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def festival(sales: int, readers: int, keep: Path | None, rows: tuple[str, ...], *, as_json: bool) -> None:
    """Measure the real programs on a whole festival's logs, at a tenth of its size and at full size.

    Covers restarts, live sales, a spare reader, phones, storage, reports, replication and taps. The default size needs
    about 45 minutes and 4 GB of disk. Linux only; all traffic stays on loopback. Progress is printed to standard error.

    The rows that begin with 'clone' measure how soon a distant bar declines a copied wristband, and its data use. They
    run only at full size, and keep no stores. A phone needs Chromium, and nginx unless it walks.
    """
    # Imported lazily: only this command needs both the reader and the gateway.
    from mesh.bench.festival.run import measure_festival  # noqa: PLC0415

    result = measure_festival(FestivalSize(sales, readers), set(map(Row, rows or Row)), keep, _report_progress)
    for line in [json.dumps(result)] if as_json else format_table(result["sizes"]):
        click.echo(line)


@bench.command()
@click.option(
    "--claims", default=40_000, show_default=True, type=click.IntRange(100, 400_000), help="Number of claims."
)
@_readers_option
@_keep_option
@click.option("--max-transfers", type=click.IntRange(1), help="Split the claims into runs of this size.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def payouts(claims: int, readers: int, keep: Path | None, max_transfers: int | None, *, as_json: bool) -> None:
    """Import, sign and export a payout run after a festival with ten sales per claim.

    Runs the real office commands, gateway and settlement service on loopback. Linux only.
    """
    from mesh.bench.festival.payouts import measure_payouts  # noqa: PLC0415 - like `festival`

    result = measure_payouts(claims, readers, keep, _report_progress, max_transfers)
    if as_json:
        click.echo(json.dumps(result))
        return
    for name, usage in result["commands"].items():
        click.echo(f"payouts {name}: {_format_usage(usage)}")


@bench.command()
@_sales_option
@_readers_option
@_keep_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def closing(sales: int, readers: int, keep: Path | None, *, as_json: bool) -> None:
    """Time the end of a festival: lost readers, standard outcomes, an archive, payouts and expiry.

    Runs the real office, gateway and settlement service on loopback. Linux only.
    """
    from mesh.bench.festival.closing import measure_closing  # noqa: PLC0415 - like `festival`

    _print_result(measure_closing(sales, readers, keep, _report_progress), _show_closing, as_json=as_json)


@bench.command()
@_sales_option
@_readers_option
@_keep_option
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def office(sales: int, readers: int, keep: Path | None, *, as_json: bool) -> None:
    """Time the pages of 'tapmesh office' at a festival: at rest, while sales arrive, and after a restart.

    Runs the real office and a reader on loopback. Linux only.
    """
    from mesh.bench.festival.office import measure_office  # noqa: PLC0415 - like `festival`

    result = measure_office(FestivalSize(sales, readers), keep, _report_progress)
    if as_json:
        click.echo(json.dumps(result))
        return
    for name, phase in result["phases"].items():
        click.echo(f"{name}: ready after {phase['ready_s']:.1f} s, {phase['cpu_s']:.1f} CPU s, {phase['peak_mb']} MB")
        for page, slowest_ms in phase["slowest_ms"].items():
            click.echo(f"  {slowest_ms:5} ms  {page}")


def _print_result(result: dict[str, Any], show: Callable[[dict[str, Any]], None], *, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps(result))
    else:
        show(result)


def _report_progress(text: str) -> None:
    click.echo(text, err=True)


def _quiet(text: str) -> None:
    """Discard progress messages in JSON mode."""


def _format_usage(usage: dict[str, float]) -> str:
    formats = {"cpu_s": "{:.1f} CPU s", "wall_s": "{:.1f} s", "peak_mb": "{} MB"}
    return ", ".join(formats[key].format(figure) for key, figure in usage.items())


def _show_closing(result: dict[str, Any]) -> None:
    for name, usage in result["steps"].items():
        echo(f"{name}: {_format_usage(usage)}")


def _show_settle(result: dict[str, Any]) -> None:
    _show_ledger_rates(result)
    if postgres := result.get("postgresql"):
        share, disk = postgres["share_of_sqlite"], postgres["disk_bytes_per_entry"]
        echo(f"On PostgreSQL, {share:.0%} of SQLite's rate and {disk} bytes on disk per entry:")
        _show_ledger_rates(postgres)
        echo(", ".join(f"{name} = {value!r}" for name, value in postgres["server"].items()))
    if venues := result.get("venues"):
        echo(f"{venues['count']} venues at once: {venues['verified_entries_per_s']:,} entries/s posted and verified")


def _show_ledger_rates(rates: dict[str, Any]) -> None:
    last, cpu = rates["last_batch_entries_per_s"], rates["cpu_us_per_entry"]
    echo(f"{rates['entries_per_s']:,} entries/s posted, {last:,} in the last batch; {cpu} us of CPU per entry")
    echo(f"{rates['verified_entries_per_s']:,} entries/s including signature verification")


def _show_quantiles(rows: dict[str, dict[str, float]]) -> None:
    echo(f"{'milliseconds':<20}" + "".join(f"{name.replace('_', '.'):>9}" for name in next(iter(rows.values()))))
    for name, values in rows.items():
        echo(f"{name.replace('_', ' '):<20}" + "".join(f"{value:>9.2f}" for value in values.values()))


def _show_whole_tap(result: dict[str, Any]) -> None:
    _show_quantiles({"whole tap": result["total_ms"], **result["stages"]})
    echo("Between the poll and the painting, as the reader timed it:")
    _show_quantiles(result["reader_stages"])
    echo("Other whole taps:")
    _show_quantiles({"top-up": result["top_up_ms"], "first top-up": result["first_top_up_ms"]})
    chip, traffic = _chip_name(result), f"{result['host_commands']} commands and {result['line_bytes']} bytes"
    sales = format_count(result["taps"], "sale")
    echo(f"{sales} with the chip {chip}, each of up to {traffic} at {result['baud']:,} baud")
    if error_rate := result["error_rate"]:
        echo(f"One radio frame in {1 / error_rate:,.0f} was lost, garbled or refused, on average.")
    echo("The chip, the PN532 and its line are modelled. A USB adapter's latency and the display's are excluded.")
    _show_priority(result)


def _show_priority(result: dict[str, Any]) -> None:
    if not result["has_priority"]:
        echo("The reader ran at normal priority. Run this as root to give it the priority of its systemd unit.")


def _chip_name(result: dict[str, Any]) -> str:
    return f"{result['chip']}{', keyed' if result['keyed'] else ''}"


def _show_tap(result: dict[str, Any]) -> None:
    _show_quantiles({"poll to approval": result["total_ms"], "software": result["own_ms"], **result["stages"]})
    share, rate = result["overlap_share"], result["taken_in_entries_per_s"]
    echo(f"{share:.1%} of {result['taps']:,} taps overlapped with replication, which ran at {rate:,} entries/s")
    if during := result["own_during_checkpoint_ms"]:
        count = result["taps_during_checkpoint"]
        echo(f"{count:,} taps during a checkpoint: software p50 {during['p50']:.2f}, p99.9 {during['p99_9']:.2f}")
    echo(f"Air time is modelled for the chip {_chip_name(result)}. --whole adds the NFC reader and the screen.")
    _show_priority(result)


def _show_sync(result: dict[str, Any]) -> None:
    memory = result["peak_rss_mb"]
    echo(f"{result['entries_per_s']:,} entries/s of {result['entry_bytes']} bytes, until all wristbands can be queried")
    limit = result["limit_entries_per_s"]
    echo(f"{result['share_of_limit']:.0%} of the limit set by decoding, hash checks and inserts ({limit:,} entries/s)")
    bare, bare_share = result["bare_entries_per_s"], result["bare_share_of_limit"]
    echo(f"{bare:,} entries/s for a bare node without payment views, {bare_share:.0%} of the same limit")
    echo(f"every signature verified after {result['all_signatures_verified_s']} s")
    echo(f"{result['wire_bytes_per_entry']} bytes on the wire and {result['disk_bytes_per_entry']} on disk per entry")
    echo(f"peak memory: sender {memory['sender']} MB, receiver {memory['receiver']} MB")
    echo(f"{result['conflicts_found']} cloned wristbands among {result['cards']:,}, all found")
