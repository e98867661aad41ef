"""The delivery progress that each device has reported for each backend, and managers' requests about backends."""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind
from mesh.core.revocation import encode_serial
from mesh.core.row_format import RowFormat
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.payments.entries.backend import (
    BACKEND_ID_BYTES,
    TAG_BYTES,
    BackendAction,
    BackendProgress,
    BackendRequest,
    decode_backend_progress,
    decode_backend_request,
)
from mesh.payments.views.lists.published import ManagerRecords
from mesh.replication.trust import TrustView
from mesh.values import replace

BACKENDS_PER_DEVICE_MAX: Final = 32
LOGS_PER_BACKEND_MAX: Final = 10_000
"""These bound the work that a stolen key can cause."""


class _Row(NamedTuple):
    """A device's newest entry about a backend, with the heads of its whole epoch."""

    epoch: int
    log_id: bytes
    seq: int
    entry_id: bytes
    time_ms: int
    body: bytes
    heads: dict[bytes, int]


_ROW: Final = RowFormat(_Row, ("epoch", "log_id", "seq", "entry_id", "time_ms", "body", "heads"))


class ProgressReport(Struct, frozen=True):
    serial: int
    log_id: bytes
    tag: bytes
    time_ms: int
    progress: BackendProgress


class BackendsView:
    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._rows = tables.open("backend progress", decode=_ROW.decode, encode=_ROW.encode, cached=True)
        """By the backend's id and the author's serial."""
        self.requests = ManagerRecords(decode_backend_request, BackendRequest.encode, trust)

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of the telemetry lane. Malformed entries are ignored."""
        for (_, _, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True):
            if kind == Kind.BACKEND_PROGRESS:
                with suppress(PeerError):
                    progress = decode_backend_progress(body)
                    key = progress.backend + encode_serial(genesis.certificate.serial)
                    heads = {tag: seq for tag, seq in sorted(progress.heads.items()) if seq}
                    row = _Row(progress.epoch, batch.log_id, seq, entry_id, time_ms, body, heads)
                    self._rows[key] = _merge(row, self._rows.get(key) or row)

    def epoch_of(self, backend: bytes, serial: int) -> tuple[int, bytes]:
        """Return a device's current epoch, and the log that it is in."""
        row = self._rows.get(backend + encode_serial(serial))
        return (0, b"") if row is None else (row.epoch, row.log_id)

    def requested(self, action: BackendAction) -> set[BackendRequest]:
        return {request for request in self.requests.trusted() if request.action == action}

    def is_removed(self, backend: bytes, serial: int) -> bool:
        """Return True if a manager has removed a device's newest report."""
        row = self._rows.get(backend + encode_serial(serial))
        return row is not None and row.entry_id[:TAG_BYTES] in self._removed_tags()

    def _removed_tags(self) -> set[bytes]:
        return {tag for request in self.requested(BackendAction.REMOVE) for tag in request.reports}

    def reports(self) -> Iterator[ProgressReport]:
        """Yield the reports that no manager has removed. An untrusted one names its backend, but confirms nothing."""
        removed = self._removed_tags()
        counts = Counter[int]()
        for key, row in sorted(self._rows.items()):
            tag = row.entry_id[:TAG_BYTES]
            serial = int.from_bytes(key[BACKEND_ID_BYTES:], "big")
            counts[serial] += 1
            if counts[serial] > BACKENDS_PER_DEVICE_MAX or tag in removed:
                continue
            progress = replace(decode_backend_progress(row.body), heads=row.heads)
            if not self._trust.counts(row.log_id, row.seq, row.entry_id):
                progress = BackendProgress(progress.backend, progress.name, progress.content)
            yield ProgressReport(serial, row.log_id, tag, row.time_ms, progress)


def _merge(first: _Row, second: _Row) -> _Row:
    older, newer = sorted((first, second), key=lambda row: (row.epoch, row.log_id, row.seq, row.entry_id))
    if (older.epoch, older.log_id) != (newer.epoch, newer.log_id):
        return newer
    advanced = {tag: seq for tag, seq in newer.heads.items() if seq > older.heads.get(tag, 0)}
    highest = older.heads | advanced
    if len(highest) > len(older.heads):
        # Keeping the lowest tags gives the same result in any order of arrival.
        highest = {tag: highest[tag] for tag in sorted(highest)[:LOGS_PER_BACKEND_MAX]}
    return newer._replace(heads=highest)
