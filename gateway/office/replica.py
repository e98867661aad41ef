"""Snapshots of the office's replica for pages. They are read from the manager's files, without its lock.

Reading a large event takes seconds, so it happens in the background, and pages use the previous snapshot meanwhile.
One snapshot serves all pages, because each takes about 45 MB at 400,000 sales.
"""

import gc
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from gateway.office.latest_payments import Payment, read_latest_payments
from gateway.office.progress import Progress, describe_failure
from gateway.office.sales_reader import Sales, SalesReader
from gateway.office.sync import BackgroundSync
from gateway.settlement.journal.entries import EventJournal, build_journal
from mesh.dashboard.feed import CPU_SHARE_MAX
from mesh.errors import LocalError
from mesh.messages import _
from mesh.office.payouts.runs import Run, find_runs
from mesh.office.state import NoDocument
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.staff import StaffList
from mesh.payments.service.night import open_night
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.faults import StoredHoldings
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.reports.top_up_search import TopUpIndex
from mesh.progress import use_display
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.shell.system.wal import truncate_wal, wal_bytes, written_state

WAIT_S: Final = 0.5
"""How long a page waits for a newer snapshot, if one can be ready by then."""
AGE_S_MAX: Final = 5.0
"""Reports also change with time, such as when a bar falls silent."""
REFRESH_S_MIN: Final = 3
IDLE_RELOAD_S: Final = 60.0
WAL_GROWTH_BYTES_MAX: Final = 64 * 2**20
_LOADING: Final = _("Reading the event")


@dataclass(frozen=True)
class Replica:
    holdings: StoredHoldings
    reporter: NightReporter
    report: NightReport
    """That of the current night."""
    config: VenueConfig
    sales: Sales | Progress
    top_ups: TopUpIndex
    synced_at: float | None
    """The last sync before the snapshot."""
    prices: Catalogue | None
    staff: StaffList | None
    payments: tuple[Payment, ...]
    """The latest, newest first."""

    @cached_property
    def journal(self) -> EventJournal:
        """Built once, because Closing and Summary refresh more often than a large event's snapshot does."""
        if isinstance(self.sales, Progress):
            raise StillLoading(self.sales)
        _, takings = self.sales.select("")
        return build_journal(self.holdings, self.reporter, self.report, takings, self.sales.sellers)

    @cached_property
    def runs(self) -> list[Run]:
        """Read once, and only if a page needs them: 40,000 payouts take two seconds and 26 MB."""
        return find_runs(self.holdings.views)


class StillLoading(Exception):
    """There is no usable snapshot yet."""

    def __init__(self, progress: Progress) -> None:
        super().__init__(progress.label)
        self.progress = progress


def store_version(venue: Path) -> object:
    """Return a value that changes whenever any process writes to the manager's stores."""
    return [written_state(venue / MANAGER_DIRECTORY / name) for name in (OWN_FILE, REPLICA_FILE)]


def refresh_delay_s(next_load_in_s: float, load_s: float) -> int:
    """Return the time until an open page's next update. A large event's snapshots are rare, and its pages expensive.

    An update that would fall within the next load is put off: it would show nothing new, and compete for the CPU.

    >>> refresh_delay_s(0.4, load_s=0.1), refresh_delay_s(15, load_s=4), refresh_delay_s(2, load_s=4)
    (3, 4, 8)
    """
    delay_s = max(REFRESH_S_MIN, round(load_s))
    return delay_s + round(load_s) if 0 <= delay_s - next_load_in_s < load_s else delay_s


class Loader:
    """Keeps the latest snapshot. :meth:`run` needs a thread of its own."""

    def __init__(
        self, venue: Path, sync: BackgroundSync, on_report: Callable[[NightReport], None] = lambda report: None
    ) -> None:
        self._on_report = on_report
        self._venue, self._sync, self._sales = venue, sync, SalesReader(venue, self._is_awaited)
        self.latest: Replica | None = None
        """Without borrowing it, use only its immutable parts."""
        self._changed, self._in_use = threading.Condition(), threading.RLock()
        self._resources = ExitStack()
        self._progress = Progress(_LOADING)
        """That of the load in progress, which waiting pages show."""
        self._version: object = None
        self._error: str | None = None
        self._attempted_at = -math.inf
        self._required_at = 0.0
        """Some page needs a snapshot that was started at this time or later."""
        self._due_at = self._rested_at = self._load_cpu_s = 0.0
        self._is_stopped = self._is_released = False
        self._wal_bytes_max = WAL_GROWTH_BYTES_MAX

    @property
    def refresh_s(self) -> int:
        """When a page that is served now should update."""
        return refresh_delay_s(self._rested_at - time.monotonic(), self._load_cpu_s)

    @contextmanager
    def read(self, not_before: float, *, with_stores: bool = True) -> Iterator[Replica]:
        """Lend the snapshot to one thread at a time. Raises :class:`StillLoading` if it predates `not_before`.

        A caller that uses only the report and the sales needs no stores, and so waits for no other page.
        """
        now = time.monotonic()
        with self._changed:
            self._required_at = max(self._required_at, not_before)
            if self._attempted_at < not_before or not self._is_current(now):
                self._due_at = min(self._due_at, now if self._attempted_at < not_before else self._rested_at)
                self._changed.notify_all()
                if self._attempted_at < not_before or self._due_at + self._load_cpu_s < now + WAIT_S:
                    self._changed.wait_for(lambda: self._attempted_at >= now, WAIT_S)
            if self._attempted_at < not_before:
                raise StillLoading(self._progress)
            if self._error is not None:
                raise LocalError(self._error)
        with self._in_use if with_stores else nullcontext():
            if self.latest is None or (with_stores and self._is_released):
                raise StillLoading(self._progress)
            yield self.latest

    def _is_awaited(self) -> bool:
        return self._is_stopped or self._attempted_at < self._required_at

    def _is_current(self, now: float) -> bool:
        is_recent = self._error is None and now - self._attempted_at <= AGE_S_MAX
        return is_recent and self._version == store_version(self._venue)

    def run(self) -> None:
        while self._wait_until_due():
            started, cpu_s, error = time.monotonic(), time.thread_time(), None
            try:
                with use_display(self._progress.show_step):
                    self.load()
            except Exception as failure:  # noqa: BLE001  # Visitors must learn of every failure, including a bug.
                error = describe_failure(failure)
            with self._changed:
                self._attempted_at, self._error = started, error
                self._load_cpu_s = time.thread_time() - cpu_s
                self._rested_at = started + self._load_cpu_s / CPU_SHARE_MAX
                is_indexing = error is None and self.latest is not None and isinstance(self.latest.sales, Progress)
                self._due_at = started if is_indexing else max(self._due_at, self._rested_at)
                self._changed.notify_all()
        with self._in_use:
            self._resources.close()

    def stop(self) -> None:
        with self._changed:
            self._is_stopped = True
            self._changed.notify_all()

    def _wait_until_due(self) -> bool:
        with self._changed:
            while not self._is_stopped and (remaining_s := self._due_at - time.monotonic()) > 0:
                self._changed.wait(remaining_s)
            self._due_at = time.monotonic() + IDLE_RELOAD_S
            return not self._is_stopped

    def load(self) -> None:
        """Replace the snapshot now. Do not call this while :meth:`run` does."""
        self._limit_wal()
        gc.collect()  # A page may still have been using the last snapshot but one at the previous collection.
        synced_at, version = self._sync.synced_at, store_version(self._venue)
        with ExitStack() as resources:
            holdings, reporter = resources.enter_context(open_night(self._venue / MANAGER_DIRECTORY))
            if (config := holdings.views.venue.document()) is None:
                raise NoDocument(f"{self._venue} has no readable venue configuration: {holdings.views.venue.problem()}")
            sales = self._sales.read(holdings, reporter.money.unposted)
            report = reporter.report()
            payments = read_latest_payments(
                holdings, reporter.money.unposted, reporter.clock_offsets_ms, report.unix_ms
            )
            replica = Replica(
                holdings,
                reporter,
                report,
                config,
                sales,
                self._sales.top_ups,
                synced_at,
                prices=holdings.views.catalogue.current(),
                staff=holdings.views.staff.current(),
                payments=payments,
            )
            self._on_report(replica.report)
            if holdings.views.closes.last_night() is not None:
                # It now includes the payouts and the standard outcomes, which take too long for a page to wait for.
                with suppress(Exception):  # The pages that need it show the failure. The others must keep working.
                    replica.journal  # noqa: B018
            holdings.views.cards.reset_account_cache()
            with self._in_use, self._resources:
                self.latest, self._version, self._resources = replica, version, resources.pop_all()
                self._is_released = False
        gc.collect()  # The views contain cycles, and would otherwise stay in memory.

    def _limit_wal(self) -> None:
        """SQLite cannot reuse a write-ahead log while snapshots overlap, so leave a gap once it has grown too much."""
        checkpoint = self._venue / MANAGER_DIRECTORY / CHECKPOINT_FILE
        if wal_bytes(checkpoint) > self._wal_bytes_max:
            with self._in_use, self._resources:
                self._is_released = True
            truncate_wal(checkpoint)
            self._wal_bytes_max = wal_bytes(checkpoint) + WAL_GROWTH_BYTES_MAX  # Another reader may have prevented it.
