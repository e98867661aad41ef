"""What the treasurer's count says about a lost till's last taps (spec/closing.md, "Lost tills").

A record names no operation, so a lost till's replacement is posted as the new wristband's first top-up. No money
arrived for it, and none is left of a cash payout that the till never synced. Either makes the count short.
"""

import hashlib
from collections.abc import Iterator
from typing import Final

from mesh.office.traders.book import TraderBook
from mesh.office.traders.lost_tills import find_lost_tills
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.workplaces import adjusted_bar

_COUNT_ERROR_SHARE: Final = 0.1


def is_shortage_of(amount_minor: int, shortage_minor: int) -> bool:
    """Return True if a count lacks just this amount. Few counts are exact."""
    return abs(shortage_minor - amount_minor) <= _COUNT_ERROR_SHARE * amount_minor


def repayment_subject(first_credit: ManagerAdjustment) -> bytes:
    """Return the subject of the correction that takes this credit from the wristband which it replaced."""
    return hashlib.sha256(b"replacement" + first_credit.subject).digest()[:HASH_PREFIX_BYTES]


def possible_replacements(views: DeviceViews) -> Iterator[ManagerAdjustment]:
    """Yield the first credits that only wristbands show, unless they have been taken from an old wristband."""
    repaid = {signed.body.subject for signed in views.cards.adjustments(Reason.CORRECTION)}
    for body, *_position in views.cards.adjustments(Reason.MISSING_TAPS):
        if body.may_be_replacement and repayment_subject(body) not in repaid and not views.tickets.untied_minor(body):
            yield body


class Shortages:
    """Compares the counted money with the logs and the adjustments in effect."""

    def __init__(self, holdings: Holdings) -> None:
        self._holdings = holdings
        self._views = holdings.views
        self._book = TraderBook.of(self._views)
        self._last_night = current_night(find_nights(self._views)).number
        self._devices = {device.serial: device for device in self._views.devices.all()}

    def beside(self, adjustment: ManagerAdjustment) -> int | None:
        """Return what is missing from the count that covers an adjustment's till, or None if there is no count."""
        if not self._is_at_trader(adjustment):
            return self._organisers_minor()
        tills = find_lost_tills(self._holdings, self._book).values()
        nights = [till.credits for till in tills if till.device.serial == adjustment.serial]
        # A trader's count is compared only with credits, so it cannot show a payout.
        if adjustment.top_ups_minor < 0 or any(night.awaits_takings for night in nights):
            return None
        return sum(night.reconstructed_minor - (night.taken_minor or 0) for night in nights)

    def _organisers_minor(self) -> int | None:
        if (totals := self._views.takings.latest()) is None:
            return None
        bodies = (signed.body for signed in self._views.cards.adjustments(Reason.MISSING_TAPS, Reason.CORRECTION))
        own = (body for body in bodies if body.top_ups_minor and not self._is_at_trader(body))
        added_minor = sum(body.top_ups_minor - self._views.tickets.untied_minor(body) for body in own)
        return sum(totals.recorded) + added_minor - sum(totals.received)

    def _is_at_trader(self, body: ManagerAdjustment) -> bool:
        if body.serial is None or (device := self._devices.get(body.serial)) is None:
            return False
        bar = adjusted_bar(self._views, device, body)
        return bool(self._book.holder(device.serial, body.night, self._last_night, bar))
