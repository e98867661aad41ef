"""An in-memory mesh in which every hop takes one round, and carries a limited number of batches."""

from mesh.core.kinds import APPLICATION_KINDS, Role
from mesh.replication.events import Received
from tests.support.factory import LogWriter, Venue
from tests.support.replication.network import World

ROUND_S = 0.15


class Lockstep(World):
    def __post_init__(self):
        super().__post_init__()
        self.venue, self.writers = Venue(), {}

    def members(self, *names):
        hosts = [self.join(self.venue.device(name, Role.READER)) for name in names]
        for host in hosts:
            host.node.keep_author_order()
        return hosts

    def write_logs(self, host, count, *, lost=(), after=()):
        """Write a chain of logs with one entry each. The indexes in `lost` are stored nowhere."""
        logs = list(after)
        for index in range(count):
            number = self.next_number()
            logs.append(LogWriter(host.device, number=number, known=logs[-1:], time_ms=number))
            logs[-1].append(APPLICATION_KINDS[0], b"")
            if index not in lost:
                host.own(logs[-1])
        return logs

    def keep_writing(self, *hosts):
        self.writers |= {host: host.open_log() for host in hosts}

    def round(self):
        for end in self.ends:
            for _ in range(4):
                end.speak()
        for host, log in self.writers.items():
            host.append(log, APPLICATION_KINDS[0], b"")
        for end in self.ends:
            if end.wire and end.other is not None and end.other.up:
                data, end.wire = bytes(end.wire), bytearray()
                end.other.owner.post(Received(end.other.number, data))
        for host in self.hosts:
            while host.questions:
                host.answer()
        self.tick(ROUND_S)

    def until(self, condition, rounds=100):
        """Return whether `condition` came true in time."""
        return any(condition() or self.round() for _ in range(rounds))

    def link(self, one, other):
        end = self.connect(one, other)
        self.round()
        return end

    def unlink(self, end):
        self._fall(end)
        self._fall(end.other)
