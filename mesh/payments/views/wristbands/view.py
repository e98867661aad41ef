"""The incremental view of all wristbands: balances, double spends and blocks.

Accounts (:mod:`mesh.payments.views.wristbands.account`) are computed only on demand. Only the *candidates* that
:mod:`.views.wristbands.ingest` finds are evaluated for double spends as taps arrive, and again whenever an abort, a
fork or a revocation changes which taps are valid.

`card` is always an 8-byte wristband id, and a hash prefix is the first 16 bytes of a SHA-256 hash.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, KeysView
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec import Struct, field

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Operation, Role
from mesh.core.revocation import RevocationStatement
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.payments.entries.aborted_write import AbortedWrite
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.sighting import decode_sighting, logs_sightings
from mesh.payments.entries.tap_validation import TapRejection
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import ALLOWANCE
from mesh.payments.views.wristbands.aborted_writes import AbortedWritesView
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    SignedAdjustment,
    SignedTopUpCredit,
    WristbandAccount,
)
from mesh.payments.views.wristbands.accounting import Aborts, apply_rules
from mesh.payments.views.wristbands.adjustments import credited_top_ups, latest_adjustments
from mesh.payments.views.wristbands.allowance import is_interrupted_allowance
from mesh.payments.views.wristbands.carry import carry_over
from mesh.payments.views.wristbands.claims import (
    decision_claim,
    decode_manager_claim,
    has_adjustment,
    may_open_case,
    signed_adjustments,
    signed_top_up_credits,
    top_up_claim,
)
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.history import TapRecords
from mesh.payments.views.wristbands.ingest import TapListener, WristbandIngest
from mesh.payments.views.wristbands.opened_logs import OpenedLogs
from mesh.payments.views.wristbands.packed_transactions import PACKED, canonical_form, latest_time_before
from mesh.payments.views.wristbands.payouts import EntryPosition, PayoutsView, in_doubt_minor, paid_out_minor
from mesh.payments.views.wristbands.record_checks import find_evidence
from mesh.payments.views.wristbands.reissues import (
    find_duplicate_reissues,
    find_predecessors,
    paid_before_reissue_minor,
)
from mesh.payments.views.wristbands.risk import assess_at_reader
from mesh.payments.views.wristbands.sightings import SightingsView
from mesh.payments.views.wristbands.standing import Conflict, TapRef, WristbandStanding, WristbandStatus
from mesh.payments.views.wristbands.state import POSITION, Expiry, WristbandState
from mesh.payments.views.wristbands.uncorroborated import corroborated_history
from mesh.replication.trust import TrustView

_VOID: Final = int(Operation.VOID)
_ACCOUNTS_CACHED_MAX: Final = 8


class InternPool(Struct):
    """Interned data that the views of many simulated devices share to save memory."""

    numbers: dict[bytes, int] = field(default_factory=dict)
    """Log numbers by log id. They must agree between views for packed transactions to be equal."""
    known: dict[bytes, bytes] = field(default_factory=dict)
    """Interned byte strings. Safe to clear at any time."""
    ordered: dict[bytes, bytes] = field(default_factory=dict)
    """Cached results of `canonical_form`."""

    def one(self, value: bytes) -> bytes:
        """Intern `value`."""
        return self.known.setdefault(value, value)


class WristbandsView:
    """All wristband accounts known to one device. Entries may be folded in any order, and more than once.

    Pass `trust` to share one :class:`TrustView` with other views. If `tables` come from a checkpoint, open all of its
    logs again before the first query. `rules` returns the event's accounting rules version. `judged` receives each
    folded batch of taps with its validation results.
    """

    def __init__(
        self,
        trust: TrustView | None = None,
        sharing: InternPool | None = None,
        tables: Tables | None = None,
        *,
        rules: Callable[[], int],
        judged: TapListener | None = None,
    ) -> None:
        self.rules, self.judged = rules, judged
        self.trust = TrustView(tables) if trust is None else trust
        tables = tables or Tables()
        self._state = WristbandState(tables)
        self._logs = OpenedLogs(self._state, self.trust, None if sharing is None else sharing.numbers)
        self._aborted_writes = AbortedWritesView(tables, self._counts_aborted_write)
        intern = None if sharing is None else sharing.one
        self._ingest = WristbandIngest(self._state, self._aborted_writes, self._logs.by_number, intern)
        self.payouts = PayoutsView(tables, lambda entry: not self._logs.is_untrusted(entry), lambda: self.rules())  # noqa: PLW0108
        self.sightings = SightingsView(tables, self._counts_sighting)
        self._pool = sharing
        self._accounts_cached_max = _ACCOUNTS_CACHED_MAX
        self._account_cache: dict[bytes, tuple[tuple[bytes, int, int, int], WristbandAccount]] = {}
        """The last computed accounts with their inputs. A tap queries the same wristbands several times."""
        self._carried_cache: dict[tuple[bytes, int, int, int], WristbandAccount] = {}  # Valid until the next tap.
        self._unpacked: tuple[bytes, list[Transaction]] = b"", []
        """The packed transactions that were last unpacked, and the result."""
        self._reported: dict[tuple[bytes, bytes], set[bytes]] = {}
        """Entry ids of the conflicts already reported, by wristband id and consumed record."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Register a log's author. Call this before folding any of its entries."""
        if log_id not in self._logs.numbers:
            self._logs.add(log_id, genesis)
            self.trust.open_log(log_id, genesis.certificate.serial)
            self.trust.link(log_id, genesis)

    def fold(self, run: EntryBatch) -> list[bytes]:
        """Add a batch of an opened money log. Return the ids of the wristbands that have a new conflict."""
        number = self._logs.numbers[run.log_id]
        version = self.trust.version
        self.trust.fold(run)
        has_trust_changed = self.trust.version != version
        # A tap that contradicts no other can still corroborate a revoked device's branch.
        recheck_tapped = bool(self.trust.revocations) and not has_trust_changed
        to_check = self._ingest.fold(number, run, self.judged, recheck_tapped=recheck_tapped)
        self._carried_cache = {}
        if has_trust_changed:
            # A revoked device's log now connects to its cutoff, so entries folded earlier may have become valid.
            to_check += sorted(self._state.candidates)
        return self._newly_conflicted(to_check) if to_check else []

    def fold_decision(
        self,
        log_id: bytes,
        seq: int,
        entry_id: bytes,
        roles: Collection[Role],
        body: bytes,
        kind: int = Kind.CASE_DECISION,
        *,
        time_ms: int = 0,
    ) -> None:
        """Add one of `MANAGER_CLAIM_KINDS` of an opened control log. Ignore it if malformed or not a manager's."""
        try:
            decision = decode_manager_claim(kind, body)
        except PeerError:
            return
        if Role.MANAGER not in roles:
            return
        claim = decision_claim(decision, entry_id[:HASH_PREFIX_BYTES], self._logs.numbers[log_id], seq)
        if isinstance(decision, ManagerAdjustment) and decision.reason is Reason.EXPIRY:
            self._ingest.add_expiry(decision.card, Expiry(claim, -decision.wristband_minor, time_ms))
        else:
            self._ingest.add_claim(decision.card, claim)

    def fold_top_up_claim(self, kind: int, log_id: bytes, seq: int, entry_id: bytes, body: bytes) -> None:
        """Add one of `TOP_UP_CLAIM_KINDS` of a till's opened log. Ignore it if malformed."""
        position = entry_id[:HASH_PREFIX_BYTES], self._logs.numbers[log_id], seq
        with suppress(PeerError):
            self._ingest.add_claim(*top_up_claim(kind, body, self.trust.author(log_id) or 0, position))

    def forget_unsigned(self, card: bytes) -> None:
        """Drop the decisions and expiries that a preview has folded at seq 0, where no log has one."""
        if signed := {claim: None for claim in self._state.claims.pop(card) or () if claim.seq}:
            self._state.claims[card] = signed
        if expiries := [expiry for expiry in self._state.expiries.pop(card) or () if expiry.claim.seq]:
            self._state.expiries[card] = expiries
        self._state.adjustments += 1

    def fold_payout(
        self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes, *, kind: int, time_ms: int
    ) -> None:
        """Add an entry about bank payouts of an opened control log. Ignore it if malformed or not a manager's."""
        if Role.MANAGER in roles:
            position = EntryPosition(self._logs.numbers[log_id], seq, entry_id[:HASH_PREFIX_BYTES])
            self.payouts.add(kind, body, position, time_ms)
            self._state.adjustments += 1

    def fold_sighting(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add a SIGHTING of an opened control log. Ignore it if malformed or not a reader's or till's."""
        if not SELLING.isdisjoint(roles):
            position = EntryPosition(self._logs.numbers[log_id], seq, entry_id[:HASH_PREFIX_BYTES])
            with suppress(PeerError):
                self.sightings.add(decode_sighting(body), position)

    def _counts_sighting(self, entry: EntryPosition) -> bool:
        roles = self._logs.by_number[entry.log].author.selling_roles
        return logs_sightings(roles, self.rules()) and not self._logs.is_untrusted(entry)

    def _counts_aborted_write(self, entry: EntryPosition, written: bytes) -> bool:
        is_aborted_by_author = self._logs.by_number[entry.log].author.log_key in self.given_up_by(written)
        return is_aborted_by_author and not self._logs.is_untrusted(entry)

    def _newly_conflicted(self, cards: Iterable[bytes]) -> list[bytes]:
        return [card for card in dict.fromkeys(cards) if self._note_new_conflicts(card)]

    def _note_new_conflicts(self, card: bytes) -> bool:
        """Mark the wristband's conflicts as reported, and return True if any of them is new.

        A provable conflict is new unless two of its valid taps were already reported. So a resolved conflict does not
        hide a later one, while a conflict that gains a tap, or disappears and returns, is not reported twice. One that
        only links reveal is reported once, and again when it becomes provable, because only a report starts a proof.
        """
        is_new = False
        for branches in blocking_conflicts(self.own_account(card)):
            is_new |= (card, branches.consumed) not in self._reported
            reported = self._reported.setdefault((card, branches.consumed), set())
            if provable := branches.provable_part():
                taps = {txn.entry_id for txn in provable.facts}
                is_new |= len(taps & reported) <= 1
                reported |= taps
        return is_new

    def contest(self, log_id: bytes, from_seq: int) -> list[bytes]:
        """Distrust a log from `from_seq` on, after a fork or a bad signature. The bound can only decrease.

        Return the wristbands that have a new conflict, which happens if a distrusted tap was shadowing a duplicate.
        """
        self.trust.contest(log_id, from_seq)
        return self.look_again()

    def revoke(self, statement: RevocationStatement) -> list[bytes]:
        """Apply a verified revocation or a changed cutoff. Return the wristbands that have a new conflict."""
        self.trust.revoke(statement)
        return self.look_again()

    def forget_reports(self) -> None:
        """Treat all conflicts as unreported. Call this after replaying the logs at start-up, when nobody listens."""
        self._reported.clear()

    def look_again(self) -> list[bytes]:
        """Re-evaluate all candidates after a change of trust or rules. Return the wristbands with a new conflict."""
        return self._newly_conflicted(sorted(self._state.candidates))

    # -- Queries ---------------------------------------------------------------------------------------------------

    def cards(self) -> KeysView[bytes]:
        """Return the ids of all wristbands with at least one well-formed tap."""
        return KeysView(self._state.packed)

    def known_cards(self) -> set[bytes]:
        """Like :meth:`cards`, but include the wristbands without taps that are known (:meth:`is_known`)."""
        candidates = {*self._state.claims, *self.sightings.all_cards()}
        return {*self._state.packed, *filter(self.is_known, candidates)}

    def is_known(self, card: bytes) -> bool:
        """Return True if a wristband has a tap, or if its taps are all lost but a reader has seen it.

        One whose first top-up was interrupted is known once a manager has credited that.
        """
        if card in self._state.packed or self.sightings.records(card):
            return True
        return card in self._state.claims and bool(credited_top_ups(self.account(card)))

    def taps(self, card: bytes) -> list[tuple[Transaction, bytes]]:
        """Return each well-formed transaction of a wristband, valid or not, with the record that it wrote.

        For an outgoing reissue (`MOVED_AWAY`), that record belongs to the new wristband.
        """
        written = [values[7] for values in PACKED.iter_unpack(self._state.packed.get(card) or b"")]
        return list(zip(self._transactions(card), written, strict=True))

    def time_ms(self, card: bytes, txn: Transaction) -> int:
        """Return the time of one of a wristband's transactions, by its author's clock."""
        return next(int(row[-1]) for row in PACKED.iter_unpack(self._state.packed[card]) if row[2] == txn.entry_id)

    def last_tap_ms(self, card: bytes) -> int:
        """Return the latest time of a wristband's transactions, valid or not, or 0. It computes no account."""
        return max((int(row[-1]) for row in PACKED.iter_unpack(self._state.packed.get(card) or b"")), default=0)

    def latest_ms_before(self, card: bytes, written: bytes) -> int:
        """Return an upper bound on the times of the taps that led up to a record, without computing an account."""
        return latest_time_before(self._state.packed.get(card) or b"", written)

    def trusted_records(self, card: bytes) -> set[bytes]:
        """Return the records that trusted entries wrote to a wristband, including those of aborted taps."""
        taps = self.taps(card)
        return {written for txn, written in taps if txn.operation != MOVED_AWAY and not self._logs.is_untrusted(txn)}

    def seen_records(self, card: bytes) -> list[bytes]:
        """Return the sighted records, with their signatures or MACs, if no trusted entry wrote them."""
        seen = self.sightings.records(card)
        written = self.trusted_records(card) if seen else ()
        return [sealed for sealed in seen if sealed[:RECORD_BYTES] not in written]

    def parent_read(self, card: bytes, txn: Transaction) -> bytes:
        """Return the `parent` field of the record that one of a wristband's taps read."""
        return _read_records(self._state.packed[card], txn).parent

    def was_read(self, card: bytes, digest: bytes) -> bool:
        """Return True if a valid tap or a sighting has the record with this hash, or one that directly follows it."""
        read = [(txn.consumed, self.parent_read(card, txn)) for txn in self.account(card).counted]
        read += [
            (record_hash(seen), decode_record(seen[:RECORD_BYTES]).parent) for seen in self.sightings.records(card)
        ]
        return any(digest.startswith(record) or is_parent(parent, digest) for record, parent in read)

    def replaced_by_reissue(self, card: bytes) -> frozenset[bytes]:
        """Return the ids of the old wristbands that a well-formed reissue, valid or not, moved onto this one."""
        return frozenset(self._state.replaces.get(card) or ())

    def reissued_cards(self) -> set[bytes]:
        """Return the ids of all old wristbands that :meth:`replaced_by_reissue` names."""
        return {old for _, replaced in self._state.replaces.items() for old in replaced}

    def log_ids(self) -> dict[int, bytes]:
        """Return the ids of the opened logs, by the local numbers used in `Transaction.log`."""
        return {number: log.log_id for number, log in self._logs.by_number.items()}

    def digest(self) -> bytes:
        """Return a SHA-256 digest of all transactions, claims and payouts, valid or not, for comparing replicas."""
        digest = hashlib.sha256()
        cache = {} if self._pool is None else self._pool.ordered
        ids = {number.to_bytes(4, "big"): log.log_id for number, log in self._logs.by_number.items()}
        for card in sorted(self._state.packed):
            stored = self._state.packed[card]
            canonical = cache.get(stored)
            if canonical is None:
                canonical = cache[stored] = canonical_form(stored, ids)
            digest.update(card + len(canonical).to_bytes(4, "big") + canonical)
        for card in sorted({*self._state.claims, *self._state.expiries}):
            digest.update(card + b"".join(sorted(claim.entry_id for claim in self._state.claims_of(card))))
        for card in self.payouts.wristbands():
            digest.update(card + b"".join(self.payouts.entry_ids(card)))
        return digest.digest()

    def account(self, card: bytes) -> WristbandAccount:
        """Compute a wristband's account from the entries folded so far. An unknown wristband has an empty account."""
        key = card, self.trust.version, self._state.adjustments, self.rules()
        if (account := self._carried_cache.get(key)) is None:
            kept = self._carried_cache if len(self._carried_cache) < self._accounts_cached_max else {}
            account = kept[key] = carry_over(self, card)
            self._carried_cache = kept
        return account

    def reset_account_cache(self, accounts_max: int = _ACCOUNTS_CACHED_MAX) -> None:
        """Forget the computed accounts, and keep up to this many from now on. The default suits a tap."""
        self._accounts_cached_max = accounts_max
        self._account_cache = {}
        self._carried_cache = {}

    def own_account(self, card: bytes) -> WristbandAccount:
        """Like :meth:`account`, but without what is carried over between a guest's wristbands."""
        stored = self._state.packed.get(card) or b""
        rules = self.rules()
        inputs = (stored, self.trust.version, self._state.adjustments, rules)
        if (cached := self._account_cache.get(card)) is not None and cached[0] == inputs:
            return cached[1]
        transactions = self._transactions(card)
        claims = filter(self._logs.is_claim_valid, self._state.claims_of(card))
        invalid_ids = self._logs.invalid_ids(transactions, rules)
        account = apply_rules(
            rules,
            transactions,
            invalid_ids,
            claims,
            is_revoked=self._logs.is_revoked,
            aborts=Aborts(self.is_aborted, lambda record: bool(self.given_up_by(record)), self.is_tap_aborted),
            read=partial(_read_records, stored),
            payouts=self.payouts.of(card),
        )
        if len(self._account_cache) >= self._accounts_cached_max:
            self._account_cache.clear()
        self._account_cache[card] = inputs, account
        return account

    def virtual_record(self, reissue: Transaction) -> bytes:
        """Return the hash prefix of the record that an outgoing reissue leaves behind."""
        return self._state.virtual_records[reissue.consumed]

    def adjusted_at(self, serial: int) -> list[bytes]:
        """Return the wristbands with an adjustment, in effect or not, that names this device. It reads no account."""
        return [
            card
            for card, claims in self._state.claims.items()
            if any(signed.body.serial == serial for signed in signed_adjustments(claims))
        ]

    def may_be_adjusted(self, card: bytes) -> bool:
        """Return False if no adjustment, in effect or not, names this wristband. It reads no account."""
        return card in self._state.claims or card in self._state.expiries

    def adjustments(self, *reasons: Reason, only: Iterable[bytes] | None = None) -> list[SignedAdjustment]:
        """Return the adjustments in effect, also those without a wristband. Naming `reasons` saves other accounts."""
        wanted = reasons or tuple(Reason)
        if only is not None:
            return [
                signed for card in only for signed in self.account(card).adjustments if signed.body.reason in wanted
            ]
        cards = {card for card, claims in self._state.claims.items() if has_adjustment(claims, wanted)}
        in_effect = (signed for card in cards for signed in self.account(card).adjustments)
        found = [signed for signed in in_effect if signed.body.reason in wanted]
        if Reason.EXPIRY in wanted:
            for card, stored in self._state.expiries.items():
                if card not in cards:
                    found += signed_adjustments(expiry.claim for expiry in self._expiries_in_effect(stored))
        return sorted(found, key=lambda signed: signed.body.card)

    def scan_expiries(self) -> Iterator[tuple[bytes, Expiry]]:
        """Yield the expiries in effect, with their wristband ids. No checkpoint may be saved meanwhile."""
        for card, stored in self._state.expiries.scan():
            for expiry in self._expiries_in_effect(stored):
                yield card, expiry

    def _expiries_in_effect(self, stored: Iterable[Expiry]) -> list[Expiry]:
        """No tap makes an expiry lapse, so this needs no account."""
        if not rules_of(self.rules()).has_adjustments:
            return []
        valid = [expiry for expiry in stored if self._logs.is_claim_valid(expiry.claim)]
        if len(valid) == 1:
            return valid
        by_id = {expiry.claim.entry_id: expiry for expiry in valid}
        latest = latest_adjustments(signed_adjustments(expiry.claim for expiry in valid))
        return [by_id[signed.entry_id] for signed in latest]

    def top_up_credits(self) -> list[tuple[SignedTopUpCredit, int]]:
        """Return the top-up credits that nothing supersedes, each with the amount that it still grants."""
        cards = (card for card, claims in self._state.claims.items() if any(signed_top_up_credits(claims)))
        return [
            (signed, sum(credit.amount_minor for credit in account.borne if credit.entry_id == signed.entry_id))
            for account in map(self.account, sorted(cards))
            for signed in account.top_up_credits
        ]

    def _transactions(self, card: bytes) -> list[Transaction]:
        stored, (packed, transactions) = self._state.packed.get(card) or b"", self._unpacked
        if stored != packed:
            transactions = [self._unpack(values) for values in PACKED.iter_unpack(stored)]
            self._unpacked = stored, transactions
        return [
            txn._replace(voided=self._state.voided[txn.entry_id]) if txn.operation == _VOID else txn
            for txn in transactions
        ]

    def conflicts(self, card: bytes) -> tuple[Conflict, ...]:
        """Return the provable conflicts that block a wristband. :meth:`standing` adds those that have no proof."""
        return tuple(
            self._conflict(old, provable)
            for old, branches in self._blocking(card, self.account(card))
            if (provable := branches.provable_part())
        )

    def _blocking(self, card: bytes, account: WristbandAccount) -> list[tuple[bytes, ConflictBranches]]:
        """Return the wristband's blocking conflicts, and the duplicate reissues of any account moved onto it."""
        return [(card, branches) for branches in blocking_conflicts(account)] + self.duplicate_reissues(card)

    def duplicate_reissues(self, card: bytes) -> list[tuple[bytes, ConflictBranches]]:
        """Return the accounts that were moved both onto this wristband and elsewhere, each with its conflict."""
        if card not in self._state.replaces:
            return []
        return find_duplicate_reissues(card, self.account, self._state.replaces, self._state.virtual_records)

    def predecessors(self, card: bytes) -> list[WristbandAccount]:
        """Return the accounts whose money valid reissues have moved to this wristband, directly or not."""
        return list(find_predecessors(card, self.account, self._state.replaces))

    def all_conflicts(self) -> list[Conflict]:
        """Return the venue's conflicts, including those that a manager unblocked, ordered by wristband id."""
        cards = self.conflict_candidates()
        return [self._conflict(card, branches) for card in cards for branches in self.account(card).conflicts]

    def conflict_candidates(self) -> list[bytes]:
        """Return the sorted ids of the wristbands that may have a conflict."""
        return sorted({*self._state.candidates, *self._state.claims})

    def case_candidates(self) -> list[bytes]:
        """Like :meth:`conflict_candidates`, with every replaced wristband, but not those that were merely adjusted."""
        claimed = self._state.claims.items()
        decided = (card for card, claims in claimed if any(map(may_open_case, claims)))
        return sorted({*self._state.candidates, *decided})

    def standing(self, card: bytes, record_hash: bytes, parent: bytes, tap_id: bytes) -> WristbandStanding:
        """Check a presented record, given by its hash and `parent` field, against the wristband's known history.

        `tap_id` is the caller's tap in progress. Its writes are ignored, so that a retry does not look like a clone.
        """
        account = self.account(card)
        # A stolen reader may have invented taps (spec/money.md, "Uncorroborated branches").
        others = [txn for txn in corroborated_history(account, self._logs.is_revoked) if txn.tap_id != tap_id]
        consumed_by, sibling, moved, is_rejected = find_evidence(account, others, record_hash, parent)
        conflicts = tuple(self._conflict(old, branches) for old, branches in self._blocking(card, account))
        predecessors = self.predecessors(card)
        is_predecessor_paid_out = paid_before_reissue_minor(predecessors) > 0
        return WristbandStanding(
            status=WristbandStatus.HELD if conflicts else WristbandStatus.OPEN,
            conflicts=conflicts,
            consumed_by=None if consumed_by is None else self.ref(card, consumed_by),
            sibling=None if sibling is None else self.ref(card, sibling),
            replaced_by=None if moved is None else self.ref(card, moved),
            is_rejected_copy=is_rejected,
            is_paid_out=is_predecessor_paid_out or paid_out_minor(account.payouts) > 0,
            is_predecessor_paid_out=is_predecessor_paid_out,
            in_doubt_minor=sum(in_doubt_minor(member.payouts) for member in (account, *predecessors)),
            at_risk_minor=sum(risk.at_risk_minor for risk in assess_at_reader(account).values()) if conflicts else 0,
        )

    def refused(self) -> dict[tuple[bytes, int], TapRejection]:
        """Return the reason for each rejected money entry, by log id and seq."""
        positions = ((POSITION.unpack(position), reason) for position, reason in self._state.rejected.items())
        return {(self._logs.by_number[number].log_id, seq): reason for (number, seq), reason in positions}

    def writes(self, card: bytes, record_hash: bytes) -> bool:
        """Return True if a valid tap wrote the record with this hash."""
        return self.writer_of(card, record_hash) is not None

    def writer_of(self, card: bytes, record_hash: bytes) -> tuple[bytes, int] | None:
        """Return the log id and seq of the valid tap that wrote the record with this hash, or None."""
        written = record_hash[:HASH_PREFIX_BYTES]
        writer = next((txn for txn in self.account(card).counted if txn.written == written), None)
        return None if writer is None else (self._logs.by_number[writer.log].log_id, writer.seq)

    def writers(self, card: bytes) -> set[bytes]:
        """Return the ids of the logs that contain taps of this wristband."""
        return {self._logs.by_number[txn.log].log_id for txn, _ in self.taps(card)}

    def given_up_by(self, written: bytes) -> frozenset[bytes]:
        """Return the log keys of the devices whose trusted aborts name the record with the hash prefix `written`."""
        aborts = self._state.aborts_by_record.get(written) or ()
        return frozenset(
            self._logs.by_number[abort.log].author.log_key for abort in aborts if not self._logs.is_untrusted(abort)
        )

    def aborted_writes(self, card: bytes) -> list[AbortedWrite]:
        """Return the torn taps of a wristband that trusted devices have aborted. Any of them may be on a chip."""
        return self._aborted_writes.of(card)

    def aborting_keys(self, written: bytes) -> set[bytes]:
        """Like :meth:`given_up_by`, but include untrusted aborts."""
        return {
            self._logs.by_number[abort.log].author.log_key for abort in self._state.aborts_by_record.get(written) or ()
        }

    def is_parent_aborted(self, parent: bytes) -> bool:
        """Return True if a trusted abort names the record that a `parent` field refers to. This scans all aborts."""
        return any(is_parent(parent, record) and self.given_up_by(record) for record in self._state.aborts_by_record)

    def is_tap_aborted(self, tap_id: bytes) -> bool:
        """Return True if a trusted abort names this tap id, which need not have an entry."""
        return not all(map(self._logs.is_untrusted, self._state.aborts_by_tap.get(tap_id) or ()))

    def aborts_of(self, tap_id: bytes) -> list[EntryPosition]:
        """Return the trusted aborts that name this tap id."""
        return [abort for abort in self._state.aborts_by_tap.get(tap_id) or () if not self._logs.is_untrusted(abort)]

    def has_aborted_credit(self, card: bytes) -> bool:
        """Return True if a trusted device aborted a torn credit of this wristband, which a copy may still show."""
        return bool(self.credits_aborted_by(card))

    def credits_aborted_by(self, card: bytes) -> set[bytes]:
        """Return the key ids of the trusted devices that have aborted a torn credit of this wristband."""
        aborts = self._state.aborted_credits.get(card) or ()
        return {self._logs.by_number[abort.log].author.key_id for abort in aborts if not self._logs.is_untrusted(abort)}

    def counted(self) -> set[Transaction]:
        """Return the valid transactions of all wristbands, for example to preview the effect of a revocation."""
        return {txn for card in self._state.packed for txn in self.account(card).counted}

    def _unpack(self, packed: tuple[bytes, bytes, bytes, int, int, int, int, bytes, bytes, int]) -> Transaction:
        consumed, tap_id, entry_id, log, seq, amount, operation, written, _, _ = packed
        written_hash = record_hash(written)[:HASH_PREFIX_BYTES]
        author = self._logs.by_number[log].author.key_id
        return Transaction(consumed, written_hash, tap_id, entry_id, log, seq, amount, operation, author)

    def is_aborted(self, txn: Transaction) -> bool:
        """Return True if a tap was aborted, or if the event's rules do not have its operation yet."""
        return self._logs.is_aborted(txn, self.rules())

    def _conflict(self, card: bytes, branches: ConflictBranches) -> Conflict:
        taps = tuple(self.ref(card, txn) for txn in branches.facts)
        return Conflict(card, branches.consumed, taps, branches.at_risk_minor, branches.is_clone)

    def log_id(self, txn: Transaction | EntryPosition) -> bytes:
        return self._logs.by_number[txn.log].log_id

    def allowance_recipients(self) -> set[bytes]:
        """Return the wristbands that may have been given a crew allowance. This scans all taps."""
        recovered = (signed.body for signed in self.adjustments(Reason.MISSING_TAPS))
        tapped = {card for card, packed in self._state.packed.scan() if ALLOWANCE in packed}
        return tapped | {body.card for body in recovered if is_interrupted_allowance(body)}

    def has_tap(self, card: bytes, tap_id: bytes) -> bool:
        return tap_id in (self._state.packed.get(card) or b"")

    def ref(self, card: bytes, fact: Transaction) -> TapRef:
        """Convert a transaction into a reference that is meaningful outside this view."""
        return TapRef(
            self.log_id(fact),
            fact.seq,
            fact.tap_id,
            card,
            fact.named_operation,
            fact.amount_minor,
            fact.consumed,
            fact.written,
        )


def _read_records(stored: bytes, txn: Transaction) -> TapRecords:
    *_, written, parent, _ = next(row for row in PACKED.iter_unpack(stored) if row[2] == txn.entry_id)
    record = decode_record(written)
    return TapRecords(record.seq - 1, parent, record.allowance_seq)
