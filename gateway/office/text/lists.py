"""Sentences and table rows about prices, staff and stock."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from gateway.office.text.office_warnings import chip_amount_lines
from mesh.core.device_name import folded_name
from mesh.core.text import format_count
from mesh.office.list_import import CountPreview, DeliveryPreview, PricePreview, StaffPreview
from mesh.office.state import OfficeState
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.entries.stock import StockKey
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.catalogue import product_name
from mesh.payments.views.lists.price_review import RowChange, product_details
from mesh.payments.views.lists.stock import StockLevel, Supply

_SUPERVISOR: Final = "Supervisor"
_CHOSEN: Final = "Chosen"


def product_row(
    product: Product, catalogue: Catalogue, currency: Currency, bars_label: str = "bars"
) -> tuple[str, ...]:
    details = product_details(product, catalogue, currency)
    if "bars" in details:
        details[bars_label] = details.pop("bars")
    price, rate, category = currency.format(product.price_minor), details.pop("VAT", ""), details.pop("category", "")
    more = "; ".join(f"{label} {text}" for label, text in details.items())
    if product.deposit == product.number:
        more = f"{more}; returnable" if more else "returnable"
    return str(product.number), product.name, price, rate, category, more


def chip_price_lines(preview: PricePreview, config: VenueConfig) -> Iterator[str]:
    return chip_amount_lines(config, {"the highest price": max(row.price_minor for row in preview.rows)})


def staff_changes(preview: StaffPreview) -> Iterator[RowChange]:
    """Yield each new, changed or removed cashier, without PINs."""

    def fields(cashier: Cashier, staff: StaffList | None) -> dict[str, str]:
        is_supervisor = staff is not None and cashier.number in (staff.supervisors or ())
        return {"name": cashier.name, "role": _SUPERVISOR if is_supervisor else "Cashier"}

    previous = {} if preview.before is None else {cashier.number: cashier for cashier in preview.before.cashiers}
    for cashier, row in zip(preview.after.cashiers, preview.rows, strict=True):
        old = previous.pop(cashier.number, None)
        before = None if old is None else fields(old, preview.before)
        after = fields(cashier, preview.after)
        if old is None or old.hash != cashier.hash:
            before, after["PIN"] = before and {**before, "PIN": "Current"}, _CHOSEN if row.pin else "Generated"
        if before != after:
            yield RowChange(cashier.name, before, after)
    yield from (RowChange(old.name, fields(old, preview.before), None) for old in previous.values())


def describe_staff_changes(preview: StaffPreview) -> Iterator[str]:
    """Yield a line for each change."""
    for change in staff_changes(preview):
        if change.after is None:
            yield f"removed: {change.name}"
            continue
        is_supervisor, is_chosen = change.after["role"] == _SUPERVISOR, change.after.get("PIN") == _CHOSEN
        if change.before is None:
            pin = "the PIN from the list" if is_chosen else "a generated PIN"
            yield f"new: {change.name}, {'supervisor, ' if is_supervisor else ''}with {pin}"
            continue
        phrases = {
            "role": f"{'now' if is_supervisor else 'no longer'} a supervisor",
            "name": f"renamed from {change.before['name']!r}",
            "PIN": "new PIN from the list" if is_chosen else "a new generated PIN",
        }
        yield from (f"{change.name}: {text}" for label, text in phrases.items() if label in change.differences())
    yield from staff_warnings(preview)


def staff_warnings(preview: StaffPreview) -> Iterator[str]:
    if not preview.rows:
        yield "WARNING: PINs are switched off, so anyone at a register can sell, and give credits and refunds."
    elif preview.after.supervisors == frozenset():
        yield "WARNING: the list names no supervisor, so every cashier can give credits and refunds without approval."


def describe_delivery(delivery: DeliveryPreview) -> str:
    return f"{format_count(len(delivery.quantities), 'line')} for {', '.join(delivery.bars)}."


def movement_rows(office: OfficeState, quantities: Mapping[tuple[str, int], int]) -> Sequence[Sequence[str]]:
    """Return the table of a delivery, starting with its headings."""
    supplies, rows = office.views.stock.supplies(), [("Bar", "Product", "Before", "Change", "Total delivered")]
    is_counted = False
    for (bar, product), quantity in quantities.items():
        supply, name = (
            supplies.get((folded_name(bar), product), Supply()),
            product_name(office.views.catalogue, product),
        )
        before = max(0, supply.quantity)
        rows.append((bar, name, str(before), f"{quantity:+}", str(before + quantity)))
        is_counted |= supply.count is not None
    if is_counted:  # A count replaces the earlier deliveries, so there is no total of them.
        return [(bar, name, change) for bar, name, _, change, _ in rows]
    return rows


def count_rows(count: CountPreview) -> Sequence[Sequence[str]]:
    """Return the table of a stock count, starting with its headings."""
    rows = [("Bar", "Product", "Expected", "Counted", "Difference")]
    for (bar, product), counted in count.quantities.items():
        name, expected = product_name(count.office.views.catalogue, product), count.expected[bar, product]
        if expected is None:
            rows.append((bar, name, "Unknown", str(counted), "Unknown"))
        else:
            rows.append(
                (bar, name, str(expected), str(counted), f"{counted - expected:+}" if counted != expected else "0")
            )
    return rows


def stock_rows(views: DeviceViews, levels: Mapping[StockKey, StockLevel]) -> list[tuple[str, str, StockLevel]]:
    """Return each bar and product with its level, lowest first."""
    registers = (device.name for device in views.devices.all())
    bars = views.stock.bar_names([*registers, *(bar.name for bar in views.venue.bars())])
    names = {product: product_name(views.catalogue, product) for product in {product for _, product in levels}}
    rows = [(bars[bar], names[product], level) for (bar, product), level in levels.items()]
    return sorted(rows, key=lambda row: row[2].left - row[2].oversold)
