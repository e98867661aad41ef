"""A device's JSON status: stored entries, peers, sync backlog and unreplicated money (docs/spec/status.md).

:class:`StatusReporter` describes a running device, and :func:`status_on_disk` a stopped one. Both produce the same
fields; those that need a running program are null in the latter.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.kinds import SELLING, Lane, Role
from mesh.limits import STATUS_MISSING_LOGS_MAX, STATUS_UNFINISHED_MAX
from mesh.payments.device.closing import ReaderNight, reader_night
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import roles
from mesh.payments.running.alerts import quota_alerts, revocation_alerts
from mesh.payments.running.device import Device
from mesh.payments.service.catch_up import backlog_alert, backlog_fields
from mesh.payments.service.notice_text import author_name
from mesh.payments.service.settings import is_set_metered
from mesh.payments.storage.stored_state import StoredState, read_surviving_state
from mesh.payments.storage.stores import DAMAGE_ADVICE
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.metered_site import Viewpoint, find_unknown_devices, find_unknown_registers
from mesh.payments.views.night.presence import reports_metered
from mesh.payments.views.wristbands.number import wristband_number
from mesh.replication.durability import OwnLogReplicas
from mesh.replication.frontier import Segment
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.progress import IncompleteLog, NodeStatus, PeerProgress
from mesh.shell.identity.keys import Identity, read_device_certificates
from mesh.shell.storage.damage import DAMAGE_CODE
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.alerts import Alert, alerts_json
from mesh.shell.system.output import Json
from mesh.shell.system.standard_output import output_alerts
from mesh.version import VERSION

STATUS_VERSION: Final = 1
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
        open_bars = _open_bars(device.views, device.certificate.serial, liveness, linked, unknown, unix_ms)
        now_s, fiscal = trio.current_time(), device.fiscal()
        backlog, alerts = device.node.backlog(now_s), current_alerts(device)
        return {
            **_header(device.identity.root, device.certificate, device.surroundings.unix_ms(), running=True),
            "zone": device.node.zone,
            "held": {
                "entries": node.entries,
                "logs": node.logs,
                "bytes": await device.surroundings.in_thread(partial(_disk_usage, device.identity.directory)),
                "digest": device.node.frontier.digest().hex(),
            },
            "peers": [_peer(peer, now_s) for peer in sorted(node.peers, key=lambda peer: peer.peer.name)],
            "coming": {"entries": node.coming.entries, "bytes": node.coming.bytes},
            "missing": self._missing(node, self._without_skipped(node.missing, unknown)),
            "catch_up": None if backlog is None else backlog_fields(backlog),
            "unverified_entries": device.verifier.pending,
            "stopped": _stopped_readers(device.views),
            "beyond_caps": _beyond_caps(device.views),
            "open": open_bars,
            "carried": _courier_loads(device.views),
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
            log_fields.append(_own_log(log, lane, self._device.views.receipts.safe_seq(log.log_id)))
        return _own_fields(at_risk, self._device.venue.currency(), self._device.surroundings.unix_ms(), log_fields)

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


def night_fields(night: ReaderNight | None) -> dict[str, Json]:
    """Describe the night that a register is in. Other devices have none of these keys."""
    if night is None:
        return {}
    return {"night": night.number, "night_closed": night.is_closed, "event_ended": night.is_event_over}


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
        **_header(identity.root, identity.certificate, now_ms, running=True),
        "zone": None,
        "held": {"entries": 0, "logs": 0, "bytes": 0, "digest": None},
        **dict.fromkeys(("peers", "beyond_caps", "carried", "upstreams"), ()),
        "coming": {"entries": 0, "bytes": 0},
        "missing": {"logs": 0, "entries": 0, "named": []},
        "catch_up": None,
        "unverified_entries": 0,
        "stopped": _stopped_readers(views),
        "open": _open_bars(views, own, Liveness(views, own, now_ms, (), ()), (), (), now_ms),
        "own": _own_fields(MoneyAtRisk(), None, now_ms, []),
    }


def _sum_segment(store: BatchStore, *, log_id: bytes, segment: Segment) -> MoneyAtRisk:
    try:
        return sum_money_at_risk(store.read_entries(log_id, segment))
    except StoreDamaged:  # The status warns of it. Leaving these sales out would suggest that they are safe.
        return sum_money_at_risk(store.read_around(log_id, segment.first_seq, segment.last_seq))


def _header(root: VenueRoot, certificate: DeviceCertificate, now_ms: int, *, running: bool) -> dict[str, Json]:
    return {
        "event": "status",
        "version": STATUS_VERSION,
        "tapmesh_version": VERSION,
        "running": running,
        "name": certificate.name,
        "serial": str(certificate.serial),
        "roles": roles(certificate),
        "test_event": root.is_test,
        "unix_ms": now_ms,
    }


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


def _own_log(log: OwnLogReplicas, lane: Lane, acknowledged_seq: int) -> dict[str, Json]:
    return {
        "log": log.log_id.hex(),
        "lane": lane.name,
        "head_seq": log.head_seq,
        "kept_by_one": log.kept_by_one,
        "kept_by_two": log.kept_by_two,
        "receipt_seq": acknowledged_seq,
        "holders": [holder.name for holder in log.holders],
    }


def _money(minor: int, currency: Currency | None) -> dict[str, Json]:
    return {"amount_minor": minor, "amount": None if currency is None else currency.format(minor)}


def _own_fields(
    at_risk: MoneyAtRisk, currency: Currency | None, now_ms: int, logs: list[dict[str, Json]]
) -> dict[str, Json]:
    sums: list[Json] = [
        {"operation": operation.name.lower(), "count": total.count, **_money(total.amount_minor, currency)}
        for operation, total in at_risk.sums
    ]
    oldest = at_risk.oldest_ms
    return {
        "currency": None if currency is None else {"code": currency.code, "exponent": currency.exponent},
        "here_only": {
            "entries": at_risk.entries,
            "taps": at_risk.taps,
            "sums": sums,
            "register": [
                {"type": name, "count": total.count, **_money(total.amount_minor, currency)}
                for name, total in (*at_risk.payments, *at_risk.drawer)
            ],
            "oldest_ms": oldest,
            "oldest_s": None if oldest is None else max(0, now_ms - oldest) // 1000,
        },
        "logs": logs,
    }


def _stopped_readers(views: DeviceViews) -> dict[str, Json]:
    """Describe the readers that shut down cleanly, and their unfinished taps, whose outcome is unknown."""
    currency, ended = views.venue.currency(), views.ends.ended(views.trust.counts)
    unfinished = sorted(
        ((reader, tap) for reader in ended for tap in reader.unfinished), key=lambda pair: -pair[1].amount_minor
    )
    named: list[Json] = [
        {
            "device": reader.device.name,
            "operation": tap.operation.name.lower(),
            **_money(tap.amount_minor, currency),
            "wristband": wristband_number(tap.card),
            "tap_id": tap.tap_id.hex(),
        }
        for reader, tap in unfinished[:STATUS_UNFINISHED_MAX]
    ]
    return {"readers": len(ended), "unfinished": len(unfinished), "named": named}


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


def _courier_loads(views: DeviceViews) -> list[Json]:
    """List the phones that carry unacknowledged taps, with the devices that those taps came from."""

    def name(log_id: bytes) -> str:
        device = views.devices.by_serial(views.trust.author(log_id) or 0)
        return log_id.hex() if device is None else device.name

    return [
        {
            "phone": load.phone.hex(),
            "since_ms": load.since_ms,
            "devices": sorted({name(log_id) for log_id, _ in load.logs}),
        }
        for load in views.carried.carrying(views.receipts.covers)[:STATUS_UNFINISHED_MAX]
    ]


def _open_bars(
    views: DeviceViews, own: int, liveness: Liveness, linked: Collection[int], unknown: Collection[int], now_ms: int
) -> dict[str, Json]:
    """Describe other selling devices that have not closed, and may therefore have unreplicated sales."""
    ended = {reader.device.serial for reader in views.ends.ended(views.trust.counts)}
    bars = views.open_bars.open_bars(views.devices.all(), ended | set(views.trust.revocations.serials()))
    judged = (bar.device for bar in bars if bar.device.serial != own and bar.device.serial not in unknown)
    others = [(device, liveness.of(device.serial)) for device in judged]
    others.sort(key=lambda bar: (bar[1].is_active, bar[1].heard_ms or 0, bar[0].name))
    named: list[Json] = [
        {
            "device": device.name,
            "serial": f"{device.serial:x}",
            "linked": device.serial in linked,
            "active": evidence.is_active,
            "heard_ms": evidence.heard_ms,
            "silent_s": None if evidence.heard_ms is None else max(0, now_ms - evidence.heard_ms) // 1000,
        }
        for device, evidence in others[:STATUS_UNFINISHED_MAX]
    ]
    return {
        "bars": len(others),
        "named": named,
        "unknown": len(find_unknown_registers(views, unknown)),
        "run_twice": [bar.device.name for bar in bars if bar.runs_twice],
    }


def _disk_usage(directory: Path) -> int:
    """Return the size in bytes of both stores and their auxiliary files."""
    total = 0
    for path in (path for name in (OWN_FILE, REPLICA_FILE) for path in directory.glob(f"{name}*")):
        with suppress(FileNotFoundError):  # A WAL can disappear at any time.
            total += path.stat().st_size
    return total


# -- Stopped devices -----------------------------------------------------------------------------------------------


def status_on_disk(directory: Path, now_ms: int) -> dict[str, Json]:
    """Compute the status of a stopped device from its files, read-only. Damage is a warning with `DAMAGE_CODE`."""
    read_device_certificates(directory)  # Explains a directory that has no device.
    return read_surviving_state(directory, partial(_stored_status, now_ms=now_ms))


def _stored_status(state: StoredState, now_ms: int) -> dict[str, Json]:
    directory, root, certificate = state.stores.directory, state.stores.root, state.certificate
    at_risk, own_logs = MoneyAtRisk(), []
    for log_id, log in sorted(state.own.items()):
        lane, acknowledged_seq = state.geneses[log_id].lane, state.views.receipts.safe_seq(log_id)
        own_logs.append(_own_log(OwnLogReplicas(log_id, log.branches[-1].head.seq, -1, -1, ()), lane, acknowledged_seq))
        if lane is Lane.MONEY:
            at_risk += sum_money_at_risk(state.own_entries(log_id, acknowledged_seq + 1))
    own = _own_fields(at_risk, state.views.venue.currency(), now_ms, own_logs)
    alerts = [Alert(DAMAGE_CODE, text, DAMAGE_ADVICE, blocking=True) for text in state.stores.problems]
    alerts += quota_alerts(state.quotas, state.views.trust.revocations, certificate.serial)
    alerts += revocation_alerts(certificate, state.views.trust.revocations, directory)
    liveness = Liveness(state.views, certificate.serial, now_ms, None, state.views.open_bars.stamps())
    viewpoint = Viewpoint(certificate, is_set_metered(directory), (), {}, state.settled_seq)
    unknown = find_unknown_devices(state.views, liveness, viewpoint)
    ledger: dict[str, Json] = {}
    if Role.SETTLEMENT in certificate.roles:
        for point in entry_points(group="tapmesh.status", name="settlement"):  # `mesh` does not import `gateway`.
            ledger["settlement"], ledger_alerts = point.load()(directory, root, certificate)
            alerts += ledger_alerts
    return {
        **_header(root, certificate, now_ms, running=False),
        "zone": None,
        "held": {"entries": state.entries, "logs": len(state.logs), "bytes": _disk_usage(directory), "digest": None},
        **dict.fromkeys(("peers", "coming", "missing", "catch_up", "unverified_entries", "upstreams")),
        "stopped": _stopped_readers(state.views),
        "beyond_caps": None,
        "carried": _courier_loads(state.views),
        "open": _open_bars(state.views, certificate.serial, liveness, (), unknown, now_ms),
        "own": own,
        "warnings": alerts_json(alerts),
        **night_fields(_stored_night(state, certificate)),
        **ledger,
    }


def _stored_night(state: StoredState, certificate: DeviceCertificate) -> ReaderNight | None:
    if not certificate.roles & SELLING:
        return None
    state.fold_money(certificate.serial)  # A sale since the checkpoint reopens the night.
    return reader_night(state.views, certificate)
