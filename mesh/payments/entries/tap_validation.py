"""The validity rules for a single TAP entry, shared by all devices and the settlement service (docs/spec/tap.md).

The author's role must permit the operation. The written record must name the author, directly follow the record that
was read, and change the balance by the tap's amount. A rejected entry is still stored and replicated, but moves no
money. Rules that involve several taps are in :mod:`mesh.payments.views.wristbands.account`.
"""

import struct
from collections.abc import Sequence
from enum import Enum
from functools import cache
from hashlib import sha256
from typing import Final, Protocol

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation, Role
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.tap_body import ABOUT_BYTES, TapValues, about_field, decode_taps
from mesh.payments.entries.transaction import BLANK, CORRECTED, CREDITS, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import (
    NO_PARENT,
    PACKED_VERSION,
    RECORD_BYTES,
    RECORD_VERSION,
    fits_packed,
    is_writer,
    key_id,
    parent_field,
    record_hash,
)

_WRITTEN: Final = struct.Struct(">B12sIII5s4s8s")
"""The wristband record layout, with adjacent fields merged if they are only compared together or ignored."""
_READ: Final = struct.Struct(">B12sIII")
"""The leading fields, which are all that the rules need from the record that was read."""


class TapRejection(Enum):
    """The reason why a money entry is invalid. Ledgers store the values, so their wording must not change."""

    MALFORMED = "its body is not a tap"
    ROLE = "its device's role does not allow this operation"
    FOREIGN_RECORD = "the written record names another device, card or event"
    NOT_A_CHILD = "the written record does not follow the record that was read"
    WRONG_BALANCE = "the written balance is not the one read, changed by the amount"
    BAD_REISSUE = "the record that it replaces is of another event, or not the one that this wristband showed"


REQUIRED_ROLE: Final[dict[int, Role]] = {
    Operation.ISSUE: Role.TILL,
    Operation.TOP_UP: Role.TILL,
    Operation.SALE: Role.READER,
    Operation.VOID: Role.READER,
    Operation.REFUND: Role.TILL,
    Operation.PAYOUT: Role.TILL,
    Operation.REISSUE: Role.TILL,
    Operation.DEPOSIT_RETURN: Role.READER,
}
"""Credits and payouts require the till role, except that a reader may void its own sales and return deposits."""
assert REQUIRED_ROLE.keys() == set(Operation)


class LogAuthor(Struct, frozen=True):
    """The identity and permissions of a log's author, fixed by the certificate in its genesis."""

    key_id: bytes
    operations: frozenset[int]
    log_key: bytes
    """The author's public key. Compare this for identity, because a 4-byte key id can be brute-forced."""

    @property
    def selling_roles(self) -> set[Role]:
        return {REQUIRED_ROLE[operation] for operation in self.operations}


def author_of(certificate: DeviceCertificate) -> LogAuthor:
    return LogAuthor(key_id(certificate.log_key), allowed_operations(certificate.roles), certificate.log_key)


class MoneyLog(Protocol):
    """A log's id, its author, and the heads of earlier logs that its genesis lists."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def author(self) -> LogAuthor: ...

    @property
    def known_heads(self) -> Sequence[KnownHead]: ...


def abort_applies(abort_log: MoneyLog, abort_seq: int, tap_log: MoneyLog, tap_seq: int) -> bool:
    """Return True if the abort is by the tap's own device and causally follows the tap.

    It follows the tap if it comes later in the same log, or in a log whose genesis lists a head at or after the tap.
    """
    if abort_log.author.log_key != tap_log.author.log_key:
        return False
    if abort_log.log_id == tap_log.log_id:
        return abort_seq > tap_seq
    return any(head.log_id == tap_log.log_id and head.seq >= tap_seq for head in abort_log.known_heads)


class ValidTap(Struct, frozen=True):
    """A validated tap: the wristband id (`card`) and the transaction (`fact`) for its account."""

    card: bytes
    fact: Transaction
    replaced: ValidTap | None = None
    """Reissues only: the matching debit of the old wristband."""


class VoidOrReissue(Struct, frozen=True):
    """The validation result of a void or a reissue. `operation` is VOID, REISSUE or CORRECTED."""

    card: bytes
    consumed: bytes
    operation: int
    voided: bytes = b""
    """Voids only: the tap id of the voided sale."""
    replaced: tuple[bytes, bytes] | None = None
    """Reissues onto another wristband only: the old wristband's id and the hash prefix of its consumed record."""


type TapValidation = tuple[bytes, bytes] | VoidOrReissue | TapRejection
"""A valid ordinary tap yields the tuple (wristband id, hash prefix of the consumed record)."""


def read_tap(body: bytes, author: LogAuthor, *, entry_id: bytes, log: int, seq: int) -> ValidTap | TapRejection:
    """Decode and validate one TAP body. `log` is the caller's local number for the entry's log."""
    taps = decode_taps([body])
    (result,) = validate_taps(taps, author)
    if isinstance(result, TapRejection):
        return result
    (values,) = taps
    assert values is not None, "an undecodable body is rejected as malformed"
    tap_id, operation, amount, _, written, _ = values[:6]
    written_hash = record_hash(written)[:HASH_PREFIX_BYTES]
    identifier = entry_id[:HASH_PREFIX_BYTES]

    def transaction(consumed: bytes, operation: int, voided: bytes = b"") -> Transaction:
        return Transaction(
            consumed, written_hash, tap_id, identifier, log, seq, amount, operation, author.key_id, voided
        )

    if isinstance(result, tuple):
        wristband, consumed = result
        return ValidTap(wristband, transaction(consumed, operation))
    replaced = None
    if result.replaced is not None:
        old_wristband, old_consumed = result.replaced
        replaced = ValidTap(old_wristband, transaction(old_consumed, MOVED_AWAY))
    return ValidTap(result.card, transaction(result.consumed, result.operation, result.voided), replaced)


def validate_taps(taps: Sequence[TapValues | None], author: LogAuthor) -> list[TapValidation]:
    """Validate one author's bodies from :func:`decode_taps`, and return one result for each."""
    return _validate(taps, author.operations - ABOUT_BYTES.keys(), author)


def _validate(taps: Sequence[TapValues | None], operations: frozenset[int], author: LogAuthor) -> list[TapValidation]:
    """Validate taps in one inlined loop, because a function call per tap would cost as much as the rules.

    `operations` are those handled inline. The author's other operations, which are rare, take a slower path.
    """
    results: list[TapValidation] = []
    append, unpack_written, unpack_read = results.append, _WRITTEN.unpack_from, _READ.unpack_from
    key = author.key_id
    for values in taps:
        if values is None:
            append(TapRejection.MALFORMED)
            continue
        operation = values[1]
        if operation not in operations:
            append(_validate_void_or_reissue(values, author) if operation in author.operations else TapRejection.ROLE)
            continue
        _, _, amount, witness, written, _ = values
        if len(written) < RECORD_BYTES or (witness and len(witness) < RECORD_BYTES):
            append(TapRejection.MALFORMED)
            continue
        version, id_and_event, written_seq, balance, spent, _, reader, parent = unpack_written(written)
        if version != RECORD_VERSION and not _are_packed(witness, written):
            append(TapRejection.MALFORMED)
            continue
        if balance > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
            append(TapRejection.MALFORMED)
            continue
        # Most records are full-size, so try the packed form's short fields only after a mismatch.
        if reader != key and (version == RECORD_VERSION or not is_writer(written, key)):
            append(TapRejection.FOREIGN_RECORD)
            continue
        if witness:
            read_version, read_id_and_event, read_seq, before, spent = unpack_read(witness)
            if read_version != version or before > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
                append(TapRejection.MALFORMED)
                continue
            if read_id_and_event != id_and_event:
                append(TapRejection.FOREIGN_RECORD)
                continue
            consumed = sha256(witness[:RECORD_BYTES]).digest()[:HASH_PREFIX_BYTES]
            is_next = written_seq == read_seq + 1
            if not is_next or (
                parent != consumed[:8] and (version == RECORD_VERSION or parent != _short_parent(consumed))
            ):
                append(TapRejection.NOT_A_CHILD)
                continue
        else:
            before, consumed = 0, BLANK
            if written_seq != 1 or parent != NO_PARENT:
                append(TapRejection.NOT_A_CHILD)
                continue
        if balance != (before + amount if operation in CREDITS else before - amount):
            append(TapRejection.WRONG_BALANCE)
            continue
        append((id_and_event[:8], consumed))
    return results


def _validate_void_or_reissue(values: TapValues, author: LogAuthor) -> TapValidation:
    """Apply the ordinary rules, then validate the `about` field."""
    operation, witness, about = values[1], values[3], about_field(values)
    if not about:
        return TapRejection.MALFORMED
    (result,) = _validate([values[:6]], author.operations, author)
    if not isinstance(result, tuple):
        return result
    wristband, consumed = result
    if operation == Operation.VOID:
        return VoidOrReissue(wristband, consumed, operation, voided=about)
    version, old_id_and_event, _, balance, spent, *_ = _WRITTEN.unpack_from(about)
    if version != RECORD_VERSION and not _are_packed(b"", about):
        return TapRejection.MALFORMED
    if balance > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
        return TapRejection.MALFORMED
    old_wristband, event = old_id_and_event[:8], old_id_and_event[8:]
    if event != values[4][9:13]:
        return TapRejection.BAD_REISSUE
    if old_wristband != wristband:
        return VoidOrReissue(wristband, consumed, operation, replaced=(old_wristband, consumed_hash(about)))
    return (
        VoidOrReissue(wristband, consumed, CORRECTED) if about == witness[:RECORD_BYTES] else TapRejection.BAD_REISSUE
    )


def _are_packed(witness: bytes, written: bytes) -> bool:
    """Return True if the written record, and the read one if any, are valid records for a small chip."""
    records = [written, witness] if witness else [written]
    return all(record[0] == PACKED_VERSION and fits_packed(record) for record in records)


def _short_parent(consumed: bytes) -> bytes:
    return parent_field(PACKED_VERSION, consumed)


def consumed_hash(witness: bytes) -> bytes:
    """Return the hash prefix of a record that was read, or `BLANK` for a blank wristband."""
    return sha256(witness[:RECORD_BYTES]).digest()[:HASH_PREFIX_BYTES] if witness else BLANK


@cache
def allowed_operations(roles: frozenset[Role]) -> frozenset[int]:
    """Return the operations that these roles permit. Cached, so that thousands of logs share one set."""
    return frozenset(operation for operation, role in REQUIRED_ROLE.items() if role in roles)
