"""The credits of lost tills that only wristbands show (spec/statement.md, "Lost devices").

Such a credit may be a top-up, whose money the trader has, or a replacement or a ticket's, for which it took none.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.office.traders.book import TraderBook
from mesh.office.traders.figures import LostCredits
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.takings import CashAndCard, TillNight
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.workplaces import adjusted_bar

LOST_PAYOUT_NOTE: Final = "Paid out at a lost till"
"""Marks the closing's correction for a cash payout, which takes back no credit."""


class LostTill(NamedTuple):
    device: DeviceCertificate
    night: int
    bar: str
    trader: str
    credits: LostCredits


def find_lost_tills(views: DeviceViews, book: TraderBook) -> dict[TillNight, LostTill]:
    """Return the nights of traders' tills that have reconstructed credits."""
    nights = find_nights(views)
    devices: dict[int | None, DeviceCertificate] = {device.serial: device for device in views.devices.all()}
    credits_minor = Counter[TillNight]()
    bars: dict[TillNight, str] = {}
    for night, _, _, _, body in night_adjustments(views, nights, Reason.MISSING_TAPS, Reason.CORRECTION):
        if (device := devices.get(body.serial)) is None:
            continue
        till = TillNight(device.serial, night)
        if body.is_unverified and body.top_ups_minor > 0:
            credits_minor[till] += body.top_ups_minor
            bars[till] = adjusted_bar(views, device, body)
        elif body.reason is Reason.CORRECTION and body.top_ups_minor < 0 and body.note != LOST_PAYOUT_NOTE:
            credits_minor[till] += body.top_ups_minor  # The trader must not get this back a second time.
    found = {}
    for till, credit_minor in (+credits_minor).items():
        if trader := book.holder(till.serial, till.night, current_night(nights).number, bars[till]):
            lost = LostCredits(credit_minor, _taken_minor(views, till, credit_minor))
            found[till] = LostTill(devices[till.serial], till.night, bars[till], trader, lost)
    return found


def _taken_minor(views: DeviceViews, till: TillNight, credit_minor: int) -> int | None:
    """The treasurer's record lapses if the till's own entries arrive, or if more credits are found."""
    stated = views.takings.latest(till)
    if stated is None or stated.recorded != CashAndCard(credit_minor):
        return None
    return sum(stated.received)
