"""The deposit returns of a device, of a bar and of the event (spec/check.md, "Deposit returns")."""

from collections import Counter

from mesh.core.certificate import DeviceCertificate
from mesh.limits import NIGHTS_MAX
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.caps import CapViolation, TillCap


def checked_nights(views: DeviceViews) -> range:
    """Return the nights whose receipts are checked. Adopting the rules for that casts no doubt on earlier returns."""
    config = views.venue.document()
    if config is None or not rules_of(config.rules).caps_all_returns:
        return range(0)
    return range((config.unchecked_return_nights or 0) + 1, NIGHTS_MAX + 1)


def returns_by_period(views: DeviceViews) -> Counter[tuple[DeviceCertificate, int]]:
    """Return what counts towards each device's cap, by the number of times that it had been renewed."""
    returns = Counter[tuple[DeviceCertificate, int]]()
    nights = checked_nights(views)
    for totals in views.deposits.totals():
        if totals.night in nights:
            device = totals.genesis.certificate
            returns[device, views.renewals.count(device.serial, totals.night)] += totals.returned_minor
    return returns


def receipts_above_cap(views: DeviceViews) -> list[CapViolation]:
    """Return the devices, revoked or not, whose receipts exceed the cap. That holds back no guest's money."""
    config = views.venue.document()
    if config is None:
        return []
    cap_minor = config.caps.bar_returns_minor
    violations = (
        CapViolation(device, TillCap.BAR_RETURNS, period, minor, cap_minor)
        for (device, period), minor in returns_by_period(views).items()
        if minor > cap_minor
    )
    return sorted(violations, key=lambda violation: (violation.device.serial, violation.period))


def excess_by_bar(views: DeviceViews, last_night: int = NIGHTS_MAX) -> Counter[str]:
    """Return each bar's returns less the deposits that it was paid, since the event began."""
    excess = Counter[str]()
    for totals in views.deposits.totals():
        if totals.night <= last_night:
            bar = views.venue.bars().stated(totals.genesis) or totals.genesis.certificate.name
            excess[bar] += totals.excess_minor
    return excess


def unsold_returns_minor(views: DeviceViews, last_night: int = NIGHTS_MAX) -> int:
    """Return the event's returns beyond all deposits charged or repaid, or 0 if a manager has accepted that much."""
    config = views.venue.document()
    if config is None or last_night not in checked_nights(views):
        return 0
    unchecked_minor = max(0, excess_by_bar(views, config.unchecked_return_nights or 0).total())
    repaid_minor = sum(signed.body.repaid_deposits_minor for signed in views.cards.adjustments(Reason.CORRECTION))
    excess_minor = excess_by_bar(views, last_night).total() - unchecked_minor - repaid_minor
    return excess_minor if excess_minor > (config.extra_returns_minor or 0) else 0
