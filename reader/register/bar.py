"""The bar that a running register is in (:mod:`mesh.payments.views.config.bars`)."""

from __future__ import annotations

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.running.device import Device


def own_names(device: Device) -> tuple[str, ...]:
    """Return the names by which lists address this register now. The last is that of its bar."""
    return device.venue.bars().names_of(device.certificate.name, device.bar)


def own_methods(device: Device) -> frozenset[PaymentMethod]:
    """Return the payment methods that this register may take now."""
    return device.venue.bars().methods(device.certificate, device.bar)
