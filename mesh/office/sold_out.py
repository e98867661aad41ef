"""Mark products as sold out, or put them back on sale, and find the registers that lack that.

Each switch is a SOLD_OUT entry. Under earlier rules it is a field of the venue configuration, which older registers
read, but which allows only a few thousand changes.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind
from mesh.core.text import format_list
from mesh.errors import LocalError
from mesh.limits import DOCUMENT_CHANGES_MAX, DOCUMENT_OPERATIONS_MAX
from mesh.office.manager import append_edit, append_entries
from mesh.office.register_status import read_register_status
from mesh.payments.entries.automerge_change import parse_change
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import Refusal, UseNewestRules
from mesh.payments.running.device import Device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.device_views import DeviceViews

_NAMES_SHOWN_MAX: Final = 20


async def set_sold_out(manager: Device, numbers: Collection[int], *, is_sold_out: bool) -> list[str]:
    """Switch the products with these numbers, and return what was done. Idempotent. Raises `LocalError`."""
    views = manager.views
    catalogue, sold_out = views.catalogue.current() or Catalogue(()), views.sold_out.products()
    products = [_find_product(catalogue, number) for number in sorted(set(numbers))]
    changed = [product for product in products if (product.number in sold_out) != is_sold_out]
    if not changed:
        return ["This was already recorded. Nothing was changed."]
    if rules_of(views.money_rules()).has_sold_out_entries:
        now_ms = manager.surroundings.unix_ms()
        drafts = [views.sold_out.draft(product.number, is_sold_out=is_sold_out, now_ms=now_ms) for product in changed]
        await append_entries(manager, [(Kind.SOLD_OUT, draft.encode()) for draft in drafts])
    else:
        if is_sold_out:
            _require_room(manager.venue.changes())
        switches = tuple((product.number, is_sold_out) for product in changed)
        await append_edit(manager, ConfigEdit(sold_out_switches=switches))
    names = format_list([describe_product(product) for product in changed], _NAMES_SHOWN_MAX)
    if is_sold_out:
        return [f"Sold out: {names}.", "This applies at each register once it has synced. Open orders can be paid."]
    return [f"Back on sale: {names}.", "This applies at each register once it has synced."]


def sold_out_products(catalogue: Catalogue, numbers: Collection[int]) -> list[Product]:
    """A switch outlasts its product's removal, and has no effect once the product has become a deposit."""
    return [row for row in catalogue.products if row.number in numbers and row not in catalogue.deposits]


def describe_product(product: Product) -> str:
    """Products may share a name if their bars differ."""
    return f"{product.name} ({', '.join(product.bars)})" if product.bars else product.name


def _find_product(catalogue: Catalogue, number: int) -> Product:
    if (product := catalogue.product(number)) is None:
        raise LocalError(f"product {number} is not on the price list. Nothing was changed")
    if product in catalogue.deposits:
        raise LocalError(f"{product.name} is a deposit, so it cannot be sold out. Nothing was changed")
    return product


def _require_room(changes: Sequence[bytes]) -> None:
    """Devices ignore changes beyond a quota. Half of it is kept for settings, and for putting products back on sale."""
    operations = sum(parse_change(change).operations for change in changes)
    if 2 * len(changes) >= DOCUMENT_CHANGES_MAX or 2 * operations >= DOCUMENT_OPERATIONS_MAX:
        raise Refusal(
            "this event has had too many changes to mark more products as sold out under its accounting rules. Nothing "
            "was changed. Update every device, then ",
            UseNewestRules(),
        )


def sold_out_warnings(views: DeviceViews, devices: Iterable[DeviceCertificate]) -> list[str]:
    """Name the registers among `devices` that may not follow the switches. Empty if all are known to."""
    config, catalogue = views.venue.document(), views.catalogue.current()
    if config is None or catalogue is None or not (config.sold_out_switches or views.sold_out.in_force()):
        return []
    statuses = read_register_status(views, devices)
    if not (waiting := sorted(status.device.name for status in statuses if not status.is_current)):
        return []
    names = format_list(waiting, _NAMES_SHOWN_MAX)
    return [f"The latest settings, which include the Sold out switches, are not yet confirmed by: {names}."]
