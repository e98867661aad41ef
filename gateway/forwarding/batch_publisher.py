"""Publishes a settlement service's acknowledgements in the most compact format that every device can read.

The service sends the gateway one acknowledgement per log, of about 700 bytes. The gateway keeps the newest, asks the
service to sign a batch for those logs that the mesh lags behind on, and publishes that instead: 26 bytes per log.

Individual acknowledgements are still published:

* for a log with a fork or quarantined entries, whose details a batch cannot express;
* for all logs, while a device cannot read batches or the service cannot sign them. This includes the logs that were
  acknowledged only in batches so far, because a reader needs the acknowledgements of every log that wrote a wristband.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

from gateway.forwarding.batch_schedule import BatchSchedule
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.text import format_list
from mesh.payments.formats.acknowledgement import Acknowledgement, decode_acknowledgement
from mesh.payments.formats.acknowledgement_batch import verify_acknowledgement_batch
from mesh.payments.views.device_views import DeviceViews

_NAMES_MAX: Final = 10


class BatchSigner(Protocol):
    async def acknowledgement_batch(self, log_ids: Sequence[bytes]) -> bytes | None:
        """Return the service's signed batch for these logs, or None if it is too old. Raises `PeerError`."""
        ...


class AcknowledgementLog(Protocol):
    async def publish(self, ack: bytes) -> None:
        """Append an individual acknowledgement, unless the mesh already has it."""
        ...

    async def publish_batch(self, batch: bytes) -> None: ...


class BatchPublisher:
    """Follows one settlement service for a :class:`gateway.forwarding.sender.Sender`.

    Args:
        outdated: Returns the unrevoked devices that cannot read batches.
        now: Returns seconds on a monotonic clock.
    """

    def __init__(
        self,
        views: DeviceViews,
        root: VenueRoot,
        service: BatchSigner,
        log: AcknowledgementLog,
        outdated: Callable[[], Sequence[DeviceCertificate]],
        now: Callable[[], float],
    ) -> None:
        self._views, self._root, self._service, self._log = views, root, service, log
        self._outdated, self._now = outdated, now
        self._schedule = BatchSchedule()
        self._withheld: dict[bytes, tuple[Acknowledgement, bytes]] = {}
        """The newest acknowledgement of each log, unless it was published individually."""
        self._service_is_outdated = False
        self._batches_seen = views.receipts.batch_count

    def on_connected(self) -> None:
        """Try batches again: the service may have been upgraded."""
        self._service_is_outdated = False

    def forget(self) -> None:
        """Drop the withheld acknowledgements, because the ledger was restored or has another signer."""
        self._withheld.clear()
        self._schedule = BatchSchedule()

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
                self._withheld[ack.log_id] = ack, data
        if self._can_batch():
            published += await self._publish_batches()
        return published + await self.publish_withheld()

    async def publish_withheld(self) -> int:
        """Publish the withheld acknowledgements if batches cannot be used. This needs no connection."""
        if self._can_batch():
            return 0
        withheld, self._withheld = self._withheld, {}
        for _, data in withheld.values():
            await self._log.publish(data)
        return len(withheld)

    def warnings(self) -> Iterator[tuple[str, str]]:
        """Yield each reason why acknowledgements are not batched, with its remedy."""
        cost = "so acknowledgements take about 17 times more space on every device. Sales settle as usual"
        if devices := self._outdated():
            names = format_list([repr(device.name) for device in devices], _NAMES_MAX)
            remedy = "Upgrade and start those devices, or retire them with 'tapmesh venue retire'"
            yield f"an older version last ran on {names}, {cost}", remedy
        if self._service_is_outdated:
            yield f"the settlement service runs an older version, {cost}", "Upgrade the settlement service"

    def _can_batch(self) -> bool:
        return not self._service_is_outdated and not self._outdated()

    async def _publish_batches(self) -> int:
        view = self._views.receipts
        self._schedule.charge(view.batch_count - self._batches_seen, self._now())
        self._batches_seen = view.batch_count
        with self._views.changing:
            covered = sum(log_id in self._withheld for log_id in self._schedule.discard_covered(self._is_covered))
        due = self._schedule.due(self._now())
        for log_ids in due:
            data = await self._service.acknowledgement_batch(log_ids)
            if data is None:
                self._service_is_outdated = True
                return 0
            verify_acknowledgement_batch(data, self._root)
            await self._log.publish_batch(data)
        if due:
            self._schedule.published(len(due), self._now())
            self._batches_seen = view.batch_count
        return covered + sum(map(len, due))

    def _is_covered(self, log_id: bytes) -> bool:
        withheld = self._withheld.get(log_id)
        return withheld is None or self._views.receipts.is_covered(withheld[0])
