"""The revocation check of `tapmesh log verify`: find logs that continue past their last trusted entry, the cutoff.

A revocation may be read after the logs that it affects, even from another file, so results are computed last.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import parse_revocation
from mesh.errors import PeerError
from mesh.replication.trust import TrustView


@dataclass(slots=True)
class _VisitedLog:
    file: str
    device: str
    last_seq: int


@dataclass(frozen=True, slots=True)
class LogPastCutoff:
    """A revoked device's log with entries after its cutoff. `trusted_to` is None if no entry is trusted."""

    file: str
    log_id: bytes
    device: str
    trusted_to: int | None
    last_seq: int


@dataclass(slots=True)
class CutoffChecker:
    """Collector of the revocations and hash chains seen during verification."""

    root: VenueRoot
    _trust: TrustView = field(default_factory=TrustView)
    _logs: dict[bytes, _VisitedLog] = field(default_factory=dict)

    def add_revocation(self, body: bytes) -> None:
        """Apply a revocation, unless it is malformed or was not signed by the venue's authority."""
        try:
            self._trust.revoke(parse_revocation(body, self.root))
        except PeerError:
            return

    def add_entries(self, file: str, genesis: Genesis, entries: Sequence[tuple[Entry, bool]]) -> None:
        """Record entries of one log, each paired with True if it links to the previous entry."""
        if not entries:
            return
        log_id = entries[0][0].log_id
        self._trust.link(log_id, genesis)
        # An honest device sends heartbeats until its revocation reaches it, and they move no money.
        if genesis.lane is Lane.TELEMETRY:
            return
        self._trust.open_log(log_id, genesis.certificate.serial)
        log = self._logs.setdefault(log_id, _VisitedLog(file, genesis.certificate.name, 0))
        log.last_seq = max(log.last_seq, *(entry.seq for entry, _ in entries))
        for segment in _split_contiguous(entries):
            self._trust.hold(log_id, segment[0].seq, segment[0].prev, [entry.id for entry in segment])
            for entry in segment:
                if entry.kind == Kind.REVOCATION:
                    self.add_revocation(entry.body)

    def logs_past_cutoff(self) -> Iterator[LogPastCutoff]:
        for log_id, log in self._logs.items():
            trust = self._trust.log_trust(log_id)
            trusted_to = -1 if trust.counted_to is None else trust.counted_to
            if trust.revoked and trusted_to < log.last_seq:
                yield LogPastCutoff(log.file, log_id, log.device, trust.counted_to, log.last_seq)


def _split_contiguous(entries: Sequence[tuple[Entry, bool]]) -> Iterator[list[Entry]]:
    segment: list[Entry] = []
    for entry, linked in entries:
        if segment and not (linked and entry.seq == segment[-1].seq + 1):
            yield segment
            segment = []
        segment.append(entry)
    if segment:
        yield segment
