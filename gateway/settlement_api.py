"""What a gateway and the settlement service say to each other: the CBOR bodies of docs/spec/settlement.md. Pure.

::

    runs     = [[log_id(16), count, blob], ...]                      POST /v1/runs
    answer   = [epoch, [outcome, ...], [receipt, ...]]               one outcome per run, in order
    outcome  = [code, stored, known, set_aside, need_from, sentence]
    heads    = [epoch, [[log_id, [[seq, id], ...]], ...]]            GET /v1/heads
    receipts = [epoch, next, more, [receipt, ...]]                   GET /v1/receipts?since=N
    checks   = [epoch, next, more, [answer, ...]]                    GET /v1/checks?since=N
    request  = [[epoch, ...], [succession, ...], [receipt, ...]]     POST /v1/succession
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh.core.acknowledgement import STORE_EPOCH_BYTES
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.errors import PeerError
from mesh.limits import (
    ACK_BYTES_MAX,
    ACKS_PER_RESPONSE_MAX,
    BATCH_ENTRIES_MAX,
    BRANCHES_PER_LOG_MAX,
    ENTRY_SEQ_MAX,
    LOGS_MAX,
    REFUSAL_CHARS_MAX,
    STORE_EPOCHS_MAX,
    UPSTREAM_BATCH_BYTES_MAX,
    UPSTREAM_RUNS_PER_BATCH_MAX,
)

EPOCHS_PER_REQUEST_MAX: Final = STORE_EPOCHS_MAX - 1
"""The succession must have room for the service's current epoch too."""
EVIDENCE_PER_REQUEST_MAX: Final = 4
"""Signed statements of each kind in a succession request."""


class BadSettlementMessage(PeerError):
    """A body is canonical CBOR but not what the settlement protocol says here."""


class BatchStatus(IntEnum):
    """What became of one run."""

    ACCEPTED = 0
    """Every entry of it is stored; `stored` of them are new, `known` were there."""
    NEED = 1
    """What it follows is not stored: send the log from `need_from` on. Nothing of it was stored."""
    REFUSED = 2
    """It breaks a rule, told in `sentence`. Nothing of it was stored; other runs are not affected."""


@dataclass(frozen=True, slots=True)
class OfferedBatch:
    """A contiguous piece of one log, its blob as made by `mesh.core.chain.encode_batch`."""

    log_id: bytes
    count: int
    blob: bytes


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The answer to one run."""

    code: BatchStatus
    stored: int = 0
    known: int = 0
    set_aside: int = 0
    """Of the entries stored now, those that are not in order: kept, named, and never in the way of others."""
    need_from: int = 0
    sentence: str = ""


@dataclass(frozen=True, slots=True)
class UploadResponse:
    """The answer to one batch, sent after its transaction has committed."""

    epoch: bytes
    outcomes: tuple[BatchResult, ...]
    receipts: tuple[bytes, ...]
    busy_s: float = 0.0
    """How long the service took for the batch once it had it. Not in the body: a header says it."""


@dataclass(frozen=True, slots=True)
class LogHeads:
    """Every head of one log: normally one, more where it forked."""

    log_id: bytes
    heads: tuple[Position, ...]


@dataclass(frozen=True, slots=True)
class HeadsResponse:
    """Everything the service holds, by its heads."""

    epoch: bytes
    logs: tuple[LogHeads, ...]


@dataclass(frozen=True, slots=True)
class StatementPage:
    """Receipts of the logs that changed after `since`, or answers to checks that did; both are signed statements.

    Ask again with `next_since` while `more`.
    """

    epoch: bytes
    next_since: int
    more: bool
    receipts: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SuccessionRequest:
    """What the mesh remembers of a service and its ledger may have forgotten."""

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
    match decode_array(body, bytes_max=(2 * EVIDENCE_PER_REQUEST_MAX + 1) * ACK_BYTES_MAX):
        case [list(epochs), list(successions), list(receipts)]:
            return SuccessionRequest(
                tuple(map(_parse_epoch, _parse_byte_strings(epochs, EPOCHS_PER_REQUEST_MAX, "epochs"))),
                _parse_byte_strings(successions, EVIDENCE_PER_REQUEST_MAX, "successions"),
                _parse_byte_strings(receipts, EVIDENCE_PER_REQUEST_MAX, "receipts"),
            )
        case _:
            raise BadSettlementMessage("a succession request is [epochs, successions, receipts]")


def encode_upload(runs: Sequence[OfferedBatch]) -> bytes:
    return encode([[run.log_id, run.count, run.blob] for run in runs])


def decode_upload(body: bytes) -> list[OfferedBatch]:
    """Parse a batch, or raise a `PeerError`; the runs themselves are checked one by one when they are stored."""
    items = decode_array(body, bytes_max=UPSTREAM_BATCH_BYTES_MAX)
    if not 1 <= len(items) <= UPSTREAM_RUNS_PER_BATCH_MAX:
        raise BadSettlementMessage(f"a batch has 1 to {UPSTREAM_RUNS_PER_BATCH_MAX} runs, not {len(items)}")
    return [_parse_batch(item) for item in items]


def _parse_batch(item: object) -> OfferedBatch:
    match item:
        case [bytes(log_id), int(count), bytes(blob)] if len(log_id) == LOG_ID_BYTES and count is not True:
            return OfferedBatch(log_id, count, blob)
        case _:
            raise BadSettlementMessage("a run is [log_id(16), count, blob]")


def encode_upload_response(answer: UploadResponse) -> bytes:
    outcomes: list[Value] = [
        [int(o.code), o.stored, o.known, o.set_aside, o.need_from, o.sentence[:REFUSAL_CHARS_MAX]]
        for o in answer.outcomes
    ]
    return encode([answer.epoch, outcomes, list(answer.receipts)])


def decode_upload_response(body: bytes, runs_count: int) -> UploadResponse:
    """Parse the answer to a batch of `runs_count` runs, or raise a `PeerError`."""
    match decode_array(body, bytes_max=UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), list(outcomes), list(receipts)] if len(outcomes) == runs_count:
            return UploadResponse(_parse_epoch(epoch), tuple(map(_parse_result, outcomes)), _parse_statements(receipts))
        case _:
            raise BadSettlementMessage("an answer is [epoch, one outcome per run, receipts]")


def _parse_result(item: object) -> BatchResult:
    match item:
        case [int(code), stored, known, set_aside, need_from, str(sentence)] if (
            len(sentence) <= REFUSAL_CHARS_MAX and code is not True and code in set(BatchStatus)
        ):
            return BatchResult(
                BatchStatus(code),
                _parse_int(stored, BATCH_ENTRIES_MAX),
                _parse_int(known, BATCH_ENTRIES_MAX),
                _parse_int(set_aside, BATCH_ENTRIES_MAX),
                _parse_int(need_from, ENTRY_SEQ_MAX),
                sentence,
            )
        case _:
            raise BadSettlementMessage("an outcome is [code, stored, known, set_aside, need_from, sentence]")


def encode_heads(answer: HeadsResponse) -> bytes:
    logs: list[Value] = [[log.log_id, [[head.seq, head.id] for head in log.heads]] for log in answer.logs]
    return encode([answer.epoch, logs])


def decode_heads(body: bytes) -> HeadsResponse:
    match decode_array(body, bytes_max=UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), list(logs)] if len(logs) <= LOGS_MAX:
            return HeadsResponse(_parse_epoch(epoch), tuple(map(_parse_log_heads, logs)))
        case _:
            raise BadSettlementMessage("heads are [epoch, [[log_id, heads], ...]]")


def _parse_log_heads(item: object) -> LogHeads:
    match item:
        case [bytes(log_id), list(heads)] if len(log_id) == LOG_ID_BYTES and 1 <= len(heads) <= BRANCHES_PER_LOG_MAX:
            return LogHeads(log_id, tuple(map(_parse_position, heads)))
        case _:
            raise BadSettlementMessage("a log's heads are [log_id(16), [[seq, id(32)], ...]]")


def _parse_position(item: object) -> Position:
    match item:
        case [seq, bytes(identifier)] if len(identifier) == ID_BYTES:
            return Position(_parse_int(seq, ENTRY_SEQ_MAX), identifier)
        case _:
            raise BadSettlementMessage("a head is [seq, id(32)]")


def encode_statement_page(answer: StatementPage) -> bytes:
    return encode([answer.epoch, answer.next_since, answer.more, list(answer.receipts)])


def decode_statement_page(body: bytes) -> StatementPage:
    match decode_array(body, bytes_max=UPSTREAM_BATCH_BYTES_MAX):
        case [bytes(epoch), next_since, bool(more), list(receipts)]:
            return StatementPage(_parse_epoch(epoch), _parse_int(next_since, 2**53), more, _parse_statements(receipts))
        case _:
            raise BadSettlementMessage("receipts are [epoch, next, more, [receipt, ...]]")


def _parse_statements(items: Sequence[object]) -> tuple[bytes, ...]:
    return _parse_byte_strings(items, ACKS_PER_RESPONSE_MAX + BRANCHES_PER_LOG_MAX, "receipts")


def _parse_byte_strings(items: Sequence[object], most: int, what: str) -> tuple[bytes, ...]:
    strings = tuple(item for item in items if isinstance(item, bytes))
    if len(strings) != len(items) or len(items) > most:
        raise BadSettlementMessage(f"{what} are byte strings, at most {most}")
    return strings


def _parse_epoch(value: bytes) -> bytes:
    if len(value) != STORE_EPOCH_BYTES:
        raise BadSettlementMessage(f"a store epoch has {STORE_EPOCH_BYTES} bytes")
    return value


def _parse_int(value: object, most: int) -> int:
    if type(value) is not int or not 0 <= value <= most:
        raise BadSettlementMessage(f"an integer from 0 to {most} is required here")
    return value


class SuccessionRefused(PeerError):
    """The service is reachable, but does not sign a succession."""
