"""A register's check of its cap on deposit returns, before any payment (spec/check.md, "Deposit returns")."""

from collections.abc import Iterable

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.payments.device.closing import reader_night
from mesh.payments.views.deposit_returns import checked_nights, returns_by_period
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.giveaways.deposits import net_deposits_minor
from mesh.payments.views.wristbands.caps import TillCap, TillTotals
from reader.orders.order import CheckoutOrder
from reader.register.drawer import RegisterError
from reader.wristbands.decline_text import above_cap


def require_within_cap(
    views: DeviceViews, device: DeviceCertificate, order: CheckoutOrder, unfinished: Iterable[CheckoutOrder]
) -> None:
    """Raise `RegisterError` if the order would exceed the cap, which no supervisor can lift."""
    config = views.venue.document()
    night = reader_night(views, device).number
    if config is None or night not in checked_nights(views):
        return

    def returns_minor(order: CheckoutOrder) -> int:
        net_minor = net_deposits_minor(order.content.lines)
        return views.deposits.further_returns_minor(device, night, order.nonce, order.about, net_minor)

    added_minor = returns_minor(order)
    period = views.renewals.count(device.serial, night)
    used_minor = returns_by_period(views)[device, period] + sum(map(returns_minor, unfinished))
    if added_minor and used_minor + added_minor > config.caps.bar_returns_minor:
        used = TillTotals(bar_returns_minor=used_minor)
        text = above_cap(TillCap.BAR_RETURNS, Operation.DEPOSIT_RETURN, added_minor, used, config.caps, config.currency)
        raise RegisterError(text.staff)
