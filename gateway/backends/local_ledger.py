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

from gateway.backends.event import BackendEvent, build_event
from gateway.backends.outbox import BackendOutbox, OutboxChange
from gateway.settlement.database import open_read_only, select
from gateway.settlement.rebuild import POSTING_RULES_VERSION
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.certificate import VenueRoot
from mesh.entries.transaction import Transaction
from mesh.errors import LocalError, StorageError
from mesh.views.config.document import VenueConfig

LOCAL_LEDGER_FILE: Final = "backends.db"
NO_CURSOR: Final = -1


@dataclass(frozen=True, slots=True)
class OutboxPage:
    """What one backend may be told next, with what moves its cursor then."""

    since: int
    """The cursor before."""
    changes: Sequence[OutboxChange] = ()
    events: Sequence[BackendEvent] = ()
    document: VenueConfig | None = None
    """None where the venue's currency is not known yet: then there are no events either."""


class LocalLedger(SqliteLedger):
    """A ledger that also says what each tap is worth now. Not for two threads at once."""

    def __init__(self, path: Path, root: VenueRoot) -> None:
        super().__init__(path, root)
        # What a power cut takes here is taken in again: no commit waits for the disk.
        self._db.execute("PRAGMA synchronous=NORMAL")
        self.outbox = BackendOutbox(self._db)
        self._books.on_posted = self._enqueue_changes

    # -- Backends --------------------------------------------------------------------------------------------------

    def next_page(self, address: str, limit: int) -> OutboxPage:
        """What is to be told to the backend with this address, at most so many taps."""
        return self._page(self.outbox.cursor(address), self.outbox.queued(address, limit))

    def next_dead_letter(self, address: str, after: int) -> OutboxPage:
        """Return the backend's first dead letter after change `after`. Delivering it moves no cursor."""
        return self._page(NO_CURSOR, self.outbox.next_dead_letter(address, after))

    def sample(self, address: str, fraction: float) -> OutboxPage:
        """Return one tap from `fraction` of the way along the queue: 0 is the last one delivered, 1 the newest."""
        cursor = self.outbox.cursor(address)
        change = cursor + round(fraction * (self.outbox.newest - cursor))
        return self._page(NO_CURSOR, self.outbox.newest_up_to(address, change))

    def mark_delivered(self, address: str, page: OutboxPage, checkpoint: str = "") -> None:
        """Record that the backend committed a page, with the checkpoint that it returned."""
        self.outbox.mark_delivered(address, page.since, page.changes, checkpoint)

    def add_dead_letter(self, address: str, page: OutboxPage, answer: str) -> None:
        """The backend refuses the only tap of a page."""
        (change,) = page.changes
        self.outbox.add_dead_letter(address, page.since, change.number, change.posted.id, answer)

    def _page(self, since: int, changes: Sequence[OutboxChange]) -> OutboxPage:
        document = self.document()
        if document is None:
            return OutboxPage(since)
        logs = {log.number: log for log in self._logs.by_id.values()}
        events = [build_event(change.posted, change.entry, logs[change.posted.log]) for change in changes]
        return OutboxPage(since, changes, events, document)

    # -- Booking ---------------------------------------------------------------------------------------------------

    def _enqueue_changes(self, alone: Mapping[bytes, Sequence[Transaction]], anew: Collection[bytes]) -> None:
        aborts, watched = self._intake.aborts.of_record, self.outbox.loss_candidates
        whole = {
            card for card, facts in alone.items() if card in watched or any(fact.consumed in aborts for fact in facts)
        }
        self.outbox.enqueue_independent({card: facts for card, facts in alone.items() if card not in whole})
        whole.update(anew, self.outbox.wristbands_consuming(self._intake.aborted_records))
        for card in sorted(whole):
            self.outbox.enqueue_wristband(self.card(card))


def open_local_ledger(path: Path, root: VenueRoot) -> LocalLedger:
    """Open a device's books, or begin them anew where they are damaged or were made by other rules."""
    if path.exists() and not _is_reusable(path, root):
        try:
            for name in (path, Path(f"{path}-wal"), Path(f"{path}-shm")):
                name.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"{path} is damaged and cannot be deleted ({error.strerror}): move it away") from error
    return LocalLedger(path, root)


def _is_reusable(path: Path, root: VenueRoot) -> bool:
    try:
        with closing(open_read_only(path, root.venue_id)) as db:
            return select(db, "SELECT number FROM rules") == [(POSTING_RULES_VERSION,)]
    except (LocalError, StorageError):
        return False
