"""The gateway's side of epoch succession, which tells the mesh that a settlement ledger was restored.

An epoch identifies a ledger between two restores. The mesh remembers epochs that a restored ledger has forgotten. The
gateway reports them to the service, and publishes the service's signed *succession*, which declares them superseded.
While mesh and ledger agree, this costs no request and no entry.
"""

import math
from collections.abc import Awaitable, Callable
from typing import Final

from gateway.settlement_api import (
    EPOCHS_PER_REQUEST_MAX,
    EVIDENCE_PER_REQUEST_MAX,
    HeadsResponse,
    SuccessionRefused,
    SuccessionRequest,
)
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.limits import UPSTREAM_RETRY_S_MAX
from mesh.payments.formats.acknowledgement import Acknowledgement, VerifiedAcknowledgement
from mesh.payments.formats.succession import verify_succession
from mesh.payments.views.device_views import DeviceViews

OVERDUE_S: Final = 60.0
"""The time that another service may lag behind this one before the operator is warned."""
_VERIFICATIONS_PER_ROUND_MAX: Final = 64


class EpochTracker:
    """Follows one settlement service for a :class:`gateway.forwarding.sender.Sender`.

    Args:
        fetch: Sends a request to the service and returns the signed succession.
        publish: Appends a SUCCESSION entry to this device's control log.
        now: Returns seconds on a monotonic clock.
    """

    def __init__(
        self,
        views: DeviceViews,
        root: VenueRoot,
        fetch: Callable[[SuccessionRequest], Awaitable[bytes]],
        publish: Callable[[bytes], Awaitable[object]],
        now: Callable[[], float],
    ) -> None:
        self._views, self._root = views, root
        self._fetch, self._publish, self._now = fetch, publish, now
        self._service: DeviceCertificate | None = None
        self._epoch = b""
        self._heads: dict[bytes, int] = {}
        """The last seq of each log that the ledger is known to store."""
        self._compared_version: int | None = None
        """The view's version when the mesh last had no acknowledgement beyond `_heads`."""
        self._retry_at = -math.inf
        self._refusal = ""
        self._sample: tuple[Acknowledgement, float] | None = None
        """A published acknowledgement and its time, kept until every other service has acknowledged as much."""

    def on_connected(self, response: HeadsResponse) -> None:
        """Record the ledger's state at the start of a connection."""
        if response.epoch != self._epoch:
            self._service, self._epoch = None, response.epoch
        self._heads = {log.log_id: max(head.seq for head in log.heads) for log in response.logs}
        self._compared_version = None
        self._retry_at = -math.inf

    def on_listed(self, log_id: bytes, head_seq: int) -> None:
        """Record how much of a log the ledger stores."""
        self._heads[log_id] = max(head_seq, self._heads.get(log_id, -1))

    def on_received(self, verified: VerifiedAcknowledgement) -> None:
        """Record an acknowledgement that came directly from the service."""
        ack = verified.receipt
        if ack.store_epoch == self._epoch:
            if self._service is None or self._service.der != verified.signer.der:
                self._service, self._compared_version = verified.signer, None
            self.on_listed(ack.log_id, ack.head_seq)

    def on_published(self, ack: Acknowledgement) -> None:
        """Record an acknowledgement that entered the mesh."""
        if not self._lagging_services():
            self._sample = ack, self._now()

    async def reconcile(self, *, drained: bool) -> None:
        """Obtain and publish a succession if one is needed.

        Entries missing from the ledger count as lost only once the backlog is `drained`: resending repairs most.
        """
        request = self._build_request(drained)
        if request is None:
            self._refusal = ""
            return
        if self._now() < self._retry_at:
            return
        try:
            succession = verify_succession(await self._fetch(request), self._root)
        except SuccessionRefused as error:
            self._refusal, self._retry_at = str(error), self._now() + UPSTREAM_RETRY_S_MAX
            return
        self._refusal = ""
        with self._views.changing:
            live = self._views.receipts.live_epochs(succession.signer)
        if succession.epoch not in live or not live.isdisjoint(succession.superseded):
            await self._publish(succession.data)

    def warning(self) -> str:
        """Return why posted sales do not count as settled at the bars, or an empty string."""
        if self._refusal or self._sample is None or self._now() - self._sample[1] < OVERDUE_S:
            return self._refusal
        names = " and ".join(repr(service.name) for service in self._lagging_services())
        return names and (
            f"sales do not count as settled, and offline limits do not renew, until the settlement service {names} "
            f"acknowledges them too. If it was replaced, revoke the old one with 'tapmesh venue revoke'"
        )

    def _lagging_services(self) -> list[DeviceCertificate]:
        if self._sample is None:
            return []
        ack, _ = self._sample
        with self._views.changing:
            awaited = self._views.receipts.awaited_services(ack.log_id, ack.head_seq)
        return [service for service in awaited if service.der != ack.certificate]

    def _find_evidence_of_loss(self, service: DeviceCertificate) -> list[bytes]:
        """Return the mesh's acknowledgements of entries that the ledger lacks. Logs are compared once per change."""
        view = self._views.receipts
        for _ in range(_VERIFICATIONS_PER_ROUND_MAX):
            if not view.verify_next():
                break
        evidence = view.receipts_beyond(service, self._epoch, self._heads, self._compared_version)
        if not evidence:
            self._compared_version = view.version
        return evidence

    def _build_request(self, drained: bool) -> SuccessionRequest | None:
        if self._service is None:
            return None
        view = self._views.receipts
        with self._views.changing:
            others = sorted(view.live_epochs(self._service) - {self._epoch})
            ended = view.superseded_by(self._service, self._epoch)
            lost = self._find_evidence_of_loss(self._service) if drained else []
        if not (others or ended or lost):
            return None
        return SuccessionRequest(
            epochs=tuple(others[:EPOCHS_PER_REQUEST_MAX]),
            successions=() if ended is None else (ended,),
            receipts=tuple(lost[:EVIDENCE_PER_REQUEST_MAX]),
        )
