"""Publishes the standing of wristbands in a log of the settlement service's own (docs/spec/standings.md).

The publisher folds that service's updates as a device does, and writes a row wherever the result differs from what the
ledger's taps say. That one rule covers a new sale, a correction, a crash before an update, and a restore after which
devices return updates that the ledger had lost. It stores nothing but the entries.
"""

from collections.abc import Callable
from itertools import batched
from typing import Final

from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag, flagged_prefix
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.limits import QUOTA_STOP_SHARE, STANDINGS_PER_ENTRY_MAX
from mesh.payments.entries.standings import Standing, StandingUpdate
from mesh.payments.views.settlement.standings import StandingsView
from mesh.ports import EntrySigner

_WRISTBANDS_PER_STEP: Final = 256
_ENTRIES_PER_STEP: Final = 32
"""An upload or an online check waits for at most one step."""
_LOG_BYTES: Final = 128 * 1024
"""A log is downloaded from its start, but the newest log first. So no more history precedes a new update."""
_SPLIT_LOGS_MAX: Final = 256
"""From this many logs on, the quota of logs matters more."""
_SERVICE_ROLES: Final = frozenset({Role.SETTLEMENT, Role.GATEWAY})


def may_publish_standings(certificate: DeviceCertificate) -> bool:
    """Return False for a service that is also a register or an office, whose further log would look like a clone's."""
    return certificate.roles <= _SERVICE_ROLES


class StandingPublisher:
    """Follows one open ledger, in its thread. Call :meth:`prepare` until it is done, and then :meth:`publish`."""

    def __init__(
        self,
        ledger: VenueLedger,
        certificate: DeviceCertificate,
        signer: EntrySigner,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._ledger, self._standings = ledger, ledger.standings
        self._certificate, self._signer, self._random_bytes = certificate, signer, random_bytes
        self._begin_log()
        self._published = StandingsView(self._standings.trust)
        self._published.add_author(certificate)
        self._folded: dict[bytes, int] = {}
        """The last seq in `_published`, by log id."""
        self._changed: set[bytes] = set()
        """The wristbands that were posted since they were last compared."""
        self._unchecked: set[bytes] = set()
        """The rest of a comparison of all wristbands, which new sales overtake."""
        self._checked_basis: object = None
        """The `_basis` when that comparison began, or None if another is needed."""
        self._due: dict[bytes, Standing] = {}
        self._standings.watch(self._changed)

    def prepare(self) -> bool:
        """Do a bounded part of the work for the next update. Return False if there was none."""
        if self._fold_published():
            return True
        if self._checked_basis != self._basis:
            self._checked_basis = self._basis
            self._changed.update(self._due)
            self._unchecked = {*self._standings.wristbands(), *self._published.wristbands()}
            return True
        pending = self._changed or self._unchecked
        wristbands = sorted(pending.pop() for _ in range(min(len(pending), _WRISTBANDS_PER_STEP)))
        for wristband, computed in self._standings.compute(wristbands):
            # A standing that can no longer be corrected could decline an honest guest for good, so all are cleared.
            standing = Standing() if self._is_out_of_quota else computed
            if standing == self._published.published_by(self._certificate.serial, wristband):
                self._due.pop(wristband, None)
            else:
                self._due[wristband] = standing
        return bool(wristbands)

    def publish(self, time_ms: int) -> int:
        """Store the prepared standings that are still current, and return their number. `time_ms` is Unix time."""
        if self._checked_basis != self._basis:
            return 0
        due, self._due = self._due, {}
        rows = [wristband + due[wristband].encode() for wristband in sorted(due.keys() - self._changed)]
        # With the time as a minimum, a restored ledger's updates also supersede those that never come back to it.
        first_number = max(self._published.highest_number(self._certificate) + 1, time_ms)
        parts = batched(rows, STANDINGS_PER_ENTRY_MAX)
        batches = [self._sign(StandingUpdate(number, part), time_ms) for number, part in enumerate(parts, first_number)]
        if batches:
            self._ledger.accept_own(batches)
        return len(rows)

    def _sign(self, update: StandingUpdate, time_ms: int) -> EntryBatch:
        """Count an update as published. If it cannot be stored, the ledger is discarded together with this object."""
        if self._log_bytes >= _LOG_BYTES and len(self._folded) < _SPLIT_LOGS_MAX:
            self._begin_log()
        body = update.encode()
        signed = self._log.sign([EntryDraft(Lane.CONTROL, Kind.STANDINGS, body)], time_ms, self._random_bytes)
        self._log.committed(signed)
        self._published.fold(self._certificate, body)
        batch = signed[Lane.CONTROL]
        self._folded[batch.log_id] = batch.last_seq
        self._log_bytes += sum(map(len, batch.entries))
        return batch

    def _begin_log(self) -> None:
        """Prepare a log that lists no earlier ones, because every chunk on a phone repeats its genesis."""
        self._log = OpenLogs(self._certificate.der, self._signer, ())
        self._log.set_nonce_prefix(Lane.CONTROL, flagged_prefix(LogFlag.READS_ACK_BATCHES | LogFlag.STANDINGS))
        self._log_bytes = 0

    def _fold_published(self) -> bool:
        """Fold some updates of the service's earlier processes. Return False if there are no further ones."""
        for log_id, head_seq in self._standings.published_logs(self._certificate.serial).items():
            if (folded_seq := self._folded.get(log_id, 0)) < head_seq:
                last_seq = self._folded[log_id] = min(head_seq, folded_seq + _ENTRIES_PER_STEP)
                for body in self._standings.published_bodies(log_id, folded_seq + 1, last_seq):
                    self._published.fold(self._certificate, body)
                self._checked_basis = None  # They may contradict any standing.
                return True
        return False

    @property
    def _basis(self) -> object:
        return self._standings.basis, self._is_out_of_quota

    @property
    def _is_out_of_quota(self) -> bool:
        return self._ledger.quotas.usage(self._certificate, Lane.CONTROL).share >= QUOTA_STOP_SHARE
