"""The sales of one register that its system was not told yet, and the record that comes next."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from gateway.fiscal.marks import chain_of
from gateway.fiscal.outbox import Sent
from gateway.fiscal.phases import Due
from gateway.fiscal.records import Declared, FiscalRecord, Place, Step, records_of
from gateway.fiscal.requests import name_of
from gateway.fiscal.sales_source import Sale, Waiting
from gateway.fiscal.state import Chain
from gateway.fiscal.takeover import Held, went_on
from mesh.core.fiscal_mark import FiscalMark
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import SaleBody
from mesh.errors import LocalError

_NOT_ALL_HERE: Final = (
    "the fiscal API has sales of {register} that have not come to this machine. Let a gateway forward everything "
    "first: going on now would send some twice. Nothing was changed"
)


class NotAllHere(LocalError):
    """The API has sales that this ledger does not: going on would send some twice."""


class Ledger(Protocol):
    """What was sold; :class:`gateway.fiscal.sales_source.Sold` is one."""

    def has_news(self, register: str) -> bool: ...

    def register_ms(self, register: str) -> int:
        """What the register's clock shows now."""
        ...

    def waiting(self, register: str, sent: Mapping[bytes, Sent]) -> Waiting: ...

    def sale(self, sent: Sent) -> SaleBody | None: ...

    def prices(self, sale: Sale) -> Catalogue | None: ...


@dataclass(frozen=True, slots=True)
class OtherAgent:
    """What another machine's agent left behind."""

    theirs: Sequence[Held]
    """The records of one system, in the order of its chain."""
    records: Mapping[str, Held]
    """Those of all systems, by our names of them."""
    marks: Mapping[int, FiscalMark]
    """The newest in the mesh, by the serial number of the register."""

    def record_of(self, sale: Sale) -> str:
        """The id of the transaction; empty where the API never had it."""
        held = self.records.get(_name(sale))
        return "" if held is None else held.record_id


class WaitingSales:
    """Of one register and its system. `sent` are the sales of all registers that need no more."""

    def __init__(self, declared: Declared, system: str, ledger: Ledger, sent: dict[bytes, Sent]) -> None:
        self._declared, self._system, self._ledger, self._sent = declared, system, ledger, sent
        self._sales: list[Sale] = []
        self.missing: frozenset[bytes] = frozenset()
        """Logs of which a part has not come; what stands behind it waits."""

    def __len__(self) -> int:
        return len(self._sales)

    def due(self, chain: Chain, now_ms: int) -> Due:
        """What the chain is to be told now. `NoPriceList` or `NoVatCode` where the next sale must wait."""
        register_ms = self._ledger.register_ms(self._declared.register)
        if not self._sales and self._ledger.has_news(self._declared.register):
            self.look(chain)
        if not self._sales:
            return Due(now_ms, register_ms)
        is_begun = chain.intention is not None
        first = self._records()[is_begun]
        about = self._sent[first.about].record if first.about else ""
        return Due(now_ms, register_ms, first, 2 * len(self._sales) - 1 - is_begun, about)

    def look(self, chain: Chain) -> None:
        """Read the ledger anew."""
        found = self._ledger.waiting(self._declared.register, self._sent)
        self._sales, self.missing = list(found.sales), found.missing
        begun = (
            chain.sending.place if chain.sending is not None else chain.last if chain.intention is not None else None
        )
        if begun is not None and begun.step is not Step.EVENT:
            # What was begun comes first, whatever arrived since.
            self._sales.sort(key=lambda one: (one.entry.log_id, one.entry.seq) != (begun.log_id, begun.seq))

    def number_of(self, chain: Chain) -> str:
        """Of the document that is being sent."""
        if not self._sales:
            self.look(chain)
        return self._records()[1].number

    def done(self, record: str, now_ms: int) -> Sent:
        """The first one needs no more: the API has it as this record, or nobody sends it."""
        sale = self._sales.pop(0)
        place = (sale.entry.log_id, sale.entry.seq, sale.body.number)
        sent = Sent(sale.body.nonce, sale.serial, *place, self._system, record, now_ms)
        self._sent[sent.nonce] = sent
        return sent

    def _records(self) -> tuple[FiscalRecord, FiscalRecord]:
        sale = self._sales[0]
        about = self._sent.get(sale.body.about) if sale.body.about else None
        original = None
        if about is not None and about.record and about.system == self._system:
            original = self._ledger.sale(about)
            # What takes back a sale that took one back itself has no receipt to name.
            original = None if original is None or original.about else original
        return records_of(sale.entry, sale.body, self._declared, self._ledger.prices(sale), original)

    def follow(self, chain: Chain, other: OtherAgent, now_ms: int) -> tuple[Chain, list[Sent]]:
        """Go on behind what another agent sent to this system. Nothing is sent for that.

        :class:`NotAllHere` where the ledger lacks one of these sales; then nothing was changed.
        """
        done = list[Sent]()
        self.look(chain)
        try:
            chain, theirs = self._from_marks(chain, other, done, now_ms)
            first = next((one for one in theirs if not one.is_event), None)
            while first is not None and not (self._sales and first.is_of(self._records()[0])):
                # Sales of before this system: another one had them, or they were left to the accountant.
                self._require(is_here=bool(self._sales))
                done.append(self.done(other.record_of(self._sales[0]), now_ms))
            for one in theirs:
                due = self.due(chain, now_ms)
                self._require(is_here=one.is_event or (due.first is not None and one.is_of(due.first)))
                due = Due(now_ms, due.register_ms) if one.is_event else due
                chain = went_on(chain, due, one, self._declared)
                if due.first is not None and due.first.place.step is Step.TRANSACTION:
                    done.append(self.done(one.record_id, now_ms))
        except NotAllHere:
            for sent in done:
                del self._sent[sent.nonce]
            self._sales = []
            raise
        return chain, done

    def _from_marks(
        self, chain: Chain, other: OtherAgent, done: list[Sent], now_ms: int
    ) -> tuple[Chain, Sequence[Held]]:
        """The chain at the newest mark, and what the API has behind it. Without marks: all from the beginning."""
        marks = [mark for mark in other.marks.values() if mark.system == self._system]
        newest = max(marks, key=lambda one: one.acknowledged_ms, default=None)
        ids = [one.record_id for one in other.theirs]
        if newest is not None and newest.record_id and newest.record_id not in ids:
            newest, marks = None, []
        receipts = {mark.register: mark.receipt for mark in marks}
        own = {one.entry for one in other.theirs}
        left = list[Sale]()
        while self._sales:
            sale = self._sales[0]
            # An earlier system had it, or it was declared or left to the accountant before the mark.
            is_elsewhere = other.record_of(sale) != "" and _name(sale) not in own
            if is_elsewhere or sale.body.number <= receipts.get(sale.serial, 0):
                done.append(self.done(other.record_of(sale), now_ms))
            else:
                left.append(self._sales.pop(0))
        self._sales = left
        if newest is None or not newest.record_id:
            return chain, other.theirs
        at = ids.index(newest.record_id)
        return chain_of(newest, other.theirs[at].remaining), other.theirs[at + 1 :]

    def _require(self, *, is_here: bool) -> None:
        if not is_here:
            raise NotAllHere(_NOT_ALL_HERE.format(register=self._declared.register))


def _name(sale: Sale) -> str:
    """What the API calls its transaction in our metadata."""
    return name_of(Place(sale.entry.log_id, sale.entry.seq, Step.TRANSACTION))
