"""Acknowledgement batches: one signature of the settlement service for many logs (docs/spec/settlement.md).

::

    payload = deterministic CBOR of [1, [[log_id(16), head_seq, sum_minor / null], ...], store_epoch(16), certificate]
    signed  = payload || Ed25519 signature over "tapmesh/ack-batch/1" || payload      (64 bytes, RFC 8032)

A batch states absolute positions and carries its signer's certificate, so it is valid without any other entry.
"""

from itertools import pairwise
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import Value
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import ACK_BATCH_LOGS_MAX, ACK_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.formats.acknowledgement import COUNT_MAX, STORE_EPOCH_BYTES, Acknowledgement
from mesh.payments.formats.settlement_signature import (
    decode_service_statement,
    sign_service_statement,
    verify_service_statement,
)

ACK_BATCH_VERSION: Final = 1


class BadAcknowledgementBatch(PeerError):
    """The batch is malformed or has an unknown version."""


class AcknowledgedHead(NamedTuple):
    """The service has committed a chain of `log_id` from its genesis to `head_seq`."""

    log_id: bytes
    head_seq: int
    sum_minor: int | None
    """Sales minus voids on the chain, as in an individual acknowledgement. None if the log is forked."""


class AcknowledgementBatch(Struct, frozen=True):
    """The heads of some logs in one epoch of one service's ledger, in ascending order of log id."""

    heads: tuple[AcknowledgedHead, ...]
    store_epoch: bytes
    certificate: bytes


class VerifiedAcknowledgementBatch(Struct, frozen=True):
    """A batch with its verified signer and signed encoding."""

    batch: AcknowledgementBatch
    signer: DeviceCertificate
    data: bytes


def sign_acknowledgement_batch(sign: SignStatement, batch: AcknowledgementBatch) -> bytes:
    """Return the signed encoding. `sign` must use the log key of `batch.certificate`."""
    rows: list[Value] = [[head.log_id, head.head_seq, head.sum_minor] for head in batch.heads]
    fields: list[Value] = [ACK_BATCH_VERSION, rows, batch.store_epoch, batch.certificate]
    _parse(fields)
    return sign_service_statement(sign, Domain.ACK_BATCH, fields)


def decode_acknowledgement_batch(data: bytes) -> AcknowledgementBatch:
    """Parse a batch without verifying its signature or certificate, or raise `PeerError`."""
    return _parse(decode_service_statement(data, bytes_max=ACK_BYTES_MAX))


def verify_acknowledgement_batch(data: bytes, root: VenueRoot) -> VerifiedAcknowledgementBatch:
    """Parse a batch and verify it against the venue root, or raise `PeerError`."""
    batch = decode_acknowledgement_batch(data)
    signer = verify_service_statement(data, batch.certificate, Domain.ACK_BATCH, root)
    return VerifiedAcknowledgementBatch(batch, signer, data)


def batch_of_one(ack: Acknowledgement) -> AcknowledgementBatch:
    """Return what an individual acknowledgement states, in the form of a batch."""
    sum_minor = ack.sum_minor if ack.count == ack.head_seq + 1 else None
    head = AcknowledgedHead(ack.log_id, ack.head_seq, sum_minor)
    return AcknowledgementBatch((head,), ack.store_epoch, ack.certificate)


def _parse(fields: list[Value]) -> AcknowledgementBatch:
    match fields:
        case [int(version), list(rows), bytes(epoch), bytes(certificate)] if not isinstance(version, bool):
            pass
        case _:
            raise BadAcknowledgementBatch("an acknowledgement batch must be [version, heads, epoch, certificate]")
    if version != ACK_BATCH_VERSION:
        raise BadAcknowledgementBatch(f"unsupported acknowledgement batch version {version}")
    if len(epoch) != STORE_EPOCH_BYTES:
        raise BadAcknowledgementBatch(f"a store epoch must have {STORE_EPOCH_BYTES} bytes")
    if len(rows) > ACK_BATCH_LOGS_MAX:
        raise BadAcknowledgementBatch(f"an acknowledgement batch lists at most {ACK_BATCH_LOGS_MAX} logs")
    heads = tuple(map(_parse_head, rows))
    if any(first.log_id >= second.log_id for first, second in pairwise(heads)):
        raise BadAcknowledgementBatch("the logs of an acknowledgement batch must be distinct and in ascending order")
    return AcknowledgementBatch(heads=heads, store_epoch=epoch, certificate=certificate)


def _parse_head(row: Value) -> AcknowledgedHead:
    # A device that catches up parses half a million rows, and class patterns would double the time.
    if type(row) is list and len(row) == 3:
        log_id, seq, total = row
        if (
            (type(log_id) is bytes and len(log_id) == LOG_ID_BYTES)
            and (type(seq) is int and 0 <= seq <= ENTRY_SEQ_MAX)
            and (total is None or (type(total) is int and abs(total) <= COUNT_MAX))
        ):
            return AcknowledgedHead(log_id, seq, total)
    raise BadAcknowledgementBatch("an acknowledged head must be [log_id(16), seq, sum or null], with numbers in range")
