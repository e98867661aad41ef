"""A multi-value register for lists that managers publish whole. Each version names the versions that it replaces.

Concurrent versions do not name each other. All devices then use the one with the smallest digest, until a manager
publishes a version that replaces them all.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from graphlib import TopologicalSorter
from typing import Protocol

from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.replication.trust import TrustView


class PublishedList(Protocol):
    @property
    def digest(self) -> bytes:
        """The SHA-256 of the entry body."""
        ...

    @property
    def replaces(self) -> tuple[bytes, ...]:
        """The digests of the versions that this one replaces."""
        ...


class ManagerRecords[Key, Record]:
    """The records in managers' entries of one kind. Those with the same `key` count once."""

    def __init__(self, decode: Callable[[bytes], Record], key: Callable[[Record], Key], trust: TrustView) -> None:
        self._decode, self._key, self._trust = decode, key, trust
        self._records: dict[Key, tuple[Record, set[tuple[bytes, int, bytes]]]] = {}
        """Each record by key, with the (log id, seq, entry id) of the entries that published it."""

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add an entry. It is ignored if it is malformed or not from a manager."""
        if Role.MANAGER not in roles:
            return
        try:
            record = self._decode(body)
        except PeerError:
            return
        self._records.setdefault(self._key(record), (record, set()))[1].add((log_id, seq, entry_id))

    def trusted(self) -> list[Record]:
        return [
            record
            for record, entries in self._records.values()
            if not all(self._trust.is_cut_off(*entry) for entry in entries)
        ]


class PublishedView[ListT: PublishedList](ManagerRecords[bytes, ListT]):
    """All published versions of one kind of list, by digest."""

    def __init__(self, decode: Callable[[bytes], ListT], trust: TrustView) -> None:
        super().__init__(decode, lambda version: version.digest, trust)

    def rivals(self) -> list[ListT]:
        """Return the versions that are neither replaced nor revoked, the effective one first. Usually there is one."""
        lists = self.trusted()
        replaced = {digest for version in lists for digest in version.replaces}
        return sorted(
            (version for version in lists if version.digest not in replaced), key=lambda version: version.digest
        )

    def current(self) -> ListT | None:
        """Return the effective version, or None."""
        return next(iter(self.rivals()), None)

    def known(self) -> list[ListT]:
        """Return every version ever published, newest first: :meth:`rivals` lead, and revoked versions come last."""
        trusted = {version.digest: version for version in self.trusted()}
        revoked = {digest: version for digest, (version, _) in self._records.items() if digest not in trusted}
        return [*_newest_first(trusted), *_newest_first(revoked)]

    def named(self, beginning: str) -> ListT | None:
        """Return the only version whose hexadecimal digest has this prefix, or None."""
        matches = [version for digest, (version, _) in self._records.items() if digest.hex().startswith(beginning)]
        return matches[0] if len(matches) == 1 else None

    def published_at(self, version: ListT) -> list[tuple[bytes, int]]:
        """Return the log id and seq of each entry that published this version."""
        return sorted((log_id, seq) for log_id, seq, _ in self._records[version.digest][1])


def _newest_first[ListT: PublishedList](versions: Mapping[bytes, ListT]) -> Iterator[ListT]:
    """Yield each version before those that it replaces. Digests break ties, and rule out cycles."""
    sorter: TopologicalSorter[bytes] = TopologicalSorter()
    for digest, version in versions.items():
        sorter.add(digest)
        for replaced in versions.keys() & version.replaces:
            sorter.add(replaced, digest)
    sorter.prepare()
    while ready := sorted(sorter.get_ready()):
        yield from (versions[digest] for digest in ready)
        sorter.done(*ready)
