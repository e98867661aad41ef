"""A fiscal mark: the settlement service's signed word for which sales of one register the fiscal API has acknowledged.

::

    payload = deterministic CBOR of [1, register, receipt, turn, system, log_id(16), seq, record_id, signature, state,
                                     acknowledged_ms, recorded_ms, begun, outage, certificate]
    mark    = payload || Ed25519 signature over "tapmesh/fiscal-mark/1" || payload      (64 bytes, RFC 8032)

A register learns from it what was sent, and an agent on another machine how to go on without sending anything twice.
Receipt numbers of a register have no gap, across restarts too: so the mark with the higher one reaches further,
whatever logs the two name. Normative text: docs/spec/entry.md.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final, TypeGuard

from mesh.core.certificate import SERIAL_BITS_MAX, DeviceCertificate, VenueRoot
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import LOG_ID_BYTES
from mesh.core.revocation import encode_serial
from mesh.core.settlement_signature import decode_service_statement, sign_service_statement, verify_service_statement
from mesh.core.signing import Domain, SignStatement
from mesh.errors import PeerError
from mesh.limits import (
    ENTRY_SEQ_MAX,
    FISCAL_MARK_BYTES_MAX,
    FISCAL_RECORDS_MAX,
    FISCAL_TEXT_CHARS_MAX,
    TIME_MS_MAX,
)

MARK_VERSION: Final = 1
RECEIPT_MAX: Final = 2**32 - 1


class BadMark(PeerError):
    """The bytes are not a fiscal mark of this version; no sale counts as sent by it."""


class FiscalState(IntEnum):
    """How it stands with the API, for one register."""

    LIVE = 0
    """Each sale is sent as it comes."""
    OUTAGE = 1
    """The API does not answer, or takes what was sold without it."""
    STOPPED = 2
    """Nothing more is sent before people have done something: a new system, or a record that is corrected."""


@dataclass(frozen=True, slots=True)
class Begun:
    """A sale whose first record was acknowledged, and whose second one was not."""

    record_id: str
    index: int | None
    """Its place in the outage; None where it was made online."""


@dataclass(frozen=True, slots=True)
class OutageUnderWay:
    """What must be known to go on with a replay. Places in it are never counted anew."""

    anchor_id: str
    """The last record that was made online before the outage, and its signature."""
    anchor_signature: str
    seed: str
    """Of the next record: the hash of the one before it, or the anchor's signature."""
    index: int
    """Of the next record."""
    since_ms: int
    """When the first record of the outage happened."""


@dataclass(frozen=True, slots=True)
class FiscalMark:
    """How far one register's sales have come. Ids, signatures and seeds are the API's own texts; empty: none yet."""

    register: int
    """The serial number of its certificate."""
    receipt: int
    """Every sale up to this receipt number was acknowledged, or left to the accountant by a reset; 0 for none."""
    system: str
    """The API's id of the system that stands for the register."""
    log_id: bytes
    seq: int
    """Where the SALE with this receipt number is; log id and seq are zeros where there is none."""
    record_id: str
    signature: str
    """Of the last acknowledged record."""
    state: FiscalState
    acknowledged_ms: int
    """When the API acknowledged it."""
    recorded_ms: int = 0
    """The time that this record has: those of later ones must not lie before it."""
    begun: Begun | None = None
    outage: OutageUnderWay | None = None
    turn: int = 0
    """Which mark about this receipt number it is. Whoever keeps marks counts it."""

    @property
    def place(self) -> tuple[int, int]:
        """Of two marks about a register the one with the higher place is newer."""
        return self.receipt, self.turn

    def encode(self) -> bytes:
        """As it is kept on a disk, unsigned."""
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


@dataclass(frozen=True, slots=True)
class VerifiedMark:
    """A mark whose certificate and signature were checked, and who signed it."""

    mark: FiscalMark
    signer: DeviceCertificate
    data: bytes


def sign_mark(sign: SignStatement, mark: FiscalMark, certificate: bytes) -> bytes:
    """The bytes of a mark. `sign` is the settlement device's log key, the one that `certificate` (DER) binds."""
    fields = mark.as_value()
    read_mark(fields)
    return sign_service_statement(sign, Domain.FISCAL_MARK, [*fields, certificate])


def decode_mark(data: bytes) -> tuple[FiscalMark, bytes]:
    """Parse a signed mark strictly, or raise a `PeerError`; with the certificate that it shows. Neither is checked."""
    match decode_service_statement(data, bytes_max=FISCAL_MARK_BYTES_MAX):
        case [*fields, bytes(certificate)]:
            return read_mark(fields), certificate
        case _:
            raise BadMark("a fiscal mark ends with its signer's certificate")


def verify_mark(data: bytes, root: VenueRoot) -> VerifiedMark:
    """Check everything about a mark from the venue root alone, or raise a `PeerError`."""
    mark, certificate = decode_mark(data)
    return VerifiedMark(mark, verify_service_statement(data, certificate, Domain.FISCAL_MARK, root), data)


def decode_stored_mark(data: bytes) -> FiscalMark:
    """What :meth:`FiscalMark.encode` gave, or a `PeerError`."""
    return read_mark(decode_array(data, bytes_max=FISCAL_MARK_BYTES_MAX))


def read_mark(fields: list[Value]) -> FiscalMark:
    """The fields of a mark without its certificate, each within its range, or :class:`BadMark`."""
    match fields:
        case [version, _, *_] if type(version) is int and version != MARK_VERSION:
            raise BadMark(f"version {version} of a fiscal mark is not known here")
        case [version, register, receipt, turn, system, log_id, seq, record_id, signature, state, at, recorded, *more]:
            pass
        case _:
            raise BadMark("a fiscal mark is an array of fifteen fields (docs/spec/entry.md)")
    if not (
        type(version) is int
        and _is_serial(register)
        and _is_within(receipt, RECEIPT_MAX)
        and _is_within(turn, RECEIPT_MAX)
        and _is_text(system)
        and isinstance(log_id, bytes)
        and len(log_id) == LOG_ID_BYTES
        and _is_within(seq, ENTRY_SEQ_MAX)
        and _is_text(record_id)
        and _is_text(signature)
        and _is_within(state, max(FiscalState))
        and _is_within(at, TIME_MS_MAX)
        and _is_within(recorded, TIME_MS_MAX)
        and len(more) == 2
    ):
        raise BadMark("a field of a fiscal mark is out of its range (docs/spec/entry.md)")
    return FiscalMark(
        register=int.from_bytes(register, "big"),
        receipt=receipt,
        system=system,
        log_id=log_id,
        seq=seq,
        record_id=record_id,
        signature=signature,
        state=FiscalState(state),
        acknowledged_ms=at,
        recorded_ms=recorded,
        begun=_begun(more[0]),
        outage=_outage(more[1]),
        turn=turn,
    )


def _begun(value: Value) -> Begun | None:
    match value:
        case None:
            return None
        case [record_id, index] if _is_text(record_id) and (index is None or _is_within(index, FISCAL_RECORDS_MAX)):
            return Begun(record_id, index)
        case _:
            raise BadMark("a sale that was begun is [record id, index]")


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
            raise BadMark("an outage is [anchor id, anchor signature, seed, index, since]")


def _is_serial(value: Value) -> TypeGuard[bytes]:
    if not isinstance(value, bytes):
        return False
    serial = int.from_bytes(value, "big")
    return 0 < serial.bit_length() <= SERIAL_BITS_MAX and encode_serial(serial) == value


def _is_text(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and len(value) <= FISCAL_TEXT_CHARS_MAX


def _is_within(value: Value, most: int) -> TypeGuard[int]:
    return type(value) is int and 0 <= value <= most
