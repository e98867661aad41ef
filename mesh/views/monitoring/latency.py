"""How fast the taps of a whole venue are, from the logs alone. Pure.

The fold keeps each LATENCY entry once, under its id, so neither order nor repetition matters. An entry counts if its
author may sell and `counts` (:meth:`mesh.views.membership.trust.TrustView.counts`) says so when somebody asks.

*The tail* is explained by whole taps: every entry brings the slowest of its taps with all its durations. Those that
took as long as the venue's p99 or longer are in the tail. Each is put down to what it had most of beyond the usual: a
cause of delay if one explains half of the excess, else the stage in which most of it lies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.entries.latency import LatencyStats
from mesh.entries.latency_body import LatencyBody, decode_latency
from mesh.errors import PeerError

IsTrusted: TypeAlias = Callable[[bytes, int, bytes], bool]
"""Whether an entry counts, by log, seq and id."""


@dataclass(frozen=True, slots=True)
class _LatencyEntry:
    log_id: bytes
    seq: int
    device: DeviceCertificate
    body: LatencyBody


@dataclass(frozen=True, slots=True)
class ReaderLatency:
    """One device's taps."""

    device: DeviceCertificate
    latency: LatencyStats


class LatencyView:
    """The fold."""

    def __init__(self) -> None:
        self._entries: dict[bytes, _LatencyEntry] = {}

    def fold(self, run: EntryBatch, genesis: Genesis) -> None:
        """Take in a run of any lane; what is no latency, or breaks its rules, counts for nothing."""
        if not genesis.certificate.roles & SELLING:
            return
        for seq, (fields, identifier) in enumerate(zip(run.fields, run.ids, strict=True), run.first_seq):
            if fields[5] != Kind.LATENCY or identifier in self._entries:
                continue
            try:
                body = decode_latency(fields[6])
            except PeerError:
                continue
            self._entries[identifier] = _LatencyEntry(run.log_id, seq, genesis.certificate, body)

    def readers(self, counts: IsTrusted) -> list[ReaderLatency]:
        """Each device that has measured taps, by name."""
        found: dict[int, ReaderLatency] = {}
        for held in self._counted(counts):
            found.setdefault(held.device.serial, ReaderLatency(held.device, LatencyStats())).latency.add(held.body)
        return sorted(found.values(), key=lambda one: (one.device.name, one.device.serial))

    def venue(self, counts: IsTrusted) -> LatencyStats:
        """Everybody's taps together."""
        venue = LatencyStats()
        for held in self._counted(counts):
            venue.add(held.body)
        return venue

    def _counted(self, counts: IsTrusted) -> Iterator[_LatencyEntry]:
        # By id, so that what is shown does not depend on the order of arrival either.
        for identifier, held in sorted(self._entries.items()):
            if counts(held.log_id, held.seq, identifier):
                yield held
