"""Compare the reported deliveries to each backend with the ledger's logs (docs/spec/backends.md)."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import reduce
from operator import or_
from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.lineage import log_number
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.backend import TAG_BYTES, BackendProgress, Condition, Content, report_interval_s
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.fields import KIND, TIME_MS
from mesh.payments.entries.manager_adjustment import ADJUSTMENT_KINDS
from mesh.payments.views.monitoring.backends import ProgressReport
from mesh.payments.views.night.backend_status import (
    INCOMPLETE_RESEND,
    MISSING_PREFIX,
    WEB_PAGE,
    BackendState,
    BackendStatus,
)
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.liveness import newest_by_device
from mesh.payments.views.night.presence import PresenceSection
from mesh.payments.views.night.presence_problems import STALE_CODES
from mesh.payments.views.night.report import Problem
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS
from mesh.values import replace

GRACE_MS: Final = 3 * 60_000
"""The time for a sale to reach a gateway and its backend, and for the report to come back."""
_SAME_LOSS_MS: Final = 3600_000
"""Resends by several devices within this time are taken to repair the same loss."""
_READ_ENTRIES: Final = 2000
_READ_ENTRIES_PER_LOG_MIN: Final = 8
"""Unconfirmed entries beyond these limits are counted without being read."""


class Deliverer(Struct, frozen=True):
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
    def can_deliver(self) -> bool:
        return self.is_running and not self.progress.conditions & Condition.DOWN

    @property
    def is_resending(self) -> bool:
        return bool(self.progress.conditions & Condition.RESENDING)

    @property
    def content(self) -> int:
        """The prefixes that this release knows."""
        return self.progress.content & int(Content.SALES | Content.ACCOUNTS)

    @property
    def has_queue(self) -> bool:
        return bool(self.progress.conditions & Condition.QUEUED)

    def has_overtaken(self, other: Deliverer) -> bool:
        return all(self.progress.heads.get(tag, 0) >= seq for tag, seq in other.progress.heads.items())


class _Gap(Struct, frozen=True):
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
        process = processes.get(report.serial)
        if process is not None and process.log_id != report.log_id:
            is_later = log_number(process.genesis) >= log_number(holdings.geneses[report.log_id])
            if is_later:
                return False  # It was restarted without this backend.
        evidence = presence.devices[report.serial]
        return report.serial in in_use and (evidence.is_active or evidence.awaits_courier)

    deliverers = defaultdict(list)
    for report in holdings.views.backends.reports():
        if report.serial in presence.unknown:
            continue
        progress = report.progress
        name = holdings.geneses[report.log_id].certificate.name
        offset_ms = presence.clock_offsets_ms[report.serial]
        resent_ms = min(progress.resent_ms, report.time_ms) - offset_ms if progress.resent_ms else 0
        deliverer = Deliverer(name, is_running(report), report.tag, report.time_ms - offset_ms, resent_ms, progress)
        deliverers[progress.backend].append(deliverer)
    return deliverers


class BackendsSection:
    """The backends' rows. They cover the whole event."""

    def __init__(self, holdings: Holdings, presence: PresenceSection, now_ms: int) -> None:
        self._holdings = holdings
        self._presence = presence
        self._now_ms = now_ms
        rows = [self._measure(deliverers) for deliverers in find_deliverers(holdings, presence).values()]
        self._rows = sorted(rows, key=lambda row: (row.name, row.id))

    def rows(self, problems: Iterable[Problem]) -> tuple[BackendStatus, ...]:
        """Return the rows. If `problems` say that the observer may lack entries, it cannot vouch for a backend."""
        stale_codes = STALE_CODES.intersection(problem.code for problem in problems) - {"no_recent_contact"}
        if not stale_codes or Role.SETTLEMENT in self._holdings.certificate.roles:
            return tuple(self._rows)
        return tuple(
            row if row.state is BackendState.BEHIND else replace(row, state=BackendState.UNKNOWN) for row in self._rows
        )

    def _measure(self, deliverers: Sequence[Deliverer]) -> BackendStatus:
        content = reduce(or_, (device.content for device in deliverers))
        running = [device for device in deliverers if device.is_running]
        credible = _select_credible([device for device in deliverers if device.content == content])
        kinds = _delivered_kinds(content)
        outdated = self._find_outdated(deliverers, kinds)
        credible = [device for device in credible if device not in outdated]
        # Another device's failures do not matter if one has delivered everything.
        finished = [device for device in credible if self._has_finished(device.progress, kinds)]
        reports = [device.progress for device in finished or credible]
        gaps = [] if finished else list(self._find_gaps(reports, kinds))
        rejecting = [device.progress for device in finished or (*credible, *running)]
        rejected = {event.tag: event for report in rejecting for event in report.rejected}
        state = BackendState.UP_TO_DATE if finished else self._judge(credible, gaps)
        if finished and running and not any(device.can_deliver for device in credible):
            state = BackendState.FAILING
        failures = {failure for device in (*credible, *running) for failure in _find_failures(device, content)}
        is_resending = any(device.is_resending for device in running)
        if not is_resending and any(device.is_running for device in outdated):
            failures.add(INCOMPLETE_RESEND)
        return BackendStatus(
            id=deliverers[0].progress.backend.hex(),
            name=deliverers[0].progress.name,
            state=state,
            delivered_by=tuple(sorted(device.name for device in running)),
            stopped=tuple(sorted(device.name for device in deliverers if not device.is_running)),
            failure=", ".join(sorted(failures)),
            unconfirmed=sum(gap.events for gap in gaps),
            since_ms=min((gap.since_ms for gap in gaps if gap.since_ms is not None), default=None),
            bars=tuple(sorted({gap.author.name for gap in gaps})),
            rejected_count=max([len(rejected), *(report.rejected_count for report in rejecting)]),
            rejected=tuple(sorted(rejected.values(), key=lambda event: event.time_ms)),
            content=content,
        )

    def _find_outdated(self, devices: Sequence[Deliverer], kinds: set[int]) -> list[Deliverer]:
        """Return the devices that must resend too, because the last resend left out sales, such as another site's."""
        resent_ms = max((device.resent_ms for device in devices), default=0)
        others = [device for device in devices if device.resent_ms < resent_ms - _SAME_LOSS_MS]
        if not others:
            return []
        gaps = self._find_gaps([device.progress for device in devices if device not in others], kinds)
        return others if any(gap.since_ms is not None and gap.since_ms < resent_ms for gap in gaps) else []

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
        # Only a log's first delivery is sure to be reported at once.
        intervals_s = (report_interval_s(len(report.heads)) for report in healthy if gap.log_tag in report.heads)
        allowed_ms += 1000 * max(intervals_s, default=0)
        author = self._presence.devices[gap.author.serial]
        if author.courier_due_ms is not None and author.heard_ms is not None:
            allowed_ms += author.courier_due_ms - author.heard_ms
        return abs(self._now_ms - gap.since_ms) > allowed_ms

    def _find_gaps(self, reports: Sequence[BackendProgress], kinds: set[int]) -> Iterator[_Gap]:
        holdings = self._holdings
        ranges = {}
        for log_id, genesis in holdings.geneses.items():
            if genesis.certificate.serial in self._presence.unknown:
                continue  # A gateway of its own site may have delivered it.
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


def _find_failures(device: Deliverer, content: int) -> Iterator[str]:
    if device.progress.failure:
        yield device.progress.failure
    if device.progress.conditions & Condition.IN_DOUBT:
        yield WEB_PAGE
    if device.is_resending and not device.is_running:
        yield INCOMPLETE_RESEND
    if device.content != content:
        yield MISSING_PREFIX


def _select_credible(devices: Sequence[Deliverer]) -> list[Deliverer]:
    """Leave out replaced devices, and what a resend casts doubt on: it means that the backend has lost events."""
    running = [device for device in devices if device.is_running]
    resent_ms = max((device.resent_ms for device in devices), default=0)
    current = (device for device in devices if device.is_running or device.resent_ms == resent_ms)
    if resending := [device for device in current if device.is_resending]:
        return resending
    stopped = (device for device in devices if not device.is_running and device.reported_ms >= resent_ms)
    return running + [device for device in stopped if not any(other.has_overtaken(device) for other in running)]


def _delivered_kinds(content: int) -> set[int]:
    kinds: set[int] = {Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.REVOCATION, *MANAGER_CLAIM_KINDS}
    if content & Content.SALES:
        kinds.add(Kind.SALE)
    if content & Content.ACCOUNTS:
        return kinds.union(PAYOUT_KINDS)
    return kinds.difference(ADJUSTMENT_KINDS)


def _unconfirmed_seqs(holdings: Holdings, log_id: bytes, head: int) -> range:
    last_seq = max(holdings.held_seq(log_id), holdings.settled_seq(log_id))
    if (fork_seq := holdings.views.trust.contested_from(log_id)) is not None:
        # The head of a forked log counts the entries of all branches.
        forked = {entry_id for batch in holdings.batches(log_id, fork_seq, ENTRY_SEQ_MAX) for entry_id in batch.ids}
        if head < fork_seq - 1 + len(forked):
            head = min(head, fork_seq - 1)
    return range(head + 1, last_seq + 1)
