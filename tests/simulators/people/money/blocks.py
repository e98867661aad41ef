"""Lost wristbands that the help desk blocks, and finders who try every way to get their money."""

from copy import replace

from gateway.office.pages.blocks import describe_block
from mesh.core.kinds import Operation
from mesh.office.blocks import block_wristband, unblock_wristband
from mesh.office.payouts.planning import event_config
from mesh.payments.formats.access_code import access_code, derive_access_key
from mesh.payments.views.night.lost_wristbands import used_after_block_problems
from mesh.payments.views.night.wording import Wording
from reader.register.last_top_up import find_last_top_up
from reader.tap.commands import NewOrder
from reader.tap.events import Red
from tests.simulators.people.money import guests, payouts
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.station import complete
from tests.simulators.people.truth import Flow
from tests.simulators.people.venue import MAC_KEY


@action
def report_loss(festival: Festival, step: Step) -> None:
    """The help desk blocks the wristband, and reads the replacement PIN on its page to the owner."""
    office = festival.venue.office
    for band in festival.person(step).wristbands[-1:]:
        with festival.refusable("block"):
            festival.story.append(complete(block_wristband(office.as_device(), festival.number(band))))
            page = describe_block(office.views, festival.counters.cards[band])
            assert page is not None
            band.is_reported = True
            festival.replacement_pins[band] = str(page["pin"])
            festival.truth.reports.setdefault(page["blocked_ms"], festival.venue.knowledge.now)


def note_use_after_reports(festival: Festival) -> None:
    """At a closing, the office must answer for each wristband that its page shows as blocked. Nobody has to ask."""
    office, truth = festival.venue.office, festival.truth
    for guest, band in festival.wristbands():
        page = describe_block(office.views, festival.counters.cards[band])
        if page is None or page["blocked_ms"] not in truth.reports:
            continue
        for deal in guest.of(Flow.GOODS, Flow.MONEY):
            if deal.wristband is band and deal.begun > truth.reports[page["blocked_ms"]]:
                deal.is_after_report |= truth.is_trusted(deal, office.name)


def warned_wristbands(festival: Festival) -> set[str]:
    """Return the numbers of the wristbands whose guests the night report says to reimburse."""
    wording = Wording(event_config(festival.office.views).currency, 0)
    return {problem.subject for problem in used_after_block_problems(festival.office, wording)}


@action
def hand_in(festival: Festival, step: Step) -> None:
    """The owner gets the wristband back, and a manager unblocks it."""
    finder = festival.people[step.guest, "thief"]
    for chip in finder.chips[-1:]:
        with festival.refusable("unblock"):
            number = festival.number(chip.wristband)
            festival.story.append(complete(unblock_wristband(festival.venue.office.as_device(), number)))
            festival.person(step).chips.append(finder.chips.pop())
            festival.replacement_pins.pop(chip.wristband, None)


@action
def claim_as_finder(festival: Festival, step: Step) -> None:
    for chip in festival.people[step.guest, "thief"].chips[-1:]:
        if festival.counters.cards[chip.wristband] in festival.venue.office.cards.cards():  # Or it has no guest page.
            payouts.file_claim(festival, chip.wristband, "A thief")


@action
def try_every_way(festival: Festival, step: Step) -> None:
    """At a till on the office's network, a blocked wristband's chip, number and code must all be worthless."""
    finder = festival.person(replace(step, role="thief"))
    till = festival.till(step)
    if till.zone != festival.venue.office.zone:
        return
    for chip in (chip for chip in finder.chips if chip.wristband in festival.replacement_pins):
        card = festival.counters.cards[chip.wristband]
        screens = [festival.counters.tap(till, finder, chip)]
        festival.counters.finish(till, finder, chip, "no order")
        orders = [NewOrder(Operation.SALE, 1_00), NewOrder(Operation.PAYOUT, 0)]
        if (last := find_last_top_up(till.own_entries())) and last.top_up.record.card == card:
            orders.append(NewOrder(Operation.PAYOUT, last.top_up.amount_minor, card=card, corrects=last.top_up))
        screens += [festival.counters.order(till, finder, chip, order) for order in orders]
        is_declined = all(isinstance(screen, Red) for screen in screens)
        festival.require(is_declined, Assertion.FRAUD_UNREWARDED, f"{chip.name} is blocked, but was accepted")
        for proof in ("", f"code {access_code(derive_access_key(MAC_KEY), card)}", "override 00000000"):
            order = guests.type_command(festival, till, f"reissue {festival.number(chip.wristband)} {proof}", None)
            festival.require(order is None, Assertion.FRAUD_UNREWARDED, f"a finder can replace {chip.name}")
