"""The four tests of a register without a connection: what people do, and what must hold in the ledger afterwards.

1. The connection is pulled while somebody pays.
2. Several sales without a connection, then the connection comes back.
3. The last unit is sold at the bar and online.
4. The power fails while sales are on the register alone.

That the cable was really out is seen by what does not arrive. That means something only where sales arrive with the
cable in: so :meth:`Course.try_line` comes before the first test, and after one that did not end with such an arrival.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.selftest.prompts import SKIP, WAYS, Action, Do, People
from gateway.selftest.snapshot import Seen, Sold
from gateway.selftest.web_shop import WebShop
from gateway.settlement.stock import Shelf
from mesh.core.currency import Currency
from mesh.entries.sale import TenderKind
from mesh.errors import LocalError

LOOK_S: Final = 0.5
"""Between two looks into the ledger."""
_OUT, _IN = Action(Do.CABLE_OUT), Action(Do.CABLE_IN)


class Outcome(Enum):
    """What became of a test."""

    HELD = "held"
    WRONG = "wrong"
    NOT_DONE = "not_done"
    """Something else was done than what was asked for, so nothing is known."""


@dataclass(frozen=True, slots=True)
class Result:
    """Of one test; `text` says what held, or what was wrong and what that means for the money."""

    outcome: Outcome
    text: str


class NoSales(LocalError):
    """What the register sells does not arrive, with the cable in."""


class _Wrong(Exception):
    """A promise was broken."""


class _NotDone(Exception):
    """The test was done otherwise than it was asked for."""


@dataclass(frozen=True, slots=True)
class Course:
    """All four, at one register. `ways` are those in which guests can pay there."""

    people: People
    look: Callable[[], Seen]
    shop: WebShop
    register: str
    product: str
    """What is sold, where it does not matter."""
    ways: Collection[TenderKind]
    silence_s: float
    currency: Currency

    def try_line(self) -> None:
        """See one sale arrive, or raise :class:`NoSales`."""
        before = self.look()
        self.people.begin([_IN, self._sell()])
        while not self.look().after(before.last):
            if self.people.gave_up(LOOK_S):
                raise NoSales(
                    f"nothing that {self.register} sells arrives here, though its cable is in: no test was begun, and "
                    f"its money is safe there. 'tapmesh status' at the register says who is linked, and at the gateway "
                    f"whether it reaches this service"
                )

    def run(self, number: int) -> Result:
        """One of the tests, 1 to 4."""
        try:
            return Result(Outcome.HELD, TESTS[number][1](self))
        except _Wrong as error:
            return Result(Outcome.WRONG, str(error))
        except _NotDone as error:
            return Result(Outcome.NOT_DONE, str(error))

    # -- The tests -------------------------------------------------------------------------------------------------

    def pulled_while_paying(self) -> str:
        steps = (Action(Do.RING_UP, self.product), _OUT, Action(Do.PAY), Action(Do.SHOW_RECEIPT))
        before = self._cut_off(steps)
        sold = self._arrived(before, [TenderKind.CASH])
        return f"{self._money(sold)} was paid without a connection, with a receipt, and is in the ledger once"

    def several_sales(self) -> str:
        top_up = [Action(Do.TOP_UP)] if TenderKind.WRISTBAND in self.ways else []
        ways = [way for way in WAYS if way in self.ways]
        before = self._cut_off([*top_up, _OUT, *map(self._sell, ways)])
        sold = self._arrived(before, ways)
        return f"{len(sold)} sales without a connection, {self._money(sold)}, are in the ledger once each"

    def last_unit(self) -> str:
        before = self.look()
        shelf = most_left(before)
        if shelf is None:
            raise _NotDone(f"nothing is left at {self.register} that could be sold twice: deliver something")
        self._cut_off([_OUT, Action(Do.SELL, shelf.product)])
        with self._order(shelf) as order:
            self._arrived(before, [TenderKind.CASH])
            found = next(one for one in self.look().shelves if one.product == shelf.product)
            sold = found.sold - shelf.sold
            if not sold:
                raise _NotDone(f"the register sold something else than {shelf.product}")
            if found.left or sum(found.lacked) != sold or order not in dict(found.oversold):
                raise _Wrong(
                    f"{shelf.left} {shelf.product} were there, the shop took {shelf.left} and the bar {sold}; but the "
                    f"stock says that {found.left} are left and {sum(found.lacked)} too many were sold: guests online "
                    f"pay for what is not there, and nobody tells them"
                )
        return (
            f"the last {shelf.product} was sold at the bar and online. None is left, never less than none, and order "
            f"{order} is named as the one to pay back. It was given back now"
        )

    def power_cut(self) -> str:
        before = self._cut_off([_OUT, self._sell(), self._sell(), Action(Do.POWER_CUT), self._sell()])
        sold = self._arrived(before, 3 * [TenderKind.CASH])
        first, last = sold[0].log_id, sold[-1].log_id
        if first == last:  # each start of a device begins new logs
            raise _NotDone(f"{self.register} did not restart between its sales: its log goes on")
        if first in self.look().closed:
            raise _NotDone(f"{self.register} was shut down in good order, which is easier than a power cut")
        queued = [one for one in sold if one.log_id == first]
        return f"{self._money(queued)} was on {self.register} alone when its power went, and is in the ledger once"

    # -- What they have in common ----------------------------------------------------------------------------------

    def _sell(self, way: TenderKind = TenderKind.CASH) -> Action:
        return Action(Do.SELL, self.product, way)

    def _money(self, sold: Sequence[Sold]) -> str:
        return self.currency.format(sum(one.total_minor for one in sold))

    def _cut_off(self, actions: Sequence[Action]) -> Seen:
        """Have this done, and see that nothing of it arrives. Returns what was there before."""
        before = self.look()
        if not self.people.do(actions):
            raise _NotDone(f"somebody typed {SKIP}")
        self.people.tell("silence", f"Leave the cable out: nothing may arrive for {self.silence_s:g} seconds.")
        patience = time.monotonic() + self.silence_s
        while not (early := self.look().after(before.last)):
            if time.monotonic() >= patience:
                return before
            time.sleep(LOOK_S)
        raise _NotDone(
            f"receipt {early[0].sale.number} arrived while the cable should have been out: {self.register} has another "
            f"way here. Pull that one too"
        )

    def _arrived(self, before: Seen, ways: Sequence[TenderKind]) -> list[Sold]:
        """Have the cable put back in, and wait until sales that were paid like this have arrived, each once."""
        self.people.begin([_IN])
        while problems := list(self._amiss(self.look(), before, ways)):
            if self.people.gave_up(LOOK_S):
                raise _Wrong("; ".join(problems))
        return self.look().after(before.last)

    def _amiss(self, seen: Seen, before: Seen, ways: Sequence[TenderKind]) -> Iterator[str]:
        yield from seen.amiss(before.last, self.currency.format)
        sold = seen.after(before.last)
        for way in dict.fromkeys(ways):
            lacking = ways.count(way) - sum(one.is_paid(way) for one in sold)
            if lacking > 0:
                yield (
                    f"{lacking} paid {WAYS[way]} did not arrive. If {self.register} shows the receipt, that money is "
                    f"on it alone: keep the board as it is"
                )

    @contextmanager
    def _order(self, shelf: Shelf) -> Iterator[str]:
        """The shop takes all that is left, as far as this service knows; it is given back at the end."""
        order, is_taken = self.shop.take(shelf.bar, shelf.product, shelf.left)
        try:
            if not is_taken:
                raise _NotDone(f"the online shop did not get the last {shelf.product}: somebody else was quicker")
            yield order
        finally:
            self.shop.give_back(order)


def most_left(seen: Seen) -> Shelf | None:
    """What the register has most of; None where nothing is left."""
    return max((shelf for shelf in seen.shelves if shelf.left), key=lambda shelf: shelf.left, default=None)


TESTS: Final[dict[int, tuple[str, Callable[[Course], str]]]] = {
    1: ("the connection is pulled while somebody pays", Course.pulled_while_paying),
    2: ("several sales without a connection", Course.several_sales),
    3: ("the last one is sold at the bar and online", Course.last_unit),
    4: ("the power fails while sales are on the register alone", Course.power_cut),
}
