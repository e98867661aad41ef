"""The credits of lost tills that only wristbands show (spec/statement.md, "Lost devices").

Such a credit may be a top-up, whose money the trader has, or a replacement or a ticket's, for which it took none.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.office.traders.book import TraderBook
from mesh.office.traders.figures import LostCredits
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.takings import CashAndCard, TillNight
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS
from mesh.payments.views.workplaces import adjusted_bar

LOST_PAYOUT_NOTE: Final = "Paid out at a lost till"
"""Marks the closing's correction for a cash payout, which takes back no credit."""


class LostTill(NamedTuple):
    device: DeviceCertificate
    night: int
    bar: str
    trader: str
    credits: LostCredits


def find_lost_tills(holdings: Holdings, book: TraderBook) -> dict[TillNight, LostTill]:
    """Return the nights of traders' tills that have reconstructed or rejected credits."""
    if not book.traders():
        return {}
    views = holdings.views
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
    credits_minor = +credits_minor
    rejected_minor = Counter[TillNight]()
    for draft in _rejected_credits(holdings):
        device = devices[draft.serial]
        till = TillNight(device.serial, min(draft.night, nights[-1].number))
        rejected_minor[till] += draft.top_ups_minor
        bars.setdefault(till, adjusted_bar(views, device, draft))
    found = {}
    for till, total_minor in (credits_minor + rejected_minor).items():
        if trader := book.holder(till.serial, till.night, current_night(nights).number, bars[till]):
            lost = LostCredits(credits_minor[till], _taken_minor(views, till, total_minor), rejected_minor[till])
            found[till] = LostTill(devices[till.serial], till.night, bars[till], trader, lost)
    return found


def _rejected_credits(holdings: Holdings) -> Iterator[ManagerAdjustment]:
    """Draft the tills' rejected credits again, because a rejection stores no amounts."""
    views = holdings.views
    tills = {device.serial for device in views.devices.all() if Role.TILL in device.roles}
    for taps, posted in find_decided(views, entry_reader(holdings)):
        draft = taps.draft
        if posted.serial not in tills or posted.top_ups_minor or not taps.rejected_minor(posted):
            continue
        if draft.is_unverified and draft.top_ups_minor > 0:
            yield replace(draft, serial=posted.serial, night=posted.night)
        elif _is_top_up_after_cutoff(views, draft):
            yield replace(posted, top_ups_minor=draft.wristband_minor)


def _is_top_up_after_cutoff(views: DeviceViews, draft: ManagerAdjustment) -> bool:
    """A statement leaves such a top-up out unless it is accepted, although its entry has arrived."""
    taps = (txn for txn in views.cards.account(draft.card).uncounted if txn.written == draft.subject)
    return any(txn.operation in CASH_IN_OPERATIONS and views.trust.is_revoked(views.cards.log_id(txn)) for txn in taps)


def _taken_minor(views: DeviceViews, till: TillNight, credit_minor: int) -> int | None:
    """The treasurer's record lapses if the till's own entries arrive, or if more credits are found."""
    stated = views.takings.latest(till)
    if stated is None or stated.recorded != CashAndCard(credit_minor):
        return None
    return sum(stated.received)
