"""The JSON status of a running device: stored entries, peers, sync backlog and unreplicated money.

docs/spec/status.md defines it. :mod:`.stored_status` produces the same fields for a stopped device.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import SELLING, Lane
from mesh.limits import STATUS_MISSING_LOGS_MAX, STATUS_UNFINISHED_MAX
from mesh.payments.formatting.labels import roles
from mesh.payments.running.device import Device
from mesh.payments.service.catch_up import backlog_alert, backlog_fields
from mesh.payments.service.notice_text import author_name
from mesh.payments.service.status_fields import (
    courier_loads,
    header_fields,
    night_fields,
    open_bar_fields,
    own_fields,
    own_log_fields,
    stopped_readers,
    stores_size_bytes,
)
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.metered_site import Viewpoint, find_unknown_devices
from mesh.payments.views.night.presence import reports_metered
from mesh.replication.frontier import Segment
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.own_log_replicas import OwnLogReplicas
from mesh.replication.progress import IncompleteLog, NodeStatus, PeerProgress
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.store import BatchStore
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.alerts import Alert, alerts_json
from mesh.shell.system.output import Json
from mesh.shell.system.standard_output import output_alerts

_READ_ENTRIES: Final = 1024
"""The number of entries summed per read from the store."""


@dataclass(slots=True)
class _CachedTotals:
    """The totals of a log's entries with `safe_seq < seq <= last_seq`."""

    safe_seq: int
    last_seq: int
    totals: MoneyAtRisk


class StatusReporter:
    """Status source for an open device. Totals are cached, so polling does not reread a long offline backlog."""

    def __init__(self, device: Device, *, is_metered: bool = False) -> None:
        self._device = device
        self._is_metered = is_metered
        self._cache: dict[bytes, _CachedTotals] = {}

    async def report(self) -> dict[str, Json]:
        device = self._device
        node = device.node.status(trio.current_time())
        await device.replica.flushed()  # Other commands read the file, and must find what this status counts.
        own = await self._own(node.own_logs)
        ledger, ledger_alerts = (None, []) if device.settlement is None else await device.settlement()
        uplink: dict[str, Json] = {"upstreams": await self._upstreams(), "metered": self._is_metered}
        await device.precedence.yield_to_tap()
        unix_ms = device.surroundings.unix_ms()
        liveness, unknown = self._observe(node, unix_ms, is_metered=reports_metered(uplink))
        linked = {peer.peer.serial for peer in node.peers}
        open_bars = open_bar_fields(device.views, device.certificate.serial, liveness, linked, unknown, unix_ms)
        now_s, fiscal = trio.current_time(), device.fiscal()
        backlog, alerts = device.node.backlog(now_s), current_alerts(device)
        return {
            **header_fields(device.identity.root, device.certificate, device.surroundings.unix_ms(), running=True),
            "zone": device.node.zone,
            "held": {
                "entries": node.entries,
                "logs": node.logs,
                "bytes": await device.surroundings.in_thread(partial(stores_size_bytes, device.identity.directory)),
                "digest": device.node.frontier.digest().hex(),
            },
            "peers": [_peer(peer, now_s) for peer in sorted(node.peers, key=lambda peer: peer.peer.name)],
            "coming": {"entries": node.coming.entries, "bytes": node.coming.bytes},
            "missing": self._missing(node, self._without_skipped(node.missing, unknown)),
            "catch_up": None if backlog is None else backlog_fields(backlog),
            "unverified_entries": device.verifier.pending,
            "stopped": stopped_readers(device.views),
            "beyond_caps": _beyond_caps(device.views),
            "open": open_bars,
            "carried": courier_loads(device.views),
            "connection": device.site.connection.value,
            "relayed": device.site.depends_on_phone(now_s),
            **uplink,
            "own": own,
            "warnings": alerts_json([*alerts, *ledger_alerts]),
            "faults": [
                {"code": fault.code, "amount": fault.amount, "detail": fault.detail}
                for fault in device.faults.current()
            ],
            "has_had_contact": device.neighbours.has_had_contact,
            **({} if fiscal is None else {"fiscal": fiscal}),
            **({} if ledger is None else {"settlement": ledger}),
            **night_fields(device.night),
        }

    def missing_logs(self, node: NodeStatus) -> list[IncompleteLog]:
        """Return the incomplete logs that the status lists as missing."""
        if all(log.offered_by for log in node.missing):
            return list(node.missing)
        _, unknown = self._observe(node, self._device.surroundings.unix_ms(), is_metered=self._is_metered)
        return self._without_skipped(node.missing, unknown)

    def _observe(self, node: NodeStatus, now_ms: int, *, is_metered: bool) -> tuple[Liveness, frozenset[int]]:
        """Return the signs of life of the other devices, and the serials of the unknown ones."""
        device, views = self._device, self._device.views
        zones = {peer.peer.serial: peer.zone for peer in node.peers}
        linked = set(zones)
        zones[device.certificate.serial] = device.node.zone
        liveness = Liveness(views, device.certificate.serial, now_ms, linked, views.open_bars.stamps())
        viewpoint = Viewpoint(device.certificate, is_metered, linked, zones, views.receipts.safe_seq)
        return liveness, find_unknown_devices(views, liveness, viewpoint)

    def _without_skipped(self, logs: Iterable[IncompleteLog], unknown: Collection[int]) -> list[IncompleteLog]:
        """A phone brings a metered site single entries of other sites' logs, which leaves gaps on purpose."""
        stored = self._device.node.frontier.logs
        return [log for log in logs if log.offered_by or stored[log.log_id].genesis.certificate.serial not in unknown]

    async def _upstreams(self) -> list[Json]:
        found = () if self._device.upstreams is None else await self._device.upstreams()
        return [health.to_json(refused_max=STATUS_UNFINISHED_MAX) for health in found]

    async def money_at_risk(self) -> MoneyAtRisk:
        """Sum the transactions that exist only on this device."""
        at_risk = MoneyAtRisk()
        for log in self._device.node.own_replicas():
            if self._device.node.frontier.logs[log.log_id].genesis.lane is Lane.MONEY:
                at_risk += await self._sum_unreplicated(log)
        return at_risk

    def _safe_seq(self, log: OwnLogReplicas) -> int:
        """Return the highest seq that is replicated on another device or acknowledged by the settlement service."""
        acknowledged_seq = self._device.views.receipts.safe_seq(log.log_id)
        untrusted_from = self._device.node.untrusted_from.get(log.log_id)
        return max(
            log.kept_by_one, acknowledged_seq if untrusted_from is None else min(acknowledged_seq, untrusted_from - 1)
        )

    async def _own(self, logs: Iterable[OwnLogReplicas]) -> dict[str, Json]:
        at_risk, log_fields = MoneyAtRisk(), []
        for log in logs:
            lane = self._device.node.frontier.logs[log.log_id].genesis.lane
            if lane is Lane.MONEY:
                at_risk += await self._sum_unreplicated(log)
            log_fields.append(own_log_fields(log, lane, self._device.views.receipts.safe_seq(log.log_id)))
        return own_fields(at_risk, self._device.venue.currency(), self._device.surroundings.unix_ms(), log_fields)

    async def _sum_unreplicated(self, log: OwnLogReplicas) -> MoneyAtRisk:
        cached, safe_seq = self._cache.get(log.log_id), self._safe_seq(log)
        if cached is None or cached.safe_seq != safe_seq:
            cached = self._cache[log.log_id] = _CachedTotals(safe_seq, safe_seq, MoneyAtRisk())
        while cached.last_seq < log.head_seq:
            await self._device.precedence.yield_to_tap()
            last = min(log.head_seq, cached.last_seq + _READ_ENTRIES)
            segment = Segment(OWN_BRANCH, cached.last_seq + 1, last)
            read = partial(_sum_segment, log_id=log.log_id, segment=segment)
            cached.totals += await self._device.read_store(log.log_id, read)
            cached.last_seq = last
        return cached.totals

    def _missing(self, node: NodeStatus, logs: Collection[IncompleteLog]) -> dict[str, Json]:
        names = {peer.link: peer.peer.name for peer in node.peers}
        largest_first = sorted(logs, key=lambda log: -log.entries)[:STATUS_MISSING_LOGS_MAX]
        return {
            "logs": len(logs),
            "entries": sum(log.entries for log in logs),
            "named": [self._missing_log(log, names) for log in largest_first],
        }

    def _missing_log(self, missing: IncompleteLog, names: Mapping[int, str]) -> dict[str, Json]:
        return {
            "log": missing.log_id.hex(),
            "device": author_name(self._device, missing.log_id) if missing.held_seq >= 0 else None,
            "held_seq": missing.held_seq,
            "known_seq": missing.known_seq,
            "entries": missing.entries,
            "from": [names[link] for link in missing.offered_by if link in names],
        }


def current_alerts(device: Device) -> list[Alert]:
    """Return the warnings of a running device."""
    alerts = [*device.alerts.current(), *output_alerts()]
    if (backlog := device.node.backlog(trio.current_time())) is not None:
        alerts.append(backlog_alert(backlog, sells=bool(device.certificate.roles & SELLING)))
    return alerts


def status_without_mesh(identity: Identity, now_ms: int) -> dict[str, Json]:
    """Return the status of a running program that takes no part in the mesh: the usual fields, all empty."""
    views, own = DeviceViews(identity.root), identity.certificate.serial
    return {
        **header_fields(identity.root, identity.certificate, now_ms, running=True),
        "zone": None,
        "held": {"entries": 0, "logs": 0, "bytes": 0, "digest": None},
        **dict.fromkeys(("peers", "beyond_caps", "carried", "upstreams"), ()),
        "coming": {"entries": 0, "bytes": 0},
        "missing": {"logs": 0, "entries": 0, "named": []},
        "catch_up": None,
        "unverified_entries": 0,
        "stopped": stopped_readers(views),
        "open": open_bar_fields(views, own, Liveness(views, own, now_ms, (), ()), (), (), now_ms),
        "own": own_fields(MoneyAtRisk(), None, now_ms, []),
    }


def _sum_segment(store: BatchStore, *, log_id: bytes, segment: Segment) -> MoneyAtRisk:
    try:
        return sum_money_at_risk(store.read_entries(log_id, segment))
    except StoreDamaged:  # The status warns of it. Leaving these sales out would suggest that they are safe.
        return sum_money_at_risk(store.read_around(log_id, segment.first_seq, segment.last_seq))


def _peer(peer: PeerProgress, now_s: float) -> dict[str, Json]:
    return {
        "name": peer.peer.name,
        "serial": str(peer.peer.serial),
        "roles": roles(peer.peer),
        "zone": peer.zone,
        "linked_s": round(now_s - peer.met_at, 3),
        "in_step": peer.in_step,
        "they_lack": {"logs": peer.they_lack.logs, "entries": peer.they_lack.entries},
        "we_lack": {"logs": peer.we_lack.logs, "entries": peer.we_lack.entries},
        "coming": {"entries": peer.coming.entries, "bytes": peer.coming.bytes},
    }


def _beyond_caps(views: DeviceViews) -> list[Json]:
    """List the devices whose top-ups or payouts exceed the venue's caps."""
    document = views.venue.document()
    found = [] if document is None else views.cash.beyond(document.caps, document.limits.period)
    return [
        {
            "device": excess.device.name,
            "cap": excess.cap.value,
            "period": excess.period,
            "signed_minor": excess.signed_minor,
            "cap_minor": excess.cap_minor,
        }
        for excess in found
    ]
