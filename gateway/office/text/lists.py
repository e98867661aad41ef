"""Sentences and table rows about prices, staff and stock."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from gateway.office.text.office_warnings import chip_amount_lines
from mesh.core.device_name import folded_name
from mesh.core.text import format_count
from mesh.office.list_import import DeliveryPreview, PricePreview, StaffPreview
from mesh.office.state import OfficeState
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.stock import StockKey
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.catalogue import product_name
from mesh.payments.views.lists.price_review import product_details
from mesh.payments.views.lists.stock import StockLevel


def product_row(product: Product, catalogue: Catalogue, currency: Currency) -> tuple[str, ...]:
    details = product_details(product, catalogue, currency)
    price, rate, category = currency.format(product.price_minor), details.pop("VAT", ""), details.pop("category", "")
    more = "; ".join(f"{label} {text}" for label, text in details.items())
    return str(product.number), product.name, price, rate, category, more


def chip_price_lines(preview: PricePreview, config: VenueConfig) -> Iterator[str]:
    return chip_amount_lines(config, {"the highest price": max(row.price_minor for row in preview.rows)})


def describe_staff_changes(preview: StaffPreview) -> Iterator[str]:
    """Yield a line for each new, changed or removed cashier, without PINs."""
    previous = {} if preview.before is None else {cashier.number: cashier for cashier in preview.before.cashiers}
    supervisors = frozenset() if preview.before is None else preview.before.supervisors or frozenset()
    for cashier, row in zip(preview.after.cashiers, preview.rows, strict=True):
        old = previous.pop(cashier.number, None)
        is_supervisor = preview.after.is_supervisor(cashier.number)
        if old is None:
            pin = "the PIN from the list" if row.pin else "a generated PIN"
            yield f"new: {cashier.name}, {'supervisor, ' if is_supervisor else ''}with {pin}"
            continue
        if is_supervisor != (cashier.number in supervisors):
            yield f"{cashier.name}: {'now' if is_supervisor else 'no longer'} a supervisor"
        if old.name != cashier.name:
            yield f"{cashier.name}: renamed from {old.name!r}"
        if old.hash != cashier.hash:
            yield f"{cashier.name}: {'new PIN from the list' if row.pin else 'a new generated PIN'}"
    yield from (f"removed: {cashier.name}" for cashier in previous.values())
    if preview.after.supervisors == frozenset():
        yield "WARNING: the list names no supervisor, so every cashier can give credits and refunds without approval."


def describe_delivery(delivery: DeliveryPreview) -> str:
    return f"{format_count(len(delivery.quantities), 'line')} for {', '.join(delivery.bars)}."


def movement_rows(office: OfficeState, quantities: Mapping[tuple[str, int], int]) -> Sequence[Sequence[str]]:
    """Return the table of a delivery, starting with its headings."""
    delivered, rows = office.views.stock.delivered(), [("Bar", "Product", "Before", "Change", "Total delivered")]
    for (bar, product), quantity in quantities.items():
        before, name = delivered.get((folded_name(bar), product), 0), product_name(office.views.catalogue, product)
        rows.append((bar, name, str(before), f"{quantity:+}", str(before + quantity)))
    return rows


def stock_rows(views: DeviceViews, sold: Mapping[StockKey, int]) -> list[tuple[str, str, StockLevel]]:
    """Return each bar and delivered product with its level, lowest first."""
    bars, delivered = views.stock.bar_names(device.name for device in views.devices.all()), views.stock.delivered()
    names = {product: product_name(views.catalogue, product) for product in {product for _, product in delivered}}
    rows = [(bars[key[0]], names[key[1]], StockLevel(count, sold.get(key, 0))) for key, count in delivered.items()]
    return sorted(rows, key=lambda row: row[2].left - row[2].oversold)


def delivered_rows(office: OfficeState) -> list[tuple[str, str, str]]:
    """Return each bar, product and total quantity delivered."""
    bars = office.views.stock.bar_names(office.enrolled_bars)
    delivered = {
        (bars[bar], product_name(office.views.catalogue, product)): quantity
        for (bar, product), quantity in office.views.stock.delivered().items()
    }
    return [(bar, product, str(quantity)) for (bar, product), quantity in sorted(delivered.items())]
