"""The cards of a venue, folded from every money entry held here: balances, conflicts, holds.

Order-independent: the view of a set of entries is the same whatever order, path or partition brought them. A card's
facts are kept packed, 103 bytes a tap, and evaluated when somebody asks, so that a fold costs a few microseconds and
400,000 taps fit into a small board's memory.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple, TypeAlias

from mesh.core.chain import EntryBatch, Fields, Genesis, KnownHead
from mesh.core.kinds import Kind, Operation
from mesh.core.revocation import RevocationStatement
from mesh.entries.reimbursement import decode_reimbursement
from mesh.entries.rules import RULES_CORROBORATION, RULES_INITIAL
from mesh.entries.tap_body import TapValues, decode_abort, decode_tap, decode_taps
from mesh.entries.tap_validation import (
    LogAuthor,
    TapRejection,
    TapValidation,
    VoidOrReissue,
    abort_applies,
    author_of,
    validate_taps,
)
from mesh.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.entries.wristband_record import is_parent, record_hash
from mesh.errors import PeerError
from mesh.views.membership.trust import TrustView
from mesh.views.wristbands.account import ConflictBranches, WristbandAccount, compute_account
from mesh.views.wristbands.packed_transactions import PACKED, TAP_ID_AT, canonical_form, collides, contains_field
from mesh.views.wristbands.reimbursements import ReimbursementClaim, apply_reimbursements
from mesh.views.wristbands.reissues import find_duplicate_reissues, record_after_reissue
from mesh.views.wristbands.uncorroborated import exclude_uncorroborated, uncorroborated_revoked_taps

_TAP: Final = int(Kind.TAP)


@dataclass(frozen=True, slots=True)
class TapRef:
    """Where a counted tap is and what it did: enough to show it and to fetch it as evidence."""

    log_id: bytes
    seq: int
    tap_id: bytes
    card: bytes
    operation: Operation
    amount_minor: int
    consumed: bytes
    """First 16 bytes of the hash of the record it read."""
    written: bytes
    """First 16 bytes of the hash of the record it wrote."""


@dataclass(frozen=True, slots=True)
class Conflict:
    """Two or more signed taps with different tap ids that consumed one record of one card."""

    card: bytes
    consumed: bytes
    taps: tuple[TapRef, ...]
    at_risk_minor: int
    """At most this much was spent by a copy: all branches but the smallest."""


class WristbandStatus(Enum):
    """What a reader may do with a card, from everything known here."""

    OPEN = "open"
    HELD = "held"


@dataclass(frozen=True, slots=True)
class WristbandStanding:
    """The answer to: this card shows this record; what is known here that speaks against it?"""

    status: WristbandStatus
    conflicts: tuple[Conflict, ...]
    """Why it is held."""
    consumed_by: TapRef | None
    """A known tap that already consumed the record shown: the record is old (rollback or copy)."""
    sibling: TapRef | None
    """A known tap that consumed the parent of the record shown but wrote another record (copy)."""
    unvouched: str | None = None
    """The record shown was written by this device, which is revoked, and no entry that counts here says so: unknown."""
    replaced_by: TapRef | None = None
    """The reissue that moved this card's account to another wristband: this one is dead."""


@dataclass(slots=True)
class _Log:
    log_id: bytes
    author: LogAuthor
    known_heads: tuple[KnownHead, ...]


class _AbortRef(NamedTuple):
    """Where an abort stands: this view's number of the log, seq, and 16 bytes of the entry's id."""

    log: int
    seq: int
    entry_id: bytes


_Listener: TypeAlias = "Callable[[bytes, Sequence[bytes], Sequence[TapValues | None], Sequence[TapValidation]], None]"


@dataclass(slots=True)
class InternPool:
    """What the views of many devices in one process have in common (a simulator's): equal facts are one object."""

    numbers: dict[bytes, int] = field(default_factory=dict)
    """Every log has the same number in all of them."""
    known: dict[bytes, bytes] = field(default_factory=dict)
    """The first of all equal byte strings. May be cleared at any time: what is shared stays shared."""
    ordered: dict[bytes, bytes] = field(default_factory=dict)
    """Facts as a digest takes them, by facts as they are held."""

    def one(self, value: bytes) -> bytes:
        return self.known.setdefault(value, value)


class WristbandsView:
    """The fold. One instance per node; it sees each entry at least once, in any order.

    `trust` says which entries count; it is the caller's where other views ask it too.
    """

    def __init__(self, trust: TrustView | None = None, sharing: InternPool | None = None) -> None:
        self.trust = TrustView() if trust is None else trust
        self._cards: dict[bytes, bytes] = {}
        self._logs: dict[int, _Log] = {}
        self._log_numbers: dict[bytes, int] = {}
        self._sharing = sharing
        self._aborts: dict[bytes, dict[_AbortRef, None]] = {}
        self._given_up: dict[bytes, set[_AbortRef]] = {}
        """The same by 16 bytes of the hash of the record that may be on a card all the same."""
        self._others_folded = 0
        """Aborts, and what the venue bears."""
        self._newest: tuple[tuple[bytes, int, int, bool], bytes, WristbandAccount] | None = None
        """The account that was evaluated last, and what it rests on: a tap asks for one card several times."""
        self._refused: dict[tuple[int, int], TapRejection] = {}
        self._collided: set[bytes] = set()
        self._voided: dict[bytes, bytes] = {}
        """By 16 bytes of a void's entry id: the tap id that it takes back."""
        self._awaited: dict[bytes, set[bytes]] = {}
        """Cards with a void whose sale is not held yet, by the sale's tap id."""
        self._replaces: dict[bytes, set[bytes]] = {}
        """By wristband that was reissued: the wristbands whose accounts it took over."""
        self._after: dict[bytes, bytes] = {}
        """By record that a reissue replaced: the one that the next reissue of the same account names."""
        self._claims: dict[bytes, dict[ReimbursementClaim, None]] = {}
        """By card: what tills say that the venue bears."""
        self._reported: dict[tuple[bytes, bytes], set[bytes]] = {}
        """By card and record consumed: the entries of conflicts that were reported."""
        self.rules: Callable[[], int] = lambda: RULES_INITIAL
        """The rules of money that the event goes by (mesh.views.membership.rules_version); set by who has the venue
        document."""
        self.judged: _Listener | None = None
        """Told of taps as they are folded, by log: ids, bodies as decoded, and what the rules made of them."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Say who writes a log, before its first entry is folded."""
        if log_id not in self._log_numbers:
            number = len(self._logs)
            if self._sharing is not None:
                number = self._sharing.numbers.setdefault(log_id, len(self._sharing.numbers))
            self._log_numbers[log_id] = number
            self._logs[number] = _Log(log_id, author_of(genesis.certificate), genesis.known_heads)
            self.trust.open_log(log_id, genesis.certificate.serial)

    def fold(self, run: EntryBatch) -> list[bytes]:
        """Take in a run of an opened log; return the cards that have a conflict now that was not there before."""
        number = self._log_numbers[run.log_id]
        touched: list[bytes] = []
        version = self.trust.version
        self.trust.fold(run)
        if all(fields[5] == _TAP for fields in run.fields):
            self._fold_taps(number, run.fields, run.ids, touched)
        else:
            taps = [at for at, fields in enumerate(run.fields) if fields[5] == _TAP]
            self._fold_taps(number, [run.fields[at] for at in taps], [run.ids[at] for at in taps], touched)
            aborts = [at for at, fields in enumerate(run.fields) if fields[5] == Kind.ABORT]
            for at in aborts:
                place = _AbortRef(number, run.fields[at][2], run.ids[at][:HASH_PREFIX_BYTES])
                self._fold_abort(place, run.fields[at][6])
            for at in (at for at, fields in enumerate(run.fields) if fields[5] == Kind.BORNE):
                self._fold_borne(number, run.fields[at], run.ids[at])
            if aborts:
                # What an abort undoes may have stood before another entry of the same tap id, which counts now.
                touched += sorted(self._collided)
        if self.trust.version != version:
            # A revoked log reached its cut: entries that were folded long ago may count from now on.
            touched += sorted(self._collided)
        self._collided.update(touched)
        return self._newly_conflicted(touched)

    def _fold_taps(self, number: int, taps: Sequence[Fields], ids: Sequence[bytes], touched: list[bytes]) -> None:
        decoded = decode_taps([fields[6] for fields in taps])
        judged = validate_taps(decoded, self._logs[number].author)
        if self.judged is not None:
            self.judged(self._logs[number].log_id, ids, decoded, judged)
        cards, pack = self._cards, PACKED.pack
        one = None if self._sharing is None else self._sharing.one
        for fields, identifier, values, found in zip(taps, ids, decoded, judged, strict=True):
            if not isinstance(found, tuple):
                if isinstance(found, TapRejection):
                    self._refuse(number, fields[2], found)
                else:
                    self._fold_about(found, number, fields, identifier, touched)
                continue
            assert values is not None, "what cannot be read is refused as malformed"
            card, consumed = found
            tap_id, operation, amount, _, written, _ = values
            packed = pack(consumed, tap_id, identifier, number, fields[2], amount, operation, written)
            held = cards.get(card)
            if held is None:
                cards[card if one is None else one(card)] = packed if one is None else one(packed)
            elif consumed in held or tap_id in held:
                self._collide(card, held, packed, touched)
            else:
                cards[card] = held + packed if one is None else one(held + packed)
        if self._awaited:
            for values in decoded:
                if values is not None:
                    touched += sorted(self._awaited.pop(values[0], ()))

    def _fold_about(
        self, found: VoidOrReissue, number: int, fields: Fields, identifier: bytes, touched: list[bytes]
    ) -> None:
        """A void or a reissue: few, so there is time for what the loop above has none for."""
        tap = decode_tap(fields[6])

        def keep(card: bytes, consumed: bytes, operation: int) -> None:
            place = (number, fields[2], tap.amount_minor, operation, tap.written)
            packed = PACKED.pack(consumed, tap.tap_id, identifier, *place)
            self._collide(card, self._cards.get(card, b""), packed, touched)

        keep(found.card, found.consumed, found.operation)
        if found.voided:
            self._voided[identifier[:HASH_PREFIX_BYTES]] = found.voided
            if found.card in self._collided:
                touched.append(found.card)
            if not contains_field(self._cards[found.card], TAP_ID_AT, found.voided):
                self._awaited.setdefault(found.voided, set()).add(found.card)
        if found.replaced is not None:
            old, consumed = found.replaced
            keep(old, consumed, MOVED_AWAY)
            self._replaces.setdefault(found.card, set()).add(old)
            self._after[consumed] = record_hash(record_after_reissue(tap.about))[:HASH_PREFIX_BYTES]

    def _collide(self, card: bytes, held: bytes, packed: bytes, touched: list[bytes]) -> None:
        """Perhaps something else consumed the same record, or has the same tap id, or this very entry came again."""
        if not contains_field(held, 0, packed):
            self._cards[card] = held + packed
        if collides(held, packed):
            touched.append(card)

    def _fold_abort(self, place: _AbortRef, body: bytes) -> None:
        try:
            abort = decode_abort(body)
        except PeerError:
            self._refuse(place.log, place.seq, TapRejection.MALFORMED)
            return
        # A dict: whoever signs one tap id over and over is not to make each fold look through all of them.
        self._aborts.setdefault(abort.tap_id, {})[place] = None
        self._given_up.setdefault(abort.written_hash[:HASH_PREFIX_BYTES], set()).add(place)
        self._others_folded += 1

    def _fold_borne(self, number: int, fields: Fields, identifier: bytes) -> None:
        try:
            found = decode_reimbursement(fields[6])
        except PeerError:
            self._refuse(number, fields[2], TapRejection.MALFORMED)
            return
        if Operation.REISSUE not in self._logs[number].author.operations:
            self._refuse(number, fields[2], TapRejection.ROLE)
            return
        place = (identifier[:HASH_PREFIX_BYTES], number, fields[2])
        self._claims.setdefault(found.card, {})[
            ReimbursementClaim(found.consumed, found.tap_id, found.amount_minor, *place)
        ] = None
        self._others_folded += 1

    def _refuse(self, number: int, seq: int, why: TapRejection) -> None:
        """Where a fork has two entries at one seq, the same one of two reasons is kept whichever came first."""
        known = self._refused.setdefault((number, seq), why)
        self._refused[number, seq] = min(known, why, key=lambda refusal: refusal.name)

    def _newly_conflicted(self, cards: Iterable[bytes]) -> list[bytes]:
        return [card for card in dict.fromkeys(cards) if self._has_news(card)]

    def _has_news(self, card: bytes) -> bool:
        """Whether a conflict of this card was not reported: one no two of whose taps were in it before.

        So one that a fork, a ruling or an abort has ended does not hide the card's next, and one more tap, or an end
        that was none in the end, makes no second report.
        """
        has_news = False
        for branches in self.account(card).conflicts:
            known = self._reported.setdefault((card, branches.consumed), set())
            taps = {fact.entry_id for fact in branches.facts}
            has_news |= len(taps & known) <= 1
            known |= taps
        return has_news

    def contest(self, log_id: bytes, from_seq: int) -> list[bytes]:
        """Count nothing of a log from `from_seq` on: it forked there, or a signature in it is bad.

        Never raised again. Returns cards that have a conflict now that was not there before: what is no longer counted
        may have stood before another entry of the same tap id.
        """
        self.trust.contest(log_id, from_seq)
        return self.look_again()

    def revoke(self, statement: RevocationStatement) -> list[bytes]:
        """The authority ended a device's trust, or moved its cut; same answer as :meth:`contest`."""
        self.trust.revoke(statement)
        return self.look_again()

    def forget_reports(self) -> None:
        """What was reported so far reached nobody: a device was put back together. The next report is of everything."""
        self._reported.clear()

    def look_again(self) -> list[bytes]:
        """What counts has changed: the cards that have a conflict now that was not there before."""
        return self._newly_conflicted(sorted(self._collided))

    # -- Asking ----------------------------------------------------------------------------------------------------

    def cards(self) -> Iterable[bytes]:
        """Every card with at least one well-formed tap."""
        return self._cards.keys()

    def taps(self, card: bytes) -> list[tuple[Transaction, bytes]]:
        """Every well-formed tap of a card that is held, whether or not it counts, and the record that it wrote.

        The record that a reissue wrote (`MOVED_AWAY`) is another card's.
        """
        written = [values[7] for values in PACKED.iter_unpack(self._cards.get(card, b""))]
        return list(zip(self._facts(card), written, strict=True))

    def log_ids(self) -> dict[int, bytes]:
        """The logs that were opened, by the numbers that facts name them by."""
        return {number: log.log_id for number, log in self._logs.items()}

    def digest(self) -> bytes:
        """32 bytes over every fact that is held, whether or not it counts: equal for equal sets of entries."""
        digest = hashlib.sha256()
        known = {} if self._sharing is None else self._sharing.ordered
        ids = {number.to_bytes(4, "big"): log.log_id for number, log in self._logs.items()}
        for card in sorted(self._cards):
            held = self._cards[card]
            facts = known.get(held)
            if facts is None:
                facts = known[held] = canonical_form(held, ids)
            digest.update(card + len(facts).to_bytes(4, "big") + facts)
        for card in sorted(self._claims):
            digest.update(card + b"".join(sorted(claim.entry_id for claim in self._claims[card])))
        return digest.digest()

    def account(self, card: bytes) -> WristbandAccount:
        """The venue's ledger of one card, from everything held here."""
        held = self._cards.get(card, b"")
        heeds = self._is_heeded()
        stamp = (card, self.trust.version, self._others_folded, heeds)
        if self._newest is not None and self._newest[0] == stamp and self._newest[1] is held:
            return self._newest[2]
        facts = self._facts(card)
        account = compute_account(facts, self._not_counted(facts))
        if heeds:
            account = exclude_uncorroborated(account, self._is_revoked)
        if card in self._claims:
            account = apply_reimbursements(account, [claim for claim in self._claims[card] if self._stands(claim)])
        self._newest = stamp, held, account
        return account

    def _is_heeded(self) -> bool:
        """Whether what revoked devices say alone gives way: the event's rules say so, and there is such a device."""
        return bool(self.trust.revocations) and self.rules() >= RULES_CORROBORATION

    def _is_revoked(self, log: int) -> bool:
        return self.trust.is_revoked(self._logs[log].log_id)

    def _facts(self, card: bytes) -> list[Transaction]:
        facts = [self._fact(values) for values in PACKED.iter_unpack(self._cards.get(card, b""))]
        if self._voided:
            facts = [
                fact._replace(voided=self._voided[fact.entry_id]) if fact.operation == Operation.VOID else fact
                for fact in facts
            ]
        return facts

    def conflicts(self, card: bytes) -> tuple[Conflict, ...]:
        """Why a card is held, as far as one record shows it; what else does, :meth:`standing` says."""
        return tuple(one for one in self._conflicts(card, self.account(card)) if one.consumed)

    def _conflicts(self, card: bytes, account: WristbandAccount) -> tuple[Conflict, ...]:
        """Its own, and those of every account that came here and went elsewhere too: one of them is too many."""
        own = [self._conflict(card, branches) for branches in account.conflicts]
        if card in self._replaces:
            moved = find_duplicate_reissues(card, self.account, self._replaces, self._after)
            own += [self._conflict(old, branches) for old, branches in moved]
        return tuple(own)

    def all_conflicts(self) -> list[Conflict]:
        """Every conflict at the venue, by card."""
        return [conflict for card in sorted(self._collided) for conflict in self.conflicts(card)]

    def standing(self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes) -> WristbandStanding:
        """What speaks against a card that shows the record with this hash and parent.

        `tap_id` is the caller's own open intent: what that wrote does not speak against the card.
        """
        account = self.account(card)
        shown = record_hash[:16]
        words = uncorroborated_revoked_taps(account.counted, self._is_revoked) if self._is_heeded() else ()
        others = [fact for fact in account.counted if fact.tap_id != tap_id and fact not in words]
        consumed_by = next((fact for fact in others if fact.consumed == shown), None)
        sibling = next((fact for fact in others if is_parent(parent, fact.consumed) and fact.written != shown), None)
        moved = next((fact for fact in others if fact.operation == MOVED_AWAY), None)
        conflicts = self._conflicts(card, account)
        return WristbandStanding(
            status=WristbandStatus.HELD if conflicts else WristbandStatus.OPEN,
            conflicts=conflicts,
            consumed_by=None if consumed_by is None else self.ref(card, consumed_by),
            sibling=None if sibling is None else self.ref(card, sibling),
            replaced_by=None if moved is None else self.ref(card, moved),
        )

    def refused(self) -> dict[tuple[bytes, int], TapRejection]:
        """Money entries that count for nothing, by log and seq, and why."""
        return {(self._logs[number].log_id, seq): why for (number, seq), why in self._refused.items()}

    def writes(self, card: bytes, record_hash: bytes) -> bool:
        """Whether a tap that counts here wrote the record with this hash: then it is vouched for by the venue."""
        return self.writer_of(card, record_hash) is not None

    def writer_of(self, card: bytes, record_hash: bytes) -> tuple[bytes, int] | None:
        """Log id and seq of the tap that wrote the record with this hash, if one that counts here did."""
        written = record_hash[:HASH_PREFIX_BYTES]
        found = next((fact for fact in self.account(card).counted if fact.written == written), None)
        return None if found is None else (self._logs[found.log].log_id, found.seq)

    def writers(self, card: bytes) -> set[bytes]:
        """The logs that hold taps of this card."""
        return {self._logs[fact.log].log_id for fact, _ in self.taps(card)}

    def given_up_by(self, written: bytes) -> frozenset[bytes]:
        """Log keys of the devices that gave up a tap which may have written this record (16 bytes of its hash)."""
        places = self._given_up.get(written, ())
        return frozenset(self._logs[place.log].author.log_key for place in places if not self._is_contested(place))

    def counted(self) -> set[Transaction]:
        """Every tap that counts now, of all cards: to say what a ruling changes."""
        return {fact for card in self._cards for fact in self.account(card).counted}

    def _fact(self, packed: tuple[bytes, bytes, bytes, int, int, int, int, bytes]) -> Transaction:
        consumed, tap_id, entry_id, log, seq, amount, operation, written = packed
        written_hash = record_hash(written)[:HASH_PREFIX_BYTES]
        author = self._logs[log].author.key_id
        return Transaction(consumed, written_hash, tap_id, entry_id, log, seq, amount, operation, author)

    def _not_counted(self, facts: Sequence[Transaction]) -> frozenset[bytes]:
        """Facts that are contested, or that their own device aborted later."""
        return frozenset(f.entry_id for f in facts if self._is_contested(f) or self._is_aborted(f))

    def _is_contested(self, place: Transaction | ReimbursementClaim | _AbortRef) -> bool:
        return not self.trust.counts(self._logs[place.log].log_id, place.seq, place.entry_id)

    def _is_aborted(self, fact: Transaction) -> bool:
        return self._is_undone(fact.tap_id, fact)

    def _stands(self, claim: ReimbursementClaim) -> bool:
        """A till gives it up under the id of the entry itself."""
        return not self._is_contested(claim) and not self._is_undone(claim.entry_id, claim)

    def _is_undone(self, tap_id: bytes, place: Transaction | ReimbursementClaim) -> bool:
        log = self._logs[place.log]
        return any(
            abort_applies(self._logs[abort.log], abort.seq, log, place.seq) and not self._is_contested(abort)
            for abort in self._aborts.get(tap_id, ())
        )

    def _conflict(self, card: bytes, branches: ConflictBranches) -> Conflict:
        taps = tuple(self.ref(card, fact) for fact in branches.facts)
        return Conflict(card, branches.consumed, taps, branches.at_risk_minor)

    def ref(self, card: bytes, fact: Transaction) -> TapRef:
        """Where a fact of a card is to be found."""
        return TapRef(
            self._logs[fact.log].log_id,
            fact.seq,
            fact.tap_id,
            card,
            fact.named_operation,
            fact.amount_minor,
            fact.consumed,
            fact.written,
        )
