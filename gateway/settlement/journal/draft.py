"""The organiser's journal while it is being built, and how a register's posting enters it. No I/O."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from gateway.settlement.journal.accounts import Account
from gateway.settlement.reports.sellers import owner_of
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.trader import ORGANISER
from mesh.payments.views.reports.labels import rate_title
from mesh.payments.views.sales.postings import PAYMENT_ACCOUNTS, Posting, SalesAccount

_TENDERS: Final = {
    PaymentMethod.WRISTBAND: Account.GUESTS,
    PaymentMethod.CASH: Account.CASH,
    PaymentMethod.CARD: Account.CARDS,
    PaymentMethod.TICKET: Account.SHOP,
    PaymentMethod.VOUCHER: Account.VOUCHERS,
    PaymentMethod.GIVEN: Account.VOUCHERS,
}
_ITEMS: Final = {
    SalesAccount.GOODS: (Account.SALES, "Sales"),
    SalesAccount.UNITEMISED: (Account.SALES, "Sales"),
    SalesAccount.REFUNDS: (Account.SALES, "Refunds"),
    SalesAccount.UNPOSTED: (Account.SALES, "Taps not posted"),
    SalesAccount.CREDITS: (Account.CREDITS, "Credits without receipt"),
    SalesAccount.DEPOSITS_CHARGED: (Account.DEPOSITS, "Deposits charged"),
    SalesAccount.DEPOSITS_RETURNED: (Account.DEPOSITS, "Deposits returned"),
    SalesAccount.TIPS: (Account.TIPS, "Tips"),
    SalesAccount.TOP_UPS: (Account.GUESTS, "Top-ups"),
    SalesAccount.PAYOUTS: (Account.GUESTS, "Payouts"),
    SalesAccount.CARD_REFUNDS_DUE: (Account.CARD_REFUNDS, "Voided card top-ups"),
    SalesAccount.CASH_MOVEMENTS: (Account.CASH_MOVED, "Cash in and out"),
    SalesAccount.ROUNDING: (Account.ROUNDING, "Cash rounding"),
}
"""The account and description of what was paid for. Discounts move no money."""
assert {*_ITEMS, *map(PAYMENT_ACCOUNTS.get, _TENDERS), SalesAccount.GIFTS, SalesAccount.WAIVED} == set(SalesAccount)


class Heading(NamedTuple):
    day: str
    night: int
    """0 for what belongs to the whole event."""
    description: str = ""
    seller: str = ORGANISER
    rate: int | None = None


class JournalEntry(NamedTuple):
    heading: Heading
    debit: str
    credit: str
    amount_minor: int
    """Always positive."""


def sum_balances(entries: Iterable[JournalEntry]) -> Counter[str]:
    """Return the debits less the credits of each account."""
    balances = Counter[str]()
    for _, debit, credit, amount_minor in entries:
        balances.update({debit: amount_minor, credit: -amount_minor})
    return balances


def due_to(trader: str) -> str:
    return f"{Account.TRADERS}:{trader}"


def by_rate(account: Account, rate: int | None) -> str:
    """Return the subaccount for a VAT rate."""
    is_revenue = account in {Account.SALES, Account.DEPOSITS, Account.COMMISSION}
    if rate is None:
        return f"{account}:no VAT stated" if is_revenue else account
    subaccount = f"{account}:{rate_title(rate)}"
    return f"{subaccount} VAT" if is_revenue else subaccount


class JournalDraft:
    """Sums the amounts that have the same heading and accounts.

    `last_days` has the last day with takings of each night, and `last_day` is that of the event.
    """

    def __init__(self, last_days: Mapping[int, str], last_day: str) -> None:
        self._last_days = last_days
        self._last_day = last_day
        self._amounts = Counter[tuple[Heading, str, str]]()

    def at_end(self, description: str, night: int = 0) -> Heading:
        """Date what has no time of its own on the last day with takings, of its night or of the event."""
        return Heading(self._last_days.get(night, self._last_day), night, description)

    def post(self, heading: Heading, amount_minor: int, *, debit: str, credit: str) -> None:
        """Add an entry. A negative amount swaps the two accounts."""
        if debit == credit:
            return
        if amount_minor > 0:
            self._amounts[heading, debit, credit] += amount_minor
        elif amount_minor < 0:
            self._amounts[heading, credit, debit] += -amount_minor

    def post_item(self, heading: Heading, item: Posting, holder: str) -> None:
        """Post what was paid for against its payment method (spec/journal.md, "Sellers").

        `holder` ran the register: a trader, or the organiser. An item that was sold is a credit, and so negative.
        Here, each of them sells for 11.90 with 19 % VAT:

        >>> draft, heading = JournalDraft({}, "2026-07-04"), Heading("2026-07-04", 1)
        >>> sale = Posting(SalesAccount.GOODS, -1190, PaymentMethod.WRISTBAND, net_minor=-1000, rate=1900)
        >>> draft.post_item(heading, sale, ORGANISER)
        >>> draft.post_item(heading, sale, "Maria")
        >>> for entry in draft.entries():
        ...     print(f"{entry.amount_minor}: debit {entry.debit}, credit {entry.credit}")
        190: debit Owed to guests, credit Own VAT:19 %
        1000: debit Owed to guests, credit Own sales:19 % VAT
        1190: debit Owed to guests, credit Due to traders:Maria
        """
        account, description = _ITEMS[item.account]
        if item.account is SalesAccount.CREDITS and item.reason == CreditReason.CREW:
            account = description = Account.ALLOWANCES
        seller = owner_of(item.account, holder)  # Deposits, top-ups and payouts are always the organiser's.
        heading = heading._replace(description=heading.description or description, seller=seller, rate=item.rate)
        tender = _tender_account(item.method, holder)
        if seller != ORGANISER:
            # A trader is due the amount with its VAT. If it collected that itself, the two sides cancel out.
            self.post(heading, item.amount_minor, debit=due_to(seller), credit=tender)
            return
        net_minor = item.amount_minor if item.net_minor is None else item.net_minor
        vat_minor = item.amount_minor - net_minor
        self.post(heading, net_minor, debit=by_rate(account, item.rate), credit=tender)
        self.post(heading, vat_minor, debit=by_rate(Account.VAT, item.rate), credit=tender)

    def entries(self) -> list[JournalEntry]:
        entries = [
            JournalEntry(heading, debit, credit, amount_minor)
            for (heading, debit, credit), amount_minor in self._amounts.items()
        ]
        return sorted(entries, key=_journal_order)


def is_item(posting: Posting) -> bool:
    """True for what was paid for, as opposed to a payment or a discount."""
    return posting.account in _ITEMS


def _tender_account(method: PaymentMethod, holder: str) -> str:
    """Return the account of a payment. A trader keeps its cash and card payments, which reduces what it is due."""
    collector = owner_of(PAYMENT_ACCOUNTS[method], holder)
    if collector == ORGANISER:
        return _TENDERS[method]
    return due_to(collector)


def _journal_order(entry: JournalEntry) -> tuple[str, int, str, str, int, str, str, int]:
    day, night, description, seller, rate = entry.heading
    return day, night, description, seller, rate or 0, entry.debit, entry.credit, entry.amount_minor
