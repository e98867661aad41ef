"""`tapmesh latency`: tap latency percentiles and their causes, read from the replicated telemetry logs."""

import shutil
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import inspection_options, print_json, print_lines, resolve_device_directory
from mesh.core.device_name import same_device_name
from mesh.core.kinds import Lane
from mesh.errors import LocalError
from mesh.payments.entries.latency import TAIL_QUANTILE, LatencyStats
from mesh.payments.entries.latency_body import CAUSES, STAGES, Measure
from mesh.payments.storage.stored_state import StoredState
from mesh.payments.storage.stores import open_stores, require_store
from mesh.payments.views.monitoring.latency import LatencyView, ReaderLatency
from mesh.shell.system.output import Json
from mesh.shell.system.plot import Axis, Line, draw_plot

FOLLOW_INTERVAL_S: Final = 2.0
QUANTILES: Final = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
TOTALS: Final = (Measure.TOTAL, Measure.OWN, Measure.REFUSED, Measure.UNFINISHED)
FINGERPRINT_DIGITS_SHOWN: Final = 8
"""Digits shown for readers that share a name, and the shortest prefix that `--reader` accepts."""
LABELS: Final = {
    Measure.TOTAL: "approved taps",
    Measure.OWN: "software overhead",
    Measure.REFUSED: "declined taps",
    Measure.UNFINISHED: "unfinished taps",
    Measure.SENSE: "wristband detection",
    Measure.PAINTED: "screen update",
    Measure.DISK: "disk",
    Measure.STORE: "another write on this reader",
    Measure.VIEWS: "processing synced entries",
    Measure.LOOP: "other tasks",
    Measure.COLLECTOR: "garbage collection",
}

CURVES: Final = (("approved taps", "t", "cyan", Measure.TOTAL), ("software overhead", "o", "magenta", Measure.OWN))
_PLOT_COLUMNS_MAX: Final = 90
_PLOT_STEPS: Final = 120


class ReaderLookupError(LocalError):
    """The name or fingerprint matches no measured reader, or several."""


@click.command()
@click.option("--reader", "query", metavar="NAME", help="Show one reader, by name or fingerprint.")
@inspection_options(refresh="whenever the figures change", unit=", with times in milliseconds")
def latency(query: str | None, place: Path | None, directory: Path | None, follow: bool, as_json: bool) -> None:
    """Show tap latency by stage and by reader, and the causes of the slowest taps.

    Covers every reader whose logs the device in DIR stores. Readers report ten seconds after their first tap, then at
    growing intervals of up to ten minutes, and on shutdown. Read-only; safe while the device is running.

    Times run from the poll that found the wristband to the result on the screen. The guest also waits for that poll:
    'tapmesh bench tap --whole' includes it. 'unfinished taps' left the order open: the wristband was removed too
    early, or the reader had to wait for staff or the settlement service.

    \b
    Examples:
      tapmesh latency /var/lib/tapmesh/bar-a
      tapmesh latency /var/lib/tapmesh/bar-a --reader "Bar B"
      tapmesh latency ./gateway --follow
    """
    with suppress(KeyboardInterrupt):
        for report in _poll_reports(resolve_device_directory(place, directory), follow=follow):
            _print_report(report, query, as_json=as_json, follow=follow)


class LatencyReport:
    """A snapshot of the latency statistics, for the venue and per reader."""

    def __init__(self, venue: LatencyStats, readers: list[ReaderLatency]) -> None:
        self.venue, self.readers = venue, readers

    def fields(self) -> dict[str, Json]:
        return {
            **_count_fields(self.venue),
            "venue": _quantile_fields(self.venue),
            "readers": [_reader_fields(reader) for reader in self.readers],
            "tail": _tail_fields(self.venue),
        }

    def find_reader(self, query: str) -> ReaderLatency:
        """Look up a reader by name or fingerprint prefix, or raise :class:`ReaderLookupError`."""
        digits = query.replace(" ", "")
        matches = [reader for reader in self.readers if same_device_name(reader.device.name, query)] or [
            reader
            for reader in self.readers
            if len(digits) >= FINGERPRINT_DIGITS_SHOWN
            and reader.device.fingerprint.replace(" ", "").startswith(digits.lower())
        ]
        match matches:
            case [reader]:
                return reader
            case []:
                others = ", ".join(repr(_reader_label(reader, self.readers)) for reader in self.readers)
                raise ReaderLookupError(
                    f"this device has no measurements for a reader called {query!r} (available: {others or 'none'}). "
                    "A reader first reports ten seconds after its first tap"
                )
            case _:
                fingerprints = ", ".join(reader.device.fingerprint for reader in matches)
                raise ReaderLookupError(
                    f"several devices are called {query!r}: specify a fingerprint, one of {fingerprints}"
                )


def read_report(directory: Path, view: LatencyView) -> LatencyReport:
    """Fold the stored telemetry logs into `view` and return a snapshot, or raise `StoreDamaged`."""
    require_store(directory)
    with open_stores(directory) as stores:
        state = StoredState.of_closes(stores)
        for log_id, genesis in state.geneses.items():
            for batch in state.batches(log_id) if genesis.lane is Lane.TELEMETRY else ():
                view.fold(batch, genesis)
    trust = state.views.trust
    return LatencyReport(view.venue(trust.counts), view.readers(trust.counts))


def _poll_reports(directory: Path, *, follow: bool) -> Iterator[LatencyReport]:
    view = LatencyView()
    previous = None
    while True:
        report = read_report(directory, view)
        fields = report.fields()
        if fields != previous:
            previous = fields
            yield report
        if not follow:
            return
        time.sleep(FOLLOW_INTERVAL_S)


def _print_report(report: LatencyReport, query: str | None, *, as_json: bool, follow: bool) -> None:
    reader = None if query is None else report.find_reader(query)
    if as_json:
        print_json(
            report.fields() if reader is None else {**_reader_fields(reader), "tail": _tail_fields(reader.latency)}
        )
        return
    lines = report_lines(report) if reader is None else reader_lines(reader)
    latency = report.venue if reader is None else reader.latency
    if latency.taps:
        columns = shutil.get_terminal_size().columns
        lines += ["", _plot(latency, columns, colours=sys.stdout.isatty())]
    print_lines(lines, follow=follow)


def report_lines(report: LatencyReport) -> list[str]:
    venue = report.venue
    if not venue.distributions:
        return ["No taps were measured in this device's logs. A reader first reports ten seconds after its first tap."]
    lines = [*_tables(venue), "", "Approved taps by reader (--reader NAME shows its stages)"]
    lines += [
        _format_row(f"  {_reader_label(reader, report.readers)}", reader.latency, Measure.TOTAL)
        for reader in report.readers
    ]
    return lines + _tail_lines(venue)


def reader_lines(reader: ReaderLatency) -> list[str]:
    title = f"{reader.device.name}, {reader.device.fingerprint}"
    return [title, "", *_tables(reader.latency), *_tail_lines(reader.latency)]


def _tables(latency: LatencyStats) -> list[str]:
    def rows(measures: Iterable[Measure], indent: str = "  ") -> list[str]:
        measured = [measure for measure in measures if measure in latency.distributions]
        return [_format_row(indent + measure_label(measure), latency, measure) for measure in measured]

    heading = f"{'From poll to result, in ms':<34}{'Taps':>8}" + "".join(
        f"{name.replace('_', '.'):>9}" for name in QUANTILES
    )
    return [heading, *rows(TOTALS, ""), "", "Stages", *rows(STAGES), "", "Time spent waiting for", *rows(CAUSES)]


def measure_label(measure: Measure) -> str:
    return LABELS.get(measure, measure.name.lower().replace("_", " "))


def _tail_lines(venue: LatencyStats) -> list[str]:
    tail = venue.tail()
    if not tail:
        return []
    slow_ms = venue.quantile_us(Measure.TOTAL, TAIL_QUANTILE) / 1000
    lines = ["", f"Causes of slow taps (the slowest tap in every 64, if it took {slow_ms:.0f} ms or more)"]
    for cause in tail:
        each_ms = cause.excess_us / cause.taps / 1000
        lines.append(f"  {cause.taps:>5} x {measure_label(cause.measure)}, {each_ms:.0f} ms more than usual")
    return lines


def _format_row(name: str, latency: LatencyStats, measure: Measure) -> str:
    values = "".join(f"{latency.quantile_us(measure, quantile) / 1000:>9.1f}" for quantile in QUANTILES.values())
    return f"{name:<34}{latency.count(measure):>8}{values}"


def _reader_label(reader: ReaderLatency, readers: list[ReaderLatency]) -> str:
    """Return the reader's name, plus a fingerprint prefix if the name is ambiguous."""
    namesakes = sum(other.device.name == reader.device.name for other in readers)
    return reader.device.name if namesakes == 1 else f"{reader.device.name} {reader.device.fingerprint[:9]}"


def _count_fields(latency: LatencyStats) -> dict[str, Json]:
    return {
        "taps": latency.taps,
        "refused": latency.count(Measure.REFUSED),
        "unfinished": latency.count(Measure.UNFINISHED),
    }


def _reader_fields(reader: ReaderLatency) -> dict[str, Json]:
    device, stats = reader.device, reader.latency
    return {"name": device.name, "fingerprint": device.fingerprint, **_count_fields(stats), **_quantile_fields(stats)}


def _tail_fields(latency: LatencyStats) -> list[Json]:
    return [
        {"cause": _json_key(cause.measure), "taps": cause.taps, "excess_ms": cause.excess_us / 1000}
        for cause in latency.tail()
    ]


def _quantile_fields(latency: LatencyStats) -> dict[str, Json]:
    return {
        f"{_json_key(measure)}_ms": {
            name: round(distribution.quantile_us(quantile) / 1000, 3) for name, quantile in QUANTILES.items()
        }
        for measure, distribution in sorted(latency.distributions.items())
    }


def _json_key(measure: Measure) -> str:
    return measure.name.lower()


def _plot(latency: LatencyStats, columns: int, *, colours: bool) -> str:
    """Draw the curves in braille dots, at most `columns` wide. Letters identify the curves without colour.

    The x axis is logarithmic (90 %, 99 %, 99.9 %) to give the tail most of the space. ADR 47 explains why plotille.
    """
    # Plot only the percentiles that the sample supports: 100 taps have no p99.9.
    nines = min(3, max(1, len(str(latency.taps)) - 1))
    highest_ms = latency.quantile_us(Measure.TOTAL, _quantile(nines)) / 1000
    x = Axis("taps", 0, nines, lambda value: f"{100 * _quantile(value):.4g} %")
    y = Axis("took", 0, max(1.0, 1.1 * highest_ms), "{:.0f} ms".format)
    # Choose a width that puts 90, 99 and 99.9 % on ticks.
    ticks = max(1, x.ticks_within(min(columns, _PLOT_COLUMNS_MAX)) // nines) * nines
    steps = [nines * step / _PLOT_STEPS for step in range(_PLOT_STEPS + 1)]
    lines = [
        Line(name, letter, colour, [latency.quantile_us(measure, _quantile(step)) / 1000 for step in steps])
        for name, letter, colour, measure in CURVES
    ]
    return draw_plot(x, y, steps, lines, ticks=ticks, colours=colours)


def _quantile(nines: float) -> float:
    """Convert a number of nines to a quantile: 1 is 0.9, 2 is 0.99."""
    return 1.0 - float(10.0**-nines)
