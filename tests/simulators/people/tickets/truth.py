"""Ground truth for ticket credit: what people paid and received, in cents. It has none of the product's rules."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum

from tests.simulators.people.books.truth import Purpose, Write
from tests.simulators.people.truth import Violation


class TicketAssertion(IntEnum):
    LOADED_ONCE = 11
    DUPLICATE_UNPAID = 12
    LOSS_BOUNDED = 13
    GUEST_WHOLE = 14
    REFUND_SAFE = 15
    SHOP_AGREES = 16
    DRAWERS_AGREE = 17
    BOOKS_CLOSED = 18
    CASH_ONCE = 19

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")

    def unless(self, holds: object, message: str) -> Iterator[Violation]:
        if not holds:
            yield Violation(self, message)


@dataclass(slots=True, eq=False)
class Order:
    """An order in the shop. Its *party* is its guest and a friend, who has a copy of the ticket."""

    name: str
    add_ons: list[tuple[int, str]] = field(default_factory=list)
    """The price and the status of each."""
    exports: list[tuple[int, int]] = field(default_factory=list)
    """The moment of each import, and the credit then."""
    paid: int = 0
    refunded: int = 0
    wristbands: list[list[Write]] = field(default_factory=list)
    """The writes to each wristband of the party."""
    knew: dict[Write, list[Write]] = field(default_factory=dict)
    """For each load, the earlier ones that its till had heard of."""
    attempts: list[int] = field(default_factory=list)
    """The moments at which tills began to write a load, with or without success."""
    is_loaded_blindly: bool = False
    """True once a till has begun a load without having heard of all earlier attempts."""

    @property
    def code(self) -> str:
        return f"ticket-of-{self.name}"

    @property
    def credit(self) -> int:
        return sum(price for price, status in self.add_ons if status == "paid")

    def export(self, moment: int) -> None:
        """The shop sets a cancellation off against a later purchase, unless it has refunded it."""
        self.paid = max(self.paid, self.refunded + self.credit)
        self.exports.append((moment, self.credit))

    def writes(self, purpose: Purpose) -> list[Write]:
        return [write for writes in self.wristbands for write in writes if write.purpose is purpose]

    def total(self, purpose: Purpose) -> int:
        return sum(write.paid for write in self.writes(purpose))

    def loads(self) -> list[Write]:
        """Return the loads that nobody has cancelled or voided. A till voids only its last one."""
        loads = list[Write]()
        for write in sorted(self.writes(Purpose.TICKET), key=lambda write: write.begun):
            if write.paid > 0:
                loads.append(write)
            elif write.paid < 0:
                loads.remove([load for load in loads if load.device == write.device][-1])
        return loads

    def attempt(self, moment: int, knew: Callable[[int | None], bool]) -> None:
        self.is_loaded_blindly |= not all(map(knew, self.attempts))
        self.attempts.append(moment)

    def check_load(self, load: Write, knew: Callable[[int | None], bool]) -> Iterator[Violation]:
        """Loads whose tills had each heard of the one before must fit into the credit that the last till knew."""
        loads = self.loads()
        self.knew[load] = [write for write in loads if knew(write.begun)]

        def used(last: Write) -> int:
            return last.change + max((used(one) for one in self.knew.get(last, ()) if one in loads), default=0)

        credit = [0, *(cents for moment, cents in self.exports if knew(moment))][-1]
        message = f"{load.device} knowingly brings the loads of {self.name} to {used(load)}, of {credit}"
        yield from TicketAssertion.LOADED_ONCE.unless(used(load) <= credit, message)

    def check_payout(self, payer: str, knew: Callable[[int | None], bool], by_bank: int = 0) -> Iterator[Violation]:
        """The payouts that a payer has heard of, its own included, must not exceed what the party ever paid."""
        money = self.writes(Purpose.MONEY)
        paid_in = self.paid + sum(write.paid for write in money if write.paid > 0)
        paid_out = by_bank - sum(write.paid for write in money if write.paid < 0 and knew(write.begun))
        message = f"{payer} knowingly brings the payouts of {self.name} to {paid_out}, of {paid_in}"
        yield from TicketAssertion.DUPLICATE_UNPAID.unless(paid_out <= paid_in, message)

    def gain(self, by_bank: int) -> int:
        """Return what the party received, less what it paid."""
        return by_bank + self.refunded - self.total(Purpose.GOODS) - self.total(Purpose.MONEY) - self.paid

    def check_outcome(self, by_bank: int, exposure: int) -> Iterator[Violation]:
        gain = self.gain(by_bank)
        message = f"the party of {self.name} gained {gain}, with {self.refunded} refunded. The exposure is {exposure}"
        yield from TicketAssertion.GUEST_WHOLE.unless(gain >= 0, message)
        yield from TicketAssertion.LOSS_BOUNDED.unless(gain <= exposure * self.is_loaded_blindly, message)
        cash = self.total(Purpose.MONEY) + self.paid
        yield from TicketAssertion.CASH_ONCE.unless(cash >= 0, f"{self.name} got {-cash} more in cash than was paid")
        largest = max((load.paid for load in self.loads()), default=0)
        loaded = largest if self.is_loaded_blindly else self.total(Purpose.TICKET)
        message = f"{self.name} paid {self.paid}, and got both a refund of {self.refunded} and loads of {loaded}"
        yield from TicketAssertion.REFUND_SAFE.unless(self.refunded + loaded <= self.paid, message)
