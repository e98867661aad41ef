"""Fiscal acknowledgements ("marks"): signed checkpoints of the sales that the tax API has accepted from a register.

::

    payload = deterministic CBOR of [1, register, receipt, turn, system, log_id(16), seq, record_id, signature, state,
                                     acknowledged_ms, recorded_ms, begun, outage, certificate]
    mark    = payload || Ed25519 signature over "tapmesh/fiscal-mark/1" || payload      (64 bytes, RFC 8032)

The settlement service signs them. They tell a register what was submitted, and a fiscal agent on another machine which
sales a reset left out. A register's receipt numbers are consecutive across restarts, so they order marks even
across logs. See docs/spec/entry.md.
"""

from enum import IntEnum
from typing import Final, TypeGuard

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX, FISCAL_MARK_BYTES_MAX, FISCAL_RECORDS_MAX, FISCAL_TEXT_CHARS_MAX, TIME_MS_MAX
from mesh.payments.formats.settlement_signature import (
    decode_service_statement,
    sign_service_statement,
    verify_service_statement,
)

MARK_VERSION: Final = 1
RECEIPT_MAX: Final = 2**32 - 1


class BadMark(PeerError):
    """The fiscal acknowledgement is malformed or has an unknown version."""


class FiscalState(IntEnum):
    """The submission state of one register."""

    LIVE = 0
    """Sales are submitted as they arrive."""
    OUTAGE = 1
    """The API is unreachable, or offline sales are being replayed."""
    STOPPED = 2
    """Submission waits for an operator to create a new fiscal system or correct a record."""


class Begun(Struct, frozen=True):
    """A partly submitted sale: the API has accepted the first of its two records."""

    record_id: str
    index: int | None
    """The record's index in the outage, or None if it was submitted online."""


class OutageUnderWay(Struct, frozen=True):
    """The state needed to resume replaying offline sales. Records are never renumbered."""

    anchor_id: str
    """The last record submitted online before the outage."""
    anchor_signature: str
    seed: str
    """The next record's seed: the hash of its predecessor, or the anchor's signature."""
    index: int
    """The next record's index."""
    since_ms: int
    """Unix time of the outage's first record."""


class FiscalMark(Struct, frozen=True):
    """A register's submission checkpoint. Ids, signatures and seeds come from the API, and are empty until known."""

    register: int
    """The serial number of the register's certificate."""
    receipt: int
    """Every sale up to this receipt number was acknowledged, or left to the accountant by a reset; 0 for none."""
    system: str
    """The API's id for the register."""
    log_id: bytes
    seq: int
    """With `log_id`, the position of that receipt's SALE entry. Both are zero if there is none."""
    record_id: str
    signature: str
    """With `record_id`, identifies the last acknowledged record."""
    state: FiscalState
    acknowledged_ms: int
    """Unix time at which the API acknowledged that record."""
    recorded_ms: int = 0
    """That record's own timestamp, a lower bound for later records."""
    begun: Begun | None = None
    outage: OutageUnderWay | None = None
    turn: int = 0
    """A revision counter among marks with the same receipt number, assigned when the mark is stored."""

    @property
    def place(self) -> tuple[int, int]:
        """The sort key for marks of one register. Higher is newer."""
        return self.receipt, self.turn

    def encode(self) -> bytes:
        """Return the unsigned encoding for local storage."""
        return encode(self.as_value())

    def as_value(self) -> list[Value]:
        begun, outage = self.begun, self.outage
        return [
            MARK_VERSION,
            encode_serial(self.register),
            self.receipt,
            self.turn,
            self.system,
            self.log_id,
            self.seq,
            self.record_id,
            self.signature,
            int(self.state),
            self.acknowledged_ms,
            self.recorded_ms,
            None if begun is None else [begun.record_id, begun.index],
            None
            if outage is None
            else [outage.anchor_id, outage.anchor_signature, outage.seed, outage.index, outage.since_ms],
        ]


class VerifiedMark(Struct, frozen=True):
    """A mark with its verified signer and signed encoding."""

    mark: FiscalMark
    signer: DeviceCertificate
    data: bytes


def sign_mark(sign: SignStatement, mark: FiscalMark, certificate: bytes) -> bytes:
    """Return the signed encoding. `sign` must use the log key of the DER `certificate`."""
    fields = mark.as_value()
    read_mark(fields)
    return sign_service_statement(sign, Domain.FISCAL_MARK, [*fields, certificate])


def decode_mark(data: bytes) -> tuple[FiscalMark, bytes]:
    """Return a signed mark and its DER certificate without verifying either, or raise `PeerError`."""
    match decode_service_statement(data, bytes_max=FISCAL_MARK_BYTES_MAX):
        case [*fields, bytes(certificate)]:
            return read_mark(fields), certificate
        case _:
            raise BadMark("a fiscal acknowledgement must end with its signer's certificate")


def verify_mark(data: bytes, root: VenueRoot) -> VerifiedMark:
    """Parse a signed mark and verify it against the venue root, or raise `PeerError`."""
    mark, certificate = decode_mark(data)
    return VerifiedMark(mark, verify_service_statement(data, certificate, Domain.FISCAL_MARK, root), data)


def decode_stored_mark(data: bytes) -> FiscalMark:
    """Parse the output of :meth:`FiscalMark.encode`, or raise `PeerError`."""
    return read_mark(decode_array(data, bytes_max=FISCAL_MARK_BYTES_MAX))


def read_mark(fields: list[Value]) -> FiscalMark:
    """Build a mark from its decoded fields, excluding the certificate, or raise :class:`BadMark`."""
    match fields:
        case [version, _, *_] if type(version) is int and version != MARK_VERSION:
            raise BadMark(f"unsupported fiscal acknowledgement version {version}")
        case [version, register, receipt, turn, system, log_id, seq, record_id, signature, state, ack, recorded, *rest]:
            pass
        case _:
            raise BadMark("a fiscal acknowledgement must be an array of fifteen fields (docs/spec/entry.md)")
    if not (
        type(version) is int
        and is_encoded_serial(register)
        and _is_within(receipt, RECEIPT_MAX)
        and _is_within(turn, RECEIPT_MAX)
        and _is_text(system)
        and isinstance(log_id, bytes)
        and len(log_id) == LOG_ID_BYTES
        and _is_within(seq, ENTRY_SEQ_MAX)
        and _is_text(record_id)
        and _is_text(signature)
        and _is_within(state, max(FiscalState))
        and _is_within(ack, TIME_MS_MAX)
        and _is_within(recorded, TIME_MS_MAX)
        and len(rest) == 2
    ):
        raise BadMark("a field of a fiscal acknowledgement is out of range (docs/spec/entry.md)")
    return FiscalMark(
        register=int.from_bytes(register, "big"),
        receipt=receipt,
        system=system,
        log_id=log_id,
        seq=seq,
        record_id=record_id,
        signature=signature,
        state=FiscalState(state),
        acknowledged_ms=ack,
        recorded_ms=recorded,
        begun=_begun(rest[0]),
        outage=_outage(rest[1]),
        turn=turn,
    )


def _begun(value: Value) -> Begun | None:
    match value:
        case None:
            return None
        case [record_id, index] if _is_text(record_id) and (index is None or _is_within(index, FISCAL_RECORDS_MAX)):
            return Begun(record_id, index)
        case _:
            raise BadMark("a partly submitted sale must be [record id, index]")


def _outage(value: Value) -> OutageUnderWay | None:
    match value:
        case None:
            return None
        case [anchor, signature, seed, index, since_ms] if (
            _is_text(anchor)
            and _is_text(signature)
            and _is_text(seed)
            and _is_within(index, FISCAL_RECORDS_MAX)
            and _is_within(since_ms, TIME_MS_MAX)
        ):
            return OutageUnderWay(anchor, signature, seed, index, since_ms)
        case _:
            raise BadMark("an outage must be [anchor id, anchor signature, seed, index, since]")


def _is_text(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and len(value) <= FISCAL_TEXT_CHARS_MAX


def _is_within(value: Value, maximum: int) -> TypeGuard[int]:
    return type(value) is int and 0 <= value <= maximum
