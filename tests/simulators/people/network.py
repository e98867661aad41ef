"""Devices that exchange entries at once with all others in the same zone, and a gateway to the production ledger."""

import random
from collections import defaultdict
from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement_api import OfferedBatch, SuccessionRequest
from mesh.core.chain import EntryBatch, encode_batch, parse_genesis
from mesh.core.kinds import Kind
from mesh.core.log_flags import is_acknowledgement_log
from mesh.payments.views.wristbands.view import InternPool
from mesh.replication.events import BatchImported
from mesh.testing.venue_sim.settlement import SimSettlementService
from mesh.testing.venue_sim.standings_oracle import StandingsOracle
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.trace import Trace
from tests.simulators.people.station import Station

if TYPE_CHECKING:
    from mesh.testing.venue_sim.process import ProcessEnvironment


def can_link(one: Station, other: Station) -> bool:
    """Return False if either knows the other to be revoked."""
    return not any(b.certificate.serial in a.trust.revocations for a, b in ((one, other), (other, one)))


class Network:
    """Implements the part of `ProcessEnvironment` that needs no links. A subclass sets `gateway`."""

    gateway: Station

    def __init__(self, service: EnrolledDevice, seed: int, directory: Path) -> None:
        self.clock, self.trace, self.sharing = VirtualClock(), Trace(), InternPool()
        self.world = cast("ProcessEnvironment", self)
        self.stations: list[Station] = []
        """The devices that are on a network, which lost and stopped ones are not."""
        self.has_uplink = True
        self._written: defaultdict[bytes, list[EntryBatch]] = defaultdict(list)
        self.standings_oracle = StandingsOracle(service.venue.root)
        self._start_ledger(service, seed, directory)

    def _start_ledger(self, service: EnrolledDevice, seed: int, directory: Path) -> None:
        self._forwarded: dict[bytes, int] = {}
        self._acknowledgements_since = self._checks_since = 0
        self.service = SimSettlementService(self.clock, random.Random(seed), service, directory, power_cuts=False)
        self.service.on_update_signed = self._on_update_signed
        self._to_download: list[EntryBatch] = []
        assert self.service.ledger is not None
        self.ledger = self.service.ledger

    def replace_ledger(self, seed: int, directory: Path) -> None:
        """Start an empty ledger, which the gateway fills with what it has."""
        self.wait(1)  # The old one has yet to verify its last upload.
        self.service.close()
        request = SuccessionRequest((self.ledger.epoch,))
        self._start_ledger(self.service.enrolled, seed, directory)
        self.gateway.publish(Kind.SUCCESSION, self.service.succession(request))
        self.sync()

    def close(self) -> None:
        self.service.close()

    def switch_on(self, station: Station) -> None:
        self.stations.append(station)
        station.has_peers = partial(self._has_peers, station)
        station.start()

    def wait(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def on_batch_stored(self, device: str, batch: EntryBatch, *, is_own: bool) -> None:
        if is_own:
            self._written[batch.log_id].append(batch)
            self.standings_oracle.logs.add(batch, is_signed=True)

    def _on_update_signed(self, batch: EntryBatch, ledger: VenueLedger) -> None:
        self.standings_oracle.on_signed(batch, ledger)
        self._written[batch.log_id].append(batch)
        self._to_download.append(batch)

    def on_signatures_skipped(self, device: str, first_seq: int, entries: Sequence[bytes], log_key: bytes) -> None:
        pass

    def on_conflict_proven(self, device: str, conflict: object) -> None:
        pass

    def peers(self, station: Station) -> list[Station]:
        return [other for other in self.stations if other is not station and other.zone == station.zone]

    def _has_peers(self, station: Station) -> bool:
        return bool(self.peers(station))

    def sync(self) -> None:
        """Exchange entries within each zone, and with the ledger, until nothing is new."""
        self._download_updates()
        while sum(self.deliver(one, peer) for one in self.stations for peer in self.peers(one)) + self._forward():
            pass

    def _download_updates(self) -> None:
        while self.has_uplink and self._to_download:
            batch = self._to_download.pop(0)
            genesis = parse_genesis(self._written[batch.log_id][0].entries[0], self.ledger.root)
            self.gateway.process.post(BatchImported(genesis, batch))
            self.gateway.flush()
            self._forwarded[batch.log_id] = batch.last_seq

    def deliver(self, sender: Station, receiver: Station, only: Container[bytes] | None = None) -> int:
        """Give the receiver all that the sender has, or `only` the logs with these ids. Count the batches."""
        return self.load(sender, receiver, only) if can_link(sender, receiver) else 0

    def load(self, sender: Station, receiver: Station, only: Container[bytes] | None = None) -> int:
        """Like :meth:`deliver`, but from the sender's disk, so that it may be revoked."""
        batches = [one for one in self._batches_above(sender, receiver.held_seq) if only is None or one.log_id in only]
        for batch in batches:
            receiver.process.post(BatchImported(sender.node.frontier.logs[batch.log_id].genesis, batch))
        receiver.flush()
        return len(batches)

    def _batches_above(self, sender: Station, held_seq: Callable[[bytes], int]) -> Iterator[EntryBatch]:
        for log_id in sender.node.frontier.logs:
            theirs, written = held_seq(log_id), self._written[log_id]
            if theirs < written[-1].last_seq:
                ours = sender.held_seq(log_id)
                yield from (batch for batch in written if theirs < batch.last_seq <= ours)

    def _forward(self) -> int:
        """Upload new entries, and publish the ledger's acknowledgements and its responses to online checks."""
        gateway = self.gateway
        batches = [
            batch
            for batch in self._batches_above(gateway, lambda log_id: self._forwarded.get(log_id, -1))
            if not is_acknowledgement_log(gateway.node.frontier.logs[batch.log_id].genesis)
        ]
        if not self.has_uplink or not batches:
            return 0
        self._forwarded |= {batch.log_id: batch.last_seq for batch in batches}
        self.service.post_runs([OfferedBatch(one.log_id, len(one.ids), encode_batch(one.entries)) for one in batches])
        acknowledgements = self.service.receipts(self._acknowledgements_since)
        checks = self.service.checks(self._checks_since)
        self._acknowledgements_since, self._checks_since = acknowledgements.next_since, checks.next_since
        gateway.publish(Kind.RECEIPT, *acknowledgements.receipts)
        gateway.publish(Kind.CHECK_ANSWER, *(one for one in checks.receipts if not gateway.views.checks.holds(one)))
        return len(batches)
