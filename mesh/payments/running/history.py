"""Tracks a running device's history (:mod:`.device.history`), and the evidence that it has lost entries."""

from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Lane
from mesh.device.own_logs import RecoveredLogs
from mesh.payments.device.history import find_recovered, head_of, lacks_money_entries, ordered_money_logs
from mesh.payments.storage.high_water import LOST_HEADS_MAX, HighWaterFile, HighWaterMark
from mesh.replication.frontier import LogState
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.damage import MARKER_SUFFIX, is_missing_or_empty
from mesh.shell.storage.store import OWN_FILE
from mesh.values import replace


class OwnHistory:
    """The logs that this device signed. `stored` has all logs, and `own_store` the ids of those in own.db."""

    def __init__(self, identity: Identity, stored: Mapping[bytes, LogState], own_store: AbstractSet[bytes]) -> None:
        self._certificate, self._stored, self._own_store = identity.certificate, stored, own_store
        self._returned_logs: set[bytes] = set()
        self.unchanged_logs: set[bytes] = set()
        """The logs that were stored at startup, and that no peer has extended since."""
        self.high_water = HighWaterFile(identity.directory, identity.certificate.log_key)
        self.recovered = RecoveredLogs()
        self.version = 0
        """A counter that rises whenever peers return money entries."""
        self.is_incomplete = False
        """True while money entries that were lost are known to be missing."""
        self.on_returned: Callable[[EntryBatch | None, Genesis], None] = lambda batch, genesis: None
        """Observer of each change that peers make. There is no batch if a gap was closed."""

    def __contains__(self, log_id: bytes) -> bool:
        return log_id in self._own_store or log_id in self._returned_logs

    @property
    def mark(self) -> HighWaterMark:
        return self.high_water.mark

    def money_logs(self) -> list[LogState]:
        """Return the money logs of both stores, oldest first."""
        return ordered_money_logs(list(self._logs().values()), self._own_store)

    def load(self) -> None:
        """Examine the stores at startup."""
        signed = {log_id for log_id, log in self._stored.items() if self._is_author(log.genesis)}
        self._returned_logs, self.unchanged_logs = signed - self._own_store, signed
        head = self.mark.head
        if head and self.mark.is_ahead_of(lambda log: head_of(self._stored[log]).seq if log in self._stored else -1):
            lost = (*self.mark.lost, head)[-LOST_HEADS_MAX:]
            self.high_water.update(lambda mark: replace(mark, head=None, lost=lost, must_skip=True))
        if self.mark.head is None and (own := [log for log in self.money_logs() if log.log_id in self._own_store]):
            self.high_water.update(lambda mark: replace(mark, head=head_of(own[-1])))
        self._refresh()

    def note_committed(self, batch: EntryBatch) -> None:
        """Advance the high-water mark over a durable batch of a money log. Safe in any thread."""
        self.high_water.update(lambda mark: mark.after(batch))

    def note_received(self, log_id: bytes, batch: EntryBatch | None) -> bool:
        """Note that peers have changed a log. Return True if it is one of this device's."""
        genesis = self._stored[log_id].genesis
        if not self._is_author(genesis):
            return False
        if log_id not in self._own_store:
            self._returned_logs.add(log_id)
        self.unchanged_logs.discard(log_id)
        self._refresh()
        self.version += genesis.lane is Lane.MONEY
        self.on_returned(batch, genesis)
        return True

    def _is_author(self, genesis: Genesis) -> bool:
        return genesis.certificate.serial == self._certificate.serial

    def _logs(self) -> dict[bytes, LogState]:
        return {log_id: self._stored[log_id] for log_id in sorted({*self._own_store, *self._returned_logs})}

    def _refresh(self) -> None:
        if not self._certificate.roles & SELLING:
            return
        logs = self._logs()
        self.recovered = find_recovered(list(logs.values()), self._own_store)
        entries = self.recovered.entries
        self.high_water.update(
            lambda mark: replace(
                mark, returned_entries=entries, must_skip=mark.must_skip or entries > mark.returned_entries
            )
        )
        has_lost_entries = bool(entries or self.mark.lost or self.mark.skipped_to)
        self.is_incomplete = has_lost_entries and lacks_money_entries(logs, self.mark.lost)


def note_missing_store(identity: Identity) -> None:
    """Record that own.db is lost if no high-water mark can show that later, as after an earlier release."""
    directory = identity.directory
    traces = (directory / (OWN_FILE + MARKER_SUFFIX), directory / CHECKPOINT_FILE)
    if is_missing_or_empty(directory / OWN_FILE) and not all(map(is_missing_or_empty, traces)):
        high_water = HighWaterFile(directory, identity.certificate.log_key)
        high_water.update(lambda mark: replace(mark, must_skip=mark.must_skip or mark.head is None))
