"""Settlement acknowledgements: the service's signed statement that it has stored a log (docs/spec/settlement.md).

::

    payload = deterministic CBOR of [1, log_id(16), head_seq, head_id(32), count, sum_minor, verified_up_to,
                                     set_aside_count, [entry ids], store_epoch(16), certificate]
    signed  = payload || Ed25519 signature over "tapmesh/receipt/1" || payload      (64 bytes, RFC 8032)

The service signs after its database has committed the whole chain that ends in `head_id`, so an acknowledgement covers
all ancestors of its head. A forked log gets one per head. Formats and field names call it a `receipt`.
"""

from typing import Final

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import Value, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, SIGNATURE_BYTES
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import ACK_BYTES_MAX, ACK_QUARANTINED_IDS_MAX, ENTRY_SEQ_MAX
from mesh.payments.formats.settlement_signature import (
    decode_service_statement,
    sign_service_statement,
    verify_service_statement,
)

ACKNOWLEDGEMENT_VERSION: Final = 1
STORE_EPOCH_BYTES: Final = 16
COUNT_MAX: Final = 2**53
"""Largest count or sum; the largest integer every JSON reader keeps exact."""
_HEADER: Final = b"\x8b\x01\x50"
"""CBOR for an array of eleven, version 1, and the length of a log id."""
_SEQ_AT: Final = len(_HEADER) + LOG_ID_BYTES
_SEQ_WIDTHS: Final = {0x18: 1, 0x19: 2, 0x1A: 4}
"""The bytes that follow each initial byte of a CBOR integer above 23."""


class BadReceipt(PeerError):
    """The acknowledgement is malformed or has an unknown version."""


class Acknowledgement(Struct, frozen=True):
    """The service's report on the chain of `log_id` from its genesis to `head_id`."""

    log_id: bytes
    head_seq: int
    head_id: bytes
    count: int
    """Stored entries on all branches: `head_seq + 1`, or more if the log is forked."""
    sum_minor: int
    """Sales minus voids on the chain, in minor units and before validation. A control total for the author."""
    verified_up_to: int
    """Every signature below this seq has been checked. Entries that failed are quarantined."""
    set_aside_count: int
    set_aside: tuple[bytes, ...]
    """Ids of quarantined entries (malformed body, missing role, bad signature), in seq order. Lists the first
    `ACK_QUARANTINED_IDS_MAX` of `set_aside_count`.
    """
    store_epoch: bytes
    """Identifies an incarnation of the service's database. A restore may lose what earlier epochs acknowledged."""
    certificate: bytes

    @property
    def fully_verified(self) -> bool:
        return self.verified_up_to > self.head_seq

    @property
    def is_attestation(self) -> bool:
        """True if it states that all signatures on the chain are valid. Any quarantined entry might be a bad one."""
        return self.fully_verified and not self.set_aside_count


class VerifiedAcknowledgement(Struct, frozen=True):
    """An acknowledgement with its verified signer and signed encoding."""

    receipt: Acknowledgement
    signer: DeviceCertificate
    data: bytes


def sign_acknowledgement(sign: SignStatement, receipt: Acknowledgement) -> bytes:
    """Return the signed encoding. `sign` must use the log key of `receipt.certificate`."""
    _validate(receipt)
    fields: list[Value] = [
        ACKNOWLEDGEMENT_VERSION,
        receipt.log_id,
        receipt.head_seq,
        receipt.head_id,
        receipt.count,
        receipt.sum_minor,
        receipt.verified_up_to,
        receipt.set_aside_count,
        receipt.set_aside,
        receipt.store_epoch,
        receipt.certificate,
    ]
    return sign_service_statement(sign, Domain.RECEIPT, fields)


def decode_acknowledgement(data: bytes) -> Acknowledgement:
    """Parse an acknowledgement without verifying its signature or certificate, or raise `PeerError`."""
    match decode_service_statement(data, bytes_max=ACK_BYTES_MAX):
        case [
            int(version),
            bytes(log_id),
            int(head_seq),
            bytes(head_id),
            int(count),
            int(sum_minor),
            int(verified_up_to),
            int(set_aside_count),
            list(quarantined),
            bytes(epoch),
            bytes(certificate),
        ]:
            pass
        case _:
            raise BadReceipt("an acknowledgement must be an array of eleven fields (docs/spec/settlement.md)")
    integers = (version, head_seq, count, sum_minor, verified_up_to, set_aside_count)
    if any(isinstance(value, bool) for value in integers):
        raise BadReceipt("an acknowledgement's numbers must be integers")
    if version != ACKNOWLEDGEMENT_VERSION:
        raise BadReceipt(f"unsupported acknowledgement version {version}")
    ids = tuple(identifier for identifier in quarantined if isinstance(identifier, bytes))
    if len(ids) != len(quarantined):
        raise BadReceipt("quarantined entry ids must be byte strings")
    ack = Acknowledgement(
        log_id=log_id,
        head_seq=head_seq,
        head_id=head_id,
        count=count,
        sum_minor=sum_minor,
        verified_up_to=verified_up_to,
        set_aside_count=set_aside_count,
        set_aside=ids,
        store_epoch=epoch,
        certificate=certificate,
    )
    _validate(ack)
    return ack


def verify_acknowledgement(data: bytes, root: VenueRoot) -> VerifiedAcknowledgement:
    """Parse an acknowledgement and verify it against the venue root, or raise `PeerError`."""
    ack = decode_acknowledgement(data)
    signer = verify_service_statement(data, ack.certificate, Domain.RECEIPT, root)
    return VerifiedAcknowledgement(ack, signer, data)


def encode_origin(epoch: bytes, certificate: bytes) -> bytes:
    """Return the bytes that end the payload of every acknowledgement from this epoch and signer."""
    return encode(epoch) + encode(certificate)


def peek_head(data: bytes, origin: bytes) -> tuple[bytes, int] | None:
    """Return the log id and head seq that `data` claims, or None unless it ends in this :func:`encode_origin`.

    This is ten times faster than decoding, because it validates nothing. Use it only to choose what to verify.
    """
    if not (data.startswith(_HEADER) and data.endswith(origin, _SEQ_AT, -SIGNATURE_BYTES)):
        return None
    width = _SEQ_WIDTHS.get(data[_SEQ_AT])
    seq = data[_SEQ_AT] if width is None else int.from_bytes(data[_SEQ_AT + 1 : _SEQ_AT + 1 + width])
    return data[len(_HEADER) : _SEQ_AT], seq


def _validate(ack: Acknowledgement) -> None:
    lengths = (len(ack.log_id), len(ack.head_id), len(ack.store_epoch))
    if lengths != (LOG_ID_BYTES, ID_BYTES, STORE_EPOCH_BYTES):
        raise BadReceipt("log id, head id or store epoch has the wrong length")
    if not (0 <= ack.head_seq <= ENTRY_SEQ_MAX and ack.head_seq < ack.count <= COUNT_MAX):
        raise BadReceipt("head seq or count is out of range")
    if not 0 <= ack.verified_up_to <= ack.head_seq + 1:
        raise BadReceipt("verified_up_to is out of range")
    if abs(ack.sum_minor) > COUNT_MAX:
        raise BadReceipt("the sum is out of range")
    ids = ack.set_aside
    if any(len(identifier) != ID_BYTES for identifier in ids) or len(set(ids)) != len(ids):
        raise BadReceipt("quarantined entry ids must be distinct and 32 bytes long")
    if len(ids) != min(ack.set_aside_count, ACK_QUARANTINED_IDS_MAX):
        raise BadReceipt(f"the first {ACK_QUARANTINED_IDS_MAX} quarantined entries must be listed exactly")
    if ack.set_aside_count > ack.head_seq + 1:
        raise BadReceipt("more entries are quarantined than the chain has")
