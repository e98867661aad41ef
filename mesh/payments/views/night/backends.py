"""Compare the reported deliveries to each backend with the ledger's logs (docs/spec/backends.md)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from operator import or_
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.backend import REPORT_S_MAX, TAG_BYTES, BackendProgress, Condition, Content
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.fields import KIND, TIME_MS
from mesh.payments.entries.health import FaultCode
from mesh.payments.remedies import RemoveBackend, RetryBackend, advise
from mesh.payments.views.monitoring.backends import ProgressReport
from mesh.payments.views.night.backend_status import BackendState, BackendStatus
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.liveness import newest_by_device
from mesh.payments.views.night.presence import PresenceSection
from mesh.payments.views.night.presence_problems import STALE_CODES
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS

BEHIND: Final = "backend_behind"
UNATTENDED: Final = "backend_unattended"
BACKEND_CODES: Final = frozenset({BEHIND, UNATTENDED})
GRACE_MS: Final = 3 * 60_000
"""The time for a sale to reach a gateway and its backend, and for the report to come back."""
_READ_ENTRIES: Final = 2000
_READ_ENTRIES_PER_LOG_MIN: Final = 8
"""Unconfirmed entries beyond these limits are counted without being read."""
_RELEASED_FAULTS: Final[Mapping[str, str]] = {
    FaultCode.BACKEND_DOWN: "unavailable",
    FaultCode.BACKEND_WARNING: "doubtful response",
    FaultCode.DEAD_LETTERS: "refused",
}


@dataclass(frozen=True, slots=True)
class Deliverer:
    """A device that delivers to a backend, or used to. Times are by the observer's clock."""

    name: str
    is_running: bool
    report_tag: bytes
    reported_ms: int
    resent_ms: int
    progress: BackendProgress

    @property
    def keeps_up(self) -> bool:
        return self.is_running and not self.progress.conditions & (
            Condition.DOWN | Condition.SLOW | Condition.RESENDING
        )

    @property
    def has_queue(self) -> bool:
        return bool(self.progress.conditions & Condition.QUEUED)

    def has_overtaken(self, other: Deliverer) -> bool:
        return all(self.progress.heads.get(tag, 0) >= seq for tag, seq in other.progress.heads.items())


@dataclass(frozen=True, slots=True)
class _Gap:
    """The unconfirmed end of one log."""

    log_tag: bytes
    author: DeviceCertificate
    events: int
    since_ms: int | None


def find_deliverers(holdings: Holdings, presence: PresenceSection) -> dict[bytes, list[Deliverer]]:
    """Return the devices of each backend, by its id."""
    processes = newest_by_device(list(holdings.views.heartbeats.logs()))
    in_use = {device.serial for device in presence.in_use}

    def is_running(report: ProgressReport) -> bool:
        if report.serial in processes and processes[report.serial].log_id != report.log_id:
            return False  # It was restarted without this backend.
        evidence = presence.devices[report.serial]
        return report.serial in in_use and (evidence.is_active or evidence.awaits_courier)

    deliverers = defaultdict(list)
    for report in holdings.views.backends.reports():
        progress = report.progress
        name = holdings.geneses[report.log_id].certificate.name
        offset_ms = presence.clock_offsets_ms[report.serial]
        resent_ms = min(progress.resent_ms, report.time_ms) - offset_ms if progress.resent_ms else 0
        deliverer = Deliverer(name, is_running(report), report.tag, report.time_ms - offset_ms, resent_ms, progress)
        deliverers[progress.backend].append(deliverer)
    return deliverers


class BackendsSection:
    """The backends' rows and warnings. They cover the whole event, and never keep a night from being complete."""

    def __init__(self, holdings: Holdings, presence: PresenceSection, wording: Wording) -> None:
        self._holdings = holdings
        self._presence = presence
        self._wording = wording
        rows = [self._measure(deliverers) for deliverers in find_deliverers(holdings, presence).values()]
        self._rows = sorted([*rows, *self._find_unreported(rows)], key=lambda row: (row.name, row.id))

    def rows(self, problems: Iterable[Problem]) -> tuple[BackendStatus, ...]:
        """Return the rows. If `problems` say that the observer may lack entries, it cannot vouch for a backend."""
        stale_codes = STALE_CODES.intersection(problem.code for problem in problems) - {"no_recent_contact"}
        if not stale_codes or Role.SETTLEMENT in self._holdings.certificate.roles:
            return tuple(self._rows)
        return tuple(
            row if row.state is BackendState.BEHIND else replace(row, state=BackendState.UNKNOWN) for row in self._rows
        )

    def problems(self, *, is_complete: bool) -> Iterator[Problem]:
        for row in self._rows:
            if not row.id:
                continue  # Its fault is a warning already.
            lack = row.describe_lack(self._wording)
            devices = ", ".join(row.delivered_by or row.stopped)
            if not row.delivered_by:
                text = f"Nobody delivers to the backend {row.name}: {devices} stopped."
                if row.state is BackendState.BEHIND:
                    text += f" It lacks {lack}."
                takeover = "Start a gateway with its address and secret. If it is no longer needed, "
                yield _warning(UNATTENDED, row, text, advise(takeover, RemoveBackend(row.id), "."))
            elif row.state is BackendState.BEHIND:
                yield _warning(BEHIND, row, f"The backend {row.name} lacks {lack}.", _advise_catching_up(row, devices))
            elif row.state is BackendState.DELIVERING and is_complete:
                text = f"The last deliveries to the backend {row.name} are not confirmed yet."
                yield _warning(BEHIND, row, text, f"Keep {devices} running until the backend is up to date.")

    def _measure(self, deliverers: Sequence[Deliverer]) -> BackendStatus:
        content = reduce(or_, (device.progress.content for device in deliverers))
        credible = _select_credible([device for device in deliverers if device.progress.content == content])
        kinds = _delivered_kinds(content)
        # Another device's failures do not matter if one has delivered everything.
        finished = [device for device in credible if self._has_finished(device.progress, kinds)]
        reports = [device.progress for device in finished or credible]
        gaps = [] if finished else list(self._find_gaps(reports, kinds))
        rejected = {event.tag: event for report in reports for event in report.rejected}
        return BackendStatus(
            id=deliverers[0].progress.backend.hex(),
            name=deliverers[0].progress.name,
            state=BackendState.UP_TO_DATE if finished else self._judge(credible, gaps),
            delivered_by=tuple(sorted(device.name for device in deliverers if device.is_running)),
            stopped=tuple(sorted(device.name for device in deliverers if not device.is_running)),
            failure=", ".join(sorted({device.progress.failure for device in credible} - {""})),
            unconfirmed=sum(gap.events for gap in gaps),
            since_ms=min((gap.since_ms for gap in gaps if gap.since_ms is not None), default=None),
            bars=tuple(sorted({gap.author.name for gap in gaps})),
            rejected_count=max([len(rejected), *(report.rejected_count for report in reports)]),
            rejected=tuple(sorted(rejected.values(), key=lambda event: event.time_ms)),
        )

    def _has_finished(self, report: BackendProgress, kinds: set[int]) -> bool:
        if report.rejected_count or report.conditions & (Condition.QUEUED | Condition.IN_DOUBT):
            return False
        return not any(self._find_gaps([report], kinds))

    def _judge(self, devices: Sequence[Deliverer], gaps: Sequence[_Gap]) -> BackendState:
        """Return the state of a backend to which no single device has delivered everything."""
        healthy = [device.progress for device in devices if device.keeps_up]
        if any(device.progress.rejected_count for device in devices):
            return BackendState.BEHIND
        if any(self._is_overdue(gap, healthy) for gap in gaps):
            return BackendState.BEHIND
        if any(device.progress.conditions & Condition.IN_DOUBT for device in devices):
            return BackendState.UNKNOWN
        if gaps or any(device.has_queue and device.keeps_up for device in devices):
            return BackendState.DELIVERING
        if any(device.has_queue for device in devices):
            return BackendState.BEHIND
        return BackendState.IN_PARTS

    def _is_overdue(self, gap: _Gap, healthy: Sequence[BackendProgress]) -> bool:
        if not healthy:
            return True
        if gap.since_ms is None:
            return False
        allowed_ms = GRACE_MS
        if any(gap.log_tag in report.heads for report in healthy):
            allowed_ms += 1000 * REPORT_S_MAX  # Only a log's first delivery is sure to be reported at once.
        author = self._presence.devices[gap.author.serial]
        if author.courier_due_ms is not None and author.heard_ms is not None:
            allowed_ms += author.courier_due_ms - author.heard_ms
        return abs(self._wording.now_ms - gap.since_ms) > allowed_ms

    def _find_gaps(self, reports: Sequence[BackendProgress], kinds: set[int]) -> Iterator[_Gap]:
        holdings = self._holdings
        ranges = {}
        for log_id, genesis in holdings.geneses.items():
            if genesis.lane is Lane.MONEY or holdings.views.closes.has_postings(log_id):
                head = max((report.heads.get(log_id[:TAG_BYTES], 0) for report in reports), default=0)
                if seqs := _unconfirmed_seqs(holdings, log_id, head):
                    ranges[log_id] = seqs
        for log_id, seqs in ranges.items():
            window = seqs[: max(_READ_ENTRIES_PER_LOG_MIN, _READ_ENTRIES // len(ranges))]
            entries = [fields for batch in holdings.batches(log_id, window[0], window[-1]) for fields in batch.fields]
            events = [fields for fields in entries if fields[KIND] in kinds]
            unread = max(0, len(seqs) - len(entries))
            if events or unread:
                author = holdings.geneses[log_id].certificate
                oldest = events[:1] or entries[-1:]
                since_ms = oldest[0][TIME_MS] - self._presence.clock_offsets_ms[author.serial] if oldest else None
                yield _Gap(log_id[:TAG_BYTES], author, len(events) + unread, since_ms)

    def _find_unreported(self, rows: Sequence[BackendStatus]) -> Iterator[BackendStatus]:
        """Yield the backends of devices with an earlier release, which report only faults."""
        reporting = {name for row in rows for name in (*row.delivered_by, *row.stopped)}
        for device in self._presence.in_use:
            health = self._holdings.views.health.of(device.serial)
            if health is not None and device.name not in reporting:
                codes = {fault.detail: fault.code for fault in health.faults if fault.code in _RELEASED_FAULTS}
                for name, code in codes.items():
                    yield BackendStatus("", name, BackendState.UNKNOWN, (device.name,), failure=_RELEASED_FAULTS[code])


def _select_credible(devices: Sequence[Deliverer]) -> list[Deliverer]:
    """Leave out replaced devices, and what a resend casts doubt on: it means that the backend has lost events."""
    running = [device for device in devices if device.is_running]
    if resending := [device for device in running if device.progress.conditions & Condition.RESENDING]:
        return resending
    resent_ms = max((device.resent_ms for device in devices), default=0)
    stopped = (device for device in devices if not device.is_running and device.reported_ms >= resent_ms)
    return running + [device for device in stopped if not any(other.has_overtaken(device) for other in running)]


def _delivered_kinds(content: int) -> set[int]:
    kinds: set[int] = {Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.REVOCATION, *MANAGER_CLAIM_KINDS}
    if content & Content.SALES:
        kinds.add(Kind.SALE)
    if content & Content.ACCOUNTS:
        return kinds.union(PAYOUT_KINDS)
    return kinds - {Kind.MANAGER_ADJUSTMENT}


def _unconfirmed_seqs(holdings: Holdings, log_id: bytes, head: int) -> range:
    last_seq = max(holdings.held_seq(log_id), holdings.settled_seq(log_id))
    if (fork_seq := holdings.views.trust.contested_from(log_id)) is not None:
        # The head of a forked log counts the entries of all branches.
        forked = {entry_id for batch in holdings.batches(log_id, fork_seq, ENTRY_SEQ_MAX) for entry_id in batch.ids}
        if head < fork_seq - 1 + len(forked):
            head = min(head, fork_seq - 1)
    return range(head + 1, last_seq + 1)


def _advise_catching_up(row: BackendStatus, devices: str) -> str:
    if row.failure or row.rejected_count:
        return advise(f"Fix the backend ({row.failure or 'refused'}), then ", RetryBackend(row.id), ".")
    return (
        f"Keep {devices} running. If this lasts, check the backend's speed, and that a gateway which is not metered "
        "delivers to it, with all of its prefixes."
    )


def _warning(code: str, row: BackendStatus, text: str, remedy: str) -> Problem:
    occurrence = f"{row.id} {row.state} {row.failure} {row.rejected_count}"
    return Problem(code, Severity.WARNING, row.name, text, remedy, occurrence=occurrence)
