"""The books that a device keeps for backends: the settlement service's ledger over its logs, and what is told of it.

So a backend's sums are the ledger's, and what an entry is worth stands once. There is one such file a device, however
many backends it has. It can be lost: then everything is taken in, and told, again.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from gateway.backends.event import Event, event_of
from gateway.backends.outbox import Change, Outbox
from gateway.settlement.database import open_read_only, select
from gateway.settlement.rebuild import RULES
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import VenueRoot
from mesh.entries.transaction import TapFact
from mesh.errors import LocalError, StorageError
from mesh.views.config.document import VenueDocument

BOOKS_FILE: Final = "backends.db"
NO_CURSOR: Final = -1


@dataclass(frozen=True, slots=True)
class Page:
    """What one backend may be told next, with what moves its cursor then."""

    since: int
    """The cursor before."""
    changes: Sequence[Change] = ()
    events: Sequence[Event] = ()
    document: VenueDocument | None = None
    """None where the venue's currency is not known yet: then there are no events either."""


class DeviceBooks(SqliteLedger):
    """A ledger that also says what each tap is worth now. Not for two threads at once."""

    def __init__(self, path: Path, root: VenueRoot) -> None:
        super().__init__(path, root)
        # What a power cut takes here is taken in again: no commit waits for the disk.
        self._db.execute("PRAGMA synchronous=NORMAL")
        self.outbox = Outbox(self._db)
        self._books.booked = self._tell

    # -- Backends --------------------------------------------------------------------------------------------------

    def untold(self, address: str, limit: int) -> Page:
        """What is to be told to the backend with this address, at most so many taps."""
        return self._page(self.outbox.told(address), self.outbox.untold(address, limit))

    def next_dead_letter(self, address: str, after: int) -> Page:
        """Return the backend's first dead letter after change `after`. Delivering it moves no cursor."""
        return self._page(NO_CURSOR, self.outbox.next_dead_letter(address, after))

    def sample(self, address: str, fraction: float) -> Page:
        """Return one tap from `fraction` of the way along the queue: 0 is the last one delivered, 1 the newest."""
        cursor = self.outbox.told(address)
        change = cursor + round(fraction * (self.outbox.newest - cursor))
        return self._page(NO_CURSOR, self.outbox.newest_up_to(address, change))

    def taken(self, address: str, page: Page, checkpoint: str = "") -> None:
        """Record that the backend committed a page, with the checkpoint that it returned."""
        self.outbox.taken(address, page.since, page.changes, checkpoint)

    def refuse(self, address: str, page: Page, answer: str) -> None:
        """The backend refuses the only tap of a page."""
        (change,) = page.changes
        self.outbox.refuse(address, page.since, change.number, change.worth.name, answer)

    def _page(self, since: int, changes: Sequence[Change]) -> Page:
        document = self.document()
        if document is None:
            return Page(since)
        logs = {log.number: log for log in self._logs.by_id.values()}
        events = [event_of(change.worth, change.entry, logs[change.worth.log]) for change in changes]
        return Page(since, changes, events, document)

    # -- Booking ---------------------------------------------------------------------------------------------------

    def _tell(self, alone: Mapping[bytes, Sequence[TapFact]], anew: Collection[bytes]) -> None:
        aborts, watched = self._intake.aborts.of_record, self.outbox.watched
        whole = {
            card for card, facts in alone.items() if card in watched or any(fact.consumed in aborts for fact in facts)
        }
        self.outbox.tell_alone({card: facts for card, facts in alone.items() if card not in whole})
        whole.update(anew, self.outbox.readers_of(self._intake.given_up))
        for card in sorted(whole):
            self.outbox.tell_whole(self.card(card))


def open_books(path: Path, root: VenueRoot) -> DeviceBooks:
    """Open a device's books, or begin them anew where they are damaged or were made by other rules."""
    if path.exists() and not _can_go_on(path, root):
        try:
            for name in (path, Path(f"{path}-wal"), Path(f"{path}-shm")):
                name.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"{path} is damaged and cannot be deleted ({error.strerror}): move it away") from error
    return DeviceBooks(path, root)


def _can_go_on(path: Path, root: VenueRoot) -> bool:
    try:
        with closing(open_read_only(path, root.venue_id)) as db:
            return select(db, "SELECT number FROM rules") == [(RULES,)]
    except (LocalError, StorageError):
        return False
