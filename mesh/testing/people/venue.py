"""A small venue whose devices exchange entries at once with all others in the same zone.

The office is also the gateway, and is always in zone 0. The ledger is the production one.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from gateway.settlement_api import OfferedBatch
from mesh.core.chain import EntryBatch, encode_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.core.offline_limits import ConfiguredLimits
from mesh.device.own_logs import EntryDraft
from mesh.entries.rules import RULES_LATEST
from mesh.replication.events import BatchImported
from mesh.testing.people.station import Station
from mesh.testing.people.truth import Knowledge, euros
from mesh.testing.venue_sim.settlement import SimSettlementService
from mesh.testing.venue_sim.wristband import CARD_ID_KEY
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.trace import Trace
from mesh.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.views.wristbands.view import InternPool

if TYPE_CHECKING:
    from mesh.testing.venue_sim.process import ProcessEnvironment

PER_TAP_CAP: Final = 50_00
TILL_CAP: Final = 10_000_00
"""High enough to pay out or reissue any balance in one tap."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The devices and limits of a venue. Amounts are in cents."""

    tills: int
    """The number of devices that both sell and serve as a till."""
    bars: int
    ceiling: int
    copy_cap: int

    def __str__(self) -> str:
        limits = f"offline ceiling {euros(self.ceiling)}, reimbursement cap {euros(self.copy_cap)}"
        return f"tills: {self.tills}, bars: {self.bars}, {limits}"


@cache
def _enrol() -> dict[str, EnrolledDevice]:
    roles = {"Office": (Role.MANAGER, Role.GATEWAY), "Ledger": (Role.SETTLEMENT,)}
    roles |= {f"Till {letter}": (Role.READER, Role.TILL) for letter in "ABC"}
    roles |= {f"Bar {letter}": (Role.READER,) for letter in "ABC"}
    authority = VenueAuthority("People")
    return {name: authority.device(name, *held) for name, held in roles.items()}


class Venue:
    """The devices and their network. Implements the part of `ProcessEnvironment` that needs no links."""

    def __init__(self, layout: Layout, seed: int, directory: Path) -> None:
        self.layout, self.knowledge = layout, Knowledge()
        self.clock, self.trace, self.sharing = VirtualClock(), Trace(), InternPool()
        self.has_uplink = True
        self._written: defaultdict[bytes, list[EntryBatch]] = defaultdict(list)
        self._forwarded: dict[bytes, int] = {}
        self._acknowledgements_since = self._checks_since = 0
        self.enrolled = enrolled = _enrol()
        world = cast("ProcessEnvironment", self)
        names = [f"Till {letter}" for letter in "ABC"[: layout.tills]] + [f"Bar {x}" for x in "ABC"[: layout.bars]]
        self.office, *self.readers = (Station(world, enrolled[name], directory, seed) for name in ("Office", *names))
        self.stations = [self.office, *self.readers]
        """The devices that are on a network, which lost ones are not."""
        self.service = SimSettlementService(
            self.clock, random.Random(seed), enrolled["Ledger"], directory, power_cuts=False
        )
        assert self.service.ledger is not None
        self.ledger = self.service.ledger
        for station in self.stations:
            station.has_peers = partial(self._has_peers, station)
            station.start()
        self._publish_configuration()
        self.sync()

    def close(self) -> None:
        self.service.close()

    def _publish_configuration(self) -> None:
        office, layout = self.office, self.layout
        office.process.append_genesis(Lane.CONTROL)
        office.flush()
        limits = ConfiguredLimits(
            offline_ceiling_minor=layout.ceiling,
            copy_cap_minor=layout.copy_cap,
            top_up_cap_minor=TILL_CAP,
            payout_cap_minor=TILL_CAP,
        )
        event = office.process.root.venue_id[:4]
        fields = ConfigFields(
            "People", "EUR", 2, ("main",), PER_TAP_CAP, event, CARD_ID_KEY, limits, rules=RULES_LATEST
        )
        self.publish(Kind.VENUE_CHANGE, make_initial_change(office.process.logs.heads[Lane.CONTROL].log_id, fields))
        devices = [*(station.enrolled for station in self.readers), self.service.enrolled]
        self.publish(Kind.DEVICE, *(device.certificate.der for device in devices))

    def publish(self, kind: Kind, *bodies: bytes) -> None:
        """Append control entries at the office."""
        if bodies:
            self.office.append_all([EntryDraft(Lane.CONTROL, kind, body) for body in bodies])

    def wait(self, seconds: float) -> None:
        self.clock.run_until(self.clock.now + seconds)

    def on_batch_stored(self, device: str, batch: EntryBatch, *, is_own: bool) -> None:
        if is_own:
            self._written[batch.log_id].append(batch)

    def on_conflict_proven(self, device: str, conflict: object) -> None:
        pass

    # -- The network -----------------------------------------------------------------------------------------------

    def _peers(self, station: Station) -> list[Station]:
        return [other for other in self.stations if other is not station and other.zone == station.zone]

    def _has_peers(self, station: Station) -> bool:
        return bool(self._peers(station))

    def sync(self) -> None:
        """Exchange entries within each zone, and with the ledger, until nothing is new."""
        while sum(self.deliver(one, peer) for one in self.stations for peer in self._peers(one)) + self._forward():
            pass

    def deliver(self, sender: Station, receiver: Station) -> int:
        """Give the receiver all that the sender has, unless one knows the other to be revoked. Count the batches."""
        if any(b.certificate.serial in a.trust.revocations for a, b in ((sender, receiver), (receiver, sender))):
            return 0
        self.knowledge.tell(sender.name, receiver.name)
        heights = {log_id: log.height for log_id, log in receiver.node.frontier.logs.items() if log.height is not None}
        batches = list(self._batches_above(sender, heights))
        for batch in batches:
            receiver.process.post(BatchImported(sender.node.frontier.logs[batch.log_id].genesis, batch))
        receiver.flush()
        return len(batches)

    def _batches_above(self, sender: Station, heights: dict[bytes, int]) -> Iterator[EntryBatch]:
        for log_id, log in sender.node.frontier.logs.items():
            theirs, ours = heights.get(log_id, -1), log.height
            if ours is not None and ours > theirs:
                yield from (batch for batch in self._written[log_id] if theirs < batch.last_seq <= ours)

    def _forward(self) -> int:
        """Upload new entries, and publish the ledger's acknowledgements and its responses to online checks."""
        logs = self.office.node.frontier.logs
        batches = [
            batch
            for batch in self._batches_above(self.office, self._forwarded)
            if not is_acknowledgement_log(logs[batch.log_id].genesis)
        ]
        if not self.has_uplink or not batches:
            return 0
        self._forwarded |= {batch.log_id: batch.last_seq for batch in batches}
        self.service.post_runs([OfferedBatch(one.log_id, len(one.ids), encode_batch(one.entries)) for one in batches])
        acknowledgements = self.service.receipts(self._acknowledgements_since)
        checks = self.service.checks(self._checks_since)
        self._acknowledgements_since, self._checks_since = acknowledgements.next_since, checks.next_since
        self.publish(Kind.RECEIPT, *acknowledgements.receipts)
        self.publish(Kind.CHECK_ANSWER, *(one for one in checks.receipts if not self.office.views.checks.holds(one)))
        return len(batches)
