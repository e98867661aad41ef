"""The tables that several reports share: sales with their VAT, and what cashiers gave away."""

from collections.abc import Callable, Sequence

from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.table import format_table
from mesh.payments.views.giveaways.view import GiveawayTotal
from mesh.payments.views.register.sales import amount_cells, format_plain_amount
from mesh.payments.views.reports.labels import CREDITS_TITLE
from mesh.payments.views.sales.totals import SalesTotal


def format_sales(
    heading: str,
    rows: Sequence[tuple[str, SalesTotal]],
    currency: Currency,
    *,
    quantities: bool = True,
    credits_minor: int = 0,
) -> list[str]:
    """Return the headings, a line per row, and the totals if there are several rows. Lines without VAT are all net.

    Credits without a receipt are no sales, so they follow the totals.
    """
    total = SalesTotal()
    for _, sold in rows:
        total.add(0, sold.gross_minor, sold.net_minor)

    def cells(label: str, sold: SalesTotal) -> tuple[str, ...]:
        gross, _, vat = amount_cells(sold, currency)
        quantity = [f"{sold.quantity:,}" if sold.quantity else ""] if quantities else []
        return label, *quantity, gross, format_plain_amount(sold.without_vat_minor, currency), vat

    headings = (heading, *(["Quantity"] if quantities else []), "Gross", "Net", "VAT")
    totals = [cells("Total", total)] if len(rows) > 1 else []
    if credits_minor:
        amount = format_plain_amount(credits_minor, currency)
        totals.append((f"{CREDITS_TITLE}, not included", *[""] * quantities, amount))
    return format_table([headings, *(cells(*row) for row in rows), *totals], "<>")


def format_giveaways(totals: Sequence[GiveawayTotal], money: Callable[[int], str]) -> list[str]:
    if not totals:
        return []
    rows = [("Cashier", "Reason", "Times", "Amount", "Approved")]
    for one in totals:
        approved = f"{money(one.approved_minor)} by {', '.join(one.supervisors)}" if one.supervisors else ""
        rows.append((one.cashier or "Not signed in", one.label, f"{one.count:,}", money(one.amount_minor), approved))
    return format_table([*rows, ("Total", "", "", money(sum(one.amount_minor for one in totals)), "")], "<<>><")
