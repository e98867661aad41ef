"""Runs the production publisher of standing updates in virtual time, like `SettlementService.publish_standings`."""

from collections.abc import Callable
from typing import Final

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.standings import StandingPublisher
from mesh.core.chain import EntryBatch, KnownHead, validate_batch
from mesh.core.entry import LOG_ID_BYTES, entry_id
from mesh.core.signing import Contents
from mesh.limits import STANDINGS_INTERVAL_S
from mesh.testing.virtual.authority import EnrolledDevice, InMemorySigner
from mesh.testing.virtual.clock import START_UNIX_MS, VirtualClock
from mesh.testing.virtual.coroutines import Suspend, sleep

STEP_S: Final = 0.02
"""The time between two steps of the publisher. Uploads can be posted in between."""


class _ObservedSigner(InMemorySigner):
    """Reports entries when they are signed, because a transaction can survive a power cut without returning."""

    def __init__(self, device: EnrolledDevice, on_signed: Callable[[EntryBatch], None]) -> None:
        super().__init__(device)
        self._on_signed = on_signed

    def sign_entry(self, *, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        entry = super().sign_entry(log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body)
        self._on_signed(validate_batch(log_id or entry_id(entry)[:LOG_ID_BYTES], [entry]))
        return entry

    def sign_batch(self, head: KnownHead, time_ms: int, contents: Contents) -> EntryBatch:
        batch = super().sign_batch(head, time_ms, contents)
        self._on_signed(batch)
        return batch


class SimPublisher:
    """The publisher of one process of the settlement service. `on_signed` receives all entries of its log."""

    def __init__(
        self,
        clock: VirtualClock,
        ledger: VenueLedger,
        enrolled: EnrolledDevice,
        random_bytes: Callable[[int], bytes],
        on_signed: Callable[[EntryBatch], None],
    ) -> None:
        self._clock = clock
        signer = _ObservedSigner(enrolled, on_signed)
        self._publisher = StandingPublisher(ledger, enrolled.certificate, signer, random_bytes)
        self._changes = 1
        """The number of times that the ledger may have changed, including the start."""
        self._published_changes = 0
        self._resume: Callable[[], None] | None = None

    @property
    def is_idle(self) -> bool:
        """True if the updates reflect everything that the ledger has."""
        return self._published_changes == self._changes

    def on_ledger_changed(self) -> None:
        self._changes += 1
        resume, self._resume = self._resume, None
        if resume is not None:
            resume()

    async def run(self, on_published: Callable[[], None]) -> None:
        """Publish until the coroutine is closed. Raises `StorageError` if the power fails."""
        while True:
            await sleep(self._clock, STEP_S)
            while self._publisher.prepare():
                await sleep(self._clock, STEP_S)
            changes = self._changes
            await sleep(self._clock, STEP_S)
            has_published = self._publisher.publish(START_UNIX_MS + self._clock.now_us // 1000)
            self._published_changes = changes
            if has_published:
                on_published()
                await sleep(self._clock, STANDINGS_INTERVAL_S)
            if self.is_idle:
                await Suspend(self._wait_for_change)

    def _wait_for_change(self, resume: Callable[[], None]) -> None:
        self._resume = resume
