"""Validation of hash-chained logs. Entries are transferred and stored in batches, which must pass these rules:

1. A batch has 1 to `BATCH_ENTRIES_MAX` canonically encoded entries, within `BATCH_BYTES_MAX` unless it has only one.
2. Each entry is the deterministic encoding of seven fields in range (:mod:`mesh.core.entry`).
3. Entry 0 is the *genesis*: kind GENESIS, prev zero, and a certificate of this venue. Its hash gives the log id.
4. Every entry belongs to this log (:class:`WrongLog`).
5. Sequence numbers increase by one (:class:`SeqNotNext`).
6. Each `prev` is the id of the preceding entry (:class:`BrokenLink`).
7. The signature of the last entry, the *tip*, is valid (:class:`~mesh.core.entry.BadSignature`). Ids cover signatures
   and `prev`, so this authenticates the whole batch.

Timestamps are only the author's claim, and are never compared with a clock.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, cast

import cbor2
from msgspec import Struct

from mesh.core import codec
from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate
from mesh.core.entry import (
    ID_BYTES,
    LOG_ID_BYTES,
    NO_PREV,
    SIGNATURE_BYTES,
    BadField,
    check_fields,
    decode_entry,
    verify_signature,
)
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    CHAINED_HEADS_MAX,
    ENTRY_BODY_BYTES_MAX,
    ENTRY_BYTES_MAX,
    ENTRY_SEQ_MAX,
    KNOWN_HEADS_MAX,
)

type Fields = tuple[int, bytes, int, bytes, int, int, bytes]
"""An entry's (version, log_id, seq, prev, time_ms, kind, body). At run time this is the decoder's list."""

NONCE_BYTES: Final = 16
_PAYLOAD_FIXED_BYTES: Final = 1 + 1 + 1 + 2 + ID_BYTES
"""The array header, the version, the header of the log id, and prev."""


class WrongLog(PeerError):
    """An entry's log id differs from its batch's."""


class SeqNotNext(PeerError):
    """The sequence numbers of a batch are not consecutive."""


class BrokenLink(PeerError):
    """An entry's prev is not the id of the entry before it."""


class BadGenesis(PeerError):
    """Entry 0 of a log is not a genesis of this venue."""


class KnownHead(Struct, frozen=True):
    """The last entry of a log. A genesis lists these for its device's earlier logs."""

    log_id: bytes
    seq: int
    id: bytes

    def as_value(self) -> codec.Value:
        """Return ``[log_id(16), seq, id(32)]``, the inverse of :func:`parse_known_head`."""
        return [self.log_id, self.seq, self.id]


class Genesis(Struct, frozen=True):
    """The parsed entry 0 of a log, which identifies its author and lane."""

    certificate: DeviceCertificate
    nonce: bytes
    lane: Lane
    known_heads: tuple[KnownHead, ...]
    entry: bytes
    """The raw entry. Proofs about the log include it to identify the author."""
    time_ms: int = 0
    """When the log was opened, by its author's clock."""


class PackedBatch(Struct, frozen=True):
    """A batch without its decoded fields, to save memory while it waits to be written."""

    log_id: bytes
    first_seq: int
    last_seq: int
    prev: bytes
    tip_id: bytes
    blob: bytes


@dataclass(frozen=True, slots=True)
class EntryBatch:
    """Consecutive entries of one log, with validated hash links. `entries`, `fields` and `ids` are parallel."""

    log_id: bytes
    entries: Sequence[bytes]
    fields: Sequence[Fields]
    ids: Sequence[bytes]
    received: bytes | None = field(default=None, compare=False, repr=False)
    """The encoding in which the batch arrived, cached to avoid encoding it again."""
    is_signed: bool = field(default=False, compare=False, repr=False)
    """True if every signature is already known to be valid."""

    @property
    def blob(self) -> bytes:
        """The wire and storage encoding; see :func:`encode_batch`."""
        return encode_batch(self.entries) if self.received is None else self.received

    def packed(self) -> PackedBatch:
        return PackedBatch(self.log_id, self.first_seq, self.last_seq, self.prev, self.tip_id, self.blob)

    @property
    def first_seq(self) -> int:
        return self.fields[0][2]

    @property
    def last_seq(self) -> int:
        return self.first_seq + len(self.ids) - 1

    @property
    def prev(self) -> bytes:
        return self.fields[0][3]

    @property
    def tip_id(self) -> bytes:
        return self.ids[-1]

    def tail(self, count: int) -> EntryBatch:
        """Return the batch without its first `count` entries."""
        return EntryBatch(
            self.log_id, self.entries[count:], self.fields[count:], self.ids[count:], None, self.is_signed
        )

    def front(self, count: int) -> EntryBatch:
        """Return the first `count` entries."""
        return EntryBatch(
            self.log_id, self.entries[:count], self.fields[:count], self.ids[:count], None, self.is_signed
        )


def encode_genesis(certificate_der: bytes, nonce: bytes, lane: Lane, known_heads: Sequence[KnownHead]) -> bytes:
    """Encode the body of entry 0: [certificate, nonce(16), lane, [[log_id, seq, id], ...]]."""
    heads: codec.Value = [head.as_value() for head in known_heads[-KNOWN_HEADS_MAX:]]
    return codec.encode([certificate_der, nonce, int(lane), heads])


def parse_genesis(entry: bytes, root: VenueRoot) -> Genesis:
    """Validate entry 0 and its certificate (rule 3), or raise `PeerError`. The entry's signature is not verified."""
    decoded = decode_entry(entry)
    if decoded.seq != 0 or decoded.kind != Kind.GENESIS or decoded.prev != NO_PREV:
        raise BadGenesis("a log begins with a genesis at seq 0 that follows nothing")
    match codec.decode_array(decoded.body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(der), bytes(nonce), int(lane), list(heads)] if len(nonce) == NONCE_BYTES:
            pass
        case _:
            raise BadGenesis("a genesis is [certificate, nonce(16), lane, known heads]")
    if isinstance(lane, bool) or lane not in Lane.__members__.values():
        raise BadGenesis(f"lane {lane} is not known here")
    if len(heads) > (heads_max := CHAINED_HEADS_MAX if root.is_chained else KNOWN_HEADS_MAX):
        raise BadGenesis(f"a genesis names at most {heads_max} earlier heads")
    certificate = parse_device_certificate(der, root)
    return Genesis(certificate, nonce, Lane(lane), tuple(map(parse_known_head, heads)), entry, decoded.time_ms)


def parse_known_head(value: object) -> KnownHead:
    """Parse ``[log_id(16), seq, id(32)]``, or raise :class:`BadGenesis`."""
    match value:
        case [bytes(log_id), int(seq), bytes(head_id)] if (
            len(log_id) == LOG_ID_BYTES and len(head_id) == ID_BYTES and type(seq) is int and 0 <= seq <= ENTRY_SEQ_MAX
        ):
            return KnownHead(log_id, seq, head_id)
        case _:
            raise BadGenesis("an earlier head is [log_id(16), seq, id(32)]")


def encode_batch(entries: Sequence[bytes]) -> bytes:
    """Encode entries as a CBOR sequence (RFC 8742), so that consecutive batches can be concatenated."""
    return cbor2.dumps(list(entries))[len(codec.array_header(len(entries))) :]


def split_batch(count: int, blob: bytes) -> list[bytes]:
    """Split an encoded batch into raw entries (rule 1), or raise `PeerError`."""
    if not 1 <= count <= BATCH_ENTRIES_MAX:
        raise BadField(f"a batch has 1 to {BATCH_ENTRIES_MAX} entries, not {count}")
    if len(blob) > (BATCH_BYTES_MAX if count > 1 else ENTRY_BYTES_MAX + 8):
        raise codec.TooLarge(f"a batch of {len(blob)} bytes where at most {BATCH_BYTES_MAX} are allowed")
    data = codec.array_header(count) + blob
    entries = codec.decode_unchecked(data)
    if type(entries) is not list or set(map(type, entries)) != {bytes} or cbor2.dumps(entries) != data:
        raise codec.NotCanonical("a batch is a sequence of canonical byte strings")
    return entries


def require_intact(entries: Sequence[bytes], tip_id: bytes) -> None:
    """Raise `BrokenLink` if a batch that was valid, and ended at `tip_id`, has changed.

    The tip vouches for the last entry, and each entry contains the id of its predecessor, so nothing needs decoding.
    """
    sha256 = hashlib.sha256
    for entry, successor in zip(entries, [*entries[1:], tip_id], strict=True):
        if sha256(entry).digest() not in successor:
            raise BrokenLink("an entry does not match its hash")


def validate_batch(log_id: bytes, entries: Sequence[bytes], received: bytes | None = None) -> EntryBatch:
    """Apply rules 2, 4, 5 and 6, or raise `PeerError`. The caller must verify signatures and the first `prev`.

    Pass the input of :func:`split_batch` as `received` to cache it.
    """
    payloads = [entry[:-SIGNATURE_BYTES] for entry in entries]
    fields = _decode_payloads(payloads)
    sha256 = hashlib.sha256
    ids = [sha256(entry).digest() for entry in entries]
    seq, prev = fields[0][2], fields[0][3]
    for entry_fields, identifier in zip(fields, ids, strict=True):
        if entry_fields[1] != log_id and (seq != 0 or identifier[:LOG_ID_BYTES] != log_id):
            raise WrongLog("an entry belongs to another log than its batch")
        if entry_fields[2] != seq:
            raise SeqNotNext(f"seq {entry_fields[2]} where {seq} comes next")
        if entry_fields[3] != prev:
            raise BrokenLink(f"the entry at seq {seq} does not follow the one before it")
        seq += 1
        prev = identifier
    return EntryBatch(log_id, entries, fields, ids, received)


def _decode_payloads(payloads: Sequence[bytes]) -> list[Fields]:
    """Apply rule 2 with a single call of the decoder, which is the largest cost of receiving a batch.

    The deterministic encoding of these fields is shorter than any other. So if each payload has exactly that length,
    each is deterministic, and the decoder cannot have read beyond the end of one of them.
    """
    decoded = cast("list[Fields]", codec.decode_unchecked(codec.array_header(len(payloads)) + b"".join(payloads)))
    head = codec.HEAD_BYTES_BY_BITS
    for fields, payload in zip(decoded, payloads, strict=True):
        check_fields(fields)
        _, log_id, seq, _, time_ms, kind, body = fields
        size = _PAYLOAD_FIXED_BYTES + len(log_id) + len(body)
        for argument in (seq, time_ms, kind, len(body)):
            size += 1 if argument < 24 else head[argument.bit_length()]
        if size != len(payload):
            raise codec.NotCanonical("an entry is not the deterministic CBOR encoding of its fields (RFC 8949, 4.2.1)")
    return decoded


def verify_tip(run: EntryBatch, log_key: bytes) -> None:
    """Verify the signature of the batch's last entry (rule 7), or raise `BadSignature`."""
    verify_signature(run.entries[-1], log_key)


def first_bad_signature(run: EntryBatch, log_key: bytes) -> int | None:
    """Verify every signature in a batch. Return the seq of the first invalid one, or None."""
    if run.is_signed:
        return None
    for seq, entry in enumerate(run.entries, run.first_seq):
        try:
            verify_signature(entry, log_key)
        except PeerError:
            return seq
    return None
