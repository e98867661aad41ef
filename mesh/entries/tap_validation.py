"""Whether a money entry counts, and as what. One function for readers, couriers, gateways and settlement.

An entry that breaks a rule is kept and replicated all the same; it counts for nothing and its reason can be shown.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cache
from hashlib import sha256
from typing import Final, Protocol, TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import KnownHead
from mesh.core.kinds import Operation, Role
from mesh.entries.tap_body import ABOUT_BYTES, TapValues, about_field, decode_taps
from mesh.entries.transaction import BLANK, CORRECTED, CREDITS, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import (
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
from mesh.limits import AMOUNT_MINOR_MAX

_WRITTEN: Final = struct.Struct(">B12sIII5s4s8s")
"""A card record with the fields that are only compared kept together (mesh.entries.wristband_record has them all)."""
_READ: Final = struct.Struct(">B12sIII")
"""Of the record that was read, what the rules ask for."""


class TapRejection(Enum):
    """Why a money entry counts for nothing."""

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
}
"""Whatever raises a balance needs `till`, and so does paying out; but a reader takes back what it sold itself."""
assert REQUIRED_ROLE.keys() == set(Operation)


@dataclass(frozen=True, slots=True)
class LogAuthor:
    """Who writes a log, as its genesis says, for the log's life."""

    key_id: bytes
    operations: frozenset[int]
    """The operations that count when this author signs them."""
    log_key: bytes
    """Who it is. The key id is four bytes of its hash, which somebody who tries long enough can match."""


def author_of(certificate: DeviceCertificate) -> LogAuthor:
    """The part of a certificate that decides what an entry counts."""
    return LogAuthor(key_id(certificate.log_key), allowed_operations(certificate.roles), certificate.log_key)


class MoneyLog(Protocol):
    """What this module asks of a log: its id, who writes it, and the earlier logs that its genesis names."""

    @property
    def log_id(self) -> bytes: ...

    @property
    def author(self) -> LogAuthor: ...

    @property
    def known_heads(self) -> Sequence[KnownHead]: ...


def abort_applies(abort_log: MoneyLog, abort_seq: int, tap_log: MoneyLog, tap_seq: int) -> bool:
    """Whether an abort stands later than a tap of the same device: in its log, or in one whose genesis knew of it.

    So a device undoes what it did before, never what it will do, and nobody else undoes it.
    """
    if abort_log.author.log_key != tap_log.author.log_key:
        return False
    if abort_log.log_id == tap_log.log_id:
        return abort_seq > tap_seq
    return any(head.log_id == tap_log.log_id and head.seq >= tap_seq for head in abort_log.known_heads)


@dataclass(frozen=True, slots=True)
class ValidTap:
    """A tap that counts: which card, and the fact for its account."""

    card: bytes
    fact: Transaction
    replaced: ValidTap | None = None
    """Of a reissue: the same entry as a fact of the wristband that it replaces."""


@dataclass(frozen=True, slots=True)
class VoidOrReissue:
    """What a void or a reissue comes to: as for other taps `card` and `consumed`, and what it is about."""

    card: bytes
    consumed: bytes
    operation: int
    """As the account has it: VOID, REISSUE or CORRECTED."""
    voided: bytes = b""
    """Of a void: the tap id that it takes back."""
    replaced: tuple[bytes, bytes] | None = None
    """Of a reissue onto another wristband: the old one, and what is consumed of it."""


TapValidation: TypeAlias = "tuple[bytes, bytes] | VoidOrReissue | TapRejection"
"""Card and what the tap consumed of it, or why it counts for nothing."""


def read_tap(body: bytes, author: LogAuthor, *, entry_id: bytes, log: int, seq: int) -> ValidTap | TapRejection:
    """Apply every rule to one TAP entry. `log` is the caller's number for the entry's log."""
    taps = decode_taps([body])
    (judged,) = validate_taps(taps, author)
    if isinstance(judged, TapRejection):
        return judged
    (values,) = taps
    assert values is not None, "a body that cannot be read is refused as malformed"
    tap_id, operation, amount, _, written, _ = values[:6]
    written_hash = record_hash(written)[:HASH_PREFIX_BYTES]
    identifier = entry_id[:HASH_PREFIX_BYTES]

    def fact(consumed: bytes, operation: int, voided: bytes = b"") -> Transaction:
        return Transaction(
            consumed, written_hash, tap_id, identifier, log, seq, amount, operation, author.key_id, voided
        )

    if isinstance(judged, tuple):
        card, consumed = judged
        return ValidTap(card, fact(consumed, operation))
    replaced = None
    if judged.replaced is not None:
        old_card, old_consumed = judged.replaced
        replaced = ValidTap(old_card, fact(old_consumed, MOVED_AWAY))
    return ValidTap(judged.card, fact(judged.consumed, judged.operation, judged.voided), replaced)


def validate_taps(taps: Sequence[TapValues | None], author: LogAuthor) -> list[TapValidation]:
    """The rules themselves, on decoded bodies of one author."""
    return _validate(taps, author.operations - ABOUT_BYTES.keys(), author)


def _validate(taps: Sequence[TapValues | None], operations: frozenset[int], author: LogAuthor) -> list[TapValidation]:
    """One loop for many taps: a call for each would take as long as the rules. Few have another operation."""
    judged: list[TapValidation] = []
    say, unpack_written, unpack_read = judged.append, _WRITTEN.unpack_from, _READ.unpack_from
    key = author.key_id
    for values in taps:
        if values is None:
            say(TapRejection.MALFORMED)
            continue
        operation = values[1]
        if operation not in operations:
            say(_validate_void_or_reissue(values, author) if operation in author.operations else TapRejection.ROLE)
            continue
        _, _, amount, witness, written, _ = values
        if len(written) < RECORD_BYTES or (witness and len(witness) < RECORD_BYTES):
            say(TapRejection.MALFORMED)
            continue
        version, card_event, card_seq, balance, spent, _, reader, parent = unpack_written(written)
        if version != RECORD_VERSION and not _are_packed(witness, written):
            say(TapRejection.MALFORMED)
            continue
        if balance > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
            say(TapRejection.MALFORMED)
            continue
        # The short fields of packed records are looked at only where the full ones differ: most records are full.
        if reader != key and (version == RECORD_VERSION or not is_writer(written, key)):
            say(TapRejection.FOREIGN_RECORD)
            continue
        if witness:
            read_version, read_card_event, read_seq, before, spent = unpack_read(witness)
            if read_version != version or before > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
                say(TapRejection.MALFORMED)
                continue
            if read_card_event != card_event:
                say(TapRejection.FOREIGN_RECORD)
                continue
            consumed = sha256(witness[:RECORD_BYTES]).digest()[:HASH_PREFIX_BYTES]
            is_next = card_seq == read_seq + 1
            if not is_next or (
                parent != consumed[:8] and (version == RECORD_VERSION or parent != _short_parent(consumed))
            ):
                say(TapRejection.NOT_A_CHILD)
                continue
        else:
            before, consumed = 0, BLANK
            if card_seq != 1 or parent != NO_PARENT:
                say(TapRejection.NOT_A_CHILD)
                continue
        if balance != (before + amount if operation in CREDITS else before - amount):
            say(TapRejection.WRONG_BALANCE)
            continue
        say((card_event[:8], consumed))
    return judged


def _validate_void_or_reissue(values: TapValues, author: LogAuthor) -> TapValidation:
    """A void or a reissue: the rules for every tap, and what it says that it is about."""
    operation, witness, about = values[1], values[3], about_field(values)
    if not about:
        return TapRejection.MALFORMED
    (judged,) = _validate([values[:6]], author.operations, author)
    if not isinstance(judged, tuple):
        return judged
    card, consumed = judged
    if operation == Operation.VOID:
        return VoidOrReissue(card, consumed, operation, voided=about)
    version, old_card_event, _, balance, spent, *_ = _WRITTEN.unpack_from(about)
    if version != RECORD_VERSION and not _are_packed(b"", about):
        return TapRejection.MALFORMED
    if balance > AMOUNT_MINOR_MAX or spent > AMOUNT_MINOR_MAX:
        return TapRejection.MALFORMED
    old_card, event = old_card_event[:8], old_card_event[8:]
    if event != values[4][9:13]:
        return TapRejection.BAD_REISSUE
    if old_card != card:
        return VoidOrReissue(card, consumed, operation, replaced=(old_card, consumed_hash(about)))
    return VoidOrReissue(card, consumed, CORRECTED) if about == witness[:RECORD_BYTES] else TapRejection.BAD_REISSUE


def _are_packed(witness: bytes, written: bytes) -> bool:
    """Whether both records of a tap (the one read may be missing) are such as a small chip holds."""
    records = [written, witness] if witness else [written]
    return all(record[0] == PACKED_VERSION and fits_packed(record) for record in records)


def _short_parent(consumed: bytes) -> bytes:
    return parent_field(PACKED_VERSION, consumed)


def consumed_hash(witness: bytes) -> bytes:
    """What a tap with this witness consumes: the prefix of the record's hash, or BLANK."""
    return sha256(witness[:RECORD_BYTES]).digest()[:HASH_PREFIX_BYTES] if witness else BLANK


@cache
def allowed_operations(roles: frozenset[Role]) -> frozenset[int]:
    """The operations that count when a device with these roles signs them; one object for thousands of logs."""
    return frozenset(operation for operation, role in REQUIRED_ROLE.items() if role in roles)
