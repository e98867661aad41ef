"""Tap latency per reader and for the whole venue, from the LATENCY entries of selling devices.

Entries are deduplicated by id. Trust is checked at query time: pass `TrustView.counts` as `counts`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.entries.fields import BODY, KIND
from mesh.entries.latency import LatencyStats
from mesh.entries.latency_body import LatencyBody, decode_latency
from mesh.errors import PeerError

IsTrusted: TypeAlias = Callable[[bytes, int, bytes], bool]
"""A predicate on an entry's log id, seq and id."""


@dataclass(frozen=True, slots=True)
class _LatencyEntry:
    log_id: bytes
    seq: int
    device: DeviceCertificate
    body: LatencyBody


@dataclass(frozen=True, slots=True)
class ReaderLatency:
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
            if fields[KIND] != Kind.LATENCY or identifier in self._entries:
                continue
            try:
                body = decode_latency(fields[BODY])
            except PeerError:
                continue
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
