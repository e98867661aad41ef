"""Validates and classifies a log's entries for the ledger. No I/O."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from gateway.settlement.accounting.logs import UNVALIDATED_MANAGER_KINDS, VALIDATED_MANAGER_KINDS, LedgerLog
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch
from mesh.core.fork import ForkProof
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import RevocationStatement
from mesh.errors import PeerError
from mesh.payments.entries.approval_release import APPROVAL_RELEASE
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.sighting import SIGHTING
from mesh.payments.entries.table import DEFINITIONS
from mesh.payments.entries.tap_body import AbortBody, decode_taps
from mesh.payments.entries.tap_validation import TapRejection, ValidTap, read_tap, validate_taps
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, decode_check_response
from mesh.payments.views.lists.stock import StockMovement, stock_movements
from mesh.payments.views.wristbands.account import ReimbursementClaim
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS, TOP_UP_CLAIM_KINDS, decision_claim, top_up_claim
from mesh.payments.views.wristbands.payouts import EntryPosition

_LEDGER_KINDS: Final = VALIDATED_MANAGER_KINDS.union(
    {Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.REVOCATION, Kind.FORK_PROOF, Kind.CHECK_REQUEST, Kind.SALE}
)
"""The entry kinds that affect postings or the service's responses."""


@dataclass(slots=True)
class LogContents:
    """Decoded entries, grouped by kind.

    Transactions and claims are paired with their wristband id. In other tuples, `int, bytes` is the entry's seq and id.
    """

    transactions: list[tuple[bytes, Transaction]] = field(default_factory=list)
    aborts: list[tuple[AbortBody, int, bytes]] = field(default_factory=list)
    claims: list[tuple[bytes, ReimbursementClaim]] = field(default_factory=list)
    top_up_claims: list[tuple[bytes, ReimbursementClaim]] = field(default_factory=list)
    payouts: list[tuple[int, bytes, int, bytes]] = field(default_factory=list)
    """(seq, id, kind, body). Not decoded yet."""
    sightings: list[tuple[bytes, EntryPosition]] = field(default_factory=list)
    quarantined: list[tuple[int, bytes, str]] = field(default_factory=list)
    revocations: list[RevocationStatement] = field(default_factory=list)
    forks: list[ForkProof] = field(default_factory=list)
    manager_entries: list[tuple[int, bytes, int, bytes]] = field(default_factory=list)
    """(seq, id, kind, body)."""
    stock_withdrawals: list[StockMovement] = field(default_factory=list)
    checks: list[tuple[int, bytes, CheckRequest]] = field(default_factory=list)
    releases: list[Approval] = field(default_factory=list)
    check_responses: list[tuple[CheckResponse, bytes]] = field(default_factory=list)
    """Unverified, each with its encoding."""


def classify_batch(log: LedgerLog, batch: EntryBatch, root: VenueRoot) -> LogContents:
    """Classify a batch whose hash links have been validated."""
    rows = (
        (fields[2], entry_id, fields[5], fields[6]) for fields, entry_id in zip(batch.fields, batch.ids, strict=True)
    )
    return classify_entries(log, rows, root)


def classify_entries(log: LedgerLog, entries: Iterable[tuple[int, bytes, int, bytes]], root: VenueRoot) -> LogContents:
    """Classify entries given as (seq, id, kind, body)."""
    contents = LogContents()
    taps: list[tuple[int, bytes, bytes]] = []
    for seq, entry_id, kind, body in entries:
        if kind == Kind.TAP and log.lane is Lane.MONEY:
            taps.append((seq, entry_id, body))
        elif kind in MANAGER_CLAIM_KINDS:
            # An invalid one is not quarantined: that would change the audit of a ledger that an older version posted.
            with suppress(InvalidEntry):
                decision = DEFINITIONS[kind].read_valid(body, log.genesis, root)
                claim = decision_claim(decision, entry_id[:HASH_PREFIX_BYTES], log.number, seq)
                contents.claims.append((decision.card, claim))
        elif kind in TOP_UP_CLAIM_KINDS:
            with suppress(InvalidEntry):
                DEFINITIONS[kind].read_valid(body, log.genesis, root)
                origin = entry_id[:HASH_PREFIX_BYTES], log.number, seq
                contents.top_up_claims.append(top_up_claim(kind, body, log.certificate.serial, origin))
        elif kind in PAYOUT_KINDS:
            if log.lane is Lane.CONTROL and Role.MANAGER in log.certificate.roles:
                contents.payouts.append((seq, entry_id, kind, body))
        elif kind in UNVALIDATED_MANAGER_KINDS and log.lane is Lane.CONTROL:
            contents.manager_entries.append((seq, entry_id, kind, body))
        elif kind == Kind.APPROVAL_RELEASE:
            with suppress(InvalidEntry):
                contents.releases.append(APPROVAL_RELEASE.read_valid(body, log.genesis, root))
        elif kind == Kind.SIGHTING:
            with suppress(InvalidEntry):
                position = EntryPosition(log.number, seq, entry_id[:HASH_PREFIX_BYTES])
                contents.sightings.append((SIGHTING.read_valid(body, log.genesis, root), position))
        elif kind == Kind.CHECK_ANSWER:
            with suppress(PeerError):
                contents.check_responses.append((decode_check_response(body), body))
        elif kind in _LEDGER_KINDS:
            try:
                parsed = DEFINITIONS[kind].read_valid(body, log.genesis, root)
            except InvalidEntry as error:
                contents.quarantined.append((seq, entry_id, str(error)))
            else:
                if kind in VALIDATED_MANAGER_KINDS:
                    contents.manager_entries.append((seq, entry_id, kind, body))
                _classify_body(log, contents, (seq, entry_id), kind, parsed)
    _classify_taps(log, contents, taps)
    return contents


def _classify_taps(log: LedgerLog, contents: LogContents, taps: Sequence[tuple[int, bytes, bytes]]) -> None:
    """Validate (seq, id, body) taps in bulk. Taps that the fast path does not accept are parsed individually."""
    author, number = log.context.author, log.number
    decoded = decode_taps([body for _, _, body in taps])
    for (seq, entry_id, body), values, validated in zip(taps, decoded, validate_taps(decoded, author), strict=True):
        if isinstance(validated, tuple):
            assert values is not None, "an undecodable tap is rejected as malformed"
            wristband, consumed = validated
            tap_id, operation, amount, _, record, _ = values
            written, id_prefix = record_hash(record)[:HASH_PREFIX_BYTES], entry_id[:HASH_PREFIX_BYTES]
            tx = Transaction(consumed, written, tap_id, id_prefix, number, seq, amount, operation, author.key_id)
            contents.transactions.append((wristband, tx))
            continue
        match read_tap(body, author, entry_id=entry_id, log=number, seq=seq):
            case ValidTap(wristband, tx, replaced):
                contents.transactions.append((wristband, tx))
                if replaced is not None:
                    contents.transactions.append((replaced.card, replaced.fact))
            case TapRejection() as refusal:
                contents.quarantined.append((seq, entry_id, refusal.value))


def _classify_body(log: LedgerLog, contents: LogContents, position: tuple[int, bytes], kind: int, parsed: Any) -> None:
    """Add the validated body of a non-tap entry to `contents`."""
    seq, entry_id = position
    match kind:
        case Kind.ABORT:
            contents.aborts.append((parsed, seq, entry_id))
        case Kind.BORNE:
            origin = (entry_id[:HASH_PREFIX_BYTES], log.number, seq)
            contents.claims.append(
                (parsed.card, ReimbursementClaim(parsed.consumed, parsed.tap_id, parsed.amount_minor, *origin))
            )
        case Kind.REVOCATION:
            contents.revocations.append(parsed)
        case Kind.FORK_PROOF:
            contents.forks.append(parsed)
        case Kind.SALE:
            contents.stock_withdrawals += stock_movements(log.certificate.name, parsed)
        case Kind.CHECK_REQUEST:
            contents.checks.append((seq, entry_id, parsed))
        case _:
            pass
