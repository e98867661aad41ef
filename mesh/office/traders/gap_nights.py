"""Choose the night and bar of missing taps. Wristband records have neither, but they decide which trader is paid."""

from collections.abc import Iterable, Iterator
from itertools import takewhile

from mesh.core.certificate import DeviceCertificate
from mesh.office.traders.book import TraderBook
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.workplaces import bar_of_gap, bars_in_night, with_bar
from mesh.values import replace


def assign_nights(
    holdings: Holdings, found: Iterable[UnpostedTaps], night: int | None = None, *, is_forced: bool = False
) -> Iterator[UnpostedTaps]:
    """Use `night` where it is possible or forced. Posted taps keep theirs. A guess between two traders is a doubt."""
    views, book = holdings.views, TraderBook.of(holdings.views)
    devices: dict[int | None, DeviceCertificate] = {one.serial: one for one in views.devices.all()}

    for taps in found:
        posted = (signed.body for signed in views.cards.account(taps.draft.card).adjustments)
        earlier = next((one.night for one in posted if one.subject == taps.draft.subject), None)
        chosen = (night if is_forced or night in taps.nights else None) or earlier
        draft = replace(taps.draft, night=chosen or taps.draft.night)
        if draft.gap is not None and not draft.bar and (device := devices.get(draft.serial)):
            draft = with_bar(views, device, draft, bar_of_gap(views, device, draft.night))
        is_open = not chosen and taps.doubt is not Doubt.IN_SERVICE and any(draft.amounts)
        if is_open and has_changed_hands(views, book, taps):
            yield replace(taps, doubt=Doubt.UNKNOWN_NIGHT)
        else:
            yield replace(taps, draft=draft, last_night=chosen or taps.last_night)


def has_changed_hands(views: DeviceViews, book: TraderBook, taps: UnpostedTaps) -> bool:
    """Return True if the taps' register had different sellers in the nights that are possible."""
    if len(taps.nights) == 1:
        return False
    device = next((device for device in views.devices.all() if device.serial == taps.draft.serial), None)
    if device is None:
        return False
    bars = {night: bar_of_gap(views, device, night) for night in taps.nights}
    return len({book.holder(device.serial, night, bar=bar) or "" for night, bar in bars.items()}) > 1


def may_have_moved(views: DeviceViews, book: TraderBook, taps: UnpostedTaps) -> bool:
    """Return True if the gap's register was placed with another seller after the last bar that its logs state."""
    device, bars = taps.device, views.venue.bars()
    if device is None or taps.draft.gap in {None, UNFINISHED_TOP_UP}:
        return False
    stated = bars_in_night(views, device)[-1]
    placed = [bars.group(device.name, name) for name in bars.history(device.name)]
    since = takewhile(lambda bar: bar != stated, reversed(placed))
    return len({book.holder(device.serial, taps.draft.night, bar=bar) or "" for bar in (stated, *since)}) > 1
