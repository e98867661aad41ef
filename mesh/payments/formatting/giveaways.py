"""The table of what cashiers gave away."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from mesh.payments.formatting.table import format_table
from mesh.payments.views.giveaways.totals import GiveawayTotal


def format_giveaways(totals: Sequence[GiveawayTotal], money: Callable[[int], str]) -> list[str]:
    if not totals:
        return []
    rows = [("Cashier", "Reason", "Times", "Amount", "Approved")]
    for one in totals:
        approved = f"{money(one.approved_minor)} by {', '.join(one.supervisors)}" if one.supervisors else ""
        rows.append((one.cashier or "Not signed in", one.label, f"{one.count:,}", money(one.amount_minor), approved))
    return format_table([*rows, ("Total", "", "", money(sum(one.amount_minor for one in totals)), "")], "<<>><")
