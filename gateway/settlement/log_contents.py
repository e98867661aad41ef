"""What the entries of one log say, sorted by what the ledger does with it. No database."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from gateway.settlement.logs import OFFICE, HeldLog
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Run
from mesh.core.fork import ForkProof
from mesh.core.kinds import Kind, Lane
from mesh.core.online_check import CheckRequest
from mesh.core.revocation import Statement
from mesh.entries.definition import CountsForNothing
from mesh.entries.table import MEANINGS
from mesh.entries.tap_body import AbortBody, decode_taps
from mesh.entries.tap_validation import CountedTap, Refusal, judge_taps, read_tap
from mesh.entries.transaction import HASH_PREFIX_BYTES, TapFact
from mesh.entries.wristband_record import record_hash
from mesh.views.lists.stock import Taken, taken_by
from mesh.views.wristbands.reimbursements import Claim

_BOOKED: Final = frozenset(
    {Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.REVOCATION, Kind.FORK_PROOF, Kind.CHECK_REQUEST, Kind.SALE, *OFFICE}
)
"""Kinds that change the books, or what the service answers."""


@dataclass(slots=True)
class Contents:
    """What the new entries of one run say, sorted by what is to be done with it."""

    facts: list[tuple[bytes, TapFact]] = field(default_factory=list)
    aborts: list[tuple[AbortBody, int, bytes]] = field(default_factory=list)
    claims: list[tuple[bytes, Claim]] = field(default_factory=list)
    """By card: what the venue bears."""
    set_aside: list[tuple[int, bytes, str]] = field(default_factory=list)
    statements: list[Statement] = field(default_factory=list)
    forks: list[ForkProof] = field(default_factory=list)
    decided: list[tuple[int, bytes, int, bytes]] = field(default_factory=list)
    """By the office: seq, id, kind and body."""
    taken: list[Taken] = field(default_factory=list)
    """From the stock of the log's bar."""
    questions: list[tuple[int, bytes, CheckRequest]] = field(default_factory=list)


def read_run(log: HeldLog, run: Run, root: VenueRoot) -> Contents:
    """Read a run whose links were checked."""
    places = (
        (fields[2], identifier, fields[5], fields[6]) for fields, identifier in zip(run.fields, run.ids, strict=True)
    )
    return read_entries(log, places, root)


def read_entries(log: HeldLog, entries: Iterable[tuple[int, bytes, int, bytes]], root: VenueRoot) -> Contents:
    """Read entries of one log, each as (seq, id, kind, body)."""
    contents = Contents()
    taps: list[tuple[int, bytes, bytes]] = []
    for seq, identifier, kind, body in entries:
        if kind == Kind.TAP and log.lane is Lane.MONEY:
            taps.append((seq, identifier, body))
        elif kind in _BOOKED:
            try:
                found = MEANINGS[kind].counted(body, log.genesis, root)
            except CountsForNothing as error:
                contents.set_aside.append((seq, identifier, str(error)))
            else:
                if kind in OFFICE:
                    contents.decided.append((seq, identifier, kind, body))
                _sort(log, contents, (seq, identifier), kind, found)
    _sort_taps(log, contents, taps)
    return contents


def _sort_taps(log: HeldLog, contents: Contents, taps: Sequence[tuple[int, bytes, bytes]]) -> None:
    """Judge all taps of a run together, each as (seq, id, body): most of them are about their own wristband alone."""
    author, number = log.standing.author, log.number
    decoded = decode_taps([body for _, _, body in taps])
    for (seq, identifier, body), values, judged in zip(taps, decoded, judge_taps(decoded, author), strict=True):
        if isinstance(judged, tuple):
            assert values is not None, "what cannot be read is refused as malformed"
            card, consumed = judged
            tap_id, operation, amount, _, record, _ = values
            written, entry = record_hash(record)[:HASH_PREFIX_BYTES], identifier[:HASH_PREFIX_BYTES]
            fact = TapFact(consumed, written, tap_id, entry, number, seq, amount, operation, author.key_id)
            contents.facts.append((card, fact))
            continue
        match read_tap(body, author, entry_id=identifier, log=number, seq=seq):
            case CountedTap(card, fact, replaced):
                contents.facts.append((card, fact))
                if replaced is not None:
                    contents.facts.append((replaced.card, replaced.fact))
            case Refusal() as refusal:
                contents.set_aside.append((seq, identifier, refusal.value))


def _sort(log: HeldLog, contents: Contents, place: tuple[int, bytes], kind: int, found: Any) -> None:
    """Take in the checked body of an entry that is no tap."""
    seq, identifier = place
    match kind:
        case Kind.ABORT:
            contents.aborts.append((found, seq, identifier))
        case Kind.BORNE:
            at = (identifier[:HASH_PREFIX_BYTES], log.number, seq)
            contents.claims.append((found.card, Claim(found.consumed, found.tap_id, found.amount_minor, *at)))
        case Kind.REVOCATION:
            contents.statements.append(found)
        case Kind.FORK_PROOF:
            contents.forks.append(found)
        case Kind.SALE:
            contents.taken += taken_by(log.certificate.name, found)
        case Kind.CHECK_REQUEST:
            contents.questions.append((seq, identifier, found))
        case _:
            pass
