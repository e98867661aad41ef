"""The floats and counts of the generated registers, with the totals that their Z reports sign."""

from collections import defaultdict
from dataclasses import dataclass
from typing import Final

from mesh.bench.authors import Author
from mesh.bench.festival.journal import Journal
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.till import ClosingTotals, TillAction, TillBody

FLOAT_MINOR: Final = 20_000


@dataclass(slots=True)
class _Totals:
    z: int = 1
    receipts_before_shift: int = 0
    receipts: int = 0
    cash_minor: int = 0
    total_minor: int = 0
    absolute_minor: int = 0


class Drawers:
    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._totals = defaultdict[Author, _Totals](_Totals)

    @property
    def receipts_minor(self) -> int:
        """The sum of all registers' receipts."""
        return sum(totals.total_minor for totals in self._totals.values())

    def add_receipt(self, register: Author, total_minor: int) -> int:
        """Record a receipt, and return its number."""
        totals = self._totals[register]
        totals.receipts += 1
        totals.total_minor += total_minor
        totals.absolute_minor += abs(total_minor)
        return totals.receipts

    def add_cash(self, register: Author, amount_minor: int) -> None:
        self._totals[register].cash_minor += amount_minor

    def open(self, register: Author) -> None:
        self._totals[register].cash_minor = FLOAT_MINOR
        self._journal.commit(register, Lane.MONEY, (Kind.TILL, TillBody(TillAction.FLOAT, 0, FLOAT_MINOR).encode()))

    def count(self, register: Author) -> None:
        """End the shift with exactly the expected cash."""
        totals = self._totals[register]
        has_receipts = totals.receipts > totals.receipts_before_shift
        first, last = (totals.receipts_before_shift + 1, totals.receipts) if has_receipts else (0, 0)
        closing = ClosingTotals(totals.z, first, last, totals.cash_minor, totals.total_minor, totals.absolute_minor)
        body = TillBody(TillAction.CLOSE, 0, totals.cash_minor, closing=closing)
        self._journal.commit(register, Lane.MONEY, (Kind.TILL, body.encode()))
        totals.z, totals.receipts_before_shift = totals.z + 1, totals.receipts
