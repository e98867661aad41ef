"""The assertions, which compare what the product shows with the ground truth (docs/design/simulator.md)."""

import json
import random
from collections.abc import Collection, Iterable
from datetime import UTC
from functools import cache
from typing import Any, Final

from click.testing import CliRunner

from gateway.guest_page.overview import Wording
from gateway.guest_page.statement import GuestLedger
from gateway.office.commands.exposure import exposure
from gateway.settlement.accounting.authorisation import decide_reissue
from gateway.settlement.accounting.drawers import register_drawers
from gateway.settlement.reports.summary import closing_summary, replica_summary
from mesh.limits import STANDINGS_INTERVAL_S
from mesh.office.payouts.planning import event_config
from mesh.office.tickets.books import Fate, TicketBooks
from mesh.office.tickets.exposure import ticket_exposure
from mesh.office.traders.figures import amount_due
from mesh.office.traders.statement import Contents
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.payable import Hold
from mesh.payments.views.replacement_holds import replacement_holds
from mesh.payments.views.tickets.duplicates import held_duplicates
from mesh.payments.views.wristbands.cases import find_cases
from mesh.payments.views.wristbands.losses import TOP_UP_REASONS, LossReason
from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason
from tests.simulators.people.money import blocks, crew, shop
from tests.simulators.people.money.counter import Person
from tests.simulators.people.money.excuses import Excuse, Margin
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.money.verdict import Lacking
from tests.simulators.people.truth import FIRST_MANAGER, SELLERS, Bounds, Deal, Flow, Guest, Wristband, euros, total
from tests.simulators.people.venue import PER_TAP_CAP, Layout

_BLOCKED: Final = {DeclineReason.HELD, DeclineReason.COPY, DeclineReason.OLDER_STATE}
_MUST_BE_ZERO: Final = (
    "uncharged_credit_minor",
    "overcharged_credit_minor",
    "stale_adjustments",
    "suspense_minor",
    "difference_minor",
    "pending_minor",
    "has_unattributed",
)


def printed_exposure(layout: Layout, wristbands: Collection[Wristband]) -> int:
    """Return what `tapmesh exposure` prints for these copied wristbands, without reimbursements."""
    report = printed_report(layout, len(wristbands))
    has_override = any(band.is_replaced_by_override for band in wristbands)
    return int(report["overdrafts_minor"] + (report["overrides_minor"] if has_override else 0))


@cache
def printed_report(layout: Layout, wristbands: int) -> Any:
    options = f"--zone main={layout.tills + layout.bars} --tills {layout.tills} --wristbands {wristbands} --json"
    limits = f"--per-tap-cap {PER_TAP_CAP // 100} --ceiling {layout.ceiling // 100}"
    result = CliRunner().invoke(exposure, f"{options} {limits}", catch_exceptions=False)
    return json.loads(result.stdout)


# -- At any time -------------------------------------------------------------------------------------------------------


def check_readers(festival: Festival, person: Person) -> None:
    """Compare the office with each connected reader, unless the wristband shows a tap that no device has read."""
    venue = festival.venue
    if (
        not (person.wristbands and person.chips)
        or not person.is_owner
        or (last := (chip := person.chips[-1]).last_deal) is None
    ):
        return
    is_known = venue.knowledge.knows(venue.office.name, last.moment)
    if not is_known and not any(venue.knowledge.knows(venue.office.name, moment) for moment in last.seen):
        return
    payable, on_chip = festival.payable(chip.wristband), decode_record(chip.state.data[:RECORD_BYTES]).balance
    owed, writes = payable.amount_minor + payable.held_back_minor + payable.crew_allowance_minor, [last]
    while writes[-1].previous is not None:
        writes.append(writes[-1].previous)
    # A reader goes by the wristband and its offline limits where the office cannot count on a tap's entry.
    taps = (one for one in person.guest.deals if one.wristband is chip.wristband and one.states)
    doubted = [one for one in taps if one.is_cancelled or not festival.truth.is_trusted(one, venue.office.name)]
    revoked = [
        one for one in person.guest.deals if one.wristband is chip.wristband and one.place in festival.truth.cutoffs
    ]
    on_copies = sum(one.risk for one in {*doubted, *revoked} if one not in writes)
    # The office deducts a copy's cancelled debit until the abort arrives, and no debit that only a revoked device read.
    missing = [one for one in doubted if not festival.truth.is_trusted(one, venue.office.name)]
    on_copies -= sum(min(0, one.amount) for one in missing if one.is_cancelled and one not in writes)
    unread = [
        one for one in missing if one in writes and not festival.truth.has_trusted_reading(one, venue.office.name)
    ]
    uncounted = {one for one in doubted if one.is_cancelled or one in revoked or one in unread}
    uncounted |= {one for one in writes if one.is_voided_off_chip and missing}
    most = owed + on_copies + sum(max(0, one.amount) for one in doubted if one in writes)
    least = owed + sum(min(0, one.amount) for one in uncounted)
    if Hold.PAYOUT_IN_DOUBT in payable.holds:  # A revoked manager's word stops the office, but no reader.
        most = max(most, on_chip)
    if Hold.MISSING_TAPS in payable.holds:
        # A missing credit may be a balance sync of held money, as far as the account has more than the chip.
        credited = sum(max(0, one.amount) for one in missing if one in writes and one not in unread)
        least -= min(credited, max(0, least - on_chip))
    card = festival.counters.cards[chip.wristband]
    awaiting_charge = replacement_holds(festival.office.views, card).from_purchases_minor
    for reader in (one for one in venue.readers if not one.zone):
        if isinstance(screen := reader.preview(chip), Balance):
            shown, shortfall = screen.balance_minor, screen.account.shortfall_minor
            unpaid = awaiting_charge + sum(one.open_minor for one in held_duplicates(reader.views.tickets, card))
            exact = max(0, min(on_chip, owed - unpaid))
            low, high = (max(0, min(on_chip, bound - unpaid)) for bound in (least, most))
            stale = Excuse.STALE_READER.within(Bounds(low - exact, high - exact))
            message = (
                f"{reader.name} shows {euros(shown)} + {euros(shortfall)} for {chip.name}, the office {euros(owed)}"
            )
            festival.require_within(shown - exact, stale, Assertion.BALANCES_AGREE, person.guest.name, message)
            festival.require(shortfall in {0, owed - unpaid - on_chip}, Assertion.BALANCES_AGREE, message)


def check_guest_page(festival: Festival) -> None:
    if not festival.venue.has_uplink:
        return
    page = GuestLedger(festival.venue.ledger._rows, festival.venue.office.process.root)
    for _, band in festival.wristbands():
        if (statement := page.statement(festival.counters.cards[band])) is not None:
            payable = festival.payable(band)
            shown, owed = statement.own_minor, payable.amount_minor + payable.held_back_minor
            message = f"for {band.name}, the guest page shows {euros(shown)}, and the office {euros(owed)}"
            festival.require(shown == owed, Assertion.BALANCES_AGREE, message)
            rows = Wording(event_config(festival.office.views).currency, "en", UTC).history(statement)
            listed = sum(int(row.amount.replace("\N{MINUS SIGN}", "-").replace(".", "")) for row in rows)
            message = f"for {band.name}, the guest page shows {euros(shown)}, and its rows make {euros(listed)}"
            festival.require(listed == shown, Assertion.STATEMENT_TRUE, message)


# -- Once the logs have met --------------------------------------------------------------------------------------------


def check_wristbands(festival: Festival) -> None:
    venue, trusted = festival.venue, {one.name for one in festival.venue.readers}
    for guest, band in festival.wristbands():
        if guest.has_two_histories(band, trusted):
            sources = HeldCases(festival.office), venue.ledger.reports.cases()
            has_case = all(any(one.card == festival.counters.cards[band] for one in find_cases(x)) for x in sources)
            festival.require(has_case, Assertion.CASE_OPENED, f"{band.name} has two histories and no case")
    _check_totals(festival)
    for (index, role), person in festival.people.items():
        check_readers(festival, person)
        others = [*festival.people[index, "thief"].chips, *festival.people[index, "accomplice"].chips]
        if not role and not others and len(person.wristbands) == len(person.chips) == 1:
            if person.wristbands[0].is_disputed:
                continue  # It was lost and handed in, and reimbursing a finder's purchases needs a replacement.
            screen = venue.readers[-1].preview(person.chips[0])
            is_blocked = isinstance(screen, Red) and screen.refusal.reason in _BLOCKED
            festival.require(not is_blocked, Assertion.GUEST_SERVED, f"{person.name}'s only wristband is blocked")


def check_updates(festival: Festival) -> None:
    """Report the wrong updates so far. Once the next one is out, the updates must agree with the office's logs."""
    venue, oracle = festival.venue, festival.venue.standings_oracle
    venue.sync()
    venue.wait(2 * STANDINGS_INTERVAL_S)
    updates = oracle.bar_with_updates_only(venue.ledger, random.Random(0))
    for message in (*oracle.violations, *oracle.compare(updates, venue.office.cards, oracle.wristbands())):
        festival.require(False, Assertion.UPDATES_AGREE, message)
    oracle.violations.clear()


def _check_totals(festival: Festival) -> None:
    """Compare the office's balances with the ledger's online approvals, the night's total and both summaries."""
    ledger, office = festival.venue.ledger, festival.office
    for _, band in festival.wristbands():
        card, payable = festival.counters.cards[band], festival.payable(band)
        if not payable.holds and not payable.is_replaced and card in office.views.cards.cards():
            allowed = decide_reissue(ledger.reports.cases().wristband_source(), card, 0).allowed_minor
            owed = payable.amount_minor + payable.held_back_minor + payable.crew_allowance_minor
            message = f"for {band.name}, the ledger approves {euros(allowed)}, and the office has {euros(owed)}"
            festival.require(allowed == owed, Assertion.BALANCES_AGREE, message)
    summary, report = closing_summary(ledger), night_report(office, now_ms=0)
    wristbands = examine_wristbands(office, TapReader(office))
    replica = replica_summary(office, event_config(office.views), report, wristbands, ledger.reports.takings())
    for name in ("owed_to_guests_minor", "unloaded_credit_minor", "uncharged_credit_minor", "overcharged_credit_minor"):
        message = f"{name} is {getattr(summary, name)} at the ledger, and {getattr(replica, name)} at the office"
        festival.require(getattr(summary, name) == getattr(replica, name), Assertion.BALANCES_AGREE, message)


# -- At the end --------------------------------------------------------------------------------------------------------


def check_books(festival: Festival, tolerance: Tolerance, statements: Iterable[Contents]) -> Lacking:
    lacking = Lacking()
    venue, books = festival.venue, shop.ticket_books(festival)
    summary, losses = closing_summary(venue.ledger), venue.ledger.reports.losses()
    reimbursements = venue.ledger.reports.borne_by_venue(limit=1000)
    for name in _MUST_BE_ZERO:
        festival.require(not getattr(summary, name), Assertion.BOOKS_CLOSED, f"{name} is {getattr(summary, name)}")
    waiting = sum(tolerance.unexpired(guest) + crew.unspent(festival, guest) for guest in festival.truth.guests)
    festival.require(summary.owed_minor == waiting, Assertion.BOOKS_CLOSED, f"owed_minor is {summary.owed_minor}")
    festival.require(not summary.finality.is_provisional, Assertion.BOOKS_CLOSED, "the summary is provisional")
    is_explained = all(one.reason is not LossReason.UNEXPLAINED for one in losses)
    festival.require(is_explained, Assertion.BOOKS_CLOSED, "a loss is unexplained")
    _expect_finders_to_be_noticed(festival)
    if festival.is_hurried:
        warned = blocks.warned_wristbands(festival)
        festival.require(not warned, Assertion.BOOKS_CLOSED, f"the night report still says to reimburse {warned}")
    all_expired, all_lost = 0, festival.truth.promised_to_traders.total()
    # The closing withholds a revoked register's sales, and pays for its cups. Neither has a wristband.
    all_lost += sum(signed.body.trader_minor for signed in venue.office.cards.adjustments() if signed.body.serial)
    for guest in festival.truth.guests:
        cards = {festival.counters.cards[band] for band in guest.wristbands}
        adjusted = [one.body for one in venue.office.cards.adjustments() if one.body.card in cards]
        expired = _expired(festival, guest.wristbands)
        lost = sum(one.amount_minor for one in losses if one.card in cards and one.reason not in TOP_UP_REASONS)
        lost += guest.borne_for_tills + sum(one.amount_minor for one in reimbursements if one.card in cards)
        left = tolerance.unexpired(guest) + crew.unspent(festival, guest)
        lacking.guests[guest] = _check_guest(festival, tolerance, guest, books, expired + left, lost)
        charged = (one.venue_cost_minor for one in adjusted if one.reason is Reason.DUPLICATE_CREDIT)
        _check_loss(festival, tolerance, guest)
        waived = sum(band.waived for band in guest.wristbands)
        _check_paid_once(festival, tolerance, guest, forgiven=guest.borne_for_tills + sum(charged) + waived)
        all_expired, all_lost = all_expired + expired, all_lost + lost
    stated = summary.expired_minor, summary.lost_minor, summary.unloaded_credit_minor
    items = all_expired, all_lost, books.never_loaded_minor
    message = f"the summary has {stated} expired, lost and not loaded, and its items add up to {items}"
    festival.require(stated == items, Assertion.DIFFERENCE_NAMED, message)
    for statement in statements:
        lacking.traders[statement.trader] = _check_trader(festival, tolerance, statement)
    _check_drawers(festival)
    _check_bars(festival, tolerance)
    for message in festival.bank.irregularities({guest.name for guest in festival.truth.guests}):
        festival.require(False, Assertion.FILES_RIGHT, message)
    return lacking


def _expired(festival: Festival, wristbands: Iterable[Wristband]) -> int:
    cards = {festival.counters.cards[band] for band in wristbands}
    expiries = festival.venue.office.cards.adjustments(Reason.EXPIRY)
    return -sum(signed.body.wristband_minor for signed in expiries if signed.body.card in cards)


def _expect_finders_to_be_noticed(festival: Festival) -> None:
    """A guest need not report what a finder spent after a block or the replacement: the office must ask."""
    for guest, band in festival.wristbands():
        for deal in guest.thefts(band):
            deal.is_disputed |= deal.is_after_report and not festival.is_hurried
        replaced_at = max((one.begun for one in guest.of(Flow.MOVE)), default=0)
        for deal in guest.thefts(band) if band.is_replaced and replaced_at else ():
            is_known = festival.truth.is_trusted(deal, festival.venue.office.name)
            deal.is_disputed |= is_known and deal.begun > replaced_at


def _check_guest(
    festival: Festival, tolerance: Tolerance, guest: Guest, books: TicketBooks, expired: int, lost: int
) -> int:
    """The venue has kept or lost exactly what the summary says, and has kept nothing that the guest should have.

    Return what the guest lacks through lost devices.
    """
    doubt = tolerance.for_guest(guest)
    unloaded = shop.listed_minor(books, guest, Fate.NEVER_LOADED, is_safe=False) - guest.recovered
    kept, named = total(guest.deals), f"{euros(expired)} expired, {euros(unloaded)} not loaded and {euros(lost)} lost"
    message = f"the venue kept {euros(kept)} of {guest.name}'s money, and the summary has {named}"
    forged = Margin.of_amounts({**tolerance.cancelled_in_doubt(guest.deals), **tolerance.forgeries(guest.deals)})
    difference = expired + unloaded - lost - kept
    oversold = -tolerance.oversold_beside_clones(guest.deals)
    festival.require_within(difference, doubt + forged + oversold, Assertion.DIFFERENCE_NAMED, guest.name, message)

    excused = -doubt + tolerance.for_thefts(guest)
    excused += Excuse.NEVER_CLAIMED.up_to(tolerance.unexpired(guest))
    for band in guest.wristbands:
        if excuse := tolerance.excuse_for_expiry(guest, band):
            excused += excuse.up_to(_expired(festival, [band]))
    owed = guest.owed - crew.unspent(festival, guest)  # An allowance is never paid out.
    message = f"{guest.name} is still owed {euros(owed)}, with {named}"
    festival.require_at_most(owed, excused, Assertion.GUEST_WHOLE, guest.name, message)
    # Money that the venue kept and that the summary omits counts even if a theft could excuse as much.
    omitted = (doubt + forged + oversold).without_lost_devices.low - difference
    return max(0, owed - excused.without_lost_devices.high, min(owed, omitted))


def _check_loss(festival: Festival, tolerance: Tolerance, guest: Guest) -> None:
    """Each loss has a cause, and stays within the printed exposure."""
    layout = festival.venue.layout
    loss, granted = -total(guest.deals), guest.promised + guest.reimbursable(layout.copy_cap)
    # The cap does not apply to a thief's taps at a device that is lost or revoked.
    thefts = (one for one in guest.deals if not one.by_owner)
    uncapped = -total(one for one in thefts if not festival.truth.is_trusted(one, festival.venue.office.name))
    excused = tolerance.for_gains(guest) + Excuse.UNTRUSTED_THEFT.up_to(uncapped)
    excused += Excuse.FORGERY.up_to(guest.spent_of_forgeries())
    # Others must not decline a copy on the word of a revoked device alone.
    doubted = (one for one in guest.of(Flow.GOODS) if one.place in festival.truth.cutoffs)
    on_copies = sum(one.risk for one in doubted if one.wristband and one.wristband.is_copied)
    blind = Excuse.UNFORESEEABLE.up_to(
        guest.unforeseeable(guest.deals)
        + on_copies
        + _bought_after_doubted_transfer(festival, guest)
        + shop.refunded_blindly(festival, guest)
    )
    told = f"the venue lost {euros(loss)} on {guest.name}'s money, and granted {euros(granted)}"
    festival.require_at_most(loss - granted, excused + blind, Assertion.PAID_ONCE, guest.name, told)

    excused += Excuse.UNFORESEEABLE.up_to(guest.unforeseeable(guest.of(Flow.RETRACTION)))
    if loss - granted > excused.bounds.high:
        bound = printed_exposure(layout, {deal.wristband for deal in guest.deals if deal.wristband})
        bound += ticket_exposure(festival.office.views).per_ticket_minor
        message = f"{told}; the exposure is {euros(bound)}"
        festival.require_at_most(loss - granted - bound, excused, Assertion.LOSS_BOUNDED, guest.name, message)


def _bought_after_doubted_transfer(festival: Festival, guest: Guest) -> int:
    """No register can tell a revoked manager's real transfer from a thief's, which must not empty the wristband."""
    revoked_at = festival.truth.manager_revoked_at
    if revoked_at is None:
        return 0
    doubted = (deal for deal in guest.of(Flow.BANK) if deal.place.startswith(FIRST_MANAGER))
    purchases = (deal for deal in guest.of(Flow.GOODS) if deal.cents < 0 and revoked_at in deal.knew)
    return min(-total(doubted), -total(purchases))


def _check_paid_once(festival: Festival, tolerance: Tolerance, guest: Guest, forgiven: int) -> None:
    """Tills load no more than was paid for, and the bank pays no more than is due. `forgiven` was written off."""
    doubt = tolerance.for_gains(guest)
    loads, paid = guest.of(Flow.TICKET), sum(one.cents for one in guest.of(Flow.SHOP) if one.cents > 0)
    # A torn load that reached neither the chip nor the books has given the guest nothing.
    effective = (one for one in loads if one.states or one.moment is not None or one in festival.counters.credited)
    used = sum(one.amount for one in effective) + guest.refunded_as_safe
    blind = Excuse.UNFORESEEABLE.up_to(guest.unforeseeable(loads, among=loads) + shop.refunded_blindly(festival, guest))
    message = f"{guest.name} paid {euros(paid)} for credit, and {euros(used)} was loaded or called safe to refund"
    festival.require_at_most(used - paid, doubt + blind, Assertion.PAID_ONCE, guest.name, message)
    if transfers := guest.of(Flow.BANK):
        due, debt = max((_due(guest, one, forgiven) for one in transfers), key=sum)
        received, excused = -total(transfers), doubt + Excuse.UNFORESEEABLE.up_to(debt)
        message = f"the bank paid {euros(received)} to {guest.name}, although the office knew of only {euros(due)}"
        festival.require_at_most(received - due, excused, Assertion.PAID_ONCE, guest.name, message)


def _due(guest: Guest, transfer: Deal, forgiven: int) -> tuple[int, int]:
    """Return what the office knew to be due up to this transfer, and the debt that it need not have deducted."""
    earlier = [one for one in guest.deals if not one.is_cancelled and one.begun < transfer.begun]
    # Anyone may return cups, or top up.
    own = [one for one in earlier if one.by_owner or (one.amount > 0 and (one.deposit or one.flow is Flow.MONEY))]
    known = [one for one in own if one.amount > 0 or one.moment in transfer.knew or one.flow is Flow.BY_HAND]
    due = guest.promised + total(one for one in known if one.flow in {Flow.GOODS, Flow.MONEY, Flow.BY_HAND})
    unnoticed = sum(one.risk for one in guest.of(Flow.RETRACTION) if one.moment not in transfer.knew)
    loaded = sum(one.amount for one in known if one.flow is Flow.TICKET)
    # A payout does not make up for a loss that was written off, or for the overdraft of a friend's wristband.
    forgiven += guest.overdrawn_by_friends(own)
    spent = sum(-one.cents for one in guest.of(Flow.GOODS, Flow.MONEY, Flow.BY_HAND) if one.cents < 0)
    return due + min(loaded, guest.imported + unnoticed) + unnoticed, min(forgiven, spent)


def _check_trader(festival: Festival, tolerance: Tolerance, statement: Contents) -> int:
    """Return what the trader lacks through lost devices."""
    truth = festival.truth
    trader = statement.trader
    left_out = tolerance.returns_after_cutoff(truth.deals_of(trader))
    is_named = len(left_out) <= sum(bar.cut_off_entries for bar in statement.bars)
    festival.require(is_named, Assertion.TRADER_PAID, f"the statement of {trader} does not name what it leaves out")
    deals = truth.deals_of(trader)
    due, stated = _due_to_trader(festival, trader, deals), amount_due(statement.amounts)
    doubt = tolerance.for_trader(trader) + tolerance.for_commission(trader)
    doubt += Excuse.UNKNOWN_OPERATION.up_to(min(tolerance.unsold_cups(), sum(deal.deposit for deal in left_out)))
    if festival.venue.layout.commission:  # It is rounded each night.
        doubt += Excuse.ROUNDING.either_way(len({deal.night for deal in deals}))
    message = f"{trader} is due {euros(due)}, and its statement has {euros(stated)}"
    festival.require_within(due - stated, doubt, Assertion.TRADER_PAID, trader, message)
    festival.require(not statement.is_provisional, Assertion.BOOKS_CLOSED, f"{trader} is provisional")
    return max(0, due - stated - doubt.without_lost_devices.high)


def _due_to_trader(festival: Festival, trader: str, deals: list[Deal]) -> int:
    """A trader keeps the cash and the card payments of its registers, and pays commission on its goods."""
    truth = festival.truth
    sold = sum(deal.cash + deal.card + deal.deposit - deal.cents for deal in deals if deal.flow is Flow.GOODS)
    due = truth.promised_to_traders[trader] - truth.paid_to_traders[trader] - total(deals)
    due += truth.shortages_taken_over[trader]
    return due + sum(deal.deposit for deal in deals) - sold * festival.venue.layout.commission // 100


def _check_drawers(festival: Festival) -> None:
    truth = festival.truth
    drawers = register_drawers(festival.venue.ledger.reports.takings())
    expected = {till.serial: till.box_minor for till, _ in drawers}
    for name, serial in ((one.name, one.certificate.serial) for one in festival.venue.readers):
        cash = sum(deal.cash for deal in truth.deals_at(name) if deal.moment)
        message = (
            f"{name} has rung up {euros(cash)} in cash, and its drawer should have {euros(expected.get(serial, 0))}"
        )
        festival.require(cash == expected.get(serial, 0), Assertion.TRADER_PAID, message)


def _check_bars(festival: Festival, tolerance: Tolerance) -> None:
    """Sales are reported at the bar that made them. Missing taps have no time, so those histories are left out."""
    deals = [one for one in festival.truth.deals() if one.bar]
    if all(festival.truth.is_trusted(one, festival.venue.office.name) for one in deals):
        reported = {bar: one.owed_minor for bar, one in festival.venue.ledger.reports.takings().by_bar()}
        for bar in SELLERS:
            sold = -total(one for one in deals if one.bar == bar and one.flow is Flow.GOODS)
            message = f"{bar} has sold {euros(sold)}, and its takings are {euros(reported.get(bar, 0))}"
            in_doubt = tolerance.cancelled_in_doubt(one for one in deals if one.bar == bar and one.flow is Flow.GOODS)
            repeated = Excuse.CANCELLED_TAP.up_to(-sum(min(0, one.amount) for one in in_doubt))
            festival.require_within(reported.get(bar, 0) - sold, repeated, Assertion.TRADER_PAID, SELLERS[bar], message)
