"""The self-test's four scenarios: the operator's actions, and the expected ledger contents.

1. The network is disconnected during a payment.
2. Several sales are made offline, then the network returns.
3. The last unit is sold both at the bar and online.
4. The power fails while sales exist only on the register.

Disconnection is inferred from sales not arriving, which is meaningful only if they otherwise do. Therefore
:meth:`SelftestRunner.check_connection` runs before the first test and after any test that did not pass.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.selftest.prompts import METHOD_PHRASES, OperatorAction, OperatorActionKind, OperatorPrompts
from gateway.selftest.snapshot import ReceivedSale, RegisterSnapshot
from gateway.selftest.web_shop import ShopClient
from gateway.settlement.accounting.stock import ProductStock
from mesh.errors import LocalError
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.currency import Currency

POLL_S: Final = 0.5
"""Ledger polling interval."""
_OUT, _IN = OperatorAction(OperatorActionKind.CABLE_OUT), OperatorAction(OperatorActionKind.CABLE_IN)


class SelftestVerdict(Enum):
    """A test's verdict. The values appear in JSON output."""

    PASSED = "held"
    FAILED = "wrong"
    NOT_DONE = "not_done"
    """Inconclusive: the instructions were not followed."""


@dataclass(frozen=True, slots=True)
class SelftestResult:
    """A verdict with an explanation, including the financial effect of any failure."""

    outcome: SelftestVerdict
    text: str


class NoSales(LocalError):
    """The register's sales do not arrive even though it is connected."""


class _TestFailed(Exception):
    """The ledger does not have the expected contents."""


class _TestNotDone(Exception):
    """The test was skipped or not performed as instructed."""


@dataclass(frozen=True, slots=True)
class SelftestRunner:
    """Runs the scenarios at one register, which accepts the payment `methods`."""

    operator: OperatorPrompts
    snapshot: Callable[[], RegisterSnapshot]
    shop: ShopClient
    register: str
    product: str
    """The product to sell in all but the last-unit test."""
    methods: Collection[PaymentMethod]
    silence_s: float
    currency: Currency

    def check_connection(self) -> None:
        """Request one sale and wait for it. Raise :class:`NoSales` if the operator stops waiting."""
        before = self.snapshot()
        self.operator.instruct([_IN, self._sell()])
        while not self.snapshot().sales_after(before.last_receipt):
            if self.operator.wait_for_skip(POLL_S):
                raise NoSales(
                    f"no sales are arriving from {self.register}: no test was started, and the "
                    "sales are safe on the register. Check the connection with 'tapmesh status' at the register and at "
                    "the gateway"
                )

    def run(self, number: int) -> SelftestResult:
        """Run test `number`, from 1 to 4."""
        try:
            return SelftestResult(SelftestVerdict.PASSED, TESTS[number][1](self))
        except _TestFailed as error:
            return SelftestResult(SelftestVerdict.FAILED, str(error))
        except _TestNotDone as error:
            return SelftestResult(SelftestVerdict.NOT_DONE, str(error))

    # Each scenario returns its success message, or raises _TestFailed or _TestNotDone.

    def pulled_while_paying(self) -> str:
        steps = (
            OperatorAction(OperatorActionKind.RING_UP, self.product),
            _OUT,
            OperatorAction(OperatorActionKind.PAY),
            OperatorAction(OperatorActionKind.SHOW_RECEIPT),
        )
        before = self._perform_offline(steps)
        sold = self._await_sales(before, [PaymentMethod.CASH])
        return f"{self._format_total(sold)} was paid offline with a receipt, and is in the ledger exactly once"

    def several_sales(self) -> str:
        top_up = [OperatorAction(OperatorActionKind.TOP_UP)] if PaymentMethod.WRISTBAND in self.methods else []
        methods = [method for method in METHOD_PHRASES if method in self.methods]
        before = self._perform_offline([*top_up, _OUT, *map(self._sell, methods)])
        sold = self._await_sales(before, methods)
        return f"{len(sold)} offline sales ({self._format_total(sold)}) are each in the ledger exactly once"

    def last_unit(self) -> str:
        before = self.snapshot()
        shelf = best_stocked(before)
        if shelf is None:
            raise _TestNotDone(f"{self.register} has no stock left for this test: record a delivery")
        self._perform_offline([_OUT, OperatorAction(OperatorActionKind.SELL, shelf.product)])
        with self._order(shelf) as order:
            self._await_sales(before, [PaymentMethod.CASH])
            after = next(candidate for candidate in self.snapshot().shelves if candidate.product == shelf.product)
            sold = after.sold - shelf.sold
            if not sold:
                raise _TestNotDone(f"the register sold something other than {shelf.product}")
            if after.left or sum(after.lacked) != sold or order not in dict(after.oversold):
                raise _TestFailed(
                    f"{shelf.left} {shelf.product} were in stock, the shop sold {shelf.left} and the bar {sold}, but "
                    f"the ledger shows {after.left} left and {sum(after.lacked)} oversold: online customers would pay "
                    "for missing stock without being notified"
                )
        return (
            f"the last {shelf.product} was sold at the bar and online. The stock is zero, not negative, and order "
            f"{order} was flagged for a refund. That order is now cancelled"
        )

    def power_cut(self) -> str:
        before = self._perform_offline(
            [_OUT, self._sell(), self._sell(), OperatorAction(OperatorActionKind.POWER_CUT), self._sell()]
        )
        sold = self._await_sales(before, 3 * [PaymentMethod.CASH])
        first, last = sold[0].log_id, sold[-1].log_id
        if first == last:  # each start of a device begins new logs
            raise _TestNotDone(f"{self.register} did not restart between the sales")
        if first in self.snapshot().closed:
            raise _TestNotDone(f"{self.register} was shut down cleanly, which does not test a power cut")
        queued = [sale for sale in sold if sale.log_id == first]
        return (
            f"{self._format_total(queued)} was stored only on {self.register} when its power failed, and is in the "
            "ledger exactly once"
        )

    def _sell(self, method: PaymentMethod = PaymentMethod.CASH) -> OperatorAction:
        return OperatorAction(OperatorActionKind.SELL, self.product, method)

    def _format_total(self, sold: Sequence[ReceivedSale]) -> str:
        return self.currency.format(sum(sale.total_minor for sale in sold))

    def _perform_offline(self, actions: Sequence[OperatorAction]) -> RegisterSnapshot:
        """Have the operator perform `actions`, and verify that no sale arrives. Return the earlier snapshot."""
        before = self.snapshot()
        if not self.operator.confirm(actions):
            raise _TestNotDone("the test was skipped")
        self.operator.inform("silence", f"Stay disconnected for {self.silence_s:g} seconds: no sale should arrive.")
        deadline = time.monotonic() + self.silence_s
        while not (early := self.snapshot().sales_after(before.last_receipt)):
            if time.monotonic() >= deadline:
                return before
            time.sleep(POLL_S)
        raise _TestNotDone(
            f"receipt {early[0].sale.number} arrived while the register should have been offline: {self.register} has "
            "another connection. Disconnect that too"
        )

    def _await_sales(self, before: RegisterSnapshot, methods: Sequence[PaymentMethod]) -> list[ReceivedSale]:
        """Have the operator reconnect, and wait until a sale has arrived, without duplicates, for each of `methods`."""
        self.operator.instruct([_IN])
        while problems := list(self._problems(self.snapshot(), before, methods)):
            if self.operator.wait_for_skip(POLL_S):
                raise _TestFailed("; ".join(problems))
        return self.snapshot().sales_after(before.last_receipt)

    def _problems(
        self, current: RegisterSnapshot, before: RegisterSnapshot, methods: Sequence[PaymentMethod]
    ) -> Iterator[str]:
        yield from current.problems(before.last_receipt, self.currency.format)
        sold = current.sales_after(before.last_receipt)
        for method in dict.fromkeys(methods):
            missing = methods.count(method) - sum(sale.is_paid_by(method) for sale in sold)
            if missing > 0:
                yield (
                    f"{missing} of the sales paid {METHOD_PHRASES[method]} did not arrive. If {self.register} shows "
                    "the receipt, it has the only copy: do not reset the register"
                )

    @contextmanager
    def _order(self, shelf: ProductStock) -> Iterator[str]:
        """Reserve all remaining stock through the online shop, and cancel the order on exit."""
        order, is_reserved = self.shop.place_order(shelf.bar, shelf.product, shelf.left)
        try:
            if not is_reserved:
                raise _TestNotDone(f"the online shop did not get the last {shelf.product}: it was already sold")
            yield order
        finally:
            self.shop.cancel_order(order)


def best_stocked(snapshot: RegisterSnapshot) -> ProductStock | None:
    """Return the product with the most stock, or None if everything is sold out."""
    return max((shelf for shelf in snapshot.shelves if shelf.left), key=lambda shelf: shelf.left, default=None)


TESTS: Final[dict[int, tuple[str, Callable[[SelftestRunner], str]]]] = {
    1: ("the connection is lost during a payment", SelftestRunner.pulled_while_paying),
    2: ("several sales without a connection", SelftestRunner.several_sales),
    3: ("the last unit is sold at the bar and online", SelftestRunner.last_unit),
    4: ("the power fails before sales have synced", SelftestRunner.power_cut),
}
