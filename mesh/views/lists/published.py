"""Lists that managers publish whole: a new one takes the place of those that it names. Pure.

Where two managers published at once neither list names the other's: until somebody publishes again, every device that
holds both goes by the same one of them, the one with the smaller digest.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Generic, Protocol, TypeVar

from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView


class PublishedList(Protocol):
    """One list."""

    @property
    def digest(self) -> bytes:
        """SHA-256 of its entry's body, which names it."""
        ...

    @property
    def replaces(self) -> tuple[bytes, ...]:
        """The digests of the lists that it takes the place of."""
        ...


ListT = TypeVar("ListT", bound=PublishedList)


class PublishedView(Generic[ListT]):
    """The fold of the entries that publish lists of one kind, in any order."""

    def __init__(self, decode: Callable[[bytes], ListT], trust: TrustView) -> None:
        self._decode, self._trust = decode, trust
        self._lists: dict[bytes, tuple[ListT, set[tuple[bytes, int, bytes]]]] = {}
        """By digest, with the places of the entries that publish it."""

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Take up one entry; one that breaks a rule counts for nothing."""
        if Role.MANAGER not in roles:
            return
        try:
            found = self._decode(body)
        except PeerError:
            return
        self._lists.setdefault(found.digest, (found, set()))[1].add((log_id, seq, entry_id))

    def rivals(self) -> list[ListT]:
        """The lists that no other one takes the place of, the one that holds first; usually one, or none."""
        lists = [
            one for one, places in self._lists.values() if not all(self._trust.is_cut_off(*place) for place in places)
        ]
        replaced = {digest for one in lists for digest in one.replaces}
        return sorted((one for one in lists if one.digest not in replaced), key=lambda one: one.digest)

    def current(self) -> ListT | None:
        """The list that holds now; None where none was published."""
        return next(iter(self.rivals()), None)

    def known(self) -> list[ListT]:
        """Every list that was ever published here, those that hold first."""
        return [*self.rivals(), *sorted((one for one, _ in self._lists.values()), key=lambda one: one.digest)]

    def named(self, beginning: str) -> ListT | None:
        """The list whose digest begins with these hexadecimal digits: one that a page still shows, for example."""
        found = [one for digest, (one, _) in self._lists.items() if digest.hex().startswith(beginning)]
        return found[0] if len(found) == 1 else None
