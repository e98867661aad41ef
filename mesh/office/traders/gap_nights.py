"""Choose the night and bar of missing taps. Wristband records have neither, but they decide which trader is paid."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial

from mesh.core.certificate import DeviceCertificate
from mesh.office.traders.book import TraderBook
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.workplaces import bars_in_night, with_bar


def assign_nights(
    holdings: Holdings, found: Iterable[UnpostedTaps], night: int | None = None, *, is_forced: bool = False
) -> Iterator[UnpostedTaps]:
    """Use `night` where it is possible or forced. Posted taps keep theirs. A guess between two traders is a doubt."""
    views, book = holdings.views, cache(partial(TraderBook.read, holdings))
    devices: dict[int | None, DeviceCertificate] = {one.serial: one for one in views.devices.all()}

    def changed_hands(taps: UnpostedTaps) -> bool:
        if (device := devices.get(taps.draft.serial)) is None or len(taps.nights) == 1:
            return False
        bars = {one: bars_in_night(views, device, one)[-1] for one in taps.nights}
        return len({book().holder(device.serial, one, bar=bar) or "" for one, bar in bars.items()}) > 1

    for taps in found:
        posted = (signed.body for signed in views.cards.account(taps.draft.card).adjustments)
        earlier = next((one.night for one in posted if one.subject == taps.draft.subject), None)
        chosen = (night if is_forced or night in taps.nights else None) or earlier
        draft = replace(taps.draft, night=chosen or taps.draft.night)
        if draft.gap is not None and not draft.bar and (device := devices.get(draft.serial)):
            draft = with_bar(views, device, draft, bars_in_night(views, device, draft.night)[-1])
        if not chosen and taps.doubt is not Doubt.IN_SERVICE and any(draft.amounts) and changed_hands(taps):
            yield replace(taps, doubt=Doubt.UNKNOWN_NIGHT)
        else:
            yield replace(taps, draft=draft, last_night=chosen or taps.last_night)
