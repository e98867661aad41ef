"""The preview of a price list, a staff list, a delivery or a stock count."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from gateway.office.handlers import Submission
from gateway.office.sales_reader import count_sales
from mesh.payments.entries.stock import StockKey
from mesh.payments.views.lists.price_review import RowChange, describe_empty
from mesh.payments.views.lists.stock import SalesCounter

_STALE: Final = "The list was changed elsewhere after you opened the form. This preview compares with the newest list."


class Notes(list[str]):
    def add(self, sentence: str) -> None:
        self.append(f"Note: {sentence}")


def sales_counter(form: Submission) -> SalesCounter:
    """Read the sales only once for a form. While bars sell, each confirmation would otherwise find other figures."""

    def count(key: Callable[[str, str, int], StockKey]) -> Mapping[StockKey, int]:
        if "sold" not in form.data.kept:
            form.data.kept["sold"] = count_sales(form.venue, key)
        sold: Mapping[StockKey, int] = form.data.kept["sold"]
        return sold

    return count


def confirm_list(
    form: Submission,
    title: str,
    summary: str,
    notes: Notes,
    warnings: Sequence[str],
    version: str = "",
    changes: Sequence[RowChange] = (),
    **details: object,
) -> None:
    """Show the preview. It includes the current list's `version`, so that any change to that list outdates it."""
    if form.text("version") not in {"", version}:
        warnings = [_STALE, *warnings]
    labels = list(dict.fromkeys(label for change in changes for label in change.differences() if label != "name"))
    shown = {"title": title, "summary": summary, "notes": notes, "warnings": list(filter(None, warnings))}
    table = {"changes": changes, "labels": labels, "describe_empty": describe_empty}
    form.confirm("list_preview.html", button=title, version=version, **shown, **table, **details)
