"""Detection of bars that have not shut down or are running twice."""

from collections.abc import Sequence
from itertools import permutations

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.views.monitoring.open_bars import OpenBar, OpenBarsView
from tests.support.factory import NOON_MS, LogWriter, Venue

VENUE = Venue()
BAR, OTHER = VENUE.device("Bar A", Role.READER), VENUE.device("Bar B", Role.READER, Role.TILL)
COURIER = VENUE.device("Runner", Role.COURIER)
DEVICES = [device.certificate for device in (BAR, OTHER, COURIER)]


def open_bars(logs: Sequence[LogWriter], closed: frozenset[int] = frozenset()) -> list[OpenBar]:
    view = OpenBarsView()
    for log in logs:
        view.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], VENUE.root))
    return view.open_bars(DEVICES, closed)


def test_open_bars_are_listed_with_their_latest_activity() -> None:
    first = LogWriter(BAR)
    latency = LogWriter(BAR, Lane.TELEMETRY, known=[first])
    for _ in range(3):
        latency.append(Kind.LATENCY, b"")
    for order in permutations([first, latency, LogWriter(COURIER)]):
        never, heard = open_bars(order)
        assert (never.device.name, never.heard_ms) == ("Bar B", None)
        assert (heard.device.name, heard.heard_ms) == ("Bar A", NOON_MS + 3000)
    assert [bar.device.name for bar in open_bars([first], frozenset({OTHER.certificate.serial}))] == ["Bar A"]


def runs_twice(*logs: tuple[LogWriter, int, int]) -> bool:
    """Evaluate (log, first time, last time) tuples, and check that their order does not matter."""
    found = set()
    for order in permutations(logs):
        view = OpenBarsView()
        for log, first, last in order:
            view.hear(log.log_id, parse_genesis(log.entries[0], VENUE.root), first, last)
        found |= {bar.runs_twice for bar in view.open_bars([BAR.certificate], ())}
    (result,) = found
    return result


def test_concurrently_running_clone_is_detected() -> None:
    before = LogWriter(BAR)
    here, there = (LogWriter(BAR, number=number, known=[before]) for number in (1, 2))
    assert runs_twice((before, 0, 5), (here, 6, 30), (there, 20, 21))
    assert not runs_twice((before, 0, 5), (here, 4, 30)), "a restart with a clock that was set back"
    assert not runs_twice((before, 0, 5), (here, 6, 19), (there, 20, 30)), "a restore from a backup"
