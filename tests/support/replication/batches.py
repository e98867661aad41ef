"""Filler logs and batches for testing the frontier, ingester and fetch scheduler without a node."""

from collections.abc import Sequence
from typing import Final

from mesh.core.chain import EntryBatch, Genesis, parse_genesis, validate_batch
from mesh.core.entry import Position
from mesh.core.fork import prove_fork
from mesh.core.kinds import Lane
from mesh.payments.views.device_views import BACKGROUND_KINDS
from mesh.replication.events import Effect
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Frontier
from mesh.replication.ingest import Ingester
from tests.support.factory import EnrolledDevice, LogWriter

FILLER: Final = 999
"""An unknown entry kind."""


def filled(device: EnrolledDevice, entries: int, *, number: int = 0, lane: Lane = Lane.MONEY) -> LogWriter:
    """A log of that many entries, genesis included."""
    log = LogWriter(device, lane, number=number)
    for seq in range(1, entries):
        log.append(FILLER, b"%d" % seq)
    return log


def forked(log: LogWriter, at_seq: int, entries: int, text: bytes = b"other") -> LogWriter:
    """Return a fork that diverges at `at_seq` and has `entries` entries in total."""
    other = log.fork(at_seq)
    for seq in range(at_seq, entries):
        other.append(FILLER, text + b"%d" % seq)
    return other


def part(log: LogWriter, first_seq: int, last_seq: int) -> EntryBatch:
    """Return an inclusive range of entries as a batch."""
    return validate_batch(log.log_id, log.entries[first_seq : last_seq + 1])


def at(log: LogWriter, seq: int) -> Position:
    return Position(seq, log.ids[seq])


def genesis_of(log: LogWriter) -> Genesis:
    return parse_genesis(log.entries[0], log.device.venue.root)


def opened(log: LogWriter) -> Frontier:
    """A frontier that knows the log's genesis and holds nothing of it yet."""
    frontier = Frontier()
    frontier.open_log(log.log_id, genesis_of(log))
    return frontier


def proof_of(one: LogWriter, other: LogWriter, seq: int) -> bytes:
    """The body of the proof that these two forks of a log differ at `seq`."""
    proof = prove_fork(one.entries[0], one.entries[seq], other.entries[seq], one.device.venue.root)
    assert proof is not None
    return proof.body


def is_in_flight(fetches: FetchScheduler, link: int, log_id: bytes) -> bool:
    pending = fetches._logs.get(log_id)
    return pending is not None and pending.requested is not None and pending.requested[0] == link


class IngestDriver:
    """An ingester with these logs opened but empty. Each method returns the resulting effects."""

    def __init__(self, *logs: LogWriter) -> None:
        self.frontier = Frontier()
        self.ingester = Ingester(self.frontier, logs[0].device.venue.root, BACKGROUND_KINDS)
        for log in logs:
            self.frontier.open_log(log.log_id, genesis_of(log))

    def take(self, *batches: EntryBatch) -> list[Effect]:
        effects: list[Effect] = []
        for batch in batches:
            self.ingester._ingest(batch, effects)
        return effects

    def answer(self, token: int, *entries: Sequence[bytes]) -> list[Effect]:
        """Complete a `ReadBack` with the entries of each requested range."""
        effects: list[Effect] = []
        self.ingester.on_read_back(token, entries, effects)
        return effects

    def own(self, batch: EntryBatch) -> list[Effect]:
        effects: list[Effect] = []
        self.ingester.append_own(batch, effects)
        return effects

    def contest(self, log: LogWriter, seq: int) -> list[Effect]:
        effects: list[Effect] = []
        self.ingester.distrust(log.log_id, seq, effects)
        return effects

    def restored(self, log: LogWriter) -> list[Effect]:
        effects: list[Effect] = []
        self.ingester.on_restored(self.frontier.logs[log.log_id], effects)
        return effects

    def news(self) -> dict[bytes, Position]:
        """Drain the heads that are queued for announcement."""
        heads = dict(self.ingester.new_heads)
        self.ingester.new_heads.clear()
        return heads
