"""The books of all wristbands: what is written for new taps, and what is read of it.

A wristband of which every tap counts has its sums: its accounts, and `seen`, the marks of its taps. A new tap
that stands alone (:func:`gateway.settlement.ledger.is_independent`) is added to them, whatever the card has besides,
so the cost of a tap does not grow with the ledger.

Everything else goes through :func:`gateway.settlement.ledger.compute_postings`, which folds the card from all its taps.
Where
not every tap counts there are no marks, and the card has lines instead, one by one.

What a card spent beyond its credits is a loss, or in suspense while entries are missing. That changes with entries that
are still to come, so it is judged when somebody asks for the totals, for the cards below zero only.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

from gateway.settlement.authorisation import tap_minor_max
from gateway.settlement.ingest import LedgerIngest
from gateway.settlement.ledger import (
    Account,
    WristbandPostings,
    compute_postings,
    contra_line,
    is_independent,
    overdraft_account,
    tap_fingerprint,
)
from gateway.settlement.logs import LedgerLogs
from gateway.settlement.online_checks import OnlineCheckTable
from gateway.settlement.reissues import ReissueTracker
from gateway.settlement.rows import SUMMED_ACCOUNTS, LedgerRows, WristbandSums
from mesh.core.kinds import Operation
from mesh.entries.transaction import Transaction
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.missing_writes import record_consumed
from mesh.views.wristbands.reimbursements import ReimbursementClaim

PostedCallback: TypeAlias = Callable[[Mapping[bytes, Sequence[Transaction]], Collection[bytes]], None]
"""Takes new taps that stand alone, by card, and the cards whose books were made anew."""
_COLUMN: Final = {account: place for place, account in enumerate(SUMMED_ACCOUNTS)}


class WristbandAccounts:
    """Writes to the open transaction what the intake found, and answers for what is written."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, intake: LedgerIngest, questions: OnlineCheckTable) -> None:
        self._rows = rows
        self._logs = logs
        self._intake = intake
        self._questions = questions
        self._moved = ReissueTracker(rows, logs, questions.wristbands())
        self.on_posted: PostedCallback | None = None
        """Told of what is booked, in the transaction that books it."""

    # -- Writing ---------------------------------------------------------------------------------------------------

    def post_pending(self) -> None:
        """Book all that was taken in since the last time."""
        new = {} if self.on_posted is None else dict(self._intake.new_taps)
        self.add_new_taps()
        anew = self._intake.dirty if self.on_posted is None else self._intake.dirty.copy()
        self.recompute_dirty()
        if self.on_posted is not None:
            self.on_posted({card: taps for card, taps in new.items() if card not in anew}, anew)
        self._intake.aborted_records.clear()

    def add_new_taps(self) -> None:
        """Add the new taps that stand alone; the cards of all others are left to :meth:`recompute_dirty`."""
        intake, dirty, asked = self._intake, self._intake.dirty, self._questions.wristbands()
        dirty.update(card for card in intake.new_taps if card in asked or card in intake.claims)
        cards = sorted(intake.new_taps.keys() - dirty)
        held = {sums[0]: sums for sums in self._rows.sums(cards)}
        added: list[WristbandSums] = []
        for card in cards:
            _, sums, seen = held.get(card) or (card, [0] * len(SUMMED_ACCOUNTS), b"")
            if seen is None:
                dirty.add(card)
                continue
            for fact in intake.new_taps[card]:
                if not is_independent(fact, seen, intake.aborts):
                    dirty.add(card)
                    break
                against, debit = contra_line(fact)
                sums[_COLUMN[against]] += debit
                sums[0] -= debit
                seen += tap_fingerprint(fact)
            else:
                added.append((card, sums, seen))
        self._rows.write_sums(added)
        intake.new_taps.clear()

    def recompute_dirty(self) -> None:
        """Book the cards about which anything else was learned, each from all its taps, and answer questions anew."""
        dirty, asked = self._intake.dirty, self._questions.wristbands()
        most_minor = tap_minor_max(self._logs.document.document())
        for card in dirty | self._moved.successors(dirty):
            facts = self._transactions(card)
            books = self._compute_postings(card, facts)
            self._write(card, facts, books)
            if card in asked:
                self._questions.update_decisions(
                    card,
                    facts,
                    books.account,
                    has_holes=books.has_holes,
                    is_moved_twice=self._moved.is_reissued_twice(card, self.account, self._transactions),
                    tap_minor_max=most_minor,
                )
        dirty.clear()

    def _write(self, card: bytes, facts: Sequence[Transaction], books: WristbandPostings) -> None:
        sums, seen = [0] * len(SUMMED_ACCOUNTS), None
        if books.is_plain:
            seen = b"".join(map(tap_fingerprint, facts))
            for (_, account), amount in books.lines.items():
                sums[_COLUMN[account]] += amount
        self._rows.write_books((card, sums, seen), {} if books.is_plain else books.lines, books.conflicts)

    # -- Reading ---------------------------------------------------------------------------------------------------

    def accounts(self) -> dict[Account, int]:
        """The balance of every account of the ledger."""
        accounts = dict.fromkeys(Account, 0) | self._rows.balances()
        for card, beyond in self._rows.debtors():
            where = overdraft_account(
                self._transactions(card), self._logs.contexts, self._intake.aborts, self._consumed_record
            )
            accounts[where] += beyond
            accounts[Account.CARD_LIABILITY] -= beyond
        return accounts

    def account(self, card: bytes) -> WristbandAccount:
        """One card's account, from all its taps."""
        return self._compute_postings(card, self._transactions(card)).account

    def history(self, card: bytes) -> tuple[list[Transaction], WristbandPostings]:
        """All taps of one card, and what the ledger says about it."""
        facts = self._transactions(card)
        return facts, self._compute_postings(card, facts)

    def claims(self) -> list[tuple[bytes, list[ReimbursementClaim]]]:
        """By card: what tills say that the venue bears."""
        return sorted(self._intake.claims.items())

    def _compute_postings(self, card: bytes, facts: Sequence[Transaction]) -> WristbandPostings:
        intake = self._intake
        claims = intake.claims.get(card, ())
        return compute_postings(
            facts, self._logs.contexts, intake.aborts, self._consumed_record, claims, self._logs.rules_version()
        )

    def _consumed_record(self, fact: Transaction) -> bytes:
        return record_consumed(self._logs.tap(fact), fact)

    def _transactions(self, card: bytes) -> list[Transaction]:
        logs = self._logs.contexts
        facts = [Transaction._make((*fact[:8], logs[fact.log].author.key_id, b"")) for fact in self._rows.taps(card)]
        # What a void takes back only its entry says: voids are few.
        return [
            fact._replace(voided=self._logs.tap(fact).about) if fact.operation == Operation.VOID else fact
            for fact in facts
        ]
