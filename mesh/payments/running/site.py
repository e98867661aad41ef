"""A device's *site*, and whether that reaches the ledger (docs/spec/uplink.md). No I/O.

The site is the devices to which a path of links leads from here. Heartbeats also arrive through the ledger and by
courier, so those of other devices say nothing about this place.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane, Role
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.upstreams import Uplink
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats
from mesh.payments.views.night.liveness import GRACE_MS
from mesh.replication.frontier import LogState
from mesh.replication.node import Node


class _Heard(NamedTuple):
    log: LogHeartbeats
    overdue_at: float


class Site:
    """Call its methods in the trio thread. Times are monotonic seconds, and `uplinks` is the device's live list."""

    def __init__(self, own: DeviceCertificate, node: Node, views: DeviceViews, uplinks: Sequence[Uplink]) -> None:
        self._own = own
        self._node = node
        self._views = views
        self._uplinks = uplinks
        self._version = 0
        self._heard: dict[bytes, _Heard] = {}
        self._relayed_until_s = -math.inf
        self.carriers: set[bytes] = set()
        """The key ids of the devices, of any site, that report a working uplink."""

    def on_relayed(self, until_s: float) -> None:
        """Note that a phone relays between this device and the ledger. A time in the past ends that."""
        self._relayed_until_s = until_s

    def reaches_ledger(self, now_s: float) -> bool:
        """Return True if the ledger is reached by this device, by a carrier of its site, or through a phone."""
        return now_s < self._relayed_until_s or not self.needs_relay(now_s)

    def needs_relay(self, now_s: float) -> bool:
        """Return True if nothing but a phone reaches the ledger from here."""
        if any(uplink.reached for uplink in self._uplinks):
            return False
        return not any(log.has_uplink for log in self.find_members(now_s))

    def find_members(self, now_s: float) -> Iterator[LogHeartbeats]:
        """Yield the other devices' heartbeats. Links count only outwards, as a dead device still lists its peers."""
        self._read_changes(now_s)
        parties = [key_id(peer.log_key) for peer in self._node.links.values()]
        seen = {key_id(self._own.log_key)}
        for party in parties:
            heard = None if party in seen else self._heard.get(party)
            seen.add(party)
            if heard and now_s < heard.overdue_at and heard.log.device.serial not in self._views.trust.revocations:
                yield heard.log
                if Role.COURIER not in heard.log.device.roles:  # It may have left those links behind.
                    parties += (link.peer for link in heard.log.newest.links)

    def _read_changes(self, now_s: float) -> None:
        for log in self._node.frontier.changed_since(self._version):
            if log.genesis.lane is Lane.TELEMETRY:
                self._read_heartbeat(log, now_s)
        self._version = self._node.frontier.version

    def _read_heartbeat(self, log: LogState, now_s: float) -> None:
        party = key_id(log.genesis.certificate.log_key)
        newest = self._views.heartbeats.of(log.log_id)
        known = self._heard.get(party)
        if newest is None or (known and any(head.log_id == log.log_id for head in known.log.genesis.known_heads)):
            return  # A genesis lists the logs of the device's earlier processes.
        self._heard[party] = _Heard(newest, now_s + newest.newest.next_s + GRACE_MS / 1000)
        (self.carriers.add if newest.has_uplink else self.carriers.discard)(party)
