"""The bar that a running register is in (:mod:`mesh.payments.views.config.bars`)."""

from mesh.limits import NIGHTS_MAX
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.running.device import Device


def own_names(device: Device) -> tuple[str, ...]:
    """Return the names by which lists address this register now. The last is that of its bar."""
    return device.venue.bars().names_of(device.certificate.name, device.bar)


def own_methods(device: Device) -> frozenset[PaymentMethod]:
    """Return the payment methods that this register may take now."""
    return device.venue.bars().methods(device.certificate, device.bar)


def sold_out_products(device: Device) -> frozenset[int]:
    return device.views.sold_out.products()


def own_trader(device: Device) -> str:
    """Return the trader for whom this register sells now; empty for the organiser."""
    return trader_at(device, device.night.number if device.night else 1, device.bar or "")


def trader_at(device: Device, night: int, bar: str) -> str:
    """Return the trader whose statement has this register's sales of a night and bar; empty for the organiser."""
    last_night = device.views.closes.last_night() or NIGHTS_MAX
    return TraderBook.of(device.views).holder(device.certificate.serial, night or 1, last_night, bar) or ""
