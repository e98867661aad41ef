"""The ledger as a replica of the mesh: lists the logs that changed, and reads entries for devices to download."""

from collections.abc import Iterator
from contextlib import suppress

from gateway import download_api as api
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.online_checks import OnlineCheckTable
from gateway.settlement.accounting.rows import LedgerDamaged, LedgerRows
from gateway.settlement_api import OfferedBatch, offer_batch
from mesh.core.kinds import Lane
from mesh.device.chunks import signed_prefix
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_SEQ_MAX
from mesh.replication.priority import Priority, initial_priority, sort_for_transfer


class LedgerReplica:
    """Serves every stored entry, trusted or not: each device applies the rules of trust itself."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, checks: OnlineCheckTable) -> None:
        self._rows, self._logs, self._checks = rows, logs, checks

    def changes(self, instance: bytes, since: int, serial: int) -> api.ChangePage:
        """List the logs that changed after `since`, for the device with this serial. Does not read the disk."""
        changed = self._logs.changed_since(since)
        page = changed[: api.CHANGES_PER_PAGE_MAX]
        order = sort_for_transfer({log.log_id: (log.genesis, self._priority(log)) for log in page})
        logs = tuple(self._describe(self._logs.by_id[log_id], serial) for log_id in order)
        next_since, more = page[-1].changed if page else since, len(changed) > len(page)
        return api.ChangePage(self._rows.epoch, instance, next_since, more, self._checks.last_change(), logs)

    def has_changed(self, since: int, checks: int, metered_serial: int | None) -> bool:
        """True if there is more than new telemetry after these cursors. A metered device needs only essential logs."""
        logs = (log for log in self._logs.changed_since(since) if log.genesis.lane is not Lane.TELEMETRY)
        needed = (metered_serial is None or self._describe(log, metered_serial).is_essential for log in logs)
        return self._checks.last_change() != checks or any(needed)

    def is_essential(self, log_id: bytes, serial: int) -> bool:
        return log_id in self._logs.by_id and self._describe(self._logs.by_id[log_id], serial).is_essential

    def is_telemetry(self, log_id: bytes) -> bool:
        return self._logs.by_id[log_id].genesis.lane is Lane.TELEMETRY

    def _priority(self, log: LedgerLog) -> Priority:
        return initial_priority(log.genesis) if self._logs.is_fully_trusted(log) else Priority.QUARANTINE

    def _describe(self, log: LedgerLog, serial: int) -> api.LogChange:
        is_essential = initial_priority(log.genesis) is Priority.CONTROL or log.certificate.serial == serial
        heads = tuple(head.position for head in log.listed_heads)
        return api.LogChange(log.log_id, heads, log.changed, self._priority(log), is_essential)

    def revocation_of(self, serial: int) -> bytes:
        """Return the root-signed revocation of a revoked device."""
        return max(statement.body for statement in self._logs.trust.revocations.holding(serial))

    def read(self, request: api.DownloadRequest) -> list[OfferedBatch]:
        """Return a batch for each of the first ranges, until the wanted size is reached. It is empty if unavailable."""
        planned = [(self._logs.by_id.get(wanted.log_id), wanted, count) for wanted, count in _share_entries(request)]
        self._rows.prefetch_entries(
            (log.number, wanted.likely_first_seq - 1, wanted.likely_first_seq + count - 1)
            for log, wanted, count in planned
            if log is not None
        )
        batches, room_bytes = [], request.bytes_wanted
        for log, wanted, count in planned:
            batch = OfferedBatch(wanted.log_id, 0, b"")
            if log is not None:
                with suppress(LedgerDamaged, PeerError):  # No stored chain ends at the target, or an entry is damaged.
                    batch = offer_batch(log.log_id, log.genesis, self._read_batch(log, wanted, count, room_bytes))
            batches.append(batch)
            room_bytes -= len(batch.blob)
            # A forked log is read in full, so uploads get their turn after each one.
            if room_bytes <= 0 or batch.count < count or (log is not None and log.is_forked):
                break
        return batches

    def _read_batch(self, log: LedgerLog, wanted: api.WantedRange, count: int, room_bytes: int) -> list[bytes]:
        """Exceed `count` and `room_bytes` only to reach a valid signature, without which no batch is accepted."""
        log_key = log.certificate.log_key
        entries = signed_prefix(self._read_range(log, wanted, count), room_bytes, log_key)
        return entries or signed_prefix(self._read_range(log, wanted, BATCH_ENTRIES_MAX), BATCH_BYTES_MAX, log_key)

    def _read_range(self, log: LedgerLog, wanted: api.WantedRange, count: int) -> list[bytes]:
        start, known = 0 if log.is_forked else max(0, wanted.likely_first_seq - 1), {one.id for one in wanted.known}
        entries_max = ENTRY_SEQ_MAX if log.is_forked else count + bool(wanted.likely_first_seq)
        chain = self._logs.chain(log, wanted.target, start, entries_max=entries_max)
        skipped = max((index for index, (entry_id, _) in enumerate(chain, 1) if entry_id in known), default=0)
        if start and not skipped:  # The device is on a branch that the ledger has not seen.
            return self._read_range(log, wanted.before(start), count)
        return [data for _, data in chain[skipped : skipped + count]]


def _share_entries(request: api.DownloadRequest) -> Iterator[tuple[api.WantedRange, int]]:
    """Yield the ranges that may fit in the response, each with the number of entries to read."""
    room = max(1, request.bytes_wanted // api.SMALL_ENTRY_BYTES)
    for wanted in request.ranges:
        count = min(room, BATCH_ENTRIES_MAX, wanted.target.seq + 1 - wanted.likely_first_seq)
        yield wanted, count
        if not (room := room - count):
            return
