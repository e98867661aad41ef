"""Stock levels, and the bars that have oversold. Only the office knows these, so they are in no night's report."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from gateway.office.progress import Progress
from gateway.office.replica import Replica
from gateway.office.text.lists import stock_rows
from mesh.core.text import format_list
from mesh.payments.remedies import CountStock
from mesh.payments.views.lists.stock import StockLevel
from mesh.payments.views.night.report import Problem, Severity

_PRODUCTS_NAMED_MAX: Final = 5


def stock_levels(replica: Replica) -> list[tuple[str, str, StockLevel]] | None:
    """Return each bar and delivered product with its level, or None while the sales are being read."""
    if isinstance(replica.sales, Progress):
        return None
    return stock_rows(replica.holdings.views, replica.sales.stock)


def oversold_problems(replica: Replica) -> Iterator[Problem]:
    """Yield one for each bar."""
    oversold = defaultdict[str, list[str]](list)
    for bar, product, level in stock_levels(replica) or ():
        if level.oversold:
            oversold[bar].append(f"{level.oversold} {product}")
    for bar, products in oversold.items():
        text = f"{bar} has sold more than was delivered: {format_list(products, _PRODUCTS_NAMED_MAX)}"
        remedy = CountStock(bar).offer("Count its stock, or record the missing delivery. It keeps selling.")
        yield Problem("oversold", Severity.WARNING, bar, text, remedy)
