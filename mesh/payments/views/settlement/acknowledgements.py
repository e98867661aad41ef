"""Track which entries are settled, from the settlement service's signed acknowledgements (RECEIPT and ACK_BATCH).

* An acknowledgement is valid once it is verified against the venue's root, whichever log carried it.
* It belongs to one epoch of one service's ledger, and a restore begins a new epoch. An epoch is *live* until its own
  service supersedes it (:mod:`mesh.payments.formats.succession`) or the venue revokes that service.
* An entry is settled when every live epoch has acknowledged it. Entries lost in a restore therefore become unsettled
  as soon as the new epoch is known, and the settled prefix of a log can shrink.
* Batches, and individual acknowledgements of this device's own logs, are verified on arrival. For other logs, the
  newest individual one from each carrying log waits for :meth:`AcknowledgementsView.verify_next`, so that taps never
  wait for a whole venue's signatures. A forgery therefore displaces nothing that another log carried.

Known epochs, superseded epochs and revocations are grow-only sets, so arrival order does not matter. All state is kept
in tables, and only the services and their epochs are read at start-up.
"""

import hashlib
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from typing import Final

from msgspec import Struct, field

from mesh.core.attestation import Attestation
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.signing import Domain
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.formats.acknowledgement import Acknowledgement, decode_acknowledgement, encode_origin, peek_head
from mesh.payments.formats.acknowledgement_batch import AcknowledgedHead, batch_of_one, decode_acknowledgement_batch
from mesh.payments.formats.settlement_signature import verify_service_statement
from mesh.payments.formats.succession import verify_succession
from mesh.payments.views.settlement.acknowledged_heads import AcknowledgedHeads
from mesh.replication.trust import TrustView

_SERVICE_KEY_BYTES: Final = 16
_LIVE: Final = b""

type _Unverified = dict[bytes, tuple[int, bytes]]
"""The seq and encoding of one log's newest unverified acknowledgements, by epoch key and carrier."""


def relies_on_attestations(device: DeviceCertificate) -> bool:
    """Return False for a manager, whose closings and bank payouts must not depend on the ledger's key."""
    return Role.MANAGER not in device.roles


class _Service(Struct, eq=False):
    """One settlement service and its epochs. `key` is a digest of its certificate."""

    certificate: DeviceCertificate
    key: bytes
    live: dict[bytes, bytes] = field(default_factory=dict)
    """The epoch key of each live epoch: the service's key, followed by the epoch."""
    superseded: dict[bytes, bytes] = field(default_factory=dict)
    """The succession that ended each epoch."""


class AcknowledgementsView:
    """The RECEIPT, ACK_BATCH and SUCCESSION entries. `own_logs` is not copied, so the caller can add to it later."""

    def __init__(
        self,
        root: VenueRoot,
        own_logs: AbstractSet[bytes],
        trust: TrustView | None = None,
        tables: Tables | None = None,
    ) -> None:
        tables = Tables() if tables is None else tables
        self._root = root
        self._own_logs = own_logs
        self._trust = TrustView() if trust is None else trust
        self._heads = AcknowledgedHeads(tables)
        self._certificates: Table[bytes] = tables.open("ack services")
        self._epochs: Table[bytes] = tables.open("ack epochs")
        """By epoch key: `_LIVE`, or the succession that ended the epoch."""
        self._unverified: Table[_Unverified] = tables.open("ack unverified")
        self._unverified_logs = dict.fromkeys(self._unverified)
        self._services: dict[bytes, _Service] = {}
        """By DER certificate."""
        self._recent_origin: tuple[bytes, bytes] | None = None
        """The encoded origin and the key of the live epoch whose individual acknowledgement was last decoded."""
        self._own_progress = 0
        self.batch_count = 0
        """The number of batches that have told this process something new."""
        self._restore_services()

    def _restore_services(self) -> None:
        services = {
            key: _Service(parse_device_certificate(der, self._root), key) for key, der in self._certificates.items()
        }
        self._services = {service.certificate.der: service for service in services.values()}
        for epoch_key, succession in self._epochs.items():
            service, epoch = services[epoch_key[:_SERVICE_KEY_BYTES]], epoch_key[_SERVICE_KEY_BYTES:]
            if succession == _LIVE:
                service.live[epoch] = epoch_key
            else:
                service.superseded[epoch] = succession

    # -- Folding ---------------------------------------------------------------------------------------------------

    def fold_entries(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add consecutive entries of a log. Only those of a control log have an effect."""
        if genesis.lane is not Lane.CONTROL:
            return
        ack_batches = []
        for _, _, _, _, _, kind, body in batch.fields:
            if kind == Kind.RECEIPT:
                self.fold(body, carrier=batch.log_id)
            elif kind == Kind.ACK_BATCH:
                ack_batches.append(body)
            elif kind == Kind.SUCCESSION:
                self.fold_succession(body)
        # Newest first: most of the older ones then add nothing, and need no verification.
        for body in reversed(ack_batches):
            self.fold_batch(body)

    def fold(self, body: bytes, carrier: bytes = b"") -> None:
        """Add an individual acknowledgement found in the log `carrier`. An invalid one is ignored."""
        if self._recent_origin is not None and (head := peek_head(body, self._recent_origin[0])) is not None:
            self._add_claim(self._recent_origin[1], *head, body, carrier)
            return
        try:
            ack = decode_acknowledgement(body)
        except PeerError:
            return
        epoch_key = self._live_key(ack.certificate, ack.store_epoch)
        if epoch_key is None:
            self._add_if_new(body)
        else:
            self._recent_origin = encode_origin(ack.store_epoch, ack.certificate), epoch_key
            self._add_claim(epoch_key, ack.log_id, ack.head_seq, body, carrier)

    def _add_claim(self, epoch_key: bytes, log_id: bytes, seq: int, body: bytes, carrier: bytes) -> None:
        if seq <= self._heads.individual(epoch_key, log_id)[0]:
            return
        if log_id in self._own_logs:
            self._add_if_new(body)
            return
        waiting, key = self._unverified.edit(log_id, dict), epoch_key + carrier
        self._unverified_logs[log_id] = None
        if key not in waiting or waiting[key][0] < seq:
            waiting[key] = seq, body

    def fold_batch(self, body: bytes) -> None:
        """Add an acknowledgement batch. An invalid one is ignored."""
        with suppress(PeerError):
            batch = decode_acknowledgement_batch(body)
            if self._has_ended(batch.certificate, batch.store_epoch):
                return
            known_key = self._live_key(batch.certificate, batch.store_epoch)
            higher = batch.heads if known_key is None else self._heads.higher(known_key, batch.heads)
            if known_key is not None and not higher:
                return
            signer = verify_service_statement(body, batch.certificate, Domain.ACK_BATCH, self._root)
            epoch_key = self._add_live_epoch(self._service(signer), batch.store_epoch)
            for log_id, seq, _ in higher:
                self._count_progress(epoch_key, log_id, seq)
            self._heads.add_batch(epoch_key, higher, body)
            self.batch_count += 1

    def fold_succession(self, body: bytes) -> None:
        """Add an epoch succession. An invalid statement is ignored."""
        try:
            succession = verify_succession(body, self._root)
        except PeerError:
            return
        service = self._service(succession.signer)
        ended = tuple(service.live.pop(epoch) for epoch in succession.superseded if epoch in service.live)
        if ended:
            self._heads.drop_epochs(ended)
            self._recent_origin = None
        for epoch in succession.superseded:
            self._epochs[service.key + epoch] = service.superseded.setdefault(epoch, body)
        if succession.epoch not in service.superseded:
            self._add_live_epoch(service, succession.epoch)

    def verify_next(self) -> bool:
        """Verify one log's pending acknowledgements, in about 100 microseconds. Return False if there were none."""
        if not self._unverified_logs:
            return False
        self.verify(next(iter(self._unverified_logs)))
        return True

    def verify(self, log_id: bytes) -> None:
        """Verify the pending acknowledgements of this log."""
        if log_id not in self._unverified_logs:
            return
        del self._unverified_logs[log_id]
        for _, body in sorted((self._unverified.pop(log_id) or {}).values(), key=lambda claim: -claim[0]):
            self._add_if_new(body)

    def _add_if_new(self, body: bytes) -> None:
        with suppress(PeerError):
            ack = decode_acknowledgement(body)
            if not self._is_new(ack):
                return
            signer = verify_service_statement(body, ack.certificate, Domain.RECEIPT, self._root)
            epoch_key = self._add_live_epoch(self._service(signer), ack.store_epoch)
            self._count_progress(epoch_key, ack.log_id, ack.head_seq)
            self._heads.add_individual(epoch_key, ack.log_id, ack.head_seq, body)

    def _count_progress(self, epoch_key: bytes, log_id: bytes, seq: int) -> None:
        if log_id in self._own_logs and seq > max(0, self._heads.seq(epoch_key, log_id)):
            self._own_progress += 1

    def _service(self, certificate: DeviceCertificate) -> _Service:
        if certificate.der not in self._services:
            key = hashlib.sha256(certificate.der).digest()[:_SERVICE_KEY_BYTES]
            self._services[certificate.der], self._certificates[key] = _Service(certificate, key), certificate.der
        return self._services[certificate.der]

    def _add_live_epoch(self, service: _Service, epoch: bytes) -> bytes:
        if epoch not in service.live:
            service.live[epoch] = service.key + epoch
            self._epochs[service.key + epoch] = _LIVE
        return service.live[epoch]

    # -- Queries ---------------------------------------------------------------------------------------------------

    def covers(self, log_id: bytes, seq: int) -> bool:
        """Return whether this entry is settled, by the acknowledgements verified so far."""
        return self.safe_seq(log_id) >= seq

    def safe_seq(self, log_id: bytes) -> int:
        """Return the seq of the log's last settled entry, or -1."""
        return min((self._settled_seq(service, log_id) for service in self._trusted()), default=-1)

    def acknowledged_logs(self) -> set[bytes]:
        """Return the ids of the logs with a verified acknowledgement, including logs that are not stored here."""
        return self._heads.log_ids()

    def settled_head(self, log_id: bytes) -> AcknowledgedHead | None:
        """Return the statement behind :meth:`safe_seq`, or None if no entry of the log is settled."""
        if (seq := self.safe_seq(log_id)) < 0:
            return None
        keys = (key for service in self._trusted() for key in service.live.values())
        key = next(key for key in keys if self._heads.seq(key, log_id) == seq)
        proof, is_individual = self._heads.proof(key, log_id), self._heads.individual(key, log_id)[0] == seq
        batch = batch_of_one(decode_acknowledgement(proof)) if is_individual else decode_acknowledgement_batch(proof)
        return next(head for head in batch.heads if head.log_id == log_id)

    def attestation(self, log_id: bytes) -> Attestation | None:
        """Return the highest head of a log up to which a live epoch has found every signature valid.

        Batches never count: they name no entry id, and the service signs them before it has verified the entries.
        """
        self.verify(log_id)
        found = []
        for service in self._trusted():
            for epoch_key in service.live.values():
                _, body = self._heads.individual(epoch_key, log_id)
                if body and (ack := decode_acknowledgement(body)).is_attestation:
                    found.append(Attestation(service.certificate.serial, Position(ack.head_seq, ack.head_id)))
        return max(found, key=lambda attestation: attestation.head.seq, default=None)

    def attested_seq(self, log_id: bytes) -> int:
        """Return the seq of :meth:`attestation`, or -1."""
        attestation = self.attestation(log_id)
        return -1 if attestation is None else attestation.head.seq

    @property
    def own_progress(self) -> int:
        """A counter that rises whenever a service acknowledges more of this device's own logs."""
        return self._own_progress

    def is_covered(self, ack: Acknowledgement) -> bool:
        """Return whether the acknowledgement's epoch has ended, or has acknowledged as much in either format."""
        if self.is_redundant(ack):
            return True
        epoch_key = self._live_key(ack.certificate, ack.store_epoch)
        return epoch_key is not None and self._heads.seq(epoch_key, ack.log_id) >= ack.head_seq

    def is_redundant(self, receipt: Acknowledgement) -> bool:
        """Like :meth:`is_covered`, but ignore batches, which say nothing about forks or quarantined entries."""
        self.verify(receipt.log_id)
        return not self._is_new(receipt)

    def contains(self, body: bytes) -> bool:
        """Return whether exactly this acknowledgement is the highest individual one of its log and epoch."""
        ack = decode_acknowledgement(body)
        self.verify(ack.log_id)
        epoch_key = self._live_key(ack.certificate, ack.store_epoch)
        return epoch_key is not None and self._heads.individual(epoch_key, ack.log_id)[1] == body

    def services(self) -> list[DeviceCertificate]:
        """Return the services that must acknowledge an entry before it is settled."""
        return [service.certificate for service in self._trusted()]

    def awaited_services(self, log_id: bytes, seq: int) -> list[DeviceCertificate]:
        """Return the services whose acknowledgement of this entry is missing."""
        self.verify(log_id)
        return [service.certificate for service in self._trusted() if self._settled_seq(service, log_id) < seq]

    def known_epochs(self) -> set[bytes]:
        """Return the epochs of all services, including superseded epochs and revoked services."""
        return {epoch_key[_SERVICE_KEY_BYTES:] for epoch_key in self._epochs}

    def live_epochs(self, signer: DeviceCertificate) -> frozenset[bytes]:
        """Return the known epochs that this service has not superseded."""
        service = self._services.get(signer.der)
        return frozenset(() if service is None else service.live)

    def superseded_by(self, signer: DeviceCertificate, epoch: bytes) -> bytes | None:
        """Return a signed succession that ended this epoch, if one is known."""
        service = self._services.get(signer.der)
        return None if service is None else service.superseded.get(epoch)

    def receipts_beyond(
        self, signer: DeviceCertificate, epoch: bytes, heads: Mapping[bytes, int], since: int | None = None
    ) -> list[bytes]:
        """Return the epoch's verified statements that cover more than `heads`, the last seq of each log.

        With `since`, an earlier value of :attr:`version`, only the logs acknowledged after that are considered.
        """
        key = self._live_key(signer.der, epoch)
        if key is None:
            return []
        log_ids = sorted(self._heads.log_ids()) if since is None else self._heads.changed_since(since)
        beyond = (log_id for log_id in log_ids if self._heads.seq(key, log_id) > heads.get(log_id, -1))
        return list(dict.fromkeys(self._heads.proof(key, log_id) for log_id in beyond))

    @property
    def version(self) -> int:
        """A counter that rises with each verified acknowledgement of a log. It begins at 0 in each process."""
        return self._heads.version

    def settlement_state(self) -> object:
        """Return a value that changes whenever :meth:`safe_seq` may change for any log."""
        return self._heads.version, [list(service.live.values()) for service in self._trusted()]

    def _live_key(self, certificate: bytes, epoch: bytes) -> bytes | None:
        service = self._services.get(certificate)
        return None if service is None else service.live.get(epoch)

    def _has_ended(self, certificate: bytes, epoch: bytes) -> bool:
        service = self._services.get(certificate)
        return service is not None and epoch in service.superseded

    def _is_new(self, ack: Acknowledgement) -> bool:
        epoch_key = self._live_key(ack.certificate, ack.store_epoch)
        if epoch_key is None:
            return not self._has_ended(ack.certificate, ack.store_epoch)
        return ack.head_seq > self._heads.individual(epoch_key, ack.log_id)[0]

    def _settled_seq(self, service: _Service, log_id: bytes) -> int:
        # No live epoch: two epochs superseded each other, and the service has yet to announce its next one.
        return min((self._heads.seq(epoch_key, log_id) for epoch_key in service.live.values()), default=-1)

    def _trusted(self) -> Iterator[_Service]:
        revoked = self._trust.revocations
        return (service for service in self._services.values() if service.certificate.serial not in revoked)
