"""The parts of the JSON status that running and stopped devices have in common (docs/spec/status.md)."""

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.kinds import Lane
from mesh.limits import STATUS_UNFINISHED_MAX
from mesh.payments.device.closing import ReaderNight
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import roles
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.money_at_risk import MoneyAtRisk
from mesh.payments.views.night.liveness import Liveness
from mesh.payments.views.night.metered_site import find_unknown_registers
from mesh.payments.views.wristbands.number import wristband_number
from mesh.replication.own_log_replicas import OwnLogReplicas
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.shell.system.output import Json
from mesh.version import VERSION

STATUS_VERSION: Final = 1


def header_fields(root: VenueRoot, certificate: DeviceCertificate, now_ms: int, *, running: bool) -> dict[str, Json]:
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


def night_fields(night: ReaderNight | None) -> dict[str, Json]:
    """Describe the night that a register is in. Other devices have none of these keys."""
    if night is None:
        return {}
    return {"night": night.number, "night_closed": night.is_closed, "event_ended": night.is_event_over}


def own_log_fields(log: OwnLogReplicas, lane: Lane, acknowledged_seq: int) -> dict[str, Json]:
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


def own_fields(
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


def stopped_readers(views: DeviceViews) -> dict[str, Json]:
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


def courier_loads(views: DeviceViews) -> list[Json]:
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
        for load in views.carried.carrying(views.receipts.safe_seq)[:STATUS_UNFINISHED_MAX]
    ]


def open_bar_fields(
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


def stores_size_bytes(directory: Path) -> int:
    """Return the size in bytes of both stores and their auxiliary files."""
    total = 0
    for path in (path for name in (OWN_FILE, REPLICA_FILE) for path in directory.glob(f"{name}*")):
        with suppress(FileNotFoundError):  # A WAL can disappear at any time.
            total += path.stat().st_size
    return total
