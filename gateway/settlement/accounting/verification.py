"""The queue of stored entries whose signatures are not verified yet. An upload checks only each batch's last one."""

from collections.abc import Iterable, Sequence

from gateway.settlement.accounting.ingest import BAD_SIGNATURE, LedgerIngest
from gateway.settlement.accounting.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.accounting.results import UnverifiedEntries
from gateway.settlement.accounting.rows import EntryRange, LedgerRows
from mesh.core.entry import entry_id


class VerificationQueue:
    """The branches with unverified entries. They take turns, so that a long log cannot starve the others."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, ingest: LedgerIngest) -> None:
        self._rows, self._logs, self._ingest = rows, logs, ingest
        self._queue: dict[tuple[bytes, int], None] = {}
        """(log id, branch) pairs, next first."""
        self.add(logs.by_id)

    def add(self, log_ids: Iterable[bytes]) -> None:
        """Queue the unverified branches of these logs, ignoring unknown ones."""
        for log in filter(None, map(self._logs.by_id.get, log_ids)):
            self._queue.update(((log.log_id, head.branch), None) for head in log.heads if not head.is_verified)

    def skip(self, log: LedgerLog) -> None:
        """Mark a log as verified that this process has written, in the open transaction."""
        for head in log.heads:
            head.verified_up_to = head.position.seq + 1
            self._logs.write_head(log, head)

    def count_entries(self) -> int:
        heads = (self._branch(*key)[1] for key in self._queue)
        return sum(head.position.seq + 1 - head.verified_up_to for head in heads)

    def next_branch(self, entries_max: int) -> UnverifiedEntries | None:
        if not self._queue:
            return None
        key = next(iter(self._queue))
        self._queue[key] = self._queue.pop(key)
        log, head = self._branch(*key)
        chain = self._logs.chain(log, head.position, head.verified_up_to, entries_max=entries_max)
        entries = tuple(data for _, data in chain)
        return UnverifiedEntries(log.log_id, head.branch, head.verified_up_to, entries, log.certificate.log_key)

    def next_branches(self, entries_max: int) -> list[UnverifiedEntries]:
        ranges: list[EntryRange] = []
        for key in self._queue:
            log, head = self._branch(*key)
            count = min(entries_max, head.position.seq + 1 - head.verified_up_to)
            ranges.append((log.number, head.verified_up_to, head.verified_up_to + count - 1))
            if not (entries_max := entries_max - count):
                break
        self._rows.prefetch_entries(ranges)
        return [work for _, first, last in ranges if (work := self.next_branch(last - first + 1))]

    def record(self, work: UnverifiedEntries, bad_seqs: Sequence[int]) -> None:
        """Store the result of verifying `work`, in the open transaction."""
        log, head = self._branch(work.log_id, work.branch)
        head.verified_up_to = max(head.verified_up_to, work.first_seq + len(work.entries))
        for seq in bad_seqs:
            self._ingest.quarantine(log, seq, entry_id(work.entries[seq - work.first_seq]), BAD_SIGNATURE)
            self._ingest.distrust(log, seq)
        self._logs.write_head(log, head)
        self._logs.mark_changed(log)
        if head.is_verified:
            del self._queue[work.log_id, work.branch]

    def _branch(self, log_id: bytes, branch: int) -> tuple[LedgerLog, BranchHead]:
        log = self._logs.by_id[log_id]
        return log, next(head for head in log.heads if head.branch == branch)
