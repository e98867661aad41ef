"""Text and JSON output of `tapmesh latency`."""

import pytest

from mesh.commands.latency import LatencyReport, ReaderLookupError, reader_lines, report_lines
from mesh.core.kinds import Role
from mesh.payments.entries.latency_body import Measure, TapTimes, summarise_taps
from mesh.payments.views.monitoring.latency import LatencyView
from tests.support.devices.latency import everything, told
from tests.support.factory import Venue

GREEN: dict[int, int] = {Measure.READ: 20_000, Measure.COMMIT: 5_000, Measure.TOTAL: 66_000}
TORN: dict[int, int] = {Measure.READ: 30_000, Measure.UNFINISHED: 41_000}


def report(*names):
    """At each reader two taps were paid, and one was torn."""
    venue, view = Venue(), LatencyView()
    taps = [TapTimes(bytes(16), durations) for durations in (GREEN, GREEN, TORN)]
    for name in names:
        told(view, venue.device(name, Role.READER), [summarise_taps(taps).encode()])
    return LatencyReport(view.venue(everything), view.readers(everything))


def row(lines, name):
    (found,) = [line for line in lines if line.strip().startswith(name)]
    return found.strip().removeprefix(name).split()


@pytest.mark.proves("S2.10")
def test_unfinished_taps_are_counted_and_whole_taps_mean_finished_ones():
    latency = report("Bar A", "Bar B")
    lines = report_lines(latency)
    assert row(lines, "unfinished taps")[0] == "2"
    assert row(lines, "approved taps")[0] == "4"
    assert row(lines, "read")[0] == "6"
    fields = latency.fields()
    assert (fields["taps"], fields["refused"], fields["unfinished"]) == (4, 0, 2)


@pytest.mark.proves("S2.12")
def test_one_reader_is_shown_by_stage():
    latency = report("Bar A", "Bar B")
    reader = latency.find_reader("bar a")
    lines = reader_lines(reader)
    assert lines[0] == f"Bar A, {reader.device.fingerprint}"
    assert (row(lines, "approved taps")[0], row(lines, "read")[0], row(lines, "unfinished taps")[0]) == ("2", "3", "1")
    assert latency.find_reader(reader.device.fingerprint[:9]) is reader
    assert latency.find_reader(reader.device.fingerprint.replace(" ", "").upper()) is reader


def test_unknown_or_ambiguous_reader_name_is_an_error():
    with pytest.raises(ReaderLookupError, match="available: 'Bar A', 'Bar B'"):
        report("Bar A", "Bar B").find_reader("Bar C")
    with pytest.raises(ReaderLookupError, match="specify a fingerprint"):
        report("Bar A", "bar a").find_reader("Bar A")
