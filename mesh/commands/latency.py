"""`tapmesh latency`: how fast taps were at every reader of the venue, and what made the slowest slow, from its logs."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import inspection_options, print_json, print_lines, resolve_device_directory
from mesh.commands.output import exit_on_error
from mesh.core.device_name import same_device_name
from mesh.core.kinds import Lane
from mesh.entries.latency import TAIL_QUANTILE, LatencyStats
from mesh.entries.latency_body import CAUSES, STAGES, Measure
from mesh.errors import LocalError, StorageError
from mesh.shell.storage.read_only import inspect_directory
from mesh.shell.system.output import Json
from mesh.views.monitoring.latency import LatencyView, ReaderLatency

FOLLOW_INTERVAL_S: Final = 2.0
QUANTILES: Final = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
TOTALS: Final = (Measure.TOTAL, Measure.OWN, Measure.REFUSED, Measure.UNFINISHED)
FINGERPRINT_DIGITS_SHOWN: Final = 8
"""Of namesakes; so many tell a device apart here too."""
LABELS: Final = {
    Measure.TOTAL: "whole tap",
    Measure.OWN: "our share",
    Measure.REFUSED: "refused taps",
    Measure.UNFINISHED: "unfinished taps",
    Measure.SENSE: "wristband found",
    Measure.PAINTED: "screen painted",
    Measure.DISK: "disk",
    Measure.STORE: "another write of this reader",
    Measure.VIEWS: "others' entries being taken in",
    Measure.LOOP: "program busy with something else",
    Measure.COLLECTOR: "garbage collection",
}


class NotWhole(StorageError):
    """Something in the store could not be read; the figures are of the rest."""


class ReaderLookupError(LocalError):
    """No reader with taps is called so, or several are."""


@click.command()
@click.option("--reader", "words", metavar="NAME", help="Only this reader's taps; a fingerprint will do for NAME.")
@inspection_options(again="whenever there is news", unit="; milliseconds")
def latency(words: str | None, place: Path | None, directory: Path | None, follow: bool, as_json: bool) -> None:
    """Say how fast taps are: by stage, by reader, and what held up the slowest.

    Reads the logs that the device holds, its own and others'; changes nothing, also while it runs. Readers tell of
    their taps ten seconds after the first, then ever more rarely, every ten minutes in the end, and when stopped.

    A whole tap ended green. Unfinished are those after which the order still waited: the wristband was gone too early,
    or the settlement service or staff had to answer first.

    \b
      tapmesh latency /var/lib/tapmesh/bar-a
      tapmesh latency /var/lib/tapmesh/bar-a --reader "Bar B"
      tapmesh latency ./gateway --follow
    """
    with exit_on_error():
        where = resolve_device_directory(place, directory)
        try:
            for report in _poll_reports(where, follow=follow):
                _print_report(report, words, as_json=as_json, follow=follow)
        except KeyboardInterrupt:
            return


class LatencyReport:
    """What the logs say at one moment."""

    def __init__(self, venue: LatencyStats, readers: list[ReaderLatency]) -> None:
        self.venue, self.readers = venue, readers

    def fields(self) -> dict[str, Json]:
        """For programs."""
        return {
            **_count_fields(self.venue),
            "venue": _quantile_fields(self.venue),
            "readers": [_reader_fields(one) for one in self.readers],
            "tail": _tail_fields(self.venue),
        }

    def find_reader(self, words: str) -> ReaderLatency:
        """The one that is called so, or has a fingerprint that begins so; raises `ReaderLookupError`."""
        digits = words.replace(" ", "")
        found = [one for one in self.readers if same_device_name(one.device.name, words)] or [
            one
            for one in self.readers
            if len(digits) >= FINGERPRINT_DIGITS_SHOWN
            and one.device.fingerprint.replace(" ", "").startswith(digits.lower())
        ]
        match found:
            case [one]:
                return one
            case []:
                others = ", ".join(repr(_reader_label(one, self.readers)) for one in self.readers)
                raise ReaderLookupError(
                    f"no taps of a reader called {words!r} were measured in the logs held here (measured were those of "
                    f"{others or 'nobody'}). A reader tells of its first ten seconds later"
                )
            case _:
                fingerprints = ", ".join(one.device.fingerprint for one in found)
                raise ReaderLookupError(
                    f"several devices were called {words!r}: say the fingerprint of one, {fingerprints}"
                )


def read_report(directory: Path, view: LatencyView) -> LatencyReport:
    """Fold what `directory` holds into `view`, and say what it says now; raises `NotWhole` where that was not all."""
    look = inspect_directory(directory)
    logs = look.logs()
    trust = look.trust(logs, look.untrusted_from(logs))
    for log in logs:
        if log.genesis is not None and log.genesis.lane is Lane.TELEMETRY:
            for run in look.batches(log):
                view.fold(run, log.genesis)
    if look.problems:
        raise NotWhole(
            f"{'; '.join(look.problems)}. Figures of taps cannot be told from this store; that says nothing about "
            f"money: 'tapmesh log verify' does"
        )
    return LatencyReport(view.venue(trust.counts), view.readers(trust.counts))


def _poll_reports(directory: Path, *, follow: bool) -> Iterator[LatencyReport]:
    view = LatencyView()
    told = None
    while True:
        report = read_report(directory, view)
        fields = report.fields()
        if fields != told:
            told = fields
            yield report
        if not follow:
            return
        time.sleep(FOLLOW_INTERVAL_S)


def _print_report(report: LatencyReport, words: str | None, *, as_json: bool, follow: bool) -> None:
    one = None if words is None else report.find_reader(words)
    if as_json:
        print_json(report.fields() if one is None else {**_reader_fields(one), "tail": _tail_fields(one.latency)})
        return
    lines = report_lines(report) if one is None else reader_lines(one)
    latency = report.venue if one is None else one.latency
    if latency.taps:
        # Here, because only this needs the library that draws.
        from mesh.latency_plot import latency_plot  # noqa: PLC0415

        columns = shutil.get_terminal_size().columns
        lines += ["", latency_plot(latency, columns, colours=sys.stdout.isatty())]
    print_lines(lines, follow=follow)


def report_lines(report: LatencyReport) -> list[str]:
    """The tables that people read: the whole venue by stage, and whole taps by reader."""
    venue = report.venue
    if not venue.distributions:
        return ["No taps were measured in the logs held here: a reader tells of its first ten seconds later."]
    lines = [*_tables(venue), "", "Readers, whole tap (--reader NAME says one by stage)"]
    lines += [
        _format_row(f"  {_reader_label(one, report.readers)}", one.latency, Measure.TOTAL) for one in report.readers
    ]
    return lines + _tail_lines(venue)


def reader_lines(one: ReaderLatency) -> list[str]:
    """The same tables of one reader."""
    return [f"{one.device.name}, {one.device.fingerprint}", "", *_tables(one.latency), *_tail_lines(one.latency)]


def _tables(latency: LatencyStats) -> list[str]:
    heading = f"{'milliseconds':<34}{'taps':>8}" + "".join(f"{name.replace('_', '.'):>9}" for name in QUANTILES)
    lines = [heading]
    lines += [
        _format_row(measure_label(measure), latency, measure) for measure in TOTALS if measure in latency.distributions
    ]
    lines += ["", "Stages"]
    lines += [
        _format_row(f"  {measure_label(stage)}", latency, stage) for stage in STAGES if stage in latency.distributions
    ]
    lines += ["", "Inside them, waiting for"]
    lines += [
        _format_row(f"  {measure_label(cause)}", latency, cause) for cause in CAUSES if cause in latency.distributions
    ]
    return lines


def measure_label(measure: Measure) -> str:
    """What people call it."""
    return LABELS.get(measure, measure.name.lower().replace("_", " "))


def _tail_lines(venue: LatencyStats) -> list[str]:
    tail = venue.tail()
    if not tail:
        return []
    slow_ms = venue.quantile_us(Measure.TOTAL, TAIL_QUANTILE) / 1000
    lines = ["", f"What made the slowest taps slow (the slowest of each 64, where it took {slow_ms:.0f} ms or longer)"]
    for one in tail:
        each_ms = one.excess_us / one.taps / 1000
        lines.append(f"  {one.taps:>5} x {measure_label(one.measure)}, {each_ms:.0f} ms more than usual")
    return lines


def _format_row(name: str, latency: LatencyStats, measure: Measure) -> str:
    values = "".join(f"{latency.quantile_us(measure, quantile) / 1000:>9.1f}" for quantile in QUANTILES.values())
    return f"{name:<34}{latency.count(measure):>8}{values}"


def _reader_label(one: ReaderLatency, readers: list[ReaderLatency]) -> str:
    """A name, with the fingerprint where several devices had it."""
    namesakes = sum(other.device.name == one.device.name for other in readers)
    return one.device.name if namesakes == 1 else f"{one.device.name} {one.device.fingerprint[:9]}"


def _count_fields(latency: LatencyStats) -> dict[str, Json]:
    """How many taps ended green, how many red, and how many neither."""
    return {
        "taps": latency.taps,
        "refused": latency.count(Measure.REFUSED),
        "unfinished": latency.count(Measure.UNFINISHED),
    }


def _reader_fields(one: ReaderLatency) -> dict[str, Json]:
    device = one.device
    return {
        "name": device.name,
        "fingerprint": device.fingerprint,
        **_count_fields(one.latency),
        **_quantile_fields(one.latency),
    }


def _tail_fields(latency: LatencyStats) -> list[Json]:
    return [
        {"cause": _json_key(one.measure), "taps": one.taps, "excess_ms": one.excess_us / 1000} for one in latency.tail()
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
