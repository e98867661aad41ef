"""Finds the entries that are known to exist, but that a node does not store."""

from collections.abc import Iterator
from dataclasses import dataclass

from mesh.node.index import LogIndex
from mesh.replication.frontier import Frontier


@dataclass(frozen=True, slots=True)
class Gap:
    """A log of which entries are missing. The later entries of that log cannot be read until they arrive.

    Attributes:
        author: The name of the member that wrote it, or None if this node has none of that member's logs.
        log_id: The log.
        from_seq: Its first missing position, or 0 if the node has nothing of the log.
    """

    author: str | None
    log_id: bytes
    from_seq: int


class GapFinder:
    """A later part of a log proves a gap, and so does a genesis or a revocation that lists a later entry."""

    def __init__(self, frontier: Frontier, index: LogIndex) -> None:
        self._frontier, self._index, self._revocations = frontier, index, index.trust.revocations
        self._index_version = 0
        self._witnesses: set[bytes] = set()
        """The logs that proved a gap last time. Only these and the changed ones are examined."""

    def find(self) -> tuple[Gap, ...]:
        """Return the gaps, sorted by author and log."""
        logs = self._witnesses.union(self._index.changed_since(self._index_version))
        proven = {log_id: gaps for log_id in logs if (gaps := list(self._proven_by_log(log_id)))}
        self._witnesses, self._index_version = set(proven), self._index.version
        found = set(self._proven_by_revocations()).union(*proven.values())
        return tuple(sorted(found, key=lambda gap: (gap.author or "", gap.log_id)))

    def _proven_by_log(self, witness: bytes) -> Iterator[Gap]:
        log = self._frontier.logs[witness]
        author = log.genesis.certificate
        ends = [(witness, segment.tip.seq) for segment in log.detached()]
        for log_id, last_seq in ends + [(head.log_id, head.seq) for head in log.genesis.known_heads]:
            if author.serial not in self._revocations:
                yield from self._check(author.name, log_id, last_seq)
            elif all(cutoffs := self._revocations.cuts(author.serial, log_id)):  # Nobody needs what follows them.
                yield from self._check(author.name, log_id, max(cutoff.seq for cutoff in cutoffs if cutoff))

    def _proven_by_revocations(self) -> Iterator[Gap]:
        for serial in self._revocations.serials():
            geneses = (self._frontier.logs[log_id].genesis for log_id in self._index.trust.logs_of(serial))
            author = next((genesis.certificate.name for genesis in geneses), None)
            for statement in self._revocations.holding(serial):
                for log_id, cutoff in statement.cut.items():
                    if cutoff.seq:
                        yield from self._check(author, log_id, cutoff.seq)

    def _check(self, author: str | None, log_id: bytes, last_seq: int) -> Iterator[Gap]:
        if missing := self._frontier.missing_entries(log_id, last_seq):
            yield Gap(author, log_id, last_seq + 1 - missing)
