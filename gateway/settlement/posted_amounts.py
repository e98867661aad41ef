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

from gateway.settlement.ledger import (
    AGAINST,
    Abort,
    Aborts,
    Account,
    CardBooks,
    LogStanding,
    aborts_of,
    is_aborted,
    lines_of,
)
from mesh.core.kinds import Operation
from mesh.entries.transaction import CORRECTED, MOVED_AWAY, TapFact
from mesh.views.wristbands.reimbursements import Claim

NAME_BYTES: Final = 16
LOSS: Final = 0x100
"""Beside the operations of taps: what a wristband spent beyond its credits."""
BORNE: Final = 0x101
"""What the venue bears of a copy's purchases."""


class Reason(IntEnum):
    """Why a tap is not worth what it says; the numbers are on disk."""

    NONE = 0
    ABORTED = 1
    REVOKED = 2
    CONTESTED = 3
    REPEATED = 4
    UNFOUNDED = 5


class Worth(NamedTuple):
    """The whole worth of one tap, with the entry that says so."""

    name: bytes
    """Of this money for ever: see :func:`name_of`."""
    revision: int
    card: bytes
    operation: int
    """As the wristband's account has it, or :data:`LOSS`, or :data:`BORNE`."""
    account: Account
    holder: Account
    """What stands for the guest's money: the card, or suspense."""
    debit_minor: int
    """On `account`; `holder` has the credit."""
    reason: Reason
    log: int
    seq: int
    entry_id: bytes


@dataclass(frozen=True, slots=True)
class Card:
    """All that is known about one wristband, with the ledger's books of it."""

    card: bytes
    facts: Sequence[TapFact]
    books: CardBooks
    claims: Sequence[Claim]
    logs: Mapping[int, LogStanding]
    aborts: Aborts
    rules: int


def name_of(card: bytes, author: bytes, tap_id: bytes) -> bytes:
    """The name of a tap's money. The ledger posts once for each device and tap id, on each wristband."""
    return sha256(b"tap" + card + author + tap_id).digest()[:NAME_BYTES]


def worth_alone(card: bytes, fact: TapFact) -> Worth:
    """Of a tap that counts and meets no other of its wristband (:func:`gateway.settlement.ledger.stands_alone`)."""
    account, debit_minor = lines_of(fact)
    name, holder = name_of(card, fact.author, fact.tap_id), Account.CARD_LIABILITY
    place = (fact.log, fact.seq, fact.entry_id)
    return Worth(name, 1, card, fact.operation, account, holder, debit_minor, Reason.NONE, *place)


def worths(card: Card) -> Iterator[Worth]:
    """Of every tap of a wristband, of what the venue bears, and of its loss if it may seem to have one."""
    by_name: defaultdict[bytes, list[TapFact]] = defaultdict(list)
    for fact in card.facts:
        by_name[name_of(card.card, fact.author, fact.tap_id)].append(fact)
    everything, meets = _everything_heard(card), _Meeting(card.facts)
    for name, facts in by_name.items():
        posted = (fact for fact in facts if _holder(card, fact) is not None)
        said = next(posted, None) or min(facts, key=lambda fact: fact.entry_id)
        met = meets.all_of(said)
        if any(card.logs[fact.log].is_revoked for fact in met):
            revision = everything
        else:
            revision = sum(_heard(card, fact.tap_id, fact) for fact in met)
        yield _worth(card, name, revision, said)
    for claim in card.claims:
        yield _borne(card, claim, everything)
    if card.facts and may_be_overdrawn(card.facts, card):
        yield _loss(card, everything)


def may_be_overdrawn(facts: Collection[TapFact], card: Card) -> bool:
    """Whether somebody who holds a part of these taps could see more spent than was ever credited, without a hole.

    On any other wristband each record follows from the one before, down to the blank one, and none is below nothing.
    """
    return (
        len({fact.consumed for fact in facts}) < len(facts)
        or len({(fact.author, fact.tap_id) for fact in facts}) < len(facts)
        or any(
            fact.operation in {MOVED_AWAY, CORRECTED}
            or fact.consumed in card.aborts.of_record
            or _heard(card, fact.tap_id, fact) > 1
            for fact in facts
        )
        or _has_odd_void(facts)
    )


def _has_odd_void(facts: Collection[TapFact]) -> bool:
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


def _worth(card: Card, name: bytes, revision: int, fact: TapFact) -> Worth:
    account, holder = AGAINST.get(fact.operation, Account.MOVED), _holder(card, fact)
    debit_minor = 0 if holder is None else card.books.lines[fact.entry_id, account]
    reason, place = _reason(card, fact, holder), (fact.log, fact.seq, fact.entry_id)
    holder = holder or Account.CARD_LIABILITY
    return Worth(name, revision, card.card, fact.operation, account, holder, debit_minor, reason, *place)


def _holder(card: Card, fact: TapFact) -> Account | None:
    """Which account the ledger has beside a tap's; None where nothing is posted."""
    for holder in (Account.CARD_LIABILITY, Account.SUSPENSE):
        if (fact.entry_id, holder) in card.books.lines:
            return holder
    return None


def _reason(card: Card, fact: TapFact, holder: Account | None) -> Reason:
    if holder is Account.CARD_LIABILITY or (holder is None and fact.operation == CORRECTED):
        return Reason.NONE
    log = card.logs[fact.log]
    if is_aborted(fact.tap_id, fact, card.aborts, card.logs):
        return Reason.ABORTED
    if holder is Account.SUSPENSE:
        return Reason.REVOKED if log.is_revoked else Reason.CONTESTED
    return Reason.UNFOUNDED if fact.operation == Operation.VOID else Reason.REPEATED


def _borne(card: Card, claim: Claim, revision: int) -> Worth:
    name = sha256(b"borne" + card.card + claim.entry_id).digest()[:NAME_BYTES]
    debit_minor = card.books.lines.get((claim.entry_id, Account.BORNE_BY_VENUE), 0)
    reason, place = Reason.NONE if debit_minor else Reason.UNFOUNDED, (claim.log, claim.seq, claim.entry_id)
    account, holder = Account.BORNE_BY_VENUE, Account.CARD_LIABILITY
    return Worth(name, revision, card.card, BORNE, account, holder, debit_minor, reason, *place)


def _loss(card: Card, revision: int) -> Worth:
    """It is nobody's sale; the entry is one of the wristband's, the same for whoever holds the same."""
    name = sha256(b"loss" + card.card).digest()[:NAME_BYTES]
    debit_minor = 0 if card.books.has_holes else max(0, -card.books.account.balance_minor)
    shown = max(card.facts, key=lambda fact: fact.entry_id)
    place = (shown.log, shown.seq, shown.entry_id)
    return Worth(
        name, revision, card.card, LOSS, Account.LOSS, Account.CARD_LIABILITY, debit_minor, Reason.NONE, *place
    )


# -- How much is known ---------------------------------------------------------------------------------------------


def _heard(card: Card, tap_id: bytes, place: TapFact | Claim) -> int:
    """Of one entry: itself, what was heard about its log's standing, and its aborts with theirs."""
    aborts = sum(1 + _standing(card, abort) for abort in aborts_of(tap_id, place, card.aborts, card.logs))
    return 1 + _standing(card, place) + aborts


def _standing(card: Card, place: TapFact | Claim | Abort) -> int:
    return card.logs[place.log].revision(place.seq, place.entry_id)


def _everything_heard(card: Card) -> int:
    read = {fact.consumed for fact in card.facts}
    given_up = (abort for record in read for abort in card.aborts.of_record.get(record, ()))
    # Only what a revoked device signed counts otherwise by newer rules (mesh.views.membership.rules_version).
    rules = card.rules if any(card.logs[fact.log].is_revoked for fact in card.facts) else 0
    return (
        rules
        + sum(_heard(card, fact.tap_id, fact) for fact in card.facts)
        + sum(_heard(card, claim.entry_id, claim) for claim in card.claims)
        + sum(1 + _standing(card, abort) for abort in given_up)
    )


class _Meeting:
    """Which taps of a wristband decide about each other: by the ledger's rules, and nearly always none."""

    def __init__(self, facts: Sequence[TapFact]) -> None:
        self._facts: defaultdict[Hashable, list[TapFact]] = defaultdict(list)
        for fact in facts:
            for place in _places(fact):
                self._facts[place].append(fact)

    def all_of(self, fact: TapFact) -> Collection[TapFact]:
        """The tap, and every other one that its worth rests on."""
        found, pending = {fact}, [fact]
        while pending:
            for place in _asks(pending.pop()):
                new = [other for other in self._facts.get(place, ()) if other not in found]
                found.update(new)
                pending += new
        return found


def _places(fact: TapFact) -> list[Hashable]:
    """Under what others find this tap."""
    places: list[Hashable] = [("id", fact.author, fact.tap_id), ("write", fact.consumed, fact.written)]
    return [*places, ("voids", fact.author, fact.voided)] if fact.operation == Operation.VOID else places


def _asks(fact: TapFact) -> list[Hashable]:
    """What a tap looks for. A sale does not ask for its voids: it is worth what it is."""
    places = _places(fact)
    return [*places, ("id", fact.author, fact.voided)] if fact.operation == Operation.VOID else places
