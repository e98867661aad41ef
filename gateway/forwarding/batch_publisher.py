"""Publishes a settlement service's acknowledgements in batches.

The service sends the gateway one acknowledgement per log, of about 700 bytes. The gateway keeps the newest, asks the
service to sign a batch for those logs that the mesh lags behind on, and publishes that instead: 26 bytes per log.

A log with a fork or quarantined entries is acknowledged individually, because a batch cannot express those details.
Nor can it state that signatures are valid, so each round of batches may be followed by one attestation.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from gateway.forwarding.attestation_schedule import AttestationSchedule
from gateway.forwarding.batch_schedule import BatchSchedule
from mesh.core.certificate import VenueRoot
from mesh.payments.formats.acknowledgement import Acknowledgement, decode_acknowledgement
from mesh.payments.formats.acknowledgement_batch import verify_acknowledgement_batch
from mesh.payments.views.device_views import DeviceViews


class BatchSigner(Protocol):
    async def acknowledgement_batch(self, log_ids: Sequence[bytes]) -> bytes:
        """Return the service's signed batch for these logs. Raises `PeerError`."""
        ...


class AcknowledgementLog(Protocol):
    async def publish(self, ack: bytes) -> None:
        """Append an individual acknowledgement, unless the mesh already has it."""
        ...

    async def publish_batch(self, batch: bytes) -> None: ...


class BatchPublisher:
    """Follows one settlement service for a :class:`gateway.forwarding.sender.Sender`. `now` is a monotonic clock."""

    def __init__(
        self,
        views: DeviceViews,
        root: VenueRoot,
        service: BatchSigner,
        log: AcknowledgementLog,
        now: Callable[[], float],
    ) -> None:
        self._views, self._root, self._service, self._log = views, root, service, log
        self._now = now
        self._schedule = BatchSchedule()
        self._attestations = AttestationSchedule[bytes](views.receipts.attested_seq)
        self._withheld: dict[bytes, Acknowledgement] = {}
        """The newest acknowledgement of each log, unless it was published individually."""
        self._batches_seen = views.receipts.batch_count

    def forget(self) -> None:
        """Drop the withheld acknowledgements, because the ledger was restored or has another signer."""
        self._withheld.clear()
        self._schedule = BatchSchedule()
        self._attestations = AttestationSchedule[bytes](self._views.receipts.attested_seq)

    async def publish(self, acks: Sequence[bytes]) -> int:
        """Take new, verified acknowledgements and publish whatever is due.

        Return the number of acknowledgements that are now in the mesh, even if another gateway was faster.
        """
        published = 0
        for data in acks:
            ack = decode_acknowledgement(data)
            self._schedule.add(ack.log_id, self._now())
            if ack.set_aside_count or ack.count > ack.head_seq + 1:
                self._withheld.pop(ack.log_id, None)
                await self._log.publish(data)
                published += 1
            else:
                self._withheld[ack.log_id] = ack
                if ack.is_attestation:
                    self._attestations.add(ack.log_id, ack.head_seq, data, self._now())
        return published + await self._publish_batches()

    async def _publish_batches(self) -> int:
        view = self._views.receipts
        self._schedule.charge(view.batch_count - self._batches_seen, self._now())
        self._batches_seen = view.batch_count
        with self._views.changing:
            covered = sum(log_id in self._withheld for log_id in self._schedule.discard_covered(self._is_covered))
        due = self._schedule.due(self._now())
        for log_ids in due:
            data = await self._service.acknowledgement_batch(log_ids)
            verify_acknowledgement_batch(data, self._root)
            await self._log.publish_batch(data)
        if due:
            self._schedule.published(len(due), self._now())
            self._batches_seen = view.batch_count
            await self._publish_attestation()
        return covered + sum(map(len, due))

    async def _publish_attestation(self) -> None:
        """Publish at most one, because a carrier may be a register, whose taps share the disk with each commit."""
        with self._views.changing:
            ack = self._attestations.pop_due(self._now())
        if ack is not None:
            await self._log.publish(ack)

    def _is_covered(self, log_id: bytes) -> bool:
        withheld = self._withheld.get(log_id)
        return withheld is None or self._views.receipts.is_covered(withheld)
