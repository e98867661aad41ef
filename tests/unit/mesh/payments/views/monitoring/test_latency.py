"""Latency histograms: encoding, merging and attribution of slow taps."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.codec import encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import LATENCY_TAPS_MAX, LATENCY_US_MAX
from mesh.payments.entries.latency_body import (
    RELATIVE_ACCURACY,
    Distribution,
    LatencyBody,
    Measure,
    TapTimes,
    decode_latency,
    summarise_taps,
)
from mesh.payments.entries.table import body_fields
from mesh.payments.views.monitoring.latency import LatencyView
from tests.support.devices.latency import everything, fold, told
from tests.support.factory import LogWriter, Venue

DURATIONS_US = st.integers(1, LATENCY_US_MAX)
TAPS = st.lists(DURATIONS_US, min_size=1, max_size=40)


def tap(total_us: int, number: int = 0, **more_us: int) -> TapTimes:
    others: dict[int, int] = {Measure[name]: us for name, us in more_us.items()}
    return TapTimes(number.to_bytes(16, "big"), {Measure.TOTAL: total_us, **others})


@given(TAPS)
def test_quantile_error_is_at_most_two_percent(durations: list[int]) -> None:
    distribution = Distribution()
    for microseconds in durations:
        distribution.add(microseconds)
    for quantile in (0.0, 0.5, 0.9, 0.99, 0.999, 1.0):
        exact = sorted(durations)[int(quantile * (len(durations) - 1))]
        assert distribution.quantile_us(quantile) == pytest.approx(exact, rel=RELATIVE_ACCURACY * 1.001)


@given(st.lists(TAPS, max_size=8), st.randoms(use_true_random=False))
def test_merging_is_commutative_and_idempotent(readers: list[list[int]], rng: random.Random) -> None:
    venue, view = Venue(), LatencyView()
    logs = []
    for number, durations in enumerate(readers):
        log = LogWriter(venue.device(f"bar {number}", Role.READER), Lane.TELEMETRY)
        for at in range(0, len(durations), 7):
            log.append(Kind.LATENCY, summarise_taps(tap(us) for us in durations[at : at + 7]).encode())
        logs.append(log)
    deliveries = [(log, seq) for log in logs for seq in range(len(log.entries))] * 2
    rng.shuffle(deliveries)
    for log, seq in deliveries:
        fold(view, log, seq, seq + 1)
    expected = Distribution()
    for microseconds in (us for durations in readers for us in durations):
        expected.add(microseconds)
    merged = view.venue(everything)
    assert merged.taps == expected.count
    if merged.taps:
        assert merged.distributions[Measure.TOTAL].bins() == expected.bins()
    assert [item.latency.taps for item in view.readers(everything)] == [len(durations) for durations in readers]


@given(st.lists(st.tuples(DURATIONS_US, st.integers(0, LATENCY_US_MAX)), max_size=64))
def test_body_reads_back_and_stays_small(taps: list[tuple[int, int]]) -> None:
    body = summarise_taps(tap(total, number, DISK=disk) for number, (total, disk) in enumerate(taps))
    encoded = body.encode()
    assert decode_latency(encoded) == body
    assert len(encoded) < 1_000


def test_bytes_of_a_body_are_fixed() -> None:
    body = summarise_taps([tap(66_000, 1, DISK=8_000), tap(66_000, 2, DISK=9_000), tap(90_000, 3, DISK=30_000)])
    expected = (
        "8301828218208618e1010301181e01821840841901160208018250000000"
        "00000000000000000000000003828218201975308218401a00015f90"
    )
    assert body.encode().hex() == expected


def test_entry_is_shown_with_its_figures() -> None:
    device = Venue().device("bar", Role.READER)
    log = LogWriter(device, Lane.TELEMETRY)
    log.append(Kind.LATENCY, summarise_taps([tap(66_000, 1), tap(90_000, 2)]).encode())
    shown = body_fields(decode_entry(log.entries[1]), device.venue.root)
    assert shown == {"total": {"taps": 2, "p50_us": pytest.approx(66_000, rel=0.02), "slowest_tap_us": 90_000}}


BAD_BODIES = {
    "no array": b"\x01",
    "another version": encode([2, [], None]),
    "measures that fall": encode([1, [[1, [1, 1]], [0, [1, 1]]], None]),
    "a measure twice": encode([1, [[1, [1, 1]], [1, [1, 1]]], None]),
    "a negative measure": encode([1, [[-1, [1, 1]]], None]),
    "a true measure": encode([1, [[True, [1, 1]]], None]),
    "an empty histogram": encode([1, [[0, []]], None]),
    "half a bin": encode([1, [[0, [1]]], None]),
    "an empty bin": encode([1, [[0, [1, 0]]], None]),
    "a negative count": encode([1, [[0, [1, -5]]], None]),
    "a bin twice": encode([1, [[0, [1, 1, 0, 1]]], None]),
    "a step back": encode([1, [[0, [5, 1, -1, 1]]], None]),
    "a bin of days": encode([1, [[0, [552, 1]]], None]),
    "more taps than one entry has": encode([1, [[0, [1, LATENCY_TAPS_MAX, 1, 1]]], None]),
    "text for a count": encode([1, [[0, [1, "1"]]], None]),
    "a long slowest tap": encode([1, [], [bytes(16), [[64, LATENCY_US_MAX + 1]]]]),
    "a slowest tap without a name": encode([1, [], [b"", []]]),
    "too many measures": encode([1, [[number, [1, 1]] for number in range(65)], None]),
    "too many bytes": bytes(20_000),
}


@pytest.mark.parametrize("body", BAD_BODIES.values(), ids=BAD_BODIES.keys())
def test_body_that_breaks_a_rule_is_invalid(body: bytes) -> None:
    with pytest.raises(PeerError):
        decode_latency(body)
    view = LatencyView()
    told(view, Venue().device("bar", Role.READER), [body, summarise_taps([tap(5_000)]).encode()])
    assert view.venue(everything).taps == 1


def test_measures_of_a_later_version_are_ignored() -> None:
    view = LatencyView()
    body = LatencyBody({Measure.TOTAL: {100: 1}, 200: {1: 1}})
    told(view, Venue().device("bar", Role.READER), [body.encode()])
    assert list(view.venue(everything).distributions) == [Measure.TOTAL]


def test_entries_of_couriers_and_revoked_entries_are_ignored() -> None:
    venue, view = Venue(), LatencyView()
    body = summarise_taps([tap(5_000)]).encode()
    told(view, venue.device("courier", Role.COURIER), [body])
    stolen = told(view, venue.device("stolen", Role.READER), [body])
    told(view, venue.device("bar", Role.READER), [body])
    assert view.venue(everything).taps == 2
    assert view.venue(lambda log_id, _seq, _id: log_id != stolen.log_id).taps == 1


@pytest.mark.proves("S2.13", "S2.14")
@pytest.mark.parametrize(
    ("waited", "blamed"),
    [
        ({"COLLECTOR": 80_000, "COMMIT": 88_000}, Measure.COLLECTOR),
        ({"DISK": 80_000, "COMMIT": 88_000}, Measure.DISK),
        ({"LOOP": 80_000, "VERIFY": 80_500}, Measure.LOOP),
        ({"STORE": 80_000, "INTENT": 88_000}, Measure.STORE),
        ({"DISK": 10_000, "WRITE": 100_000}, Measure.WRITE),
    ],
)
def test_slow_tap_is_attributed_to_its_cause(waited: dict[str, int], blamed: Measure) -> None:
    usual = {
        "COLLECTOR": 0,
        "STORE": 0,
        "VERIFY": 500,
        "INTENT": 8_000,
        "WRITE": 30_000,
        "COMMIT": 8_000,
        "DISK": 8_000,
        "LOOP": 100,
    }
    view = LatencyView()
    taps = [tap(65_000, number, **usual) for number in range(99)]
    told(
        view, Venue().device("bar", Role.READER), [summarise_taps([*taps, tap(145_000, 99, **usual | waited)]).encode()]
    )
    assert [item.measure for item in view.venue(everything).tail()] == [blamed]
