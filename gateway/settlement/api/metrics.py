"""The readiness and metrics of a settlement process, active or standby."""

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.backend_metrics import BackendMetrics
from gateway.settlement.api.service import UploadSummary
from gateway.settlement.api.status import ServiceState, ledger_alerts
from mesh.core.certificate import DeviceCertificate
from mesh.payments.service.metrics import DOUBLE_SPENDS, ENTRIES, REVOKED, UNVERIFIED, warning_samples
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Histogram, Metric, MetricType, Sample
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.standard_output import output_alerts

COMMIT_BUCKETS_S: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
_DOUBLE_SPENDS_MAX: Final = 100_000

ACTIVE: Final = Metric(
    "tapmesh_settlement_active", "Whether this process writes the ledger; 0 on a standby.", ("store",)
)
ACTIVATIONS: Final = Metric(
    "tapmesh_settlement_activations_total", "Times that this process has become active.", type=MetricType.COUNTER
)
REFUSALS: Final = Metric("tapmesh_settlement_refusals_total", "Batches refused in uploads.", type=MetricType.COUNTER)
COMMIT_DURATION: Final = Metric(
    "tapmesh_settlement_commit_duration_seconds", "Time to post and commit an upload.", type=MetricType.HISTOGRAM
)
CONNECTED: Final = Metric("tapmesh_settlement_connected_devices", "Devices with an open connection.")
CONTACT_AGE: Final = Metric(
    "tapmesh_settlement_contact_age_seconds",
    "Time since the last request of a device that forwards and is not revoked.",
    ("device", "serial"),
)


class SettlementMetrics:
    """Reports on `state` through `monitor`. Only the collector ``ledger`` waits for the ledger's thread."""

    def __init__(
        self,
        monitor: Monitor,
        state: ServiceState,
        certificate: DeviceCertificate,
        store_kind: str,
        *,
        in_gateway: bool = False,
    ) -> None:
        """A gateway reports its own entries and warnings, so `in_gateway` leaves out the metrics with those names."""
        self._in_gateway = in_gateway
        self._state, self._certificate, self._store_kind = state, certificate, store_kind
        self._commits, self._refusals = Histogram(COMMIT_BUCKETS_S), 0
        monitor.add_check(self._obstacle)
        monitor.add_collector("process", self._collect_process)
        monitor.add_collector("ledger", self._collect_ledger)
        self.backends = BackendMetrics(monitor)
        monitor.has_started = True

    def record_upload(self, upload: UploadSummary) -> None:
        self._commits.observe(upload.commit_s)
        self._refusals += len(upload.refused)

    def _standby_reason(self) -> str | None:
        if self._state.active is None:
            return self._state.standby_reason or "the ledger is being closed"
        try:
            self._state.active.held.check_lease()
        except LedgerUnavailable as error:
            return str(error)
        return None

    def _obstacle(self) -> str | None:
        if (reason := self._standby_reason()) is not None:
            return f"standby: {reason}"
        active = self._state.active
        return REVOKED if active is not None and self._certificate.serial in active.service.revoked else None

    async def _collect_process(self) -> list[Sample]:
        active = self._state.active
        return [
            ACTIVE.sample(self._standby_reason() is None, self._store_kind),
            ACTIVATIONS.sample(self._state.activations),
            REFUSALS.sample(self._refusals),
            COMMIT_DURATION.sample(self._commits),
            CONNECTED.sample(0 if active is None else active.count_connected()),
        ]

    async def _collect_ledger(self) -> list[Sample]:
        if (active := self._state.active) is not None:
            with suppress(LedgerUnavailable):
                return await active.service.read(partial(self._read_ledger, dict(active.held.contacts.last_ms)))
        return []

    def _read_ledger(self, contacts_ms: Mapping[int, int], ledger: VenueLedger) -> list[Sample]:
        """Read the ledger's memory and its table of conflicts. Whether it balances would take a scan."""
        names = {usage.device.serial: usage.device.name for usage in ledger.quotas.all()}
        revoked, now_ms = ledger.revoked_serials(), unix_ms()
        contacts = [
            CONTACT_AGE.sample(max(0, now_ms - last_ms) / 1000, names.get(serial, f"{serial:x}"), f"{serial:x}")
            for serial, last_ms in contacts_ms.items()
            if serial not in revoked
        ]
        if self._in_gateway:
            return contacts
        return [
            ENTRIES.sample(ledger.count_uploaded_entries()),
            UNVERIFIED.sample(ledger.count_unverified()),
            DOUBLE_SPENDS.sample(ledger.reports.count_double_spent(_DOUBLE_SPENDS_MAX)),
            *warning_samples([*ledger_alerts(ledger, self._certificate, balanced=True), *output_alerts()]),
            *contacts,
        ]
