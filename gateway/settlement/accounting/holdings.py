"""A ledger's logs as the input of the night report (:mod:`mesh.payments.views.night.holdings`). No I/O.

The entries are folded into the same views as on a device, so that both use one definition of a complete night.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final

from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.rows import EntryRange, LedgerDamaged, LedgerRows
from mesh.core.chain import EntryBatch, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.quota import Quotas
from mesh.core.tables import Table, Tables
from mesh.device.coverage import Coverage
from mesh.errors import PeerError
from mesh.limits import BATCH_ENTRIES_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.closes_only import OPENING_ENTRIES, fold_closes, is_bulk_log
from mesh.payments.views.tickets.view import TicketsView
from mesh.progress import progress_counter

_RECENT_TELEMETRY_ENTRIES: Final = 8
"""Enough to include a log's newest heartbeat among its latency reports."""
_PREFETCHED_ENTRIES: Final = 32
"""Up to this many entries of every log are read together. Longer ranges are read log by log."""


class LedgerHoldings:
    """Valid until the ledger changes. Call either :meth:`fold_closes` or :meth:`fold_all` before reading `views`."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, quotas: Quotas, tables: Tables | None = None) -> None:
        self._rows = rows
        self._logs = logs
        self.quotas = quotas
        self.geneses = {log_id: log.genesis for log_id, log in logs.by_id.items()}
        self.views = DeviceViews(logs.root, tables=tables)
        self._folded: Table[list[tuple[int, bytes]]] = self.views.tables.open("folded ledger heads")
        """The (seq, id) of each log's heads, as far as the views have them."""

    @cached_property
    def last_ms(self) -> dict[bytes, int]:
        logs = self._logs.by_id.values()
        self._rows.prefetch_entries((log.number, h.position.seq, h.position.seq) for log in logs for h in log.heads)
        return {log_id: max(self._head_times_ms(log)) for log_id, log in self._logs.by_id.items()}

    def _head_times_ms(self, log: LedgerLog) -> Iterator[int]:
        for tip in (head.position for head in log.heads):
            yield decode_entry(dict(self._rows.entries(log.number, tip.seq, tip.seq))[tip.id]).time_ms

    def held_seq(self, log_id: bytes) -> int:
        log = self._logs.by_id.get(log_id)
        return -1 if log is None else log.highest_head().head_seq

    def settled_seq(self, log_id: bytes) -> int:
        return self.held_seq(log_id)

    def is_verified(self, log_id: bytes) -> bool:
        is_checked = all(head.is_verified for head in self._logs.by_id[log_id].heads)
        return is_checked and self._logs.trust.contested_from(log_id) is None

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        """Yield each stored entry in a range of seqs once."""
        log = self._logs.by_id[log_id]
        seen = set[bytes]()
        for tip in sorted(head.position for head in log.heads):
            end = min(last_seq, tip.seq) + 1
            for start in range(first_seq, end, BATCH_ENTRIES_MAX):
                page = self._logs.chain(log, tip, start, entries_max=min(BATCH_ENTRIES_MAX, end - start))
                if entries := [data for entry_id, data in page if entry_id not in seen]:
                    yield _validate_stored(log_id, entries)
                if log.is_forked:
                    seen.update(entry_id for entry_id, _ in page)

    def fold_closes(self) -> None:
        """Fold just enough to decide which nights are complete."""
        self._copy_revocations()
        self._rows.prefetch_entries(self._openings())
        fold_closes(self.views, self.geneses, self.batches, self.held_seq)
        self._copy_distrust()

    def _openings(self) -> Iterator[EntryRange]:
        """Yield the ranges that `fold_closes` usually needs."""
        for log in self._logs.by_id.values():
            if log.lane is Lane.MONEY:
                yield log.number, 1, OPENING_ENTRIES
            elif log.lane is Lane.CONTROL and not is_bulk_log(log.genesis):
                yield log.number, 1, _PREFETCHED_ENTRIES

    def _tails(self, logs: Iterable[LedgerLog], entries: int) -> Iterator[EntryRange]:
        for log in logs:
            last_seq = self.held_seq(log.log_id)
            yield log.number, last_seq - entries + 1, last_seq

    def fold_activity(self) -> None:
        """After :meth:`fold_closes`, add when each device was running."""
        last_ms = self.last_ms
        telemetry = (log for log in self._logs.by_id.values() if log.lane is Lane.TELEMETRY)
        self._rows.prefetch_entries(self._tails(telemetry, _RECENT_TELEMETRY_ENTRIES))
        for log_id, genesis in self.geneses.items():
            if genesis.certificate.roles & SELLING:
                self.views.open_bars.hear(log_id, genesis, genesis.time_ms, last_ms[log_id])
            if genesis.lane is Lane.TELEMETRY:
                last_seq = self.held_seq(log_id)
                for batch in self.batches(log_id, max(1, last_seq - _RECENT_TELEMETRY_ENTRIES + 1), last_seq):
                    self.views.heartbeats.fold(batch)

    def fold_tickets(self, tickets: TicketsView) -> set[bytes]:
        """After :meth:`fold_closes`, add managers' entries, kept top-ups and ticket loads.

        Return the tap ids that are known to be committed, if the event has tickets.
        """
        logs = self._logs.by_id.values()
        for log in (log for log in logs if log.lane is Lane.CONTROL and Role.MANAGER in log.certificate.roles):
            for batch in self.batches(log.log_id, 1, ENTRY_SEQ_MAX):
                self.views.fold_control(batch, log.genesis)
        written = set[bytes]()
        till_logs = (log for log in logs if log.lane is Lane.MONEY and Role.TILL in log.certificate.roles)
        for log in till_logs:
            for batch in self.batches(log.log_id, 1, ENTRY_SEQ_MAX):
                self.views.kept_top_ups.fold(batch)
                if not tickets.is_used:
                    continue
                tickets.fold_loads(batch)
                with suppress(PeerError):
                    written.update(decode_tap(entry[BODY]).tap_id for entry in batch.fields if entry[KIND] == Kind.TAP)
        return written

    def count_unfolded(self) -> int | None:
        """Return about how many entries the tables lack. None if they have one that the ledger lost in a restore."""
        unfolded = self._logs.count_entries()
        folded = list(self._folded.items())
        known = ((self._logs.by_id[log_id], heads) for log_id, heads in folded if log_id in self._logs.by_id)
        self._rows.prefetch_ids((log.number, seq, seq) for log, heads in known for seq, _ in heads)
        for log_id, heads in folded:
            log = self._logs.by_id.get(log_id)
            if log is None or not all(tip in self._rows.ids(log.number, seq, seq) for seq, tip in heads):
                return None
            unfolded -= heads[-1][0] + 1
        return unfolded

    def fold_all(self, after_log: Callable[[int], None] = lambda entries: None) -> None:
        """Fold the entries that the tables lack. `after_log` gets the number for each log, and may save the tables."""
        views = self.views
        coverage = Coverage(views)
        for log_id in self._folded:
            views.open_log(log_id, self.geneses[log_id])
        for log_id, entry in coverage.retained():
            views.fold_control(validate_batch(log_id, [entry]), self.geneses[log_id])
        unfolded = list(self._unfolded_logs())
        ranges = ((log.number, first_seq, heads[-1][0]) for log, first_seq, heads in unfolded)
        self._rows.prefetch_entries(
            (log, first, last) for log, first, last in ranges if last - first < _PREFETCHED_ENTRIES
        )
        counts = {log.log_id: heads[-1][0] + 1 - first_seq for log, first_seq, heads in unfolded}
        with progress_counter(sum(counts.values()), "Reading entries") as advance:
            for log, first_seq, heads in unfolded:
                for batch in self.batches(log.log_id, first_seq, heads[-1][0]):
                    views.fold(batch, log.genesis, None)
                    coverage.add(batch, log.genesis)
                    advance(len(batch.ids))
                self._folded[log.log_id] = heads
                after_log(counts[log.log_id])
        self._copy_revocations()
        self._copy_distrust()

    def _unfolded_logs(self) -> Iterator[tuple[LedgerLog, int, list[tuple[int, bytes]]]]:
        """Yield each log that has changed since it was folded, with the first seq to fold and its heads."""
        for log_id, log in self._logs.by_id.items():
            heads = sorted((head.position.seq, head.position.id) for head in log.heads)
            folded = [(seq, tip) for seq, tip in self._folded.get(log_id) or ()]
            if heads == folded:
                continue
            if folded and not log.is_forked:
                folded_seq, _ = folded[0]
                yield log, folded_seq + 1, heads
            else:  # Folding is idempotent, so a forked log can be read again from its genesis.
                yield log, 0, heads

    def _copy_revocations(self) -> None:
        revocations = self._logs.trust.revocations
        for statement in (statement for serial in revocations.serials() for statement in revocations.holding(serial)):
            self.views.cards.revoke(statement)

    def _copy_distrust(self) -> None:
        for log_id, genesis in self.geneses.items():
            if (from_seq := self._logs.trust.contested_from(log_id)) is not None:
                self.views.contest(log_id, genesis, from_seq)


def _validate_stored(log_id: bytes, entries: Sequence[bytes]) -> EntryBatch:
    try:
        return validate_batch(log_id, entries)
    except PeerError as error:
        raise LedgerDamaged(
            f"the ledger's copy of log {log_id.hex()} is corrupt ({error}): restore a backup"
        ) from error
