"""The bars that a register has worked for, by its own logs (docs/spec/bars.md). An empty name means no bar."""

from collections.abc import Callable, Sequence

from mesh.core.certificate import DeviceCertificate
from mesh.core.log_flags import stated_night
from mesh.limits import NIGHTS_MAX
from mesh.payments.entries.manager_adjustment import ManagerAdjustment
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.sales.journal import Journal
from mesh.payments.views.sales.log_order import RegisterLog, money_logs_by_id
from mesh.values import replace


def bars_with_sales(views: DeviceViews, register: DeviceCertificate) -> set[str]:
    logs = filter(views.closes.has_sales, views.closes.logs(register.serial))
    return {views.venue.bars().stated(views.closes.geneses[log_id]) for log_id in logs}


def bars_in_night(views: DeviceViews, register: DeviceCertificate, night: int = NIGHTS_MAX) -> list[str]:
    """Return the bar of each money log of a night, oldest first. Without any, return the last bar before it."""
    bars, log_ids = views.venue.bars(), views.closes.logs(register.serial)
    if not (bars.history(register.name) and log_ids):
        return [bars.group_of(register.name)]
    geneses = (log.genesis for log in money_logs_by_id(log_ids, views.closes.geneses))
    stated = [(0, bars.group(register.name, register.name))]
    stated += ((stated_night(genesis) or 1, bars.stated(genesis)) for genesis in geneses)
    return [bar for number, bar in stated if number == night] or [bar for number, bar in stated if number < night][-1:]


def bar_of_gap(views: DeviceViews, register: DeviceCertificate, night: int) -> str:
    """Return the last bar of a night. A gap's night is a guess, and may precede the register's first."""
    logs = money_logs_by_id(views.closes.logs(register.serial), views.closes.geneses)
    first_night = min((stated_night(log.genesis) or 1 for log in logs), default=night)
    return bars_in_night(views, register, max(night, first_night))[-1]


def adjusted_bar(views: DeviceViews, register: DeviceCertificate, adjustment: ManagerAdjustment) -> str:
    """Return the bar at which an adjustment counts: the one that it names, or else the first of its night."""
    if adjustment.bar:
        return views.venue.bars().group(register.name, adjustment.bar)
    return bars_in_night(views, register, adjustment.night)[0]


def with_bar(views: DeviceViews, register: DeviceCertificate, draft: ManagerAdjustment, bar: str) -> ManagerAdjustment:
    """Name the bar in an adjustment, so that no later move affects it. One that pays a trader has no room for that."""
    is_named = views.venue.bars().history(register.name) and not draft.trader_minor
    return replace(draft, trader=bar or register.name) if is_named else draft


def stated_journal(
    logs: Sequence[RegisterLog], bars: Bars, night_of: Callable[[bytes, int], int] | None = None
) -> Journal:
    """Return a journal for one register's logs. Without `night_of`, records have the night that their log states."""
    nights = {log.log_id: stated_night(log.genesis) or 0 for log in logs}
    stated = {log.log_id: bars.stated(log.genesis) for log in logs}
    return Journal(deduplicate=True, night_of=night_of or (lambda log_id, _: nights.get(log_id, 0)), bars=stated)
