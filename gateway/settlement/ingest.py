"""Taking runs in: every rule is checked first, then the entries are stored, once each, whatever was sent before.

* The chain rules and a run's last signature are those of `mesh.core.chain`; the other signatures are checked later.
* An entry's id names its log and seq, so (log, seq, id) holds an entry once. A second id at one seq is a fork: both are
  kept, and the log is contested from there.
* What is stored of a log is always complete down to its genesis: a run whose predecessor is not there is not stored.
* As on readers, a log is contested too where an entry of some control log proves that it forked; such a proof is kept
  for a log that is not held yet. A branch too many is refused, and the log is contested from it all the same.
* New entries need room in their author's quota (`mesh.core.quota`).
* A run that breaks a rule is refused by itself; the other runs of its batch are not affected.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from gateway.settlement.ledger import Abort, Aborts, signed_sales_minor
from gateway.settlement.log_contents import Contents, read_entries, read_run
from gateway.settlement.logs import Head, HeldLog, HeldLogs
from gateway.settlement.online_checks import Questions
from gateway.settlement.rows import ClaimRow, RefusedForkRow, RevocationRow, Rows, SetAsideRow
from gateway.settlement.usage import LedgerUsage
from gateway.settlement_api import OfferedRun, Outcome, OutcomeCode
from mesh.core.certificate import VenueRoot
from mesh.core.chain import BrokenLink, Genesis, Run, check_run, parse_genesis, split_run, verify_tip
from mesh.core.entry import NO_PREV, Position, decode_entry
from mesh.core.fork import ForkProof, check_fork_proof, prove_fork
from mesh.core.quota import branches_allowed
from mesh.core.revocation import Statement
from mesh.entries.tap_body import AbortBody, decode_abort
from mesh.entries.transaction import HASH_PREFIX_BYTES, TapFact
from mesh.errors import PeerError
from mesh.limits import BRANCHES_PER_LOG_MAX, CHECKS_PER_LOG_MAX, RUN_ENTRIES_MAX
from mesh.replication.frontier import TooManyBranches, TooManyLogs
from mesh.views.wristbands.reimbursements import Claim

TOO_MANY_QUESTIONS: Final = f"its log asked more than {CHECKS_PER_LOG_MAX} questions; this one is not answered"
BAD_SIGNATURE: Final = "its signature does not verify, though a later entry vouches for it"


class Intake:
    """Takes runs into an open transaction; collects for `gateway.settlement.accounts` what is to be booked at its
    end."""

    def __init__(self, rows: Rows, root: VenueRoot, logs: HeldLogs, questions: Questions) -> None:
        self._questions = questions
        self._rows = rows
        self._root = root
        self._logs = logs
        self.usage = LedgerUsage(rows, logs)
        self.enforces_quotas = True
        self.new_taps: defaultdict[bytes, list[TapFact]] = defaultdict(list)
        """By card: taps of logs that nobody contests and whose device is not revoked."""
        self.dirty: set[bytes] = set()
        """Cards about which anything else was learned: their books must be made anew from all their taps."""
        self.given_up: set[bytes] = set()
        """Records about whose giving up anything was learned, by 16 bytes of their hashes."""
        self.aborts = Aborts()
        for abort in rows.held(Abort):
            self.aborts.add(decode_abort(logs.body(abort.log, abort.seq, abort.entry_id)), abort)
        self.claims: defaultdict[bytes, list[Claim]] = defaultdict(list)
        """By card: what tills say that the venue bears. They are few."""
        for card, *claim in rows.held(ClaimRow):
            self.claims[card].append(Claim._make(claim))

    def take(self, offered: OfferedRun) -> Outcome:
        """Check one run and store what is new of it. Never raises a `PeerError`: that is an outcome."""
        try:
            run = check_run(offered.log_id, split_run(offered.count, offered.blob))
            log = self._logs.by_id.get(run.log_id)
            if log is None:
                return self._take_unknown(run)
            return self._take_known(log, run)
        except PeerError as error:
            return Outcome(OutcomeCode.REFUSED, sentence=f"log {offered.log_id.hex()}: {error}")

    def take_again(self, log: HeldLog) -> None:
        """Read all that is stored of a log anew, as if it came now; raises a `PeerError` where that was damaged."""
        taken: set[bytes] = set()
        for head in log.heads:
            head.sum_minor = 0
            chain = self._logs.chain(log, head.position, 0)
            known = sum(identifier in taken for identifier, _ in chain)
            tip = NO_PREV
            for first, end in _pieces(known, len(chain)):
                ids, entries = zip(*chain[first:end], strict=True)
                run = check_run(log.log_id, entries)
                if (run.first_seq, run.prev, tuple(run.ids)) != (first, tip, ids):
                    raise BrokenLink(
                        f"between seq {first} and {end - 1} an entry does not have the id that it is stored under"
                    )
                contents = read_run(log, run, self._root)
                head.sum_minor += signed_sales_minor(fact for _, fact in contents.facts)
                if first >= known:
                    self._write(log, contents)
                tip = run.tip_id
            taken.update(identifier for identifier, _ in chain)

    def _take_unknown(self, run: Run) -> Outcome:
        if run.first_seq == 0:
            genesis = parse_genesis(run.entries[0], self._root)
        elif (deferred := self.usage.quotas.deferred(run.log_id)) is not None and run.first_seq == 1:
            genesis, run = deferred, check_run(run.log_id, [deferred.entry, *run.entries])
            self._admit(genesis, run)
            log = self._logs.open_log(run.log_id, genesis)
            self._store(log, run.front(1), parent=None)
            return self._store(log, run.tail(1), parent=log.heads[0])
        else:
            return Outcome(OutcomeCode.NEED, need_from=0)
        self._admit(genesis, run)
        log = self._logs.open_log(run.log_id, genesis)
        return self._store(log, run, parent=None)

    def _admit(self, genesis: Genesis, new: Run) -> None:
        """Check the last signature of a run of new entries and its author's quota, or raise a `PeerError`."""
        verify_tip(new, genesis.certificate.log_key)
        if self.enforces_quotas and not self.usage.quotas.admit(genesis, new):
            raise TooManyLogs(self.usage.quotas.usage(genesis.certificate, genesis.lane).problem())

    def _take_known(self, log: HeldLog, run: Run) -> Outcome:
        head = log.head_at(run.prev)
        if head is None:
            held = self._rows.ids(log.number, run.first_seq - 1, run.last_seq)
            if run.first_seq and run.prev not in held:
                return Outcome(OutcomeCode.NEED, need_from=_start_again_from(log, run))
            return self._take_overlapping(log, run, held)
        self._admit(log.genesis, run)
        return self._store(log, run, parent=head)

    def _take_overlapping(self, log: HeldLog, run: Run, held: Collection[bytes]) -> Outcome:
        """The run follows something that has a successor already: a repetition, an overlap, or a fork."""
        # The first ones of the run, because held chains are complete.
        known = sum(identifier in held for identifier in run.ids)
        if known == len(run.ids):
            return Outcome(OutcomeCode.ACCEPTED, known=known)
        new = run.tail(known)
        self._admit(log.genesis, new)
        parent = log.head_at(new.prev)
        if parent is None:
            parent = self._fork(log, new)
        return self._store(log, new, parent=parent, known=known)

    def _fork(self, log: HeldLog, new: Run) -> Head:
        """A head for a second branch, standing where it leaves the first one."""
        is_lowest = self.contest(log, new.first_seq)
        cutoffs = self.usage.quotas.cutoffs(log.certificate, log.log_id)
        missing = (one for one in cutoffs if one.id not in self._rows.ids(log.number, one.seq, one.seq))
        if self.enforces_quotas and len(log.heads) >= branches_allowed(new, len(log.heads), missing):
            if is_lowest:
                self._keep_proof(log, new)
            raise TooManyBranches(
                f"it forked more than {BRANCHES_PER_LOG_MAX - 1} times; this branch stays where it is"
            )
        at = Position(new.first_seq - 1, new.prev)
        chain = self._logs.chain(log, at, 0)
        entries = [decode_entry(data) for _, data in chain]
        contents = read_entries(log, ((e.seq, e.id, e.kind, e.body) for e in entries), self._root)
        verified = 0 if log.is_forked else min(log.heads[0].verified_up_to, new.first_seq)
        branch = 1 + max(head.branch for head in log.heads)
        return Head(branch, at, signed_sales_minor(fact for _, fact in contents.facts), verified)

    def _store(self, log: HeldLog, new: Run, *, parent: Head | None, known: int = 0) -> Outcome:
        """Store a run of which every entry is new, and move the head it follows over it."""
        self.usage.charge(log, new)
        self._rows.add_entries(log.number, new.first_seq, new.ids, new.entries)
        contents = read_run(log, new, self._root)
        self._write(log, contents)
        if self._logs.stand(log, new.first_seq, new.prev, list(new.ids)):
            self._touch_log(log, 0)
        head = parent if parent is not None else Head(0, Position(0, new.ids[0]), 0, 0)
        head.position = Position(new.last_seq, new.tip_id)
        head.sum_minor += signed_sales_minor(fact for _, fact in contents.facts)
        self._logs.advance(log, head, len(new.ids))
        return Outcome(OutcomeCode.ACCEPTED, stored=len(new.ids), known=known, set_aside=len(contents.set_aside))

    def _write(self, log: HeldLog, contents: Contents) -> None:
        self._rows.add_taps(contents.facts)
        if self._logs.is_untroubled(log):
            for card, fact in contents.facts:
                self.new_taps[card].append(fact)
        else:
            self.dirty.update(card for card, _ in contents.facts)
        for abort, seq, identifier in contents.aborts:
            row = Abort(abort.tap_id, log.number, seq, identifier)
            self._rows.keep(row)
            self.aborts.add(abort, row)
            self._touch_given_up(log, abort)
        for card, claim in contents.claims:
            self._rows.keep(ClaimRow(card, *claim))
            self.claims[card].append(claim)
            self.dirty.add(card)
        rules = self._logs.money_rules()
        for proof in contents.forks:
            self._prove(proof)
        for statement in contents.statements:
            self._revoke(statement)
        for decision in contents.decided:
            self._logs.decide(log, *decision)
        self._rows.add_taken(contents.taken)
        if self._logs.money_rules() != rules:
            for revoked in self._logs.of_revoked():
                self._touch_log(revoked, 0)
        if contents.statements or contents.decided:
            # Caps may be others now, and with them what is answered.
            self.dirty.update(self._questions.cards())
        for seq, identifier, request in contents.questions:
            if self._questions.ask(request, log.number):
                self.dirty.add(request.card)
            else:
                contents.set_aside.append((seq, identifier, TOO_MANY_QUESTIONS))
        for seq, identifier, reason in contents.set_aside:
            self.set_aside(log, seq, identifier, reason)

    def set_aside(self, log: HeldLog, seq: int, identifier: bytes, reason: str) -> None:
        """Name an entry that is kept and is not in order."""
        self._rows.keep(SetAsideRow(log.number, seq, identifier, reason))

    def contest(self, log: HeldLog, from_seq: int) -> bool:
        """A log forked at `from_seq`, or a signature there is bad below a verified one: its author's doing.

        False if it was contested from there or earlier already.
        """
        if not self._logs.contest(log, from_seq):
            return False
        self._touch_log(log, from_seq)
        return True

    def _keep_proof(self, log: HeldLog, refused: Run) -> None:
        """What is refused is not among the entries, from which the books must follow: its proof stands for it."""
        (_, ours), *_ = self._rows.entries(log.number, refused.first_seq, refused.first_seq)
        with suppress(PeerError):
            if (proof := prove_fork(log.genesis.entry, ours, refused.entries[0], self._root)) is not None:
                self._rows.keep(RefusedForkRow(log.number, proof.body))

    def heed(self, body: bytes) -> None:
        """Take in a proof of a fork that another ledger kept; raises a `PeerError` where it proves none."""
        self._prove(check_fork_proof(body, self._root))

    def _prove(self, proof: ForkProof) -> None:
        """Some device proves that a log forked, whether or not the log is held."""
        log = self._logs.by_id.get(proof.log_id)
        if log is None:
            self._logs.proven_forked(proof.log_id, proof.seq)
        else:
            self.contest(log, proof.seq)

    def _revoke(self, statement: Statement) -> None:
        """The authority's word is kept by itself, so that a start need not look for it among all entries."""
        self._rows.keep(RevocationRow(statement.body))
        for log in self._logs.revoke(statement):
            self._touch_log(log, 0)

    def _touch_log(self, log: HeldLog, from_seq: int) -> None:
        """What counts of a log from here on has changed: the cards it concerns are booked anew."""
        self.dirty.update(self._rows.cards_of_log(log.number, from_seq))
        for card, claims in self.claims.items():
            if any(one.log == log.number and one.seq >= from_seq for one in claims):
                self.dirty.add(card)
        for seq, abort in self.aborts.of_log.get(log.number, ()):
            if seq >= from_seq:
                self._touch_given_up(log, abort)

    def _touch_given_up(self, log: HeldLog, abort: AbortBody) -> None:
        """The wristband of the tap or claim, where that is held; and one that shows its record, if that is asked about.

        A tap can only be undone from its own log, or from one whose genesis names that log
        (`mesh.entries.tap_validation`).
        """
        self.given_up.add(abort.written_hash[:HASH_PREFIX_BYTES])
        for log_id in {log.log_id, *(head.log_id for head in log.standing.known_heads)}:
            if (where := self._logs.by_id.get(log_id)) is not None:
                self.dirty.update(self._rows.cards_of_tap(where.number, abort.tap_id))
        self.dirty.update(self._questions.cards_with(abort.written_hash[:HASH_PREFIX_BYTES]))
        self.dirty.update(
            card for card, claims in self.claims.items() if abort.tap_id in [one.entry_id for one in claims]
        )


def _pieces(known: int, count: int) -> Iterator[tuple[int, int]]:
    """Where the runs of a chain begin and end: none has entries from both sides of `known`."""
    for first, end in ((0, known), (known, count)):
        for at in range(first, end, RUN_ENTRIES_MAX):
            yield at, min(at + RUN_ENTRIES_MAX, end)


def _start_again_from(log: HeldLog, run: Run) -> int:
    """Where a sender should try next: right after what is held, or, on a branch unknown here, half way back."""
    highest = max(head.position.seq for head in log.heads)
    return highest + 1 if highest < run.first_seq - 1 else run.first_seq // 2
