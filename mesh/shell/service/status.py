"""One JSON document that says where a device stands: what it holds, its peers, what is missing, what is here only.

The same shape for a device that runs (:class:`StatusReporter`) and for one whose files are looked at
(`status_on_disk`):
there `running` is false, and what only its program would know is null. docs/spec/status.md has the fields.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate, parse_venue_root
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.currency import Currency
from mesh.core.entry import decode_entry
from mesh.core.kinds import Lane, Role
from mesh.errors import PeerError
from mesh.limits import STATUS_MISSING_LOGS_MAX, STATUS_UNFINISHED_MAX
from mesh.replication.durability import OwnLogReplicas
from mesh.replication.events import Effect, LogUntrusted, Revoked
from mesh.replication.frontier import Segment
from mesh.replication.ingest import OWN_BRANCH
from mesh.replication.node import Node
from mesh.replication.progress import EntryDeficit, IncompleteLog, NodeStatus, PeerProgress
from mesh.shell.devices.device import Device
from mesh.shell.devices.quota_alerts import quota_alerts
from mesh.shell.identity.keys import CERTIFICATE_FILE, ROOT_FILE, Identity, NotEnrolled, read_certificate
from mesh.shell.service.notice_text import author_name, roles
from mesh.shell.storage.loading import read_validated_batches
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog
from mesh.shell.system.alerts import alerts_json
from mesh.shell.system.output import Json
from mesh.shell.system.standard_output import output_alerts
from mesh.version import VERSION
from mesh.views.device_views import DeviceViews
from mesh.views.monitoring.money_at_risk import MoneyAtRisk, sum_money_at_risk
from mesh.views.wristbands.number import wristband_number

STATUS_VERSION: Final = 1
_READ_ENTRIES: Final = 1024
"""Own entries that one visit to the store sums up."""


@dataclass(slots=True)
class _CachedTotals:
    """Own entries of one log that were summed up: from after `safe_seq` to `last_seq`."""

    safe_seq: int
    last_seq: int
    totals: MoneyAtRisk


class StatusReporter:
    """Reports on one open device; remembers the sums, so that a long night alone is not read again each second."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._cache: dict[bytes, _CachedTotals] = {}

    async def report(self) -> dict[str, Json]:
        """What is known at this moment."""
        device = self._device
        node = device.node.status(trio.current_time())
        own = await self._own(node.own_logs)
        now_s, fiscal = trio.current_time(), device.fiscal()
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
            "missing": self._missing(node),
            "stopped": _stopped_readers(device.views),
            "beyond_caps": _beyond_caps(device.views),
            "open": _open_bars(device.views, {device.certificate.serial}, node.peers, device.surroundings.unix_ms()),
            "carried": _courier_loads(device.views),
            "upstreams": await self._upstreams(),
            "own": own,
            "warnings": alerts_json([*device.alerts.current(), *output_alerts()]),
            **({} if fiscal is None else {"fiscal": fiscal}),
        }

    async def _upstreams(self) -> list[Json]:
        """To whom this program forwards, and how far it is."""
        found = () if self._device.upstreams is None else await self._device.upstreams()
        return [
            {
                "upstream": one.upstream,
                "reached": one.reached,
                "remaining": one.remaining,
                "refused": list(one.refused[:STATUS_UNFINISHED_MAX]),
                "trouble": one.trouble,
            }
            for one in found
        ]

    async def money_at_risk(self) -> MoneyAtRisk:
        """What money is on this device only."""
        alone = MoneyAtRisk()
        for log in self._device.node.status(trio.current_time()).own_logs:
            if self._device.node.frontier.logs[log.log_id].genesis.lane is Lane.MONEY:
                alone += await self._sum_unreplicated(log, self._safe_seq(log))
        return alone

    def _safe_seq(self, log: OwnLogReplicas) -> int:
        """Up to here somebody else keeps it, or a receipt covers it."""
        receipt = self._device.views.receipts.safe_seq(log.log_id)
        contested = self._device.node.untrusted_from.get(log.log_id)
        return max(log.kept_by_one, receipt if contested is None else min(receipt, contested - 1))

    async def _own(self, logs: Iterable[OwnLogReplicas]) -> dict[str, Json]:
        alone, shown = MoneyAtRisk(), []
        for log in logs:
            lane = self._device.node.frontier.logs[log.log_id].genesis.lane
            if lane is Lane.MONEY:
                alone += await self._sum_unreplicated(log, self._safe_seq(log))
            shown.append(_own_log(log, lane, self._device.views.receipts.safe_seq(log.log_id)))
        document = self._device.venue.document()
        return _own_fields(alone, None if document is None else document.currency, self._now_ms(), shown)

    async def _sum_unreplicated(self, log: OwnLogReplicas, safe_seq: int) -> MoneyAtRisk:
        summed = self._cache.get(log.log_id)
        if summed is None or summed.safe_seq != safe_seq:
            summed = self._cache[log.log_id] = _CachedTotals(safe_seq, safe_seq, MoneyAtRisk())
        while summed.last_seq < log.head_seq:
            last = min(log.head_seq, summed.last_seq + _READ_ENTRIES)
            segment = Segment(OWN_BRANCH, summed.last_seq + 1, last)
            read = partial(_sum_segment, log_id=log.log_id, segment=segment)
            summed.totals += await self._device.read_store(log.log_id, read)
            summed.last_seq = last
        return summed.totals

    def _missing(self, node: NodeStatus) -> dict[str, Json]:
        names = {peer.link: peer.peer.name for peer in node.peers}
        newest_first = sorted(node.missing, key=lambda one: -one.entries)[:STATUS_MISSING_LOGS_MAX]
        return {
            "logs": len(node.missing),
            "entries": sum(one.entries for one in node.missing),
            "named": [self._missing_log(one, names) for one in newest_first],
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

    def _now_ms(self) -> int:
        return self._device.surroundings.unix_ms()


def status_without_mesh(identity: Identity, now_ms: int) -> dict[str, Json]:
    """Return the status of a running program that takes no part in the mesh: the usual fields, all empty."""
    views = DeviceViews(identity.root)
    return {
        **_header(identity.root, identity.certificate, now_ms, running=True),
        "zone": None,
        "held": {"entries": 0, "logs": 0, "bytes": 0, "digest": None},
        **dict.fromkeys(("peers", "beyond_caps", "carried", "upstreams"), ()),
        "coming": {"entries": 0, "bytes": 0},
        "missing": {"logs": 0, "entries": 0, "named": []},
        "stopped": _stopped_readers(views),
        "open": _open_bars(views, (), (), now_ms),
        "own": _own_fields(MoneyAtRisk(), None, now_ms, []),
    }


def _sum_segment(store: BatchStore, *, log_id: bytes, segment: Segment) -> MoneyAtRisk:
    return sum_money_at_risk(store.read_entries(log_id, segment))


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
        "they_lack": _backlog(peer.they_lack),
        "we_lack": _backlog(peer.we_lack),
        "coming": {"entries": peer.coming.entries, "bytes": peer.coming.bytes},
    }


def _backlog(amount: EntryDeficit) -> dict[str, Json]:
    return {"logs": amount.logs, "entries": amount.entries}


def _own_log(log: OwnLogReplicas, lane: Lane, receipt_seq: int) -> dict[str, Json]:
    return {
        "log": log.log_id.hex(),
        "lane": lane.name,
        "head_seq": log.head_seq,
        "kept_by_one": log.kept_by_one,
        "kept_by_two": log.kept_by_two,
        "receipt_seq": receipt_seq,
        "holders": [holder.name for holder in log.holders],
    }


def _money(minor: int, currency: Currency | None) -> dict[str, Json]:
    return {"amount_minor": minor, "amount": None if currency is None else currency.format(minor)}


def _own_fields(
    alone: MoneyAtRisk, currency: Currency | None, now_ms: int, logs: list[dict[str, Json]]
) -> dict[str, Json]:
    sums: list[Json] = [
        {
            "operation": operation.name.lower(),
            "count": one.count,
            **_money(one.amount_minor, currency),
        }
        for operation, one in alone.sums
    ]
    oldest = alone.oldest_ms
    return {
        "currency": None if currency is None else {"code": currency.code, "exponent": currency.exponent},
        "here_only": {
            "entries": alone.entries,
            "taps": alone.taps,
            "sums": sums,
            "register": [
                {"type": name, "count": one.count, **_money(one.amount_minor, currency)}
                for name, one in (*alone.payments, *alone.drawer)
            ],
            "oldest_ms": oldest,
            "oldest_s": None if oldest is None else max(0, now_ms - oldest) // 1000,
        },
        "logs": logs,
    }


def _stopped_readers(views: DeviceViews) -> dict[str, Json]:
    """Readers that stopped in good order, and taps that they left open: nobody knows whether those were charged."""
    document, ended = views.venue.document(), views.ends.ended(views.trust.counts)
    left = sorted(((one, tap) for one in ended for tap in one.unfinished), key=lambda both: -both[1].amount_minor)
    currency = None if document is None else document.currency
    named: list[Json] = [
        {
            "device": one.device.name,
            "operation": tap.operation.name.lower(),
            **_money(tap.amount_minor, currency),
            "wristband": wristband_number(tap.card),
            "tap_id": tap.tap_id.hex(),
        }
        for one, tap in left[:STATUS_UNFINISHED_MAX]
    ]
    return {"readers": len(ended), "unfinished": len(left), "named": named}


def _beyond_caps(views: DeviceViews) -> list[Json]:
    """Devices that put more on wristbands, or paid out more, than the venue document allows."""
    document = views.venue.document()
    found = [] if document is None else views.cash.beyond(document.caps, document.limits.period)
    return [
        {
            "device": one.device.name,
            "cap": one.cap.value,
            "period": one.period,
            "signed_minor": one.signed_minor,
            "cap_minor": one.cap_minor,
        }
        for one in found
    ]


def _courier_loads(views: DeviceViews) -> list[Json]:
    """Phones that have taps of which no receipt is known here, and whose."""

    def name(log_id: bytes) -> str:
        device = views.devices.by_serial(views.trust.author(log_id) or 0)
        return log_id.hex() if device is None else device.name

    return [
        {
            "phone": one.phone.hex(),
            "since_ms": one.since_ms,
            "devices": sorted({name(log_id) for log_id, _ in one.logs}),
        }
        for one in views.carried.carrying(views.receipts.covers)[:STATUS_UNFINISHED_MAX]
    ]


def _open_bars(views: DeviceViews, own: Container[int], peers: Iterable[PeerProgress], now_ms: int) -> dict[str, Json]:
    """Other selling devices that did not close: what they sold since they were last heard of may be on them only."""
    ended = {one.device.serial for one in views.ends.ended(views.trust.counts)}
    linked = {peer.peer.serial for peer in peers}
    bars = views.open_bars.open_bars(views.devices.all(), ended | set(views.trust.revocations.serials()))
    others = [bar for bar in bars if bar.device.serial not in own]
    named: list[Json] = [
        {
            "device": bar.device.name,
            "serial": f"{bar.device.serial:x}",
            "linked": bar.device.serial in linked,
            "heard_ms": bar.heard_ms,
            "silent_s": None if bar.heard_ms is None else max(0, now_ms - bar.heard_ms) // 1000,
        }
        for bar in others[:STATUS_UNFINISHED_MAX]
    ]
    older = views.rules.behind([bar.device for bar in bars if bar.heard_ms is not None], views.money_rules())
    return {
        "bars": len(others),
        "named": named,
        "run_twice": [bar.device.name for bar in bars if bar.runs_twice],
        "older": [device.name for device in older],
    }


def _disk_usage(directory: Path) -> int:
    """What both stores take on the disk, with what belongs to them."""
    total = 0
    for path in (path for name in (OWN_FILE, REPLICA_FILE) for path in directory.glob(f"{name}*")):
        with suppress(FileNotFoundError):  # a log that was written into its file meanwhile
            total += path.stat().st_size
    return total


# -- Without its program -------------------------------------------------------------------------------------------


def status_on_disk(directory: Path, now_ms: int) -> dict[str, Json]:
    """What the files of a device say that no program runs; reads them only."""
    certificate_file = directory / CERTIFICATE_FILE
    if not certificate_file.exists():
        raise NotEnrolled(
            f"there is no enrolled device in {directory}: nothing can be said about its money. Give the directory that "
            f"'tapmesh reader run --dir' or the like is given"
        )
    root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
    certificate = parse_device_certificate(read_certificate(certificate_file, "the device's certificate"), root)
    seen = _DiskState(certificate, root)
    for name in (OWN_FILE, REPLICA_FILE):
        if (directory / name).exists():
            with closing(BatchStore(directory / name, Durability.PROCESS, read_only=True)) as store:
                seen.read(store, is_own=name == OWN_FILE)
    alone = MoneyAtRisk()
    if seen.money_heads:
        with closing(BatchStore(directory / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
            for log_id, head_seq in seen.money_heads.items():
                segment = Segment(OWN_BRANCH, seen.views.receipts.safe_seq(log_id) + 1, head_seq)
                alone += _sum_segment(store, log_id=log_id, segment=segment)
    document = seen.views.venue.document()
    own = _own_fields(alone, None if document is None else document.currency, now_ms, list(seen.own_logs()))
    alerts = quota_alerts(seen.quotas, seen.views.trust.revocations, certificate.serial)
    ledger: dict[str, Json] = {}
    if Role.SETTLEMENT in certificate.roles:
        for point in entry_points(group="tapmesh.status", name="settlement"):  # `mesh` does not import `gateway`.
            ledger["settlement"], ledger_alerts = point.load()(directory, root, certificate)
            alerts += ledger_alerts
    return {
        **_header(root, certificate, now_ms, running=False),
        "zone": None,
        "held": {"entries": seen.entries, "logs": seen.logs, "bytes": _disk_usage(directory), "digest": None},
        **dict.fromkeys(("peers", "coming", "missing", "upstreams")),
        "stopped": _stopped_readers(seen.views),
        "beyond_caps": None,
        "carried": _courier_loads(seen.views),
        "open": _open_bars(seen.views, {certificate.serial}, (), now_ms),
        "own": own,
        "warnings": alerts_json(alerts),
        **ledger,
    }


class _DiskState:
    """What is in a device's files. A node finds forks and revocations in them, as it does when the device starts."""

    def __init__(self, certificate: DeviceCertificate, root: VenueRoot) -> None:
        self._root = root
        self._node = Node(certificate, root, "")
        self.quotas = self._node.quotas
        self._own: dict[bytes, tuple[Lane, int]] = {}
        self.views = DeviceViews(root, own_logs=self._own.keys())
        self.money_heads: dict[bytes, int] = {}
        self.entries = 0
        self.logs = 0

    def read(self, store: BatchStore, *, is_own: bool) -> None:
        if is_own:
            for _, body in store.statements():
                with suppress(PeerError):
                    self._apply_effects(self._node.restore_revocation(body))
        for log in store.logs():
            self.logs += 1
            self.entries += sum(branch.head.seq - branch.from_seq + 1 for branch in log.branches)
            with suppress(PeerError):  # 'tapmesh log verify' names it; here it only counts for nothing
                genesis = parse_genesis(log.genesis, self._root)
                if is_own:
                    self._add_own(log, genesis.lane)
                self._apply_effects(self._node.restore(log.log_id, genesis, log.branches, own=is_own))
                segments = [Segment(one.number, 1, one.head.seq) for one in log.branches if one.head.seq]
                self.quotas.charge(genesis, log.log_id, store.measure(log.log_id, segments))
                if genesis.lane is Lane.CONTROL:
                    self._fold(store, log, genesis)
                else:
                    self._record_activity(store, log, genesis)

    def _fold(self, store: BatchStore, log: StoredLog, genesis: Genesis) -> None:
        for run in read_validated_batches(store, log):
            self.views.fold(run, genesis, self._node.untrusted_from.get(log.log_id))
            self._apply_effects(self._node.restore_control(run))

    def _apply_effects(self, findings: Iterable[Effect]) -> None:
        for finding in findings:
            match finding:
                case Revoked(statement):
                    self.views.cards.revoke(statement)
                case LogUntrusted(log_id, from_seq) if log_id in self._node.frontier.logs:
                    self.views.contest(log_id, self._node.frontier.logs[log_id].genesis, from_seq)
                case _:
                    pass

    def _record_activity(self, store: BatchStore, log: StoredLog, genesis: Genesis) -> None:
        """Only when its first and its last entry were signed: the night's taps are not read for that."""
        head = max(log.branches, key=lambda branch: branch.head.seq)
        (last,) = store.read_entries(log.log_id, Segment(head.number, head.head.seq, head.head.seq))
        self.views.devices.add(genesis.certificate)
        first_ms, last_ms = (decode_entry(entry).time_ms for entry in (log.genesis, last))
        self.views.open_bars.hear(log.log_id, genesis, first_ms, last_ms)

    def _add_own(self, log: StoredLog, lane: Lane) -> None:
        head_seq = log.branches[OWN_BRANCH].head.seq
        self._own[log.log_id] = lane, head_seq
        if lane is Lane.MONEY:
            self.money_heads[log.log_id] = head_seq

    def own_logs(self) -> Iterator[dict[str, Json]]:
        for log_id, (lane, head_seq) in sorted(self._own.items()):
            own = OwnLogReplicas(log_id, head_seq, -1, -1, ())
            yield _own_log(own, lane, self.views.receipts.safe_seq(log_id))
