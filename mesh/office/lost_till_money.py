"""What the treasurer's count says about a lost till's last taps (spec/closing.md, "Lost tills").

A record names no operation, so a lost till's replacement is posted as the new wristband's first top-up. No money
arrived for it, and none is left of a cash payout that the till never synced. Either makes the count short.
"""

import hashlib
from collections import Counter
from collections.abc import Collection, Iterator
from typing import NamedTuple

from mesh.office.traders.book import TraderBook
from mesh.office.traders.lost_tills import find_lost_tills
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.workplaces import adjusted_bar
from mesh.payments.views.wristbands.account import WristbandAccount


def is_short_by(shortage_minor: int, amount_minor: int) -> bool:
    """Few counts are exact, so one lacks an amount if its shortage is within a tenth of that."""
    return 10 * abs(shortage_minor - amount_minor) <= amount_minor


def may_lack(shortage_minor: int, amount_minor: int) -> bool:
    """A till's unseen top-ups can hide most of a shortage, so only a count within that tenth rules the amount out."""
    return 10 * shortage_minor > amount_minor


def repayment_subject(first_credit: ManagerAdjustment) -> bytes:
    """Return the subject of the correction that takes this credit from the wristband which it replaced."""
    return hashlib.sha256(b"replacement" + first_credit.subject).digest()[:HASH_PREFIX_BYTES]


def possible_replacements(views: DeviceViews) -> Iterator[ManagerAdjustment]:
    """Yield the first credits that only wristbands show, unless they have been taken from an old wristband."""
    repaid = {signed.body.subject for signed in views.cards.adjustments(Reason.CORRECTION)}
    for body, *_position in views.cards.adjustments(Reason.MISSING_TAPS):
        if body.may_be_replacement and repayment_subject(body) not in repaid and not views.tickets.untied_minor(body):
            yield body


class UnpaidCredits(NamedTuple):
    """The lost tills' credits that may be no new payment (spec/adjustments.md, "Unpaid credits")."""

    uncounted: list[ManagerAdjustment]
    lacking: dict[ManagerAdjustment, int]
    """Those that the count lacks, each with the amount to cancel."""


def find_unpaid_credits(holdings: Holdings, only: Collection[bytes] | None = None) -> UnpaidCredits:
    def is_undecided_credit(posted: ManagerAdjustment) -> bool:
        return posted.number == 1 and posted.top_ups_minor > 0 and posted.gap != UNFINISHED_TOP_UP

    cards, found = holdings.views.cards, UnpaidCredits([], {})
    if not any(is_undecided_credit(signed.body) for signed in cards.adjustments(Reason.MISSING_TAPS, only=only)):
        return found  # So that a wristband's page reads no other account.
    decided = find_decided(holdings, is_undecided_credit)
    shortages = Shortages(holdings)
    doubted = {
        posted: taps.maybe_unpaid_minor
        for taps, posted in decided
        if taps.maybe_unpaid_minor > _corrected_minor(cards.account(posted.card), posted.serial)
    }
    doubted_minor = Counter[int | None]()
    for posted, unpaid_minor in doubted.items():
        doubted_minor[shortages.count_of(posted)] += unpaid_minor
    for posted, unpaid_minor in doubted.items():
        if cards.account(posted.card).balance_minor < unpaid_minor or (only is not None and posted.card not in only):
            continue
        if (shortage_minor := shortages.beside(posted)) is None:
            found.uncounted.append(posted)
        # If only some of them are lacking, the count does not say which.
        elif is_short_by(shortage_minor, doubted_minor[shortages.count_of(posted)]):
            found.lacking[posted] = unpaid_minor
    return found


def _corrected_minor(account: WristbandAccount, serial: int | None) -> int:
    """Return what a manager has returned from this wristband to that till."""
    corrections = (signed.body for signed in account.adjustments if signed.body.reason is Reason.CORRECTION)
    return max(0, -sum(body.top_ups_minor for body in corrections if body.serial == serial))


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

    def count_of(self, adjustment: ManagerAdjustment) -> int | None:
        """Return the serial of the trader's till whose count covers an adjustment, or None for the totals."""
        return adjustment.serial if self._is_at_trader(adjustment) else None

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
