"""A deposit stays returnable until it is itself removed from the price list, or explicitly put on sale.

Registers accept returns of exactly the products that some row names as its deposit. Without Mulled wine,
"Mug back -3.00" would thus become a button that charges 3.00. So a deposit that no drink names any more names itself.
That needs no new format, and every release reads it as a deposit.

The office's table states for each row whether it is returnable, and nothing overrides that. A file cannot state it, so
its deposits are those that it names, and those of the current list.

Deposits are identified by name here, because concurrent lists can give one number to different products.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from mesh.office.spreadsheets.grid import Note, quoted
from mesh.office.spreadsheets.prices import BadPrices, PriceRow
from mesh.office.spreadsheets.sheet import format_problems
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.formats.currency import Currency
from mesh.payments.views.lists.stock import SalesCounter
from mesh.values import replace

_GENERATED_NAME: Final = re.compile(r"Deposit( [\d.]+)?")
_WAY_OUT: Final = "To sell it instead, untick Returnable in its row of the office's table."


def current_deposits(current: Sequence[Catalogue]) -> dict[str, Product]:
    """Return the deposits of the current lists, by case-folded name.

    Earlier lists do not count: a former deposit may be sold as a souvenir, and must not start to pay out its price.
    """
    return {deposit.name.casefold(): deposit for rival in reversed(current) for deposit in rival.deposits}


def state_returnable(rows: Sequence[PriceRow], names: Collection[str], returnable: Collection[str]) -> list[PriceRow]:
    """Record which of the table's `names` are returnable. Any other row was generated for an amount."""
    return [
        replace(row, is_returnable=row.name.casefold() in returnable) if row.name.casefold() in names else row
        for row in rows
    ]


def check_returnable(rows: Sequence[PriceRow]) -> None:
    """Raise `BadPrices` if a row's deposit contradicts what the operator has stated."""
    on_sale, problems = {row.name for row in rows if row.is_returnable is False}, []
    for row in rows:
        name, deposit = quoted(row.name), quoted(row.deposit)
        if row.deposit in on_sale:
            remedy = f"Choose another, or tick Returnable in the row of {deposit}"
            problems.append(f"{name}: the deposit {deposit} is not returnable. {remedy}")
        elif row.is_returnable and row.deposit not in {"", row.name}:
            problems.append(f"{name}: a returnable item cannot have the deposit {deposit}. Clear one of the two")
    if problems:
        raise BadPrices(f"{format_problems(problems)}. Nothing was published")


def keep_deposits(rows: Sequence[PriceRow], deposits: Collection[str]) -> list[PriceRow]:
    """Let each of these deposits name itself exactly if no drink names it. So does a row that already names itself."""
    kept = {*deposits, *(row.name.casefold() for row in rows if row.is_returnable or row.deposit == row.name)}
    kept -= {row.name.casefold() for row in rows if row.is_returnable is False}
    named = {row.deposit.casefold() for row in rows if row.name.casefold() not in kept}

    def mark(row: PriceRow) -> PriceRow:
        if row.name.casefold() in kept and row.name.casefold() not in named:
            return replace(row, deposit=row.name)
        return replace(row, deposit="") if row.deposit == row.name else row

    return list(map(mark, rows))


def note_ignored_deposits(rows: Sequence[PriceRow], deposits: Collection[str], note: Note) -> None:
    """Report each deposit that a row loses because it has to name itself."""
    for row, kept in zip(rows, keep_deposits(rows, deposits), strict=True):
        if row.deposit not in {"", row.name, kept.deposit}:
            note(f"{row.name} stays returnable, so its deposit {row.deposit} is not used. {_WAY_OUT}")


def unlisted_deposits(rows: Sequence[PriceRow], deposits: Collection[Product], note: Note) -> Iterator[PriceRow]:
    """Yield the deposits that were given as amounts, and that a file lacks. They had no row that it could remove."""
    names, named = {row.name.casefold() for row in rows}, {row.deposit for row in rows}
    amounts = {row.price_minor for row in rows if row.name in named}
    for deposit in deposits:
        is_replaced = deposit.name.casefold() in names or deposit.price_minor in amounts
        if _GENERATED_NAME.fullmatch(deposit.name) and not is_replaced:
            note(f"{deposit.name!r} stays on the list, so that guests can return it. The office's table can remove it.")
            yield PriceRow(deposit.name, deposit.category, deposit.price_minor, deposit.rate, deposit=deposit.name)


def describe_new_returns(before: Catalogue | None, after: Catalogue, currency: Currency) -> Iterator[str]:
    """Name each button that starts to pay out, and those that the operator may take for their opposite."""
    names = {product.name.casefold(): product.name for product in after.products}
    earlier = {deposit.number: deposit for deposit in before.deposits} if before else {}
    for deposit in after.deposits:
        if lookalike := names.get(f"{deposit.name} back".casefold()):
            yield f"{lookalike} charges its price, but looks like the button that refunds {deposit.name}. Rename it."
        effect = f"is not on sale, and each return pays out {currency.format(deposit.price_minor)}. {_WAY_OUT}"
        if (old := earlier.get(deposit.number)) is None:
            yield f"{deposit.name} becomes a deposit: it {effect}"
        elif old.name.casefold() != deposit.name.casefold():
            yield f"{old.name} is now called {deposit.name}, and stays returnable: it {effect}"
        elif old.deposit != old.number and deposit.deposit == deposit.number:
            yield f"{deposit.name} is no product's deposit now, but stays returnable: it {effect}"


def deposit_warnings(
    current: Sequence[Catalogue], after: Catalogue, currency: Currency, count_sales: SalesCounter | None
) -> Iterator[str]:
    """Warn of each change after which a guest would not get back the deposit that they paid."""
    deposits = current_deposits(current).values()
    changes = [(old, text) for old in deposits if (text := _describe_change(old, current[0], after, currency))]
    sold = count_sales(lambda register, bar, product: ("", product)) if changes and count_sales else None
    for deposit, change in changes:
        if sold is None:
            yield f"WARNING: {change}. Guests may still have some."
        elif (out := sold.get(("", deposit.number), 0)) <= 0:  # This includes any that were sold as ordinary products.
            yield f"WARNING: {change}. None is out by the sales that have synced, but a register may have more."
        else:
            total = currency.format(out * deposit.price_minor)
            yield f"WARNING: {change}. Up to {out} may still be out ({total}), by the sales that have synced."


def _describe_change(old: Product, before: Catalogue, after: Catalogue, currency: Currency) -> str | None:
    same = next((product for product in after.products if product.name.casefold() == old.name.casefold()), None)
    if old in before.products:  # It may be renamed. In a concurrent list, its number may mean another product.
        same = after.product(old.number) or same
    if same and same in after.deposits and same.price_minor != old.price_minor:
        refund, paid = currency.format(same.price_minor), currency.format(old.price_minor)
        return f"each returned {same.name} will refund {refund}, even if the guest paid {paid}"
    if same in after.deposits:
        return None
    if same:
        return f"once {old.name} is on sale, its button charges, and no register accepts its returns"
    added = {deposit.number for deposit in after.deposits}.difference(deposit.number for deposit in before.deposits)
    exception = ", unless a new deposit stands in for it, at that one's price" if added else ""
    return f"once the deposit {old.name} is removed, no register accepts its returns{exception}"
