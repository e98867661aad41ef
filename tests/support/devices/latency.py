"""Latency telemetry, and the view that folds it."""

from collections.abc import Iterable

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane
from mesh.payments.views.monitoring.latency import LatencyView
from tests.support.factory import EnrolledDevice, LogWriter


def everything(_log_id: bytes, _seq: int, _entry_id: bytes) -> bool:
    return True


def told(view: LatencyView, device: EnrolledDevice, bodies: Iterable[bytes], *, number: int = 0) -> LogWriter:
    log = LogWriter(device, Lane.TELEMETRY, number=number)
    for body in bodies:
        log.append(Kind.LATENCY, body)
    fold(view, log)
    return log


def fold(view: LatencyView, log: LogWriter, first: int = 0, last: int | None = None) -> None:
    entries = log.entries[first:last]
    if entries:
        view.fold(validate_batch(log.log_id, entries), parse_genesis(log.entries[0], log.device.venue.root))
