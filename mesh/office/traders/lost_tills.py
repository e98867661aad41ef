"""The credits of lost tills that only wristbands show (spec/statement.md, "Lost devices").

Such a credit may be a top-up, whose money the trader has, or a replacement or a ticket's, for which it took none.
Only the till's money can tell. The treasurer counts it, and :func:`divide_count` does the subtraction.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.office.traders.book import TraderBook
from mesh.office.traders.figures import Figures, LostCredits
from mesh.office.traders.statement import BarNight
from mesh.office.traders.top_up_credits import open_night
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.takings import CashAndCard, TillNight
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.adjustments import night_adjustments
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS
from mesh.payments.views.unfinished_top_ups import listed_top_ups
from mesh.payments.views.workplaces import adjusted_bar, bars_in_night
from mesh.values import replace

LOST_PAYOUT_NOTE: Final = "Paid out at a lost till"
"""Marks the closing's correction for a cash payout, which takes back no credit."""
_COUNTED_METHODS: Final = frozenset({PaymentMethod.CASH, PaymentMethod.CARD})


class LostTill(NamedTuple):
    device: DeviceCertificate
    night: int
    bar: str
    trader: str
    credits: LostCredits
    count_from: int
    """The night with which a count must begin, so that it has the money for these credits."""
    paid_earlier_minor: int
    """What the statement has since then, although an earlier night's drawer got the money."""


class DividedCount(NamedTuple):
    on_statement_minor: int
    """The cash and card payments, less payouts, that the statement has without the lost credits."""
    taken_minor: list[int]
    """What was taken for each night's credits."""


def find_lost_tills(holdings: Holdings, book: TraderBook) -> dict[TillNight, LostTill]:
    """Return the nights of traders' tills that have reconstructed or rejected credits."""
    if not book.traders():
        return {}
    views = holdings.views
    nights = find_nights(views)
    devices: dict[int | None, DeviceCertificate] = {device.serial: device for device in views.devices.all()}
    credits_minor = Counter[TillNight]()
    bars: dict[TillNight, str] = {}
    corrected_minor = Counter[int]()
    for night, _, _, _, body in night_adjustments(views, nights, Reason.MISSING_TAPS, Reason.CORRECTION):
        if (device := devices.get(body.serial)) is None:
            continue
        till = TillNight(device.serial, night)
        if body.is_unverified and body.top_ups_minor > 0:
            credits_minor[till] += body.top_ups_minor
            bars[till] = adjusted_bar(views, device, body)
        elif body.reason is Reason.CORRECTION and body.top_ups_minor < 0 and body.note != LOST_PAYOUT_NOTE:
            credits_minor[till] += body.top_ups_minor  # The trader must not get this back a second time.
        elif body.reason is Reason.CORRECTION and rules_of(views.money_rules()).attributes_lost_taps:
            corrected_minor[device.serial] += max(0, body.top_ups_minor)
    credits_minor = +credits_minor
    rejected_minor = Counter[TillNight]()
    for draft in _rejected_credits(holdings):
        device = devices[draft.serial]
        till = TillNight(device.serial, min(draft.night, nights[-1].number))
        rejected_minor[till] += draft.top_ups_minor
        bars.setdefault(till, adjusted_bar(views, device, draft))
    found = {}
    for till, total_minor in sorted((credits_minor + rejected_minor).items()):
        if trader := book.holder(till.serial, till.night, current_night(nights).number, bars[till]):
            taken_minor = _taken_minor(views, till, total_minor)
            if taken_minor is not None:
                # A correction charges the trader for a guest's top-up. That money must not count as taken too.
                attributed_minor = min(corrected_minor[till.serial], max(0, taken_minor - credits_minor[till]))
                corrected_minor[till.serial] -= attributed_minor
                taken_minor -= attributed_minor
            lost = LostCredits(credits_minor[till], taken_minor, rejected_minor[till])
            device = devices[till.serial]
            count_from = _first_night_to_count(views, book, device, till.night, trader)
            earlier_minor = paid_earlier_minor(views, TillNight(device.serial, count_from))
            found[till] = LostTill(device, till.night, bars[till], trader, lost, count_from, earlier_minor)
    return found


def countable_tills(holdings: Holdings, book: TraderBook) -> list[LostTill]:
    """Add traders' other lost tills, from their last open night. Only a count can show the top-ups that they took."""
    views = holdings.views
    tills = list(find_lost_tills(holdings, book).values())
    with_credits = {till.device.serial for till in tills}
    nights = find_nights(views)
    for device, _ in lost_devices(holdings) if book.traders() else ():
        if Role.TILL in device.roles and device.serial not in with_credits:
            night = min(open_night(views, device), nights[-1].number)
            bar = bars_in_night(views, device, night)[-1]
            if trader := book.holder(device.serial, night, current_night(nights).number, bar):
                count_from = _first_night_to_count(views, book, device, night, trader)
                earlier_minor = paid_earlier_minor(views, TillNight(device.serial, count_from))
                tills.append(LostTill(device, night, bar, trader, LostCredits(0, 0), count_from, earlier_minor))
    return tills


def paid_earlier_minor(views: DeviceViews, since: TillNight) -> int:
    """Sum the torn top-ups that a till took before a night, and committed in it or later, when the guest came back."""
    index, cards = NightIndex(find_nights(views)), views.cards
    total_minor = 0
    for top_up in listed_top_ups(views).values():
        if top_up.serial != since.serial or top_up.is_refund or top_up.money is None:
            continue
        paid_night = index.night_of(top_up.money.log_id, top_up.money.seq)
        commits = (tap for tap in cards.account(top_up.tap.card).counted if tap.tap_id == top_up.tap.tap_id)
        if any(paid_night < since.night <= index.night_of(cards.log_id(tap), tap.seq) for tap in commits):
            total_minor += top_up.tap.amount_minor
    return total_minor


def _first_night_to_count(
    views: DeviceViews, book: TraderBook, till: DeviceCertificate, night: int, trader: str
) -> int:
    """Go back from `night` to the last one that the till is known to have been in, as far as it was this trader's.

    A record has no time, so a credit's night is a guess. A till that closed night 1 may have reopened it unseen. Its
    credits are then posted in night 2, and their money is in the drawer of night 1.
    """
    nights = find_nights(views)
    last_night = current_night(nights).number
    for earlier in reversed(nights[: night - 1]):
        part = earlier.part_of(till.serial)
        if part is None or part.current_night > earlier.number:
            break
        bar = bars_in_night(views, till, earlier.number)[-1]
        if book.holder(till.serial, earlier.number, last_night, bar) != trader:
            break
        night = earlier.number
    return night


def group_by_drawer(tills: Iterable[LostTill]) -> list[list[LostTill]]:
    """Group the nights of each till and trader, oldest first. Money does not show in which night it was taken."""
    drawers = defaultdict[tuple[int, str], list[LostTill]](list)
    for till in sorted(tills, key=lambda till: till.night):
        drawers[till.device.serial, till.trader].append(till)
    return list(drawers.values())


def divide_count(nights: Sequence[LostTill], bars: Iterable[BarNight], received_minor: int) -> DividedCount:
    """Find what a till took for its lost credits, from all the money that it received since its count begins.

    `bars` are those of its trader. Say that the drawer has 280.00, of which 100.00 is the float, and that guests paid
    50.00 by card. The till received 230.00. Its statement has synced top-ups of 190.00 and cash sales of 10.00, so
    the other 30.00 paid for credits.

    The result never exceeds the credits, because the rest may be the trader's own cash sales that never synced. Nor
    is it negative: the trader answers for the top-ups that did sync.
    """
    first = nights[0]
    counted = (bar for bar in bars if int(bar.serial) == first.device.serial and bar.night >= first.count_from)
    on_statement_minor = received_on_statement_minor(bar.figures for bar in counted) - first.paid_earlier_minor
    on_statement_minor -= sum(till.credits.reconstructed_minor for till in nights)  # The figures count them as cash.
    remaining_minor = max(0, received_minor - on_statement_minor)
    taken_minor = []
    for till in nights:
        taken_minor.append(min(remaining_minor, till.credits.total_minor))
        remaining_minor -= taken_minor[-1]
    return DividedCount(on_statement_minor, taken_minor)


def received_on_statement_minor(figures: Iterable[Figures]) -> int:
    """Return the cash and card payments, less payouts."""
    return sum(line.gross_minor for one in figures for line in one.lines if line.method in _COUNTED_METHODS)


def _rejected_credits(holdings: Holdings) -> Iterator[ManagerAdjustment]:
    """Draft the tills' rejected credits again, because a rejection stores no amounts."""
    views = holdings.views
    tills = {device.serial for device in views.devices.all() if Role.TILL in device.roles}

    def may_reject_credit(posted: ManagerAdjustment) -> bool:
        return posted.serial in tills and not posted.top_ups_minor

    for taps, posted in find_decided(holdings, may_reject_credit):
        draft = taps.draft
        if not taps.rejected_minor(posted):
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
