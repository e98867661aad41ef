"""What the entries of one log say, sorted by what the ledger does with it. No database."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from gateway.settlement.logs import MANAGER_KINDS, LedgerLog
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch
from mesh.core.fork import ForkProof
from mesh.core.kinds import Kind, Lane
from mesh.core.online_check import CheckRequest
from mesh.core.revocation import RevocationStatement
from mesh.entries.definition import InvalidEntry
from mesh.entries.table import DEFINITIONS
from mesh.entries.tap_body import AbortBody, decode_taps
from mesh.entries.tap_validation import TapRejection, ValidTap, read_tap, validate_taps
from mesh.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.entries.wristband_record import record_hash
from mesh.views.lists.stock import StockMovement, stock_movements
from mesh.views.wristbands.reimbursements import ReimbursementClaim

_LEDGER_KINDS: Final = frozenset(
    {Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.REVOCATION, Kind.FORK_PROOF, Kind.CHECK_REQUEST, Kind.SALE, *MANAGER_KINDS}
)
"""Kinds that change the books, or what the service answers."""


@dataclass(slots=True)
class LogContents:
    """What the new entries of one run say, sorted by what is to be done with it."""

    transactions: list[tuple[bytes, Transaction]] = field(default_factory=list)
    aborts: list[tuple[AbortBody, int, bytes]] = field(default_factory=list)
    claims: list[tuple[bytes, ReimbursementClaim]] = field(default_factory=list)
    """By card: what the venue bears."""
    quarantined: list[tuple[int, bytes, str]] = field(default_factory=list)
    revocations: list[RevocationStatement] = field(default_factory=list)
    forks: list[ForkProof] = field(default_factory=list)
    manager_entries: list[tuple[int, bytes, int, bytes]] = field(default_factory=list)
    """By the office: seq, id, kind and body."""
    stock_withdrawals: list[StockMovement] = field(default_factory=list)
    """From the stock of the log's bar."""
    checks: list[tuple[int, bytes, CheckRequest]] = field(default_factory=list)


def classify_batch(log: LedgerLog, run: EntryBatch, root: VenueRoot) -> LogContents:
    """Read a run whose links were checked."""
    places = (
        (fields[2], identifier, fields[5], fields[6]) for fields, identifier in zip(run.fields, run.ids, strict=True)
    )
    return classify_entries(log, places, root)


def classify_entries(log: LedgerLog, entries: Iterable[tuple[int, bytes, int, bytes]], root: VenueRoot) -> LogContents:
    """Read entries of one log, each as (seq, id, kind, body)."""
    contents = LogContents()
    taps: list[tuple[int, bytes, bytes]] = []
    for seq, identifier, kind, body in entries:
        if kind == Kind.TAP and log.lane is Lane.MONEY:
            taps.append((seq, identifier, body))
        elif kind in _LEDGER_KINDS:
            try:
                found = DEFINITIONS[kind].read_valid(body, log.genesis, root)
            except InvalidEntry as error:
                contents.quarantined.append((seq, identifier, str(error)))
            else:
                if kind in MANAGER_KINDS:
                    contents.manager_entries.append((seq, identifier, kind, body))
                _classify_body(log, contents, (seq, identifier), kind, found)
    _classify_taps(log, contents, taps)
    return contents


def _classify_taps(log: LedgerLog, contents: LogContents, taps: Sequence[tuple[int, bytes, bytes]]) -> None:
    """Judge all taps of a run together, each as (seq, id, body): most of them are about their own wristband alone."""
    author, number = log.context.author, log.number
    decoded = decode_taps([body for _, _, body in taps])
    for (seq, identifier, body), values, judged in zip(taps, decoded, validate_taps(decoded, author), strict=True):
        if isinstance(judged, tuple):
            assert values is not None, "what cannot be read is refused as malformed"
            card, consumed = judged
            tap_id, operation, amount, _, record, _ = values
            written, entry = record_hash(record)[:HASH_PREFIX_BYTES], identifier[:HASH_PREFIX_BYTES]
            fact = Transaction(consumed, written, tap_id, entry, number, seq, amount, operation, author.key_id)
            contents.transactions.append((card, fact))
            continue
        match read_tap(body, author, entry_id=identifier, log=number, seq=seq):
            case ValidTap(card, fact, replaced):
                contents.transactions.append((card, fact))
                if replaced is not None:
                    contents.transactions.append((replaced.card, replaced.fact))
            case TapRejection() as refusal:
                contents.quarantined.append((seq, identifier, refusal.value))


def _classify_body(log: LedgerLog, contents: LogContents, place: tuple[int, bytes], kind: int, found: Any) -> None:
    """Take in the checked body of an entry that is no tap."""
    seq, identifier = place
    match kind:
        case Kind.ABORT:
            contents.aborts.append((found, seq, identifier))
        case Kind.BORNE:
            at = (identifier[:HASH_PREFIX_BYTES], log.number, seq)
            contents.claims.append(
                (found.card, ReimbursementClaim(found.consumed, found.tap_id, found.amount_minor, *at))
            )
        case Kind.REVOCATION:
            contents.revocations.append(found)
        case Kind.FORK_PROOF:
            contents.forks.append(found)
        case Kind.SALE:
            contents.stock_withdrawals += stock_movements(log.certificate.name, found)
        case Kind.CHECK_REQUEST:
            contents.checks.append((seq, identifier, found))
        case _:
            pass
