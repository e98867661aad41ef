"""Tap latency per reader and for the whole venue, from the LATENCY entries of selling devices.

Entries are deduplicated by id. Trust is checked at query time: pass `TrustView.counts` as `counts`.
:class:`LatencyView` reads all entries and keeps every measure. Devices maintain only the :class:`TapDurationsView`.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.latency import LatencyStats
from mesh.payments.entries.latency_body import LatencyBody, decode_latency, decode_total_bins
from mesh.replication.trust import TrustView

type IsTrusted = Callable[[bytes, int, bytes], bool]
"""A predicate on an entry's log id, seq and id."""


class _LatencyEntry(Struct, frozen=True):
    log_id: bytes
    seq: int
    device: DeviceCertificate
    body: LatencyBody


class ReaderLatency(Struct, frozen=True):
    device: DeviceCertificate
    latency: LatencyStats


class LatencyView:
    def __init__(self) -> None:
        self._entries: dict[bytes, _LatencyEntry] = {}

    def fold(self, run: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of any lane. Other kinds of entry and malformed bodies are ignored."""
        if not genesis.certificate.roles & SELLING:
            return
        for seq, (fields, identifier) in enumerate(zip(run.fields, run.ids, strict=True), run.first_seq):
            if fields[KIND] == Kind.LATENCY and identifier not in self._entries:
                with suppress(PeerError):
                    body = decode_latency(fields[BODY])
                    self._entries[identifier] = _LatencyEntry(run.log_id, seq, genesis.certificate, body)

    def readers(self, counts: IsTrusted) -> list[ReaderLatency]:
        """Return the statistics of each device that has measured taps, ordered by name."""
        by_serial: dict[int, ReaderLatency] = {}
        for entry in self._trusted(counts):
            by_serial.setdefault(entry.device.serial, ReaderLatency(entry.device, LatencyStats())).latency.add(
                entry.body
            )
        return sorted(by_serial.values(), key=lambda reader: (reader.device.name, reader.device.serial))

    def venue(self, counts: IsTrusted) -> LatencyStats:
        """Return the merged statistics of all devices."""
        venue = LatencyStats()
        for entry in self._trusted(counts):
            venue.add(entry.body)
        return venue

    def _trusted(self, counts: IsTrusted) -> Iterator[_LatencyEntry]:
        # Sorted by id, so that the result does not depend on the order of arrival.
        for identifier, entry in sorted(self._entries.items()):
            if counts(entry.log_id, entry.seq, identifier):
                yield entry


class _LogDurations(Struct):
    bins: dict[int, int] = field(default_factory=dict)
    folded: list[list[int]] = field(default_factory=list)
    """The disjoint ranges of seqs that `bins` covers, as [first, last] in ascending order."""
    newest: tuple[int, bytes] = (0, b"")
    """The seq and id of the last LATENCY entry."""


class TapDurationsView:
    """A running histogram of approved taps per log. A log counts only while its newest LATENCY entry is trusted."""

    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._logs: Table[_LogDurations] = tables.open(
            "tap durations",
            decode=lambda data: _LogDurations(data[0], data[1], tuple(data[2])),
            encode=lambda log: [log.bins, log.folded, log.newest],
            cached=True,
        )

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of the telemetry lane. Malformed bodies are ignored."""
        if not genesis.certificate.roles & SELLING:
            return
        log = self._logs.edit(batch.log_id, _LogDurations)
        for seq, (fields, entry_id) in enumerate(zip(batch.fields, batch.ids, strict=True), batch.first_seq):
            if fields[KIND] == Kind.LATENCY:
                log.newest = max(log.newest, (seq, entry_id))
                if not any(first <= seq <= last for first, last in log.folded):
                    for index, count in decode_total_bins(fields[BODY]).items():
                        log.bins[index] = log.bins.get(index, 0) + count
        log.folded = _merge_ranges([*log.folded, [batch.first_seq, batch.last_seq]])

    def bins_by_device(self) -> dict[int, Counter[int]]:
        """Return the histogram of each device that has measured taps, by serial."""
        devices: dict[int, Counter[int]] = {}
        for log_id, log in self._logs.items():
            serial = self._trust.author(log_id)
            if log.bins and serial is not None and self._trust.counts(log_id, *log.newest):
                devices.setdefault(serial, Counter()).update(log.bins)
        return devices


def _merge_ranges(ranges: list[list[int]]) -> list[list[int]]:
    merged: list[list[int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1][1] = max(merged[-1][1], last)
        else:
            merged.append([first, last])
    return merged
