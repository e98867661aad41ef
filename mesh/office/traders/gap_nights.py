"""Choose the night of missing taps. Wristband records have no time, but the night decides which trader is paid."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial

from mesh.office.traders.book import TraderBook
from mesh.payments.views.adjusting import Doubt, UnpostedTaps
from mesh.payments.views.night.holdings import Holdings


def assign_nights(
    holdings: Holdings, found: Iterable[UnpostedTaps], night: int | None = None, *, is_forced: bool = False
) -> Iterator[UnpostedTaps]:
    """Use `night` where it is possible or forced. Posted taps keep theirs. A guess between two traders is a doubt."""
    book = cache(partial(TraderBook.read, holdings))

    def changed_hands(taps: UnpostedTaps) -> bool:
        serial, nights = taps.draft.serial, taps.nights
        return serial is not None and len(nights) > 1 and len({book().holder(serial, one) or "" for one in nights}) > 1

    for taps in found:
        posted = (signed.body for signed in holdings.views.cards.account(taps.draft.card).adjustments)
        earlier = next((one.night for one in posted if one.subject == taps.draft.subject), None)
        if chosen := (night if is_forced or night in taps.nights else None) or earlier:
            yield replace(taps, draft=replace(taps.draft, night=chosen), last_night=chosen)
        elif taps.doubt is not Doubt.IN_SERVICE and any(taps.draft.amounts) and changed_hands(taps):
            yield replace(taps, doubt=Doubt.UNKNOWN_NIGHT)
        else:
            yield taps
