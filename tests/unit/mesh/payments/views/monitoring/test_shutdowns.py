"""Clean shutdowns and their unfinished taps, until the reader restarts."""

from itertools import permutations

import pytest

from mesh.core.chain import KnownHead, parse_genesis, validate_batch
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import PeerError
from mesh.limits import OPEN_INTENTS_MAX, UNFINISHED_PER_END_MAX
from mesh.payments.entries.end import EndBody, UnfinishedTap, decode_end, end_bodies
from mesh.payments.views.device_views import DeviceViews
from tests.support.factory import LogWriter, Venue

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER)


def tap(number: int) -> UnfinishedTap:
    return UnfinishedTap(number.to_bytes(16), Operation.SALE, 100 + number, number.to_bytes(8))


def head(log: LogWriter) -> KnownHead:
    return KnownHead(log.log_id, log.head_seq, log.head_id)


def shutdowns(*logs: LogWriter) -> list[tuple[str, KnownHead | None, int]]:
    """Return the stopped readers, with their money log heads and numbers of unfinished taps."""
    views = DeviceViews(VENUE.root)
    for log in logs:
        views.fold(validate_batch(log.log_id, log.entries), parse_genesis(log.entries[0], VENUE.root), None)
    stopped = views.ends.ended(views.trust.counts)
    for device in views.devices.all():
        assert views.ends.has_ended(device.serial, views.trust.counts) == any(end.device == device for end in stopped)
    return [(end.device.name, end.money, len(end.unfinished)) for end in stopped]


def test_restart_supersedes_the_end_entry() -> None:
    money = LogWriter(BAR)
    first = LogWriter(BAR, Lane.CONTROL, known=[money])
    latency = LogWriter(BAR, Lane.TELEMETRY, known=[money, first])
    for body in end_bodies(head(money), [tap(1), tap(2)]):
        first.append(Kind.END, body.encode())
    for order in permutations([money, first, latency]):
        assert shutdowns(*order) == [("bar", head(money), 2)], (
            "a log that was opened before the end is of the same start"
        )
    again = LogWriter(BAR, number=1, known=[money, first, latency])
    for order in permutations([money, first, again]):
        assert shutdowns(*order) == []
    closed = LogWriter(BAR, Lane.CONTROL, number=2, known=[money, first, latency, again])
    closed.append(Kind.END, EndBody(head(again), (tap(2),)).encode())
    assert shutdowns(money, first, latency, again, closed) == [("bar", head(again), 1)]


def test_maximum_number_of_unfinished_taps_is_listed() -> None:
    log = LogWriter(BAR, Lane.CONTROL)
    bodies = end_bodies(None, [tap(number) for number in range(OPEN_INTENTS_MAX)])
    for body in bodies:
        log.append(Kind.END, body.encode())
    assert len(bodies) == OPEN_INTENTS_MAX / UNFINISHED_PER_END_MAX
    assert shutdowns(log) == [("bar", None, OPEN_INTENTS_MAX)]


def test_end_entries_of_other_roles_are_ignored() -> None:
    gateway = LogWriter(VENUE.device("gateway", Role.GATEWAY), Lane.CONTROL)
    gateway.append(Kind.END, EndBody(None, ()).encode())
    assert shutdowns(gateway) == []


@pytest.mark.parametrize(
    "body",
    [
        b"\x80",
        EndBody(KnownHead(bytes(15), 1, bytes(32)), ()).encode(),
        EndBody(KnownHead(bytes(16), 1, bytes(31)), ()).encode(),
        EndBody(None, (UnfinishedTap(bytes(15), Operation.SALE, 1, bytes(8)),)).encode(),
        EndBody(None, (UnfinishedTap(bytes(16), Operation.SALE, 1, bytes(9)),)).encode(),
        EndBody(None, (UnfinishedTap(bytes(16), Operation.SALE, -1, bytes(8)),)).encode(),
        EndBody(None, tuple(map(tap, range(UNFINISHED_PER_END_MAX + 1)))).encode(),
        encode([[bytes(16), True, bytes(32)], []]),
        encode([None, [[bytes(16), True, 1, bytes(8)]]]),
        encode([None, [[bytes(16), 2, True, bytes(8)]]]),
    ],
)
def test_body_that_breaks_its_rules_is_refused(body: bytes) -> None:
    with pytest.raises(PeerError):
        decode_end(body)
    log = LogWriter(BAR, Lane.CONTROL)
    log.append(Kind.END, body)
    assert shutdowns(log) == []
