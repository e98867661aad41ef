"""Crew allowances: they buy goods first, and never leave as cash or as a transfer."""

from functools import partial
from itertools import accumulate

from mesh.core.kinds import Kind, Operation
from mesh.office.adjustments.manual import Party, PartyType, plan_correction
from mesh.office.adjustments.purpose import NO_TAP
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.allowance_notice import NOTICE_BODY
from mesh.payments.entries.manager_adjustment import Reason
from reader.register.allowances import uninformed_tills
from reader.tap.commands import NewOrder
from tests.simulators.people.money.adjustments import repay_till, writes_of
from tests.simulators.people.money.excuses import Excuse, Margin
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import chip_for_credit
from tests.simulators.people.money.steps import Step
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.truth import SELLERS, Deal, Flow, Guest, Wristband, euros, total


@action
def give_allowance(festival: Festival, step: Step) -> None:
    till = festival.till(step)
    for other in (till, *festival.venue.readers):
        has_heard = other is till or other.views.has_allowances()
        if other.is_till and has_heard and other.certificate.serial not in other.views.allowance_tills:
            other.publish(Kind.ALLOWANCE_NOTICE, NOTICE_BODY)
            festival.venue.sync()
    if not uninformed_tills(till.views):
        person = festival.person(step)
        order = NewOrder(Operation.REFUND, step.amount, reason=CreditReason.CREW)
        before = len(person.guest.deals)
        festival.counters.order(till, person, chip_for_credit(festival, person), order, step.mishap)
        person.guest.allowances += person.guest.deals[before:]


@action
def void_allowance(festival: Festival, step: Step) -> None:
    """The manager moves what the office shows to be left of the last allowance back to the till that gave it."""
    guest, office = festival.person(step).guest, festival.venue.office.name
    given = [deal for deal in guest.allowances if deal.cents > 0 and festival.truth.is_trusted(deal, office)]
    if not given or (first := given[-1].wristband) is None:
        return
    allowance, band = given[-1], _current(first)
    cents = min(step.amount, allowance.cents, festival.payable(band).crew_allowance_minor)
    bar = allowance.bar if allowance.bar in SELLERS else "no bar"
    plan = partial(
        plan_correction,
        amount=f"{cents / 100:.2f}",
        source=Party(PartyType.WRISTBAND, festival.number(band)),
        target=Party(PartyType.BAR, f"{festival.venue.enrolled[allowance.place].certificate.fingerprint} ({bar})"),
        note=f"void {len(guest.allowances)}",
        replaces=NO_TAP,
    )
    if cents and festival.adjust(f"adjust correct {euros(cents)} --from {band.name} --to {allowance.place}", plan):
        _record_void(festival, guest, band, allowance, cents)


def deduct_lost_allowances(festival: Festival, guest: Guest) -> None:
    """Follow the closing's warning: move the unspent part of each allowance that it took for a top-up to its till."""
    for allowance in _posted_as_top_ups(festival, guest):
        assert allowance.wristband is not None
        current = _current(allowance.wristband)
        bands = [band for band in guest.wristbands if _current(band) is current]
        overlooked = _most_unspent(guest, bands) - sum(festival.payable(band).crew_allowance_minor for band in bands)
        if (cents := min(allowance.cents, overlooked, festival.payable(current).amount_minor)) > 0:
            repay_till(festival, guest, allowance, cents, [current])
            _record_void(festival, guest, current, allowance, cents)


def _posted_as_top_ups(festival: Festival, guest: Guest) -> list[Deal]:
    posted = (signed.body for signed in festival.office.views.cards.adjustments(Reason.MISSING_TAPS))
    writes = [deal for body in posted if body.top_ups_minor > 0 for deal in writes_of(body, guest.deals)]
    return [deal for deal in guest.allowances if deal in writes]


def _record_void(festival: Festival, guest: Guest, band: Wristband, allowance: Deal, cents: int) -> None:
    void = festival.truth.add(guest, Flow.GOODS, festival.venue.office.name, -cents)
    void.wristband, void.bar, void.night = band, allowance.bar, allowance.night
    guest.allowances.append(void)


def unspent(festival: Festival, guest: Guest) -> int:
    """Return the allowance that the office says is left. :func:`check_allowances` compares it with the truth."""
    return sum(festival.payable(band).crew_allowance_minor for band in guest.wristbands)


def check_allowances(festival: Festival, tolerance: Tolerance) -> None:
    for guest in festival.truth.guests:
        if guest.allowances:
            _check_payments(festival, tolerance, guest)
            for current in dict.fromkeys(map(_current, guest.wristbands)):
                bands = [band for band in guest.wristbands if _current(band) is current]
                _check_spent_first(festival, tolerance, guest, bands)
        else:
            left = unspent(festival, guest)
            message = f"{guest.name} got no allowance, and the office keeps {euros(left)} as one"
            festival.require(left == 0, Assertion.ALLOWANCE_KEPT, message)


def _current(band: Wristband) -> Wristband:
    """An allowance follows replacements, but cannot pay for what the guest buys with an unrelated wristband."""
    return band if band.replaced_by is None else _current(band.replaced_by)


def _check_payments(festival: Festival, tolerance: Tolerance, guest: Guest) -> None:
    """A guest takes home no more money than they brought, counting a cup as its deposit."""
    own = [deal for deal in guest.deals if deal.by_owner]
    payments = guest.of(Flow.MONEY, Flow.BANK, Flow.BY_HAND)
    gained = -total(payments) - sum(deal.deposit for deal in own)
    # An offline till may pay own money a second time, and an offline bar may sell a cup that own money does not cover.
    excused = min(guest.unforeseeable(payments), sum(max(0, deal.cents) for deal in payments) + _returned(guest))
    for deal in own:
        if any(earlier.begun < deal.begun and earlier.moment not in deal.knew for earlier in guest.deals):
            excused += max(0, -deal.deposit)
    message = f"{guest.name} has turned {euros(gained)} of an allowance into money"
    # A lost or stolen till's payout of own money is paid again.
    repaid = Margin.of_amounts(tolerance.unproven(deal for deal in payments if deal.cents < 0))
    # So is one that the standard outcomes take for a clone's.
    paid_out = -total(deal for deal in guest.of(Flow.MONEY) if deal.cents < 0)
    repaid += Excuse.BENEFIT_OF_THE_DOUBT.up_to(min(paid_out, tolerance.for_presumptions(guest).bounds.high))
    doubt = Excuse.UNFORESEEABLE.up_to(excused) + repaid + tolerance.for_lost_allowances(guest)
    festival.require_at_most(gained, doubt, Assertion.ALLOWANCE_KEPT, guest.name, message)


def _returned(guest: Guest) -> int:
    return sum(max(0, deal.deposit) for deal in guest.deals)


def _own_goods(guest: Guest, bands: list[Wristband]) -> list[Deal]:
    return [deal for deal in guest.of(Flow.GOODS) if deal.by_owner and deal.wristband in {None, *bands}]


def _most_unspent(guest: Guest, bands: list[Wristband]) -> int:
    """What is left is at most the allowances less the goods, counted from some moment to the end."""
    return max(accumulate((deal.cents - deal.deposit for deal in reversed(_own_goods(guest, bands))), initial=0))


def _voided_on_untrusted_replacements(tolerance: Tolerance, guest: Guest, bands: list[Wristband]) -> int:
    """If a thief made the replacement, the guest still has the old wristband, and the void was not meant for them."""
    doubted = {deal.wristband for deal in tolerance.unproven(guest.of(Flow.MOVE)) if deal.wristband in bands}
    return -total(deal for deal in guest.allowances if deal.cents < 0 and deal.wristband in doubted)


def _check_spent_first(festival: Festival, tolerance: Tolerance, guest: Guest, bands: list[Wristband]) -> None:
    deals, most = _own_goods(guest, bands), _most_unspent(guest, bands)
    excused = Excuse.PAID_WITH_CUPS.up_to(_returned(guest))  # Returned cups pay for the goods of their own order.
    # A purchase that died with its device takes nothing from the allowance.
    excused += Margin.of_amounts(tolerance.unproven(deal for deal in deals if deal.cents < 0))
    excused += tolerance.for_presumptions(guest)  # A reimbursement restores the allowance.
    excused += Excuse.UNPROVEN_TAP.up_to(_voided_on_untrusted_replacements(tolerance, guest, bands))
    left = sum(festival.payable(band).crew_allowance_minor for band in bands)
    message = f"{guest.name} has at most {euros(most)} of an allowance left, and the office keeps {euros(left)}"
    festival.require_at_most(left - most, excused, Assertion.ALLOWANCE_KEPT, guest.name, message)
