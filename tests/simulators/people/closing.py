"""The end of an evening: the logs meet, everybody cashes out, and the five assertions are checked."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason
from tests.simulators.people import truth
from tests.simulators.people.counter import NO_MISHAP, Person
from tests.simulators.people.evening import PAYOUT, Evening
from tests.simulators.people.manager import Remedy, printed_exposure
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Assertion, Violation

CASH_OUT_ROUNDS_MAX: Final = 4
_BLOCKED: Final = {DeclineReason.HELD, DeclineReason.COPY, DeclineReason.OLDER_STATE}


def close_evening(evening: Evening, remedy: Remedy | None) -> Iterator[Violation]:
    """Staff try `remedy` first. Without one, the guests claim nothing from the venue."""
    evening.meet()
    yield from _check_wristbands(evening)
    venue = evening.venue
    till, cap = next(station for station in venue.readers if station.is_till), venue.layout.copy_cap
    for owner, thief in zip(evening.owners, evening.thieves, strict=True):
        in_use = len({tap.wristband for tap in owner.guest.taps})
        _cash_out(evening, till, owner, remedy)
        for chip in thief.chips:
            evening.counters.order(till, thief, chip, PAYOUT)
        if remedy is not None:
            _appeal(evening, till, owner)
            yield from truth.check_guest(owner.guest, cap)
        yield from truth.check_loss(owner.guest, printed_exposure(venue.layout, max(1, in_use)), cap)
    posted = venue.ledger.reports.posted_by_device()
    for station in venue.readers:
        sales, voids, refunds = (posted.get(f"{station.name} {kind}", 0) for kind in ("sale", "void", "refund"))
        yield from truth.check_bar(station.name, evening.guests, sales - voids - refunds)


def _appeal(evening: Evening, till: Station, owner: Person) -> None:
    """Ask the manager for every remaining remedy."""
    guest = owner.guest
    for tap in guest.taps:
        tap.is_void |= tap.moment is None  # The manager retires the till to credit such a torn top-up.
    evening.staff.replace_unknown_wristbands(till, owner)
    _cash_out(evening, till, owner, Remedy.CREDIT)
    for band in list(guest.wristbands):
        if any(truth.check_guest(guest, evening.venue.layout.copy_cap)):
            evening.manager.dispute_unrecorded_taps(guest, band)
            _cash_out(evening, till, owner, Remedy.TILL)


def _check_wristbands(evening: Evening) -> Iterator[Violation]:
    trusted = {station.name for station in evening.venue.readers}
    for owner in evening.owners:
        for band in owner.guest.wristbands:
            if truth.has_two_histories(owner.guest, band, trusted) and not evening.manager.has_case(band):
                yield Violation(Assertion.CASE_OPENED, f"{band.name} has two histories and no case")
        for chip in [] if owner.guest.is_exposed else owner.chips:
            screen = evening.counters.look(evening.venue.readers[-1], owner, chip)
            if isinstance(screen, Red) and screen.refusal.reason in _BLOCKED:
                yield Violation(Assertion.NOBODY_BLOCKED, f"{chip.name} is declined: {screen.refusal.explanation}")


def _cash_out(evening: Evening, till: Station, owner: Person, remedy: Remedy | None) -> None:
    """Ask for help and for payouts until a round brings nothing."""
    for _ in range(CASH_OUT_ROUNDS_MAX):
        before = len(owner.guest.taps)
        if remedy is not None:
            evening.staff.help_guest(till, owner, remedy)
        for chip in list(owner.chips):
            screen = evening.counters.look(till, owner, chip)
            if isinstance(screen, Balance) and screen.balance_minor:
                is_declined = isinstance(evening.counters.order(till, owner, chip, PAYOUT), Red)
                if is_declined and remedy is not None:
                    evening.staff.reissue(till, owner, chip.wristband, NO_MISHAP)
        if len(owner.guest.taps) == before:
            return
