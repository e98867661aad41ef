"""A device's *site*, and whether that reaches the ledger (docs/spec/uplink.md). No I/O.

The site is the devices to which a path of links leads from here. Heartbeats also arrive through the ledger and by
courier, so those of other devices say nothing about this place. Acknowledgements overrule all claims to reach the
ledger, because only the ledger can sign them.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane, Role
from mesh.core.lineage import is_successor
from mesh.core.log_flags import is_acknowledgement_log
from mesh.core.zone import plain_zone
from mesh.payments.device.connection import Connection, classify_connection
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.running.settlement_progress import SettlementProgress
from mesh.payments.running.upstreams import Uplink
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats
from mesh.payments.views.night.liveness import GRACE_MS
from mesh.replication.frontier import LogState
from mesh.replication.node import Node

REVIEW_S: Final = 0.5
STALL_S: Final = 12.0
"""A working carrier publishes acknowledgements at least every `ACK_BATCH_INTERVAL_S`."""
_RELAY_STALL_S: Final = 30.0
"""A phone adds its own delay in both directions."""
_SUSPICION_S: Final = (30.0, 600.0)
"""After the first stall, which may be that of another site's entries, and after further ones."""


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
        self.carriers: set[bytes] = set()
        """The key ids of the devices, of any site, that report a working uplink."""
        self.progress = SettlementProgress(views)
        self.connection = Connection.NO_NETWORK
        """The state at the last review. Any thread may read it."""
        self._reached_at_s: float | None = None
        """When the ledger was last reached, or else the time of the first review."""
        self.acknowledged_at_s = -math.inf
        """When the newest acknowledgement arrived."""
        self.stalled_at_s = math.inf
        """When the present stall was noticed; infinite if there is none."""
        self.on_connected: Callable[[], None] = lambda: None
        """Called under the views' lock when a new path to the ledger has appeared."""
        self._relayed_since_s = self._relayed_until_s = -math.inf
        self._stall_due_s = math.inf
        self._paths: set[int] = set()
        """The devices through which the ledger was reached at the last review."""
        self._acknowledgers: dict[bytes, DeviceCertificate] = {}
        """The devices whose acknowledgements have arrived since the start or the last stall, by key id."""
        self._suspects: dict[int, float] = {}
        """Until when each device is ignored, because entries did not settle while it claimed to work."""

    def on_relayed(self, until_s: float) -> None:
        """Note that a phone relays between this device and the ledger. A time in the past ends that."""
        self._relayed_until_s = until_s

    def has_phone(self, now_s: float) -> bool:
        """Return True if a phone claims to relay for this device. Any thread may call this."""
        return now_s < self._relayed_until_s

    def is_relayed(self, now_s: float) -> bool:
        """Return True if a phone stands in for this device's own uplink, and entries settle."""
        waiting_since_s = max(self.progress.waiting_since_s, self._relayed_since_s)
        return self.has_phone(now_s) and not self._is_carrying() and now_s < waiting_since_s + _RELAY_STALL_S

    def reaches_ledger(self, now_s: float) -> bool:
        """Return True if the ledger is reached by this device, by a carrier of its site, or through a phone."""
        if not self.needs_relay(now_s) or self._has_relay(now_s):
            return True
        # A slow or undecidable check also makes a carrier a suspect. Only entries that do not settle disprove it.
        return not self._is_overdue(now_s) and any(self.find_paths(self.find_members(now_s)))

    def depends_on_phone(self, now_s: float) -> bool:
        """Return True if the site reaches the ledger, but only through a phone's mobile data."""
        return self.needs_relay(now_s) and self._has_relay(now_s)

    def _has_relay(self, now_s: float) -> bool:
        """Return True if a phone relays for this device or another of its site, and entries settle."""
        if self.is_relayed(now_s):
            return True
        is_settling = now_s < self.progress.waiting_since_s + _RELAY_STALL_S
        return is_settling and any(log.newest.is_relayed for log in self.find_members(now_s))

    def needs_relay(self, now_s: float) -> bool:
        """Return True if nothing but a phone reaches the ledger from here."""
        if self._is_carrying():
            return False
        paths = [path.serial for path in self.find_paths(self.find_members(now_s))]
        if self._is_overdue(now_s):  # That a suspicion has expired does not make a path work.
            return all(serial in self._suspects for serial in paths)
        return all(self.is_suspect(serial, now_s) for serial in paths)

    def _is_overdue(self, now_s: float) -> bool:
        return now_s >= self.progress.waiting_since_s + STALL_S

    def count_unsettled(self) -> int:
        """Count the money entries on this device that the ledger has not acknowledged."""
        logs = (log for log in self._node.frontier.logs.values() if log.genesis.lane is Lane.MONEY)
        safe_seq = self._views.receipts.safe_seq
        return sum(max(0, head.seq - safe_seq(log.log_id)) for log in logs for head in log.heads())

    def find_paths(self, members: Iterable[LogHeartbeats]) -> Iterator[DeviceCertificate]:
        """Yield the members that claim to carry, and the linked devices that do without heartbeats, like an office."""
        linked = {key_id(peer.log_key) for peer in self._node.links.values()}
        reporting = set()
        for log in members:
            if log.is_carrier:
                yield log.device
            reporting.add(log.device.serial)
            if Role.COURIER not in log.device.roles:
                linked.update(link.peer for link in log.newest.links)
        for party, device in self._acknowledgers.items():
            if party in linked and device.serial not in reporting and device.serial != self._own.serial:
                yield device

    def is_suspect(self, serial: int, now_s: float) -> bool:
        return now_s < self._suspects.get(serial, now_s)

    def suspect_carriers(self, members: Iterable[LogHeartbeats], now_s: float) -> None:
        """Ignore the members that claim to carry, for a while or until they publish an acknowledgement."""
        for log in members:
            serial = log.device.serial
            if log.is_carrier and not self.is_suspect(serial, now_s):
                self._suspects[serial] = now_s + _SUSPICION_S[serial in self._suspects]

    def review(self, now_s: float) -> list[LogHeartbeats]:
        """Notice stalls and new paths, and return the members. Call it every `REVIEW_S`, under the views' lock."""
        members = list(self.find_members(now_s))
        paths = {log.device.serial for log in members if log.has_uplink}
        paths = {serial for serial in paths if not self.is_suspect(serial, now_s)}
        if self._is_carrying() or self.has_phone(now_s):
            paths.add(self._own.serial)
        if not self.has_phone(now_s):
            self._relayed_since_s = now_s
        new_paths = paths - self._paths
        self._paths = paths
        if new_paths:
            self.on_connected()
        has_new_carrier = any(log.is_carrier and log.device.serial in new_paths for log in members)
        if self.progress.update(now_s) or has_new_carrier:
            self.stalled_at_s = self._stall_due_s = math.inf
        self._detect_stall(members, now_s)
        self._update_connection(now_s)
        return members

    def _update_connection(self, now_s: float) -> None:
        is_reached = self.reaches_ledger(now_s)
        if is_reached or self._reached_at_s is None:
            self._reached_at_s = now_s
        config = self._views.venue.document()
        courier_zones = () if config is None else (plain_zone(zone) for zone, _ in config.courier_zones)
        self.connection = classify_connection(
            None if is_reached else now_s - self._reached_at_s,
            has_peers=bool(self._node.links),
            has_couriers=plain_zone(self._node.zone) in courier_zones,
        )

    def _detect_stall(self, members: Iterable[LogHeartbeats], now_s: float) -> None:
        self._stall_due_s = min(self._stall_due_s, now_s + STALL_S) if self.progress.has_new_entries else math.inf
        if now_s >= self._stall_due_s and self._node.backlog(now_s) is None:  # Acknowledgements are synced last.
            self.stalled_at_s = min(self.stalled_at_s, now_s)
            self._stall_due_s = math.inf
            self.progress.on_stall()
            self._acknowledgers.clear()
            self.suspect_carriers(members, now_s)

    def _is_carrying(self) -> bool:
        return any(uplink.reached for uplink in self._uplinks)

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
            elif not self._version:
                continue  # What was stored before the start says nothing about the present.
            elif is_acknowledgement_log(log.genesis):
                self.acknowledged_at_s = now_s
                self._acknowledgers[key_id(log.genesis.certificate.log_key)] = log.genesis.certificate
                self._suspects.pop(log.genesis.certificate.serial, None)
            elif log.genesis.lane is Lane.MONEY and (heads := log.heads()):
                self.progress.on_grown(log.log_id, max(heads).seq, now_s)
        self._version = self._node.frontier.version

    def _read_heartbeat(self, log: LogState, now_s: float) -> None:
        party = key_id(log.genesis.certificate.log_key)
        newest = self._views.heartbeats.of(log.log_id)
        known = self._heard.get(party)
        if newest is None or (known and is_successor(known.log.genesis, log.log_id, log.genesis)):
            return  # It is from an earlier process of the device.
        self._heard[party] = _Heard(newest, now_s + newest.newest.next_s + GRACE_MS / 1000)
        (self.carriers.add if newest.has_uplink else self.carriers.discard)(party)
