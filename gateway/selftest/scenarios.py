"""The four tests of a register without a connection: what people do, and what must hold in the ledger afterwards.

1. The connection is pulled while somebody pays.
2. Several sales without a connection, then the connection comes back.
3. The last unit is sold at the bar and online.
4. The power fails while sales are on the register alone.

That the cable was really out is seen by what does not arrive. That means something only where sales arrive with the
cable in: so :meth:`SelftestRunner.check_connection` comes before the first test, and after one that did not end with
such an arrival.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.selftest.prompts import METHOD_PHRASES, SKIP, OperatorAction, OperatorActionKind, OperatorPrompts
from gateway.selftest.snapshot import ReceivedSale, RegisterSnapshot
from gateway.selftest.web_shop import ShopClient
from gateway.settlement.stock import ProductStock
from mesh.core.currency import Currency
from mesh.entries.sale import PaymentMethod
from mesh.errors import LocalError

POLL_S: Final = 0.5
"""Between two looks into the ledger."""
_OUT, _IN = OperatorAction(OperatorActionKind.CABLE_OUT), OperatorAction(OperatorActionKind.CABLE_IN)


class SelftestVerdict(Enum):
    """What became of a test."""

    PASSED = "held"
    FAILED = "wrong"
    NOT_DONE = "not_done"
    """Something else was done than what was asked for, so nothing is known."""


@dataclass(frozen=True, slots=True)
class SelftestResult:
    """Of one test; `text` says what held, or what was wrong and what that means for the money."""

    outcome: SelftestVerdict
    text: str


class NoSales(LocalError):
    """What the register sells does not arrive, with the cable in."""


class _TestFailed(Exception):
    """A promise was broken."""


class _TestNotDone(Exception):
    """The test was done otherwise than it was asked for."""


@dataclass(frozen=True, slots=True)
class SelftestRunner:
    """All four, at one register. `ways` are those in which guests can pay there."""

    operator: OperatorPrompts
    snapshot: Callable[[], RegisterSnapshot]
    shop: ShopClient
    register: str
    product: str
    """What is sold, where it does not matter."""
    methods: Collection[PaymentMethod]
    silence_s: float
    currency: Currency

    def check_connection(self) -> None:
        """See one sale arrive, or raise :class:`NoSales`."""
        before = self.snapshot()
        self.operator.instruct([_IN, self._sell()])
        while not self.snapshot().sales_after(before.last_receipt):
            if self.operator.wait_for_skip(POLL_S):
                raise NoSales(
                    f"nothing that {self.register} sells arrives here, though its cable is in: no test was begun, and "
                    f"its money is safe there. 'tapmesh status' at the register says who is linked, and at the gateway "
                    f"whether it reaches this service"
                )

    def run(self, number: int) -> SelftestResult:
        """One of the tests, 1 to 4."""
        try:
            return SelftestResult(SelftestVerdict.PASSED, TESTS[number][1](self))
        except _TestFailed as error:
            return SelftestResult(SelftestVerdict.FAILED, str(error))
        except _TestNotDone as error:
            return SelftestResult(SelftestVerdict.NOT_DONE, str(error))

    # -- The tests -------------------------------------------------------------------------------------------------

    def pulled_while_paying(self) -> str:
        steps = (
            OperatorAction(OperatorActionKind.RING_UP, self.product),
            _OUT,
            OperatorAction(OperatorActionKind.PAY),
            OperatorAction(OperatorActionKind.SHOW_RECEIPT),
        )
        before = self._perform_offline(steps)
        sold = self._await_sales(before, [PaymentMethod.CASH])
        return f"{self._format_total(sold)} was paid without a connection, with a receipt, and is in the ledger once"

    def several_sales(self) -> str:
        top_up = [OperatorAction(OperatorActionKind.TOP_UP)] if PaymentMethod.WRISTBAND in self.methods else []
        ways = [way for way in METHOD_PHRASES if way in self.methods]
        before = self._perform_offline([*top_up, _OUT, *map(self._sell, ways)])
        sold = self._await_sales(before, ways)
        return f"{len(sold)} sales without a connection, {self._format_total(sold)}, are in the ledger once each"

    def last_unit(self) -> str:
        before = self.snapshot()
        shelf = best_stocked(before)
        if shelf is None:
            raise _TestNotDone(f"nothing is left at {self.register} that could be sold twice: deliver something")
        self._perform_offline([_OUT, OperatorAction(OperatorActionKind.SELL, shelf.product)])
        with self._order(shelf) as order:
            self._await_sales(before, [PaymentMethod.CASH])
            found = next(one for one in self.snapshot().shelves if one.product == shelf.product)
            sold = found.sold - shelf.sold
            if not sold:
                raise _TestNotDone(f"the register sold something else than {shelf.product}")
            if found.left or sum(found.lacked) != sold or order not in dict(found.oversold):
                raise _TestFailed(
                    f"{shelf.left} {shelf.product} were there, the shop took {shelf.left} and the bar {sold}; but the "
                    f"stock says that {found.left} are left and {sum(found.lacked)} too many were sold: guests online "
                    f"pay for what is not there, and nobody tells them"
                )
        return (
            f"the last {shelf.product} was sold at the bar and online. None is left, never less than none, and order "
            f"{order} is named as the one to pay back. It was given back now"
        )

    def power_cut(self) -> str:
        before = self._perform_offline(
            [_OUT, self._sell(), self._sell(), OperatorAction(OperatorActionKind.POWER_CUT), self._sell()]
        )
        sold = self._await_sales(before, 3 * [PaymentMethod.CASH])
        first, last = sold[0].log_id, sold[-1].log_id
        if first == last:  # each start of a device begins new logs
            raise _TestNotDone(f"{self.register} did not restart between its sales: its log goes on")
        if first in self.snapshot().closed:
            raise _TestNotDone(f"{self.register} was shut down in good order, which is easier than a power cut")
        queued = [one for one in sold if one.log_id == first]
        return (
            f"{self._format_total(queued)} was on {self.register} alone when its power went, and is in the ledger once"
        )

    # -- What they have in common ----------------------------------------------------------------------------------

    def _sell(self, way: PaymentMethod = PaymentMethod.CASH) -> OperatorAction:
        return OperatorAction(OperatorActionKind.SELL, self.product, way)

    def _format_total(self, sold: Sequence[ReceivedSale]) -> str:
        return self.currency.format(sum(one.total_minor for one in sold))

    def _perform_offline(self, actions: Sequence[OperatorAction]) -> RegisterSnapshot:
        """Have this done, and see that nothing of it arrives. Returns what was there before."""
        before = self.snapshot()
        if not self.operator.confirm(actions):
            raise _TestNotDone(f"somebody typed {SKIP}")
        self.operator.inform("silence", f"Leave the cable out: nothing may arrive for {self.silence_s:g} seconds.")
        patience = time.monotonic() + self.silence_s
        while not (early := self.snapshot().sales_after(before.last_receipt)):
            if time.monotonic() >= patience:
                return before
            time.sleep(POLL_S)
        raise _TestNotDone(
            f"receipt {early[0].sale.number} arrived while the cable should have been out: {self.register} has another "
            f"way here. Pull that one too"
        )

    def _await_sales(self, before: RegisterSnapshot, ways: Sequence[PaymentMethod]) -> list[ReceivedSale]:
        """Have the cable put back in, and wait until sales that were paid like this have arrived, each once."""
        self.operator.instruct([_IN])
        while problems := list(self._problems(self.snapshot(), before, ways)):
            if self.operator.wait_for_skip(POLL_S):
                raise _TestFailed("; ".join(problems))
        return self.snapshot().sales_after(before.last_receipt)

    def _problems(
        self, seen: RegisterSnapshot, before: RegisterSnapshot, ways: Sequence[PaymentMethod]
    ) -> Iterator[str]:
        yield from seen.problems(before.last_receipt, self.currency.format)
        sold = seen.sales_after(before.last_receipt)
        for way in dict.fromkeys(ways):
            lacking = ways.count(way) - sum(one.is_paid_by(way) for one in sold)
            if lacking > 0:
                yield (
                    f"{lacking} paid {METHOD_PHRASES[way]} did not arrive. If {self.register} shows the receipt, that money is "
                    f"on it alone: keep the board as it is"
                )

    @contextmanager
    def _order(self, shelf: ProductStock) -> Iterator[str]:
        """The shop takes all that is left, as far as this service knows; it is given back at the end."""
        order, is_taken = self.shop.place_order(shelf.bar, shelf.product, shelf.left)
        try:
            if not is_taken:
                raise _TestNotDone(f"the online shop did not get the last {shelf.product}: somebody else was quicker")
            yield order
        finally:
            self.shop.cancel_order(order)


def best_stocked(seen: RegisterSnapshot) -> ProductStock | None:
    """What the register has most of; None where nothing is left."""
    return max((shelf for shelf in seen.shelves if shelf.left), key=lambda shelf: shelf.left, default=None)


TESTS: Final[dict[int, tuple[str, Callable[[SelftestRunner], str]]]] = {
    1: ("the connection is pulled while somebody pays", SelftestRunner.pulled_while_paying),
    2: ("several sales without a connection", SelftestRunner.several_sales),
    3: ("the last one is sold at the bar and online", SelftestRunner.last_unit),
    4: ("the power fails while sales are on the register alone", SelftestRunner.power_cut),
}
