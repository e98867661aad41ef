"""What an assignment or a payment would change, with the amounts. Pages preview it, and commands print it."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.figures import amount_due, night_amounts
from mesh.office.traders.office import TraderOffice, local_day
from mesh.office.traders.statement import BarNight
from mesh.payments.entries.trader import Amounts, Assignment, Commission
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import Caution

_OWN: Final = "the organiser"


def review_assignment(office: TraderOffice, assignment: Assignment) -> Iterator[str]:
    """Describe the effect on the sales that have synced. Yield nothing if only later ones are affected."""
    book, currency = office.book, office.config.currency
    holders = (holder for serial in assignment.serials for _, holder in book.periods(serial, assignment.nights))
    names = {name for name in (assignment.trader, *holders) if name}
    reader = BarNightReader(office.sales, local_day)
    before, after = (Accounts(reader, version, names) for version in (book, book.with_record(assignment)))
    for (source, target), sales_minor in sorted(_moved_sales(before, after).items()):
        if sales_minor:
            yield f"Earlier sales of {currency.format(sales_minor)} move from {source} to {target}."
    earlier = {account.trader.name: before.contents(account, office.config).amounts for account in before.traders}
    for account in after.traders:
        name = account.trader.name
        old, new = earlier.get(name, Amounts()), after.contents(account, office.config).amounts
        old_fee, new_fee = (currency.format(amounts.commission + amounts.commission_vat) for amounts in (old, new))
        if old_fee != new_fee:
            yield f"The commission that {name} pays on sales so far goes from {old_fee} to {new_fee}, with its VAT."
        if amount_due(old) != amount_due(new):
            yield describe_debt_change(name, amount_due(old), amount_due(new), currency)
        if old != new and book.statements(account.trader):
            yield Caution(f"Warning: the statement for {name} no longer matches. Issue a new one.")


def _moved_sales(before: Accounts, after: Accounts) -> Counter[tuple[str, str]]:
    """Sum the sales that change hands, by their old and their new owner."""
    old, new = _bar_nights(before), _bar_nights(after)
    moved = Counter[tuple[str, str]]()
    for key, (_, bar) in (old | new).items():
        source, target = (owners[key][0] if key in owners else _OWN for owners in (old, new))
        if source != target:
            moved[source, target] += night_amounts([bar.figures], Commission()).sales
    return moved


def _bar_nights(accounts: Accounts) -> dict[tuple[str, str, int], tuple[str, BarNight]]:
    """Return the traders' bar nights with their traders. Any other is the organiser's."""
    return {
        (bar.serial, bar.bar, bar.night): (account.trader.name, bar)
        for account in accounts.traders
        for bar in account.bars
    }


def describe_debt_change(trader: str, before_minor: int, after_minor: int, currency: Currency) -> str:
    def describe(due_minor: int) -> str:
        debtor, creditor = (_OWN, trader) if due_minor > 0 else (trader, _OWN)
        return f"{debtor} owes {creditor} {currency.format(abs(due_minor))}" if due_minor else "nothing is owed"

    return f"Before this, {describe(before_minor)}. Afterwards, {describe(after_minor)}."
