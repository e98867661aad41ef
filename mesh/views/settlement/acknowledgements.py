"""Track which entries are settled, from the settlement service's signed acknowledgements (RECEIPT entries).

* An acknowledgement is valid once it is verified against the venue's root, whichever log carried it.
* It belongs to one epoch of one service's ledger, and a restore begins a new epoch. An epoch is *live* until its own
  service supersedes it (:mod:`mesh.core.succession`) or the venue revokes that service.
* An entry is settled when every live epoch has acknowledged it. Entries lost in a restore therefore become unsettled
  as soon as the new epoch is known, and the settled prefix of a log can shrink.
* Acknowledgements of this device's own logs are verified on arrival. For other logs, the newest one from each carrying
  log waits for :meth:`AcknowledgementsView.verify_next`, so that taps and start-up never wait for a whole venue's
  signatures. A forgery therefore displaces nothing that another log carried.

Known epochs, superseded epochs and revocations are grow-only sets, so arrival order does not matter.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from mesh.core.acknowledgement import Acknowledgement, decode_acknowledgement, verify_acknowledgement
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.succession import verify_succession
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView
from mesh.views.tables import Tables


class _SignedHead(NamedTuple):
    head_seq: int
    data: bytes


@dataclass(eq=False, slots=True)
class _Service:
    """The verified statements of one settlement service."""

    certificate: DeviceCertificate
    live: dict[bytes, dict[bytes, _SignedHead]] = field(default_factory=dict)
    """The highest acknowledgement, by epoch and log."""
    superseded: dict[bytes, bytes] = field(default_factory=dict)
    """The succession that ended each epoch."""

    def acknowledged(self, epoch: bytes, log_id: bytes) -> int:
        ack = self.live[epoch].get(log_id)
        return -1 if ack is None else ack.head_seq

    def is_new(self, epoch: bytes, log_id: bytes, head_seq: int) -> bool:
        if epoch in self.live:
            return head_seq > self.acknowledged(epoch, log_id)
        return epoch not in self.superseded

    def settled_seq(self, log_id: bytes) -> int:
        seqs = []
        for acks in self.live.values():
            if log_id not in acks:
                return -1
            seqs.append(acks[log_id].head_seq)
        # No live epoch: two epochs superseded each other, and the service has yet to announce its next one.
        return min(seqs, default=-1)


class AcknowledgementsView:
    """The RECEIPT and SUCCESSION entries. `own_logs` is not copied, so the caller can add to it later."""

    def __init__(
        self,
        root: VenueRoot,
        own_logs: AbstractSet[bytes],
        trust: TrustView | None = None,
        tables: Tables | None = None,
    ) -> None:
        self._tables = Tables() if tables is None else tables
        self._root = root
        self._own_logs = own_logs
        self._trust = TrustView() if trust is None else trust
        self._services: dict[bytes, _Service] = {}
        """By DER certificate."""
        self._unverified: dict[bytes, dict[tuple[bytes, _Service, bytes], _SignedHead]] = {}
        """By log, then by carrier, service and epoch."""
        self._own_progress = 0

    def fold_entries(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of a control or telemetry log."""
        if genesis.lane is Lane.CONTROL:
            for _, _, _, _, _, kind, body in batch.fields:
                if kind == Kind.RECEIPT:
                    self.fold(body, carrier=batch.log_id)
                elif kind == Kind.SUCCESSION:
                    self.fold_succession(body)

    def fold(self, body: bytes, carrier: bytes = b"") -> None:
        """Add an acknowledgement found in the log `carrier`. An invalid one is ignored."""
        try:
            ack = decode_acknowledgement(body)
        except PeerError:
            return
        service, epoch = self._services.get(ack.certificate), ack.store_epoch
        if service is not None and not service.is_new(epoch, ack.log_id, ack.head_seq):
            return
        if service is None or epoch not in service.live or ack.log_id in self._own_logs:
            self._verify_and_add(body)
            return
        waiting, key = self._unverified.setdefault(ack.log_id, {}), (carrier, service, epoch)
        if key not in waiting or waiting[key].head_seq < ack.head_seq:
            waiting[key] = _SignedHead(ack.head_seq, body)

    def fold_succession(self, body: bytes) -> None:
        """Add an epoch succession. An invalid statement is ignored."""
        try:
            succession = verify_succession(body, self._root)
        except PeerError:
            return
        service = self._service(succession.signer)
        for epoch in succession.superseded:
            service.superseded.setdefault(epoch, body)
            service.live.pop(epoch, None)
        if succession.epoch not in service.superseded:
            service.live.setdefault(succession.epoch, {})

    def verify_next(self) -> bool:
        """Verify one log's pending acknowledgements, in about 100 microseconds. Return False if there were none."""
        if not self._unverified:
            return False
        self.verify(next(iter(self._unverified)))
        return True

    def verify(self, log_id: bytes) -> None:
        """Verify the pending acknowledgements of this log."""
        waiting = self._unverified.pop(log_id, {})
        for (_, service, epoch), ack in sorted(waiting.items(), key=lambda item: -item[1].head_seq):
            if service.is_new(epoch, log_id, ack.head_seq):
                self._verify_and_add(ack.data)

    def covers(self, log_id: bytes, seq: int) -> bool:
        """Return whether this entry is settled, by the acknowledgements verified so far."""
        return self.safe_seq(log_id) >= seq

    def safe_seq(self, log_id: bytes) -> int:
        """Return the seq of the log's last settled entry, or -1."""
        return min((service.settled_seq(log_id) for service in self._trusted()), default=-1)

    @property
    def own_progress(self) -> int:
        """A counter that rises whenever a service acknowledges more of this device's own logs."""
        return self._own_progress

    def is_redundant(self, receipt: Acknowledgement) -> bool:
        """Return whether the acknowledgement's epoch has ended, or is known to have acknowledged at least as much."""
        self.verify(receipt.log_id)
        service = self._services.get(receipt.certificate)
        return service is not None and not service.is_new(receipt.store_epoch, receipt.log_id, receipt.head_seq)

    def contains(self, body: bytes) -> bool:
        """Return whether exactly this acknowledgement is the highest known one of its log and epoch."""
        ack = decode_acknowledgement(body)
        self.verify(ack.log_id)
        service = self._services.get(ack.certificate)
        known = None if service is None else service.live.get(ack.store_epoch, {}).get(ack.log_id)
        return known is not None and known.data == body

    def awaited_services(self, log_id: bytes, seq: int) -> list[DeviceCertificate]:
        """Return the services whose acknowledgement of this entry is missing."""
        self.verify(log_id)
        return [service.certificate for service in self._trusted() if service.settled_seq(log_id) < seq]

    def live_epochs(self, signer: DeviceCertificate) -> frozenset[bytes]:
        """Return the known epochs that this service has not superseded."""
        service = self._services.get(signer.der)
        return frozenset(() if service is None else service.live)

    def superseded_by(self, signer: DeviceCertificate, epoch: bytes) -> bytes | None:
        """Return a signed succession that ended this epoch, if one is known."""
        service = self._services.get(signer.der)
        return None if service is None else service.superseded.get(epoch)

    def receipts_beyond(self, signer: DeviceCertificate, epoch: bytes, heads: Mapping[bytes, int]) -> list[bytes]:
        """Return the epoch's signed acknowledgements that cover more than `heads`, the last seq of each log."""
        service = self._services.get(signer.der)
        if service is None:
            return []
        for log_id, waiting in list(self._unverified.items()):
            if any(ack.head_seq > heads.get(log_id, -1) for ack in waiting.values()):
                self.verify(log_id)
        acks = service.live.get(epoch, {})
        return [ack.data for log_id, ack in acks.items() if ack.head_seq > heads.get(log_id, -1)]

    def _verify_and_add(self, body: bytes) -> None:
        with suppress(PeerError):
            verified = verify_acknowledgement(body, self._root)
            ack, service = verified.receipt, self._service(verified.signer)
            service.live.setdefault(ack.store_epoch, {})[ack.log_id] = _SignedHead(ack.head_seq, body)
            if ack.log_id in self._own_logs and ack.head_seq > 0:
                self._own_progress += 1

    def _service(self, certificate: DeviceCertificate) -> _Service:
        return self._services.setdefault(certificate.der, _Service(certificate))

    def _trusted(self) -> Iterator[_Service]:
        revoked = self._trust.revocations
        return (service for service in self._services.values() if service.certificate.serial not in revoked)
