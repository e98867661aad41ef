"""What guests and thieves do at the readers."""

from collections.abc import Callable
from copy import replace
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.access_code import access_code, derive_access_key
from mesh.payments.views.register.voucher_number import make_voucher_number
from reader.payments.handler import Pay
from reader.register.last_top_up import find_last_top_up
from reader.register.reissue import parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Balance, Cancel, Green, NotServed, OrderSettled, Red, Screen, Served, TapNotice
from reader.wristbands.statement import disputed_sides
from tests.simulators.people.money.counter import Person, describe, is_notice
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.station import Chip, Station, complete
from tests.simulators.people.truth import Flow, Wristband, euros
from tests.simulators.people.venue import MAC_KEY, MANAGERS_PIN, PER_TAP_CAP

ANSWERS: Final = (None, Served(), NotServed())
"""What staff say about a cancelled top-up."""
_SPREE_TAPS_MAX: Final = 4
_CASHIER, _SUPERVISOR = 1, 2


def chip_for_credit(festival: Festival, person: Person) -> Chip:
    if not person.chips:
        person.chips.append(festival.counters.new_chip(person))
    return person.chips[-1]


def place_order(festival: Festival, station: Station, step: Step, order: NewOrder) -> Screen | None:
    """A guest uses the newest wristband, and a thief mostly does."""
    if not (person := festival.person(step)).chips:
        return None
    chip = person.chips[-1] if person.is_owner or step.choice % 3 < 2 else pick(person.chips, step.choice // 3)
    return festival.counters.order(station, person, chip, order, step.mishap)


@action
def top_up(festival: Festival, step: Step) -> None:
    person = festival.person(step)
    order = NewOrder(Operation.TOP_UP if person.chips or step.device % 2 == 0 else Operation.ISSUE, step.amount)
    chip, answer = chip_for_credit(festival, person), pick(ANSWERS, step.choice)
    festival.counters.order(
        festival.till(step), person, chip, order, step.mishap, by_card=step.choice % 2 == 1, answer=answer
    )


@action
def mistype_top_up(festival: Festival, step: Step) -> None:
    """Type three times what the guest pays. Only the count of the drawer shows it."""
    person, till = festival.person(step), festival.till(step)
    screen = festival.counters.order(
        till, person, chip_for_credit(festival, person), NewOrder(Operation.TOP_UP, 3 * step.amount)
    )
    if isinstance(screen, Green) and screen.intent.operation is not Operation.REISSUE:  # A torn one may finish now.
        deal = festival.counters.deals[screen.intent.tap_id]
        deal.cents, festival.mistyped[deal] = step.amount, deal.knew
        festival.story.append(f"  The guest has paid only {euros(step.amount)}")


@action
def void_top_up(festival: Festival, step: Step) -> None:
    till, counters = festival.till(step), festival.counters
    if (last := find_last_top_up(till.own_entries())) and (paid := last.top_up).amount_minor:
        deal = counters.deals[paid.tap_id]
        person, credit = counters.people[deal], paid.payment.credit_part
        order = NewOrder(Operation.PAYOUT, paid.amount_minor, card=paid.record.card, corrects=paid, credit=credit)
        if person.chips and deal.cents in {0, deal.amount}:
            counters.order(till, person, person.chips[-1], order, step.mishap)


@action
def buy(festival: Festival, step: Step) -> Screen | None:
    return place_order(festival, festival.reader(step), step, NewOrder(Operation.SALE, min(step.amount, PER_TAP_CAP)))


@action
def void_sale(festival: Festival, step: Step) -> None:
    """Void the reader's last sale, if a wristband paid all of it. The guest may have another wristband by now."""
    station, counters = festival.reader(step), festival.counters
    sale = station.checkout.machine.last_sale
    deal = counters.deals.get(sale.payments[0].reference) if sale and len(sale.payments) == 1 else None
    if deal is not None and deal.by_owner and (person := counters.people[deal]).chips:
        if counters.has_torn_tap(station, person.chips[-1]):
            return
        screen = counters.order(station, person, person.chips[-1], None, step.mishap)
        if isinstance(screen, OrderSettled) or is_notice(
            screen, TapNotice.CREDITED
        ):  # The ledger has the refund, and no wristband does.
            festival.truth.add(person.guest, Flow.GOODS, station.name, -deal.amount).deposit = -deal.deposit
            deal.voids.append(person.guest.deals[-1])
            deal.is_voided_off_chip = True
        elif is_notice(screen, TapNotice.STILL_TO_PAY):  # Undoing a large return takes several taps, so staff give up.
            first = person.guest.deals[-1]
            while station.checkout.machine.partial is not None:
                counters.enter(station, Cancel())
            festival.truth.add(person.guest, Flow.GOODS, station.name, -first.cents)
            first.deposit, first.is_voided_off_chip = 0, True


@action
def refund(festival: Festival, step: Step) -> None:
    """Credit a complaint without a receipt, with a supervisor's approval."""
    order = NewOrder(
        Operation.REFUND, step.amount // 10, cashier=_CASHIER, reason=CreditReason.GOODWILL, supervisor=_SUPERVISOR
    )
    place_order(festival, festival.till(step), step, order)


@action
def split_order(festival: Festival, step: Step) -> None:
    """Pay half by wristband, a quarter in cash and the rest by voucher. With `c`, cancel before the voucher."""
    person, station, counters = festival.person(step), festival.reader(step), festival.counters
    if not person.chips:
        return
    chip, quarter, truth = person.chips[-1], min(step.amount, PER_TAP_CAP) // 4, festival.truth
    counters.begin(station, person, chip, NewOrder(Operation.SALE, 4 * quarter))
    station.enter(Pay(PaymentMethod.WRISTBAND, 2 * quarter))
    screens = [counters.tap(station, person, chip)]
    if station.checkout.machine.partial is not None:
        station.enter(Pay(PaymentMethod.CASH, quarter))
        if "c" in step.mishap:
            screens += _cancel_split_order(festival, step, quarter)
        else:
            voucher = make_voucher_number(MAC_KEY, quarter, festival.rng.getrandbits(32))
            screens += station.enter(Pay(PaymentMethod.VOUCHER, reference=voucher))
            truth.add(truth.passers_by, Flow.GOODS, station.name, -quarter).cash = quarter
    told = "served" if isinstance(screens[-1], OrderSettled) else ", ".join(map(describe, screens))
    counters.finish(station, person, chip, f"split order of {euros(4 * quarter)}, {told}")


def _cancel_split_order(festival: Festival, step: Step, cash: int) -> list[Screen]:
    """Tap the wristband if the guest is still there. Staff return the cash only if the screen says so."""
    person, station, counters = festival.person(step), festival.reader(step), festival.counters
    sale, screens = person.guest.deals[-1], counters.enter(station, Cancel())
    if "r" in step.mishap:
        station.restart()
    if step.choice % 2:
        screens += counters.present(station, person, person.chips[-1])
    while station.checkout.machine.partial is not None:
        screens += counters.enter(station, Cancel())
    if any(is_notice(screen, TapNotice.PART_CREDITED) for screen in screens):
        festival.truth.add(person.guest, Flow.GOODS, station.name, 2 * cash)
        sale.is_voided_off_chip = True
    ends = (one for one in screens if is_notice(one, TapNotice.PART_CREDITED) or is_notice(one, TapNotice.CANCELLED))
    if not any(isinstance(one, Amber) and one.order and one.order.payments for one in ends):
        festival.truth.add(person.guest, Flow.MONEY, station.name, cash)
    return screens


@action
def pay_out(festival: Festival, step: Step) -> None:
    place_order(festival, festival.till(step), step, NewOrder(Operation.PAYOUT, 0, is_overridden=_has_manager(step)))


def _has_manager(step: Step) -> bool:
    """A manager mostly comes to a till that cannot ask the ledger, and believes whoever is there."""
    return step.choice % 12 < 11


@action
def check_balance(festival: Festival, step: Step) -> None:
    if (person := festival.person(step)).chips:
        festival.counters.look(festival.reader(step), person, person.chips[-1])


@action
def lose_wristband(festival: Festival, step: Step) -> None:
    if (person := festival.person(step)).chips:
        festival.people[step.guest, "thief"].chips.append(chip := person.chips.pop())
        festival.story.append(f"{person.name} loses {chip.name}, and the thief finds it")


@action
def ask_at_till(festival: Festival, step: Step) -> None:
    """Have lost and declined wristbands replaced, clones' purchases reimbursed, and balances synced."""
    person, till, counters = festival.person(step), festival.till(step), festival.counters
    for band in [band for band in person.wristbands if not band.is_replaced]:
        chip = next((chip for chip in person.chips if chip.wristband is band), None)
        screen = None if chip is None else counters.look(till, person, chip)
        if chip is None or not isinstance(screen, Balance):
            sides = enumerate(disputed_sides(till.cards, counters.cards[band]), 1)
            side = next((n for n, one in sides if not any(counters.is_by_owner(tap.tap_id) for tap in one.taps)), 0)
            band.is_disputed |= bool(side)
            _reissue(festival, step, band, f" not {side}" * bool(side))
        elif screen.account.shortfall_minor and (order := type_command(festival, till, "correct", screen)):
            counters.order(till, person, chip, order, step.mishap)


@action
def replace_again(festival: Festival, step: Step) -> None:
    """Give the number of a wristband that has been replaced already."""
    if replaced := [band for band in festival.person(step).wristbands if band.is_replaced]:
        _reissue(festival, step, replaced[-1])


@action
def swap_wristband(festival: Festival, step: Step) -> None:
    """Show a working wristband and have it replaced. Its chip is the proof, so no manager vouches for the owner."""
    if (person := festival.person(step)).chips:
        chip = person.chips[-1]
        if isinstance(screen := festival.counters.look(festival.till(step), person, chip), Balance):
            _reissue(festival, step, chip.wristband, last=screen)


def _reissue(festival: Festival, step: Step, band: Wristband, suffix: str = "", last: Balance | None = None) -> None:
    """The guest keeps the new wristband even if the write was torn."""
    person, till = festival.person(step), festival.till(step)
    is_overridden = not festival.venue.reaches_ledger(till) and _has_manager(step)
    if is_overridden:
        suffix += f" override {MANAGERS_PIN}"
    elif band in festival.replacement_pins:
        suffix += f" override {festival.replacement_pins[band]}"
    else:
        suffix += f" code {access_code(derive_access_key(MAC_KEY), festival.counters.cards[band])}"
    if order := type_command(festival, till, f"reissue {festival.number(band)}{suffix}", last):
        festival.story.append(f"{till.name} types 'reissue {band.name}{suffix}'")
        if order.card:  # The screen asks for the replacement by its number.
            named = [chip for chip in person.chips if festival.counters.cards[chip.wristband] == order.card]
            if named:
                festival.counters.order(till, person, named[0], order, step.mishap)
            return
        chip, before = festival.counters.new_chip(person), len(person.guest.deals)
        festival.counters.order(till, person, chip, order, step.mishap)
        if any(not deal.is_cancelled for deal in person.guest.deals[before:]):
            band.replaced_at = band.replaced_at or festival.venue.knowledge.now
            band.replaced_by = chip.wristband
            band.is_replaced_by_override |= is_overridden
            person.chips[:] = [*(other for other in person.chips if other.wristband is not band), chip]
        else:
            person.wristbands.pop()


def type_command(festival: Festival, till: Station, line: str, last: Balance | Red | None) -> NewOrder | None:
    with festival.refusable(f"{line} at {till.name}"):
        return complete(parse_account_command(line, till.as_device(), last, till.sightings.of))
    return None


# -- Thieves -----------------------------------------------------------------------------------------------------------


@action
def copy(festival: Festival, step: Step, role: str = "thief") -> None:
    owner, thief = festival.people[step.guest, ""], festival.people[step.guest, role]
    if owner.chips and (chip := owner.chips[-1]).state.writes:
        chip.wristband.is_copied = True
        thief.chips.append(chip.copy(f"copy {len(thief.chips) + 1} of {chip.name}"))
        festival.story.append(f"{thief.name} makes {thief.chips[-1].name}")


@action
def spree(festival: Festival, step: Step) -> None:
    """Spend with every copy at one reader until it is declined."""
    thief, sale = festival.people[step.guest, "thief"], NewOrder(Operation.SALE, PER_TAP_CAP)
    for chip in thief.chips:
        for _ in range(_SPREE_TAPS_MAX):
            if not isinstance(festival.counters.order(festival.reader(step), thief, chip, sale), Green):
                break


@action
def forge(festival: Festival, step: Step) -> None:
    def order(station: Station) -> NewOrder:
        operation = Operation.TOP_UP if station.is_till and step.choice % 2 else Operation.SALE
        return NewOrder(operation, min(step.amount, PER_TAP_CAP))

    forge_order(festival, step, order)


def forge_order(festival: Festival, step: Step, order: Callable[[Station], NewOrder]) -> None:
    """Sign a tap on a stolen device, from a record in its logs. The wristband itself is not involved."""
    stolen, owner = [one for one, safe in festival.missing.items() if safe], festival.people[step.guest, ""]
    if (
        stolen
        and owner.chips
        and not festival.counters.has_torn_tap(station := pick(stolen, step.device), owner.chips[-1])
    ):
        forger, before = replace(owner, name="A forger", is_owner=False), len(owner.guest.deals)
        record = owner.chips[-1].copy(f"the record of {owner.chips[-1].name}")
        festival.counters.order(station, forger, record, order(station))
        for deal in owner.guest.deals[before:]:
            deal.flow, deal.cents, deal.cash, deal.deposit = Flow.FORGERY, 0, 0, 0
