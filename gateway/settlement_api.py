"""CBOR messages between a gateway and the settlement service, as specified in docs/spec/settlement.md. No I/O.

::

    upload   = [batch, ...]                                           POST /v1/runs
    batch    = [log_id(16), count, blob] or [log_id(16), compressed]
    response = [epoch, [result, ...], [acknowledgement, ...]]         one result per batch, in order
    result   = [code, stored, known, set_aside, need_from, sentence]
    heads    = [epoch, [[log_id, [[seq, id], ...]], ...]]             GET /v1/heads
    page     = [epoch, next, more, [statement, ...]]                  GET /v1/receipts, /v1/checks, /v1/marks
    request  = [[epoch, ...], [succession, ...], [acknowledgement, ...]]      POST /v1/succession
    logs     = [log_id(16), ...]                                      POST /v1/acknowledgements, /v1/log-receipts

In routes and field names, a `run` is a batch of entries and a `receipt` is a signed acknowledgement. The `epoch` is a
random id that changes when the ledger is restored. Every decoder raises a `PeerError` for invalid input.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

from mesh import limits
from mesh.core.batch_compression import compress_batch, decompress_batch
from mesh.core.chain import Genesis, encode_batch
from mesh.core.codec import TooLarge, Value, decode_array, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.errors import PeerError
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES

EPOCHS_PER_REQUEST_MAX: Final = limits.STORE_EPOCHS_MAX - 1
"""The succession must have room for the service's current epoch too."""
EVIDENCE_PER_REQUEST_MAX: Final = 4
"""Signed statements of each kind in a succession request."""
COMPRESSED_ENTRIES_MIN: Final = 4
"""A shorter batch, such as a single sale, would save too little to pay for the ledger's work."""


class BadSettlementMessage(PeerError):
    """A body is canonical CBOR but violates the settlement protocol."""


class BatchStatus(IntEnum):
    """The service's decision on one batch."""

    ACCEPTED = 0
    """All entries are stored: `stored` were new and `known` were duplicates."""
    NEED = 1
    """The preceding entry is missing, so nothing was stored. Resend the log from seq `need_from`."""
    REFUSED = 2
    """The batch is invalid, for the reason in `sentence`, and was not stored. Other batches are unaffected."""


@dataclass(frozen=True, slots=True)
class OfferedBatch:
    """`count` consecutive entries of one log, encoded by `mesh.core.chain.encode_batch`."""

    log_id: bytes
    count: int
    blob: bytes
    compressed: bytes | None = field(default=None, compare=False, repr=False)
    """The same entries in the form that is sent instead, if there is one."""


def offer_batch(log_id: bytes, genesis: Genesis, entries: Sequence[bytes]) -> OfferedBatch:
    """Prepare stored entries for sending, and compress them if they are enough."""
    compressed = compress_batch(genesis, entries) if len(entries) >= COMPRESSED_ENTRIES_MIN else None
    return OfferedBatch(log_id, len(entries), encode_batch(entries), compressed)


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The result of one batch. :class:`BatchStatus` explains the fields."""

    code: BatchStatus
    stored: int = 0
    known: int = 0
    set_aside: int = 0
    """The number of new entries that were quarantined: stored and reported as invalid, without blocking others."""
    need_from: int = 0
    sentence: str = ""


@dataclass(frozen=True, slots=True)
class UploadResponse:
    """The response to an upload, sent after the commit."""

    epoch: bytes
    outcomes: tuple[BatchResult, ...]
    receipts: tuple[bytes, ...]
    busy_s: float = 0.0
    """The service's processing time, which is sent in an HTTP header."""


@dataclass(frozen=True, slots=True)
class LogHeads:
    """The heads of one log: more than one only if it forked."""

    log_id: bytes
    heads: tuple[Position, ...]


@dataclass(frozen=True, slots=True)
class HeadsResponse:
    """The heads of the logs that the service stores."""

    epoch: bytes
    logs: tuple[LogHeads, ...]


@dataclass(frozen=True, slots=True)
class StatementPage:
    """A page of signed statements: `receipts` contains acknowledgements, check responses or fiscal acknowledgements.

    While `more` is true, request the next page with `next_since`.
    """

    epoch: bytes
    next_since: int
    more: bool
    receipts: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SuccessionRequest:
    """The mesh's knowledge of a service's epochs, which a restored ledger may have lost."""

    epochs: tuple[bytes, ...] = ()
    """Other epochs of this service that the mesh considers live."""
    successions: tuple[bytes, ...] = ()
    """Evidence that the current epoch was superseded."""
    receipts: tuple[bytes, ...] = ()
    """Evidence that the current epoch acknowledged entries which the ledger lacks."""


def encode_succession_request(request: SuccessionRequest) -> bytes:
    return encode([list(request.epochs), list(request.successions), list(request.receipts)])


def decode_succession_request(body: bytes) -> SuccessionRequest:
    """Parse a request, or raise a `PeerError`. The evidence is not verified."""
    match decode_array(body, bytes_max=(2 * EVIDENCE_PER_REQUEST_MAX + 1) * limits.ACK_BYTES_MAX):
        case [list(epochs), list(successions), list(receipts)]:
            return SuccessionRequest(
                tuple(map(parse_epoch, _parse_byte_strings(epochs, EPOCHS_PER_REQUEST_MAX, "epochs"))),
                _parse_byte_strings(successions, EVIDENCE_PER_REQUEST_MAX, "successions"),
                _parse_byte_strings(receipts, EVIDENCE_PER_REQUEST_MAX, "receipts"),
            )
        case _:
            raise BadSettlementMessage("a succession request must be [epochs, successions, receipts]")


def encode_batch_request(log_ids: Sequence[bytes]) -> bytes:
    return encode(list(log_ids))


def decode_batch_request(body: bytes) -> tuple[bytes, ...]:
    """Parse the ids of the logs that an acknowledgement batch is to cover, or raise a `PeerError`."""
    items = decode_array(body, bytes_max=limits.ACK_BYTES_MAX)
    log_ids = _parse_byte_strings(items, limits.ACK_BATCH_LOGS_MAX, "log ids")
    if any(len(log_id) != LOG_ID_BYTES for log_id in log_ids):
        raise BadSettlementMessage(f"a log id must have {LOG_ID_BYTES} bytes")
    return log_ids


def encode_upload(runs: Sequence[OfferedBatch]) -> bytes:
    return encode([_batch_as_value(batch) for batch in runs])


def _batch_as_value(batch: OfferedBatch) -> Value:
    return [batch.log_id, batch.count, batch.blob] if batch.compressed is None else [batch.log_id, batch.compressed]


def decode_upload(body: bytes) -> list[OfferedBatch]:
    """Parse an upload. The entries in each batch are validated later, when they are stored."""
    items = decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX)
    if not 1 <= len(items) <= limits.UPSTREAM_RUNS_PER_BATCH_MAX:
        raise BadSettlementMessage(
            f"an upload must have 1 to {limits.UPSTREAM_RUNS_PER_BATCH_MAX} batches, not {len(items)}"
        )
    batches, size_bytes = [], 0
    for batch in map(_parse_batch, items):
        size_bytes += len(batch.blob)
        if size_bytes > limits.UPSTREAM_BATCH_BYTES_MAX:
            raise TooLarge(f"an upload expands to more than {limits.UPSTREAM_BATCH_BYTES_MAX} bytes")
        batches.append(batch)
    return batches


def _parse_batch(item: object) -> OfferedBatch:
    match item:
        case [bytes(log_id), int(count), bytes(blob)] if len(log_id) == LOG_ID_BYTES and count is not True:
            return OfferedBatch(log_id, count, blob)
        case [bytes(log_id), bytes(compressed)] if len(log_id) == LOG_ID_BYTES:
            entries = decompress_batch(log_id, compressed)
            return OfferedBatch(log_id, len(entries), encode_batch(entries), compressed)
        case _:
            raise BadSettlementMessage("a batch must be [log_id(16), count, blob] or [log_id(16), compressed]")


def encode_upload_response(answer: UploadResponse) -> bytes:
    outcomes: list[Value] = [
        [int(o.code), o.stored, o.known, o.set_aside, o.need_from, o.sentence[: limits.REFUSAL_CHARS_MAX]]
        for o in answer.outcomes
    ]
    return encode([answer.epoch, outcomes, list(answer.receipts)])


def decode_upload_response(body: bytes, runs_count: int) -> UploadResponse:
    """Parse the response to an upload of `runs_count` batches."""
    match decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), list(outcomes), list(receipts)] if len(outcomes) == runs_count:
            return UploadResponse(parse_epoch(epoch), tuple(map(_parse_result, outcomes)), _parse_statements(receipts))
        case _:
            raise BadSettlementMessage("an upload response must be [epoch, one result per batch, acknowledgements]")


def _parse_result(item: object) -> BatchResult:
    match item:
        case [int(code), stored, known, set_aside, need_from, str(message)] if (
            len(message) <= limits.REFUSAL_CHARS_MAX and code is not True and code in set(BatchStatus)
        ):
            return BatchResult(
                BatchStatus(code),
                parse_int(stored, limits.BATCH_ENTRIES_MAX),
                parse_int(known, limits.BATCH_ENTRIES_MAX),
                parse_int(set_aside, limits.BATCH_ENTRIES_MAX),
                parse_int(need_from, limits.ENTRY_SEQ_MAX),
                message,
            )
        case _:
            raise BadSettlementMessage("a batch result must be [code, stored, known, set_aside, need_from, sentence]")


def encode_heads(answer: HeadsResponse) -> bytes:
    logs: list[Value] = [[log.log_id, [[head.seq, head.id] for head in log.heads]] for log in answer.logs]
    return encode([answer.epoch, logs])


def decode_heads(body: bytes) -> HeadsResponse:
    match decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), list(logs)] if len(logs) <= limits.LOGS_MAX:
            return HeadsResponse(parse_epoch(epoch), tuple(map(parse_log_heads, logs)))
        case _:
            raise BadSettlementMessage("heads must be [epoch, [[log_id, heads], ...]]")


def parse_log_heads(item: object) -> LogHeads:
    match item:
        case [bytes(log_id), list(heads)] if (
            len(log_id) == LOG_ID_BYTES and 1 <= len(heads) <= limits.BRANCHES_PER_LOG_MAX
        ):
            return LogHeads(log_id, tuple(map(parse_position, heads)))
        case _:
            raise BadSettlementMessage("a log's heads must be [log_id(16), [[seq, id(32)], ...]]")


def parse_position(item: object) -> Position:
    match item:
        case [seq, bytes(entry_id)] if len(entry_id) == ID_BYTES:
            return Position(parse_int(seq, limits.ENTRY_SEQ_MAX), entry_id)
        case _:
            raise BadSettlementMessage("a head must be [seq, id(32)]")


def encode_statement_page(answer: StatementPage) -> bytes:
    return encode([answer.epoch, answer.next_since, answer.more, list(answer.receipts)])


def decode_statement_page(body: bytes) -> StatementPage:
    match decode_array(body, bytes_max=limits.UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), next_since, bool(more), list(receipts)]:
            return StatementPage(parse_epoch(epoch), parse_int(next_since, 2**53), more, _parse_statements(receipts))
        case _:
            raise BadSettlementMessage("a page must be [epoch, next, more, [statement, ...]]")


def _parse_statements(items: Sequence[object]) -> tuple[bytes, ...]:
    return _parse_byte_strings(items, limits.ACKS_PER_RESPONSE_MAX + limits.BRANCHES_PER_LOG_MAX, "receipts")


def _parse_byte_strings(items: Sequence[object], count_max: int, label: str) -> tuple[bytes, ...]:
    strings = tuple(item for item in items if isinstance(item, bytes))
    if len(strings) != len(items) or len(items) > count_max:
        raise BadSettlementMessage(f"{label} must be at most {count_max} byte strings")
    return strings


def parse_epoch(value: bytes) -> bytes:
    if len(value) != STORE_EPOCH_BYTES:
        raise BadSettlementMessage(f"a store epoch must have {STORE_EPOCH_BYTES} bytes")
    return value


def parse_int(value: object, maximum: int) -> int:
    if type(value) is not int or not 0 <= value <= maximum:
        raise BadSettlementMessage(f"expected an integer from 0 to {maximum}")
    return value


class SuccessionRefused(PeerError):
    """The service is reachable, but does not sign a succession."""
