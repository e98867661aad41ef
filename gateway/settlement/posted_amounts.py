"""What each tap of a wristband is worth now, and how much is known about that. Pure.

The ledger books (`gateway.settlement.ledger`); this only says its lines tap by tap, for receivers that keep the newest
word about each. "Newest" is the highest *revision*: the number of signed facts that a worth rests on. Such facts are
only ever added, so of two devices the one that knows more says the higher number, and both say the same once they hold
the same. What a worth rests on:

* A sale, a top-up or a payout: its own entry, and entries of this wristband with its tap id or for the same write.
* A void: these, and the sale that it takes back with all its voids.
* What a revoked device signed, what the venue bears, and a loss: everything about the wristband.
* Of each entry that is counted: aborts of it, and what was heard about the standing of its log.

A loss is what a wristband spent beyond its credits. Somebody who knows less may have told one that is none, so it is
told of every wristband that could seem to have one, also where it is nothing (:func:`may_be_overdrawn`). Where entries
are missing there is no loss: that money is only on its way.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from hashlib import sha256
from typing import Final, NamedTuple

from gateway.settlement import ledger
from mesh.core.kinds import Operation
from mesh.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.views.wristbands.reimbursements import ReimbursementClaim

POSTING_ID_BYTES: Final = 16
LOSS: Final = 0x100
"""Beside the operations of taps: what a wristband spent beyond its credits."""
REIMBURSEMENT: Final = 0x101
"""What the venue bears of a copy's purchases."""


class AdjustmentReason(IntEnum):
    """Why a tap is not worth what it says; the numbers are on disk."""

    NONE = 0
    ABORTED = 1
    REVOKED = 2
    CONTESTED = 3
    REPEATED = 4
    UNFOUNDED = 5


class PostedAmount(NamedTuple):
    """The whole worth of one tap, with the entry that says so."""

    id: bytes
    """Of this money for ever: see :func:`posting_id`."""
    revision: int
    wristband: bytes
    operation: int
    """As the wristband's account has it, or :data:`LOSS`, or :data:`REIMBURSEMENT`."""
    account: ledger.Account
    holder: ledger.Account
    """What stands for the guest's money: the card, or suspense."""
    debit_minor: int
    """On `account`; `holder` has the credit."""
    reason: AdjustmentReason
    log: int
    seq: int
    entry_id: bytes


@dataclass(frozen=True, slots=True)
class WristbandHistory:
    """All that is known about one wristband, with the ledger's books of it."""

    card: bytes
    facts: Sequence[Transaction]
    books: ledger.WristbandPostings
    claims: Sequence[ReimbursementClaim]
    logs: Mapping[int, ledger.LogContext]
    aborts: ledger.AbortIndex
    rules: int


def posting_id(card: bytes, author: bytes, tap_id: bytes) -> bytes:
    """The name of a tap's money. The ledger posts once for each device and tap id, on each wristband."""
    return sha256(b"tap" + card + author + tap_id).digest()[:POSTING_ID_BYTES]


def independent_amount(card: bytes, fact: Transaction) -> PostedAmount:
    """Of a tap that counts and meets no other of its wristband (:func:`gateway.settlement.ledger.is_independent`)."""
    account, debit_minor = ledger.contra_line(fact)
    name, holder = posting_id(card, fact.author, fact.tap_id), ledger.Account.CARD_LIABILITY
    place = (fact.log, fact.seq, fact.entry_id)
    return PostedAmount(name, 1, card, fact.operation, account, holder, debit_minor, AdjustmentReason.NONE, *place)


def posted_amounts(card: WristbandHistory) -> Iterator[PostedAmount]:
    """Of every tap of a wristband, of what the venue bears, and of its loss if it may seem to have one."""
    by_name: defaultdict[bytes, list[Transaction]] = defaultdict(list)
    for fact in card.facts:
        by_name[posting_id(card.card, fact.author, fact.tap_id)].append(fact)
    everything, meets = _wristband_revision(card), _TapDependencies(card.facts)
    for name, facts in by_name.items():
        posted = (fact for fact in facts if _holder_account(card, fact) is not None)
        said = next(posted, None) or min(facts, key=lambda fact: fact.entry_id)
        met = meets.closure(said)
        if any(card.logs[fact.log].is_revoked for fact in met):
            revision = everything
        else:
            revision = sum(_entry_revision(card, fact.tap_id, fact) for fact in met)
        yield _tap_amount(card, name, revision, said)
    for claim in card.claims:
        yield _reimbursement_amount(card, claim, everything)
    if card.facts and may_be_overdrawn(card.facts, card):
        yield _loss_amount(card, everything)


def may_be_overdrawn(facts: Collection[Transaction], card: WristbandHistory) -> bool:
    """Whether somebody who holds a part of these taps could see more spent than was ever credited, without a hole.

    On any other wristband each record follows from the one before, down to the blank one, and none is below nothing.
    """
    return (
        len({fact.consumed for fact in facts}) < len(facts)
        or len({(fact.author, fact.tap_id) for fact in facts}) < len(facts)
        or any(
            fact.operation in {MOVED_AWAY, CORRECTED}
            or fact.consumed in card.aborts.of_record
            or _entry_revision(card, fact.tap_id, fact) > 1
            for fact in facts
        )
        or _has_irregular_void(facts)
    )


def _has_irregular_void(facts: Collection[Transaction]) -> bool:
    """Whether a void is not simply the tap after its sale: without the sale, such a one would show a hole."""
    voids = [fact for fact in facts if fact.operation == Operation.VOID]
    if not voids:
        return False
    sales = {(fact.author, fact.tap_id): fact for fact in facts if fact.operation == Operation.SALE}
    return len({(void.author, void.voided) for void in voids}) < len(voids) or any(
        (sale := sales.get((void.author, void.voided))) is None
        or sale.written != void.consumed
        or sale.amount_minor < void.amount_minor
        for void in voids
    )


def _tap_amount(card: WristbandHistory, name: bytes, revision: int, fact: Transaction) -> PostedAmount:
    account, holder = ledger.CONTRA_ACCOUNT.get(fact.operation, ledger.Account.MOVED), _holder_account(card, fact)
    debit_minor = 0 if holder is None else card.books.lines[fact.entry_id, account]
    reason, place = _adjustment_reason(card, fact, holder), (fact.log, fact.seq, fact.entry_id)
    holder = holder or ledger.Account.CARD_LIABILITY
    return PostedAmount(name, revision, card.card, fact.operation, account, holder, debit_minor, reason, *place)


def _holder_account(card: WristbandHistory, fact: Transaction) -> ledger.Account | None:
    """Which account the ledger has beside a tap's; None where nothing is posted."""
    for holder in (ledger.Account.CARD_LIABILITY, ledger.Account.SUSPENSE):
        if (fact.entry_id, holder) in card.books.lines:
            return holder
    return None


def _adjustment_reason(card: WristbandHistory, fact: Transaction, holder: ledger.Account | None) -> AdjustmentReason:
    if holder is ledger.Account.CARD_LIABILITY or (holder is None and fact.operation == CORRECTED):
        return AdjustmentReason.NONE
    log = card.logs[fact.log]
    if ledger.is_aborted(fact.tap_id, fact, card.aborts, card.logs):
        return AdjustmentReason.ABORTED
    if holder is ledger.Account.SUSPENSE:
        return AdjustmentReason.REVOKED if log.is_revoked else AdjustmentReason.CONTESTED
    return AdjustmentReason.UNFOUNDED if fact.operation == Operation.VOID else AdjustmentReason.REPEATED


def _reimbursement_amount(card: WristbandHistory, claim: ReimbursementClaim, revision: int) -> PostedAmount:
    name = sha256(b"borne" + card.card + claim.entry_id).digest()[:POSTING_ID_BYTES]
    debit_minor = card.books.lines.get((claim.entry_id, ledger.Account.BORNE_BY_VENUE), 0)
    reason, place = (
        AdjustmentReason.NONE if debit_minor else AdjustmentReason.UNFOUNDED,
        (claim.log, claim.seq, claim.entry_id),
    )
    account, holder = ledger.Account.BORNE_BY_VENUE, ledger.Account.CARD_LIABILITY
    return PostedAmount(name, revision, card.card, REIMBURSEMENT, account, holder, debit_minor, reason, *place)


def _loss_amount(card: WristbandHistory, revision: int) -> PostedAmount:
    """It is nobody's sale; the entry is one of the wristband's, the same for whoever holds the same."""
    name = sha256(b"loss" + card.card).digest()[:POSTING_ID_BYTES]
    debit_minor = 0 if card.books.has_holes else max(0, -card.books.account.balance_minor)
    shown = max(card.facts, key=lambda fact: fact.entry_id)
    place = (shown.log, shown.seq, shown.entry_id)
    return PostedAmount(
        name,
        revision,
        card.card,
        LOSS,
        ledger.Account.LOSS,
        ledger.Account.CARD_LIABILITY,
        debit_minor,
        AdjustmentReason.NONE,
        *place,
    )


# -- How much is known ---------------------------------------------------------------------------------------------


def _entry_revision(card: WristbandHistory, tap_id: bytes, place: Transaction | ReimbursementClaim) -> int:
    """Of one entry: itself, what was heard about its log's standing, and its aborts with theirs."""
    aborts = sum(
        1 + _trust_revision(card, abort) for abort in ledger.find_aborts(tap_id, place, card.aborts, card.logs)
    )
    return 1 + _trust_revision(card, place) + aborts


def _trust_revision(card: WristbandHistory, place: Transaction | ReimbursementClaim | ledger.AbortRow) -> int:
    return card.logs[place.log].revision(place.seq, place.entry_id)


def _wristband_revision(card: WristbandHistory) -> int:
    read = {fact.consumed for fact in card.facts}
    given_up = (abort for record in read for abort in card.aborts.of_record.get(record, ()))
    # Only what a revoked device signed counts otherwise by newer rules (mesh.views.membership.rules_version).
    rules = card.rules if any(card.logs[fact.log].is_revoked for fact in card.facts) else 0
    return (
        rules
        + sum(_entry_revision(card, fact.tap_id, fact) for fact in card.facts)
        + sum(_entry_revision(card, claim.entry_id, claim) for claim in card.claims)
        + sum(1 + _trust_revision(card, abort) for abort in given_up)
    )


class _TapDependencies:
    """Which taps of a wristband decide about each other: by the ledger's rules, and nearly always none."""

    def __init__(self, facts: Sequence[Transaction]) -> None:
        self._facts: defaultdict[Hashable, list[Transaction]] = defaultdict(list)
        for fact in facts:
            for place in _index_keys(fact):
                self._facts[place].append(fact)

    def closure(self, fact: Transaction) -> Collection[Transaction]:
        """The tap, and every other one that its worth rests on."""
        found, pending = {fact}, [fact]
        while pending:
            for place in _lookup_keys(pending.pop()):
                new = [other for other in self._facts.get(place, ()) if other not in found]
                found.update(new)
                pending += new
        return found


def _index_keys(fact: Transaction) -> list[Hashable]:
    """Under what others find this tap."""
    places: list[Hashable] = [("id", fact.author, fact.tap_id), ("write", fact.consumed, fact.written)]
    return [*places, ("voids", fact.author, fact.voided)] if fact.operation == Operation.VOID else places


def _lookup_keys(fact: Transaction) -> list[Hashable]:
    """What a tap looks for. A sale does not ask for its voids: it is worth what it is."""
    places = _index_keys(fact)
    return [*places, ("id", fact.author, fact.voided)] if fact.operation == Operation.VOID else places
