"""The sums of a bar's postings, and what the venue owes for them."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Final

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.sales.postings import Posting, SalesAccount


def amount_owed(sold_minor: int, refunded_minor: int, vouchers_minor: int) -> int:
    """Return the amount that the venue owes a trader, who has already collected cash and card payments."""
    return sold_minor - refunded_minor + vouchers_minor


@dataclass(slots=True)
class Takings:
    """The number of sales, and amounts in minor units. `sold_minor` is wristband sales before refunds."""

    sales: int = 0
    sold_minor: int = 0
    refunded_minor: int = 0
    topped_up_minor: int = 0
    card_top_ups_minor: int = 0
    """The part of `topped_up_minor` that was paid by bank card."""
    paid_out_minor: int = 0
    deposits_charged_minor: int = 0
    deposits_returned_minor: int = 0
    tips_minor: int = 0
    rounding_minor: int = 0
    by_method: Counter[PaymentMethod] = field(default_factory=Counter)
    """Net sales by the payment methods other than wristbands."""
    ticket_top_ups_minor: int = 0
    """The part of `topped_up_minor` that was bought with tickets."""
    cups_sold: int = 0
    cups_returned: int = 0
    """The numbers of deposit items."""
    credits_minor: int = 0
    """The part of `refunded_minor` that has no receipt, such as crew allowances."""

    @property
    def owed_minor(self) -> int:
        return amount_owed(self.sold_minor, self.refunded_minor, self.by_method[PaymentMethod.VOUCHER])

    @property
    def turnover_minor(self) -> int:
        """Sales less refunds, by all payment methods. A credit without a receipt reverses no sale."""
        return self.wristband_turnover_minor + self.by_method.total()

    @property
    def wristband_turnover_minor(self) -> int:
        return self.sold_minor - self.refunded_minor + self.credits_minor

    def add(self, posting: Posting, times: int) -> None:
        debit_minor = posting.amount_minor * times
        match posting.account:
            case SalesAccount.GOODS:
                pass
            case SalesAccount.WRISTBANDS:
                self.sold_minor += max(0, debit_minor)
                self.refunded_minor += max(0, -debit_minor)
            case _ if posting.is_tender:
                self.by_method[posting.method] += debit_minor
            case SalesAccount.DEPOSITS_CHARGED:
                self.deposits_charged_minor -= debit_minor
                self.cups_sold += posting.quantity * times
            case SalesAccount.DEPOSITS_RETURNED:
                self.deposits_returned_minor += debit_minor
                self.cups_returned -= posting.quantity * times
            case SalesAccount.TIPS:
                self.tips_minor -= debit_minor
            case SalesAccount.TOP_UPS:
                self.topped_up_minor -= debit_minor
                if posting.method is PaymentMethod.CARD:
                    self.card_top_ups_minor -= debit_minor
                elif posting.method is PaymentMethod.TICKET:
                    self.ticket_top_ups_minor -= debit_minor
            case SalesAccount.CREDITS:
                self.credits_minor += debit_minor
            case SalesAccount.PAYOUTS:
                self.paid_out_minor += debit_minor
            case SalesAccount.ROUNDING:
                self.rounding_minor -= debit_minor
            case SalesAccount.UNITEMISED:
                self.sales += posting.quantity * times
            case _:
                pass


SUMMED_FIELDS: Final[tuple[str, ...]] = (
    "sales",
    "sold_minor",
    "refunded_minor",
    "topped_up_minor",
    "card_top_ups_minor",
    "paid_out_minor",
    "deposits_charged_minor",
    "deposits_returned_minor",
    "tips_minor",
    "rounding_minor",
    "ticket_top_ups_minor",
    "cups_sold",
    "cups_returned",
    "credits_minor",
)
"""The takings index stores the amounts in this order."""
assert {*SUMMED_FIELDS, "by_method"} == set(Takings.__annotations__), "every amount must be summed"


def sum_takings(parts: Iterable[Takings]) -> Takings:
    listed = list(parts)
    sums: dict[str, Any] = {name: sum(map(attrgetter(name), listed)) for name in SUMMED_FIELDS}
    total = Takings(**sums)
    for by_method in filter(None, map(attrgetter("by_method"), listed)):
        total.by_method.update(by_method)
    return total
