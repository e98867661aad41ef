"""The books of all wristbands: what is written for new taps, and what is read of it.

A wristband of which every tap counts has its sums: its accounts, and `seen`, the marks of its taps. A new tap
that stands alone (:func:`gateway.settlement.ledger.stands_alone`) is added to them, whatever the card has besides,
so the cost of a tap does not grow with the ledger.

Everything else goes through :func:`gateway.settlement.ledger.book_card`, which folds the card from all its taps. Where
not every tap counts there are no marks, and the card has lines instead, one by one.

What a card spent beyond its credits is a loss, or in suspense while entries are missing. That changes with entries that
are still to come, so it is judged when somebody asks for the totals, for the cards below zero only.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

from gateway.settlement.authorisation import tap_minor_max
from gateway.settlement.ingest import Intake
from gateway.settlement.ledger import (
    Account,
    CardBooks,
    beyond_credits,
    book_card,
    lines_of,
    marks_of,
    stands_alone,
)
from gateway.settlement.logs import HeldLogs
from gateway.settlement.online_checks import Questions
from gateway.settlement.reissues import MovedAccounts
from gateway.settlement.rows import SUMMED, Rows, Sums
from mesh.core.kinds import Operation
from mesh.entries.transaction import TapFact
from mesh.views.wristbands.account import CardAccount
from mesh.views.wristbands.missing_writes import record_consumed
from mesh.views.wristbands.reimbursements import Claim

Booked: TypeAlias = Callable[[Mapping[bytes, Sequence[TapFact]], Collection[bytes]], None]
"""Takes new taps that stand alone, by card, and the cards whose books were made anew."""
_PLACE: Final = {account: place for place, account in enumerate(SUMMED)}


class Books:
    """Writes to the open transaction what the intake found, and answers for what is written."""

    def __init__(self, rows: Rows, logs: HeldLogs, intake: Intake, questions: Questions) -> None:
        self._rows = rows
        self._logs = logs
        self._intake = intake
        self._questions = questions
        self._moved = MovedAccounts(rows, logs, questions.cards())
        self.booked: Booked | None = None
        """Told of what is booked, in the transaction that books it."""

    # -- Writing ---------------------------------------------------------------------------------------------------

    def book(self) -> None:
        """Book all that was taken in since the last time."""
        new = {} if self.booked is None else dict(self._intake.new_taps)
        self.add_new_taps()
        anew = self._intake.dirty if self.booked is None else self._intake.dirty.copy()
        self.make_anew()
        if self.booked is not None:
            self.booked({card: taps for card, taps in new.items() if card not in anew}, anew)
        self._intake.given_up.clear()

    def add_new_taps(self) -> None:
        """Add the new taps that stand alone; the cards of all others are left to :meth:`make_anew`."""
        intake, dirty, asked = self._intake, self._intake.dirty, self._questions.cards()
        dirty.update(card for card in intake.new_taps if card in asked or card in intake.claims)
        cards = sorted(intake.new_taps.keys() - dirty)
        held = {sums[0]: sums for sums in self._rows.sums(cards)}
        added: list[Sums] = []
        for card in cards:
            _, sums, seen = held.get(card) or (card, [0] * len(SUMMED), b"")
            if seen is None:
                dirty.add(card)
                continue
            for fact in intake.new_taps[card]:
                if not stands_alone(fact, seen, intake.aborts):
                    dirty.add(card)
                    break
                against, debit = lines_of(fact)
                sums[_PLACE[against]] += debit
                sums[0] -= debit
                seen += marks_of(fact)
            else:
                added.append((card, sums, seen))
        self._rows.write_sums(added)
        intake.new_taps.clear()

    def make_anew(self) -> None:
        """Book the cards about which anything else was learned, each from all its taps, and answer questions anew."""
        dirty, asked = self._intake.dirty, self._questions.cards()
        most_minor = tap_minor_max(self._logs.document.document())
        for card in dirty | self._moved.heirs(dirty):
            facts = self._facts(card)
            books = self._books(card, facts)
            self._write(card, facts, books)
            if card in asked:
                self._questions.answer(
                    card,
                    facts,
                    books.account,
                    has_holes=books.has_holes,
                    is_moved_twice=self._moved.is_held(card, self.account, self._facts),
                    tap_minor_max=most_minor,
                )
        dirty.clear()

    def _write(self, card: bytes, facts: Sequence[TapFact], books: CardBooks) -> None:
        sums, seen = [0] * len(SUMMED), None
        if books.is_plain:
            seen = b"".join(map(marks_of, facts))
            for (_, account), amount in books.lines.items():
                sums[_PLACE[account]] += amount
        self._rows.write_books((card, sums, seen), {} if books.is_plain else books.lines, books.conflicts)

    # -- Reading ---------------------------------------------------------------------------------------------------

    def accounts(self) -> dict[Account, int]:
        """The balance of every account of the ledger."""
        accounts = dict.fromkeys(Account, 0) | self._rows.balances()
        for card, beyond in self._rows.debtors():
            where = beyond_credits(self._facts(card), self._logs.standings, self._intake.aborts, self._record_read)
            accounts[where] += beyond
            accounts[Account.CARD_LIABILITY] -= beyond
        return accounts

    def account(self, card: bytes) -> CardAccount:
        """One card's account, from all its taps."""
        return self._books(card, self._facts(card)).account

    def whole(self, card: bytes) -> tuple[list[TapFact], CardBooks]:
        """All taps of one card, and what the ledger says about it."""
        facts = self._facts(card)
        return facts, self._books(card, facts)

    def claims(self) -> list[tuple[bytes, list[Claim]]]:
        """By card: what tills say that the venue bears."""
        return sorted(self._intake.claims.items())

    def _books(self, card: bytes, facts: Sequence[TapFact]) -> CardBooks:
        intake = self._intake
        claims = intake.claims.get(card, ())
        return book_card(
            facts, self._logs.standings, intake.aborts, self._record_read, claims, self._logs.money_rules()
        )

    def _record_read(self, fact: TapFact) -> bytes:
        return record_consumed(self._logs.tap(fact), fact)

    def _facts(self, card: bytes) -> list[TapFact]:
        logs = self._logs.standings
        facts = [TapFact._make((*fact[:8], logs[fact.log].author.key_id, b"")) for fact in self._rows.taps(card)]
        # What a void takes back only its entry says: voids are few.
        return [
            fact._replace(voided=self._logs.tap(fact).about) if fact.operation == Operation.VOID else fact
            for fact in facts
        ]
