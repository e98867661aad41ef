"""The metrics and readiness that all mesh devices share, from the sources of `tapmesh status`."""

from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

import trio

from mesh.payments.running.device import Device
from mesh.payments.service.status import StatusReporter, current_alerts
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Metric, Sample
from mesh.shell.system.alerts import Alert

ENTRIES: Final = Metric("tapmesh_entries", "Log entries stored on this device or in this ledger.")
UNVERIFIED: Final = Metric("tapmesh_unverified_entries", "Stored entries whose signatures are not verified yet.")
DOUBLE_SPENDS: Final = Metric(
    "tapmesh_double_spends", "Wristbands with a proven double spend, including resolved cases."
)
WARNINGS: Final = Metric("tapmesh_warnings", "Warnings that 'tapmesh status' shows now, by their code.", ("code",))
PEERS: Final = Metric("tapmesh_peers", "Devices connected to this one. Absent if the network is switched off.")
REPLICATION_LAG: Final = Metric(
    "tapmesh_replication_lag_entries",
    "Entries that this device is known to lack (inbound), or that its furthest peer may lack (outbound).",
    ("direction",),
)
UNREPLICATED: Final = Metric(
    "tapmesh_unreplicated_entries", "Money entries that are on this device only: neither replicated nor settled."
)
UNREPLICATED_AGE: Final = Metric(
    "tapmesh_unreplicated_age_seconds", "Age of the oldest money entry that is on this device only, by its own clock."
)
REVOKED: Final = "this device was revoked"


def monitor_device(monitor: Monitor, device: Device, *, has_network: bool, is_metered: bool = False) -> None:
    """Register the collectors and the readiness check of an open device. Being offline does not affect readiness."""
    status = StatusReporter(device, is_metered=is_metered)
    monitor.yield_to_tap = device.precedence.yield_to_tap
    monitor.add_check(partial(_obstacle, device))
    monitor.add_collector("device", partial(_collect_device, device))
    monitor.add_collector("unreplicated", partial(_collect_unreplicated, device, status))
    if has_network:
        monitor.add_collector("replication", partial(_collect_replication, device, status))


def warning_samples(alerts: Iterable[Alert]) -> list[Sample]:
    return [WARNINGS.sample(count, code) for code, count in Counter(alert.code for alert in alerts).items()]


def _obstacle(device: Device) -> str | None:
    if device.certificate.serial in device.trust.revocations:
        return REVOKED
    return next((alert.text for alert in device.alerts.current() if alert.blocking), None)


async def _collect_device(device: Device) -> list[Sample]:
    await device.precedence.yield_to_tap()
    warnings = warning_samples(current_alerts(device))
    await device.precedence.yield_to_tap()  # Each step visits every log, which takes milliseconds at a large event.
    return [
        ENTRIES.sample(device.entries_held),
        UNVERIFIED.sample(device.verifier.pending),
        DOUBLE_SPENDS.sample(len(device.prover.proofs.wristbands)),
        *warnings,
    ]


async def _collect_unreplicated(device: Device, status: StatusReporter) -> list[Sample]:
    at_risk = await status.money_at_risk()
    age_ms = 0 if at_risk.oldest_ms is None else max(0, device.surroundings.unix_ms() - at_risk.oldest_ms)
    return [UNREPLICATED.sample(at_risk.entries), UNREPLICATED_AGE.sample(age_ms / 1000)]


async def _collect_replication(device: Device, status: StatusReporter) -> list[Sample]:
    await device.precedence.yield_to_tap()
    node = device.node.status(trio.current_time())
    return [
        PEERS.sample(len(node.peers)),
        REPLICATION_LAG.sample(sum(log.entries for log in status.missing_logs(node)), "inbound"),
        REPLICATION_LAG.sample(max((peer.they_lack.entries for peer in node.peers), default=0), "outbound"),
    ]
