"""Ticket credit: the shop's orders, their import, and their loads at the tills."""

from typing import Final

from mesh.office.tickets.books import Fate, TicketBooks, read_books
from mesh.office.tickets.charges import plan_charges
from mesh.office.tickets.importing import plan_import
from mesh.office.tickets.shop_list import read_shop_list
from mesh.testing.venue_sim.wristband import CARD_ID_KEY
from reader.tap.events import NotServed
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.guests import ANSWERS, chip_for_credit
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.money.ticket_till import scan
from tests.simulators.people.truth import Flow, Guest, euros, total

SHOP: Final = "Shop"
_HEADINGS: Final = "Order code,Position ID,Status,Product,Price,Ticket secret,Add-on to position ID"


def _code(guest: Guest) -> str:
    return f"ticket-of-{guest.name}"


def ticket_books(festival: Festival) -> TicketBooks:
    return read_books(festival.office, festival.orders)


def listed_minor(books: TicketBooks, guest: Guest, fate: Fate, *, is_safe: bool) -> int:
    rows = (one for one in books.items if one.place.order == guest.name and one.fate is fate)
    return sum(one.amount_minor for one in rows if is_safe != bool(one.obstacle))


def refund(festival: Festival, guest: Guest, cents: int) -> None:
    if cents:
        festival.truth.add(guest, Flow.SHOP, SHOP, -cents, 0)
        festival.story.append(f"The shop refunds {euros(cents)} to {guest.name}")


def refunded_blindly(festival: Festival, guest: Guest) -> int:
    """Return what the office called safe to refund although a lost or revoked till had loaded it unheard."""
    truth, office = festival.truth, festival.venue.office.name
    gone = {device.name for device in festival.missing} | truth.cutoffs.keys()
    unheard = (load for load in guest.of(Flow.TICKET) if load.place in gone and not truth.is_trusted(load, office))
    return min(guest.refunded_as_safe, max(0, sum(load.amount for load in unheard)))


def cancelled_minor(guest: Guest) -> int:
    """Return what the shop has yet to refund for cancelled credit."""
    return total(guest.of(Flow.SHOP)) - guest.credit


@action
def order_credit(festival: Festival, step: Step) -> None:
    guest, is_paid = festival.person(step).guest, step.choice % 12 < 11
    guest.add_ons.append((step.amount, "paid" if is_paid else "pending"))
    festival.truth.add(guest, Flow.SHOP, SHOP, step.amount * is_paid)
    festival.story.append(f"{guest.name} orders credit of {euros(step.amount)}" + ", and does not pay" * (not is_paid))


@action
def cancel_credit(festival: Festival, step: Step) -> None:
    if add_ons := (guest := festival.person(step).guest).add_ons:
        price, _ = pick(add_ons, step.choice)
        add_ons[step.choice % len(add_ons)] = price, "canceled"
        festival.story.append(f"{guest.name} cancels credit of {euros(price)}")


@action
def pay_again(festival: Festival, step: Step) -> None:
    """The shop reinstates cancelled credit that the office has not called safe, and takes back any refund."""
    guest = festival.person(step).guest
    if not guest.refunded_as_safe and any(status == "canceled" for _, status in guest.add_ons):
        guest.add_ons[:] = [(price, "paid" if status == "canceled" else status) for price, status in guest.add_ons]
        festival.truth.add(guest, Flow.SHOP, SHOP, max(0, -cancelled_minor(guest)))
        festival.story.append(f"{guest.name} pays for the cancelled credit again")


@action
def refund_cancelled(festival: Festival, step: Step) -> None:
    """The shop refunds without asking the office."""
    for guest in festival.truth.guests:
        refund(festival, guest, cancelled_minor(guest))


@action
def refund_safe(festival: Festival, step: Step) -> None:
    """Refund the cancelled credit that the office marks as safe. It stays listed afterwards."""
    books = ticket_books(festival)
    for guest in festival.truth.guests:
        safe = listed_minor(books, guest, Fate.WITHDRAWN, is_safe=True) - guest.refunded_as_safe
        cents = max(0, min(safe, cancelled_minor(guest)))
        guest.refunded_as_safe += cents
        refund(festival, guest, cents)


@action
def import_list(festival: Festival, step: Step) -> None:
    office, guests, rows = festival.venue.office, festival.truth.guests, [_HEADINGS]
    if all(guest.imported == guest.credit for guest in guests):
        return
    for guest in guests:
        if guest.credit < guest.imported:
            festival.truth.retract(guest, office.name, guest.imported - guest.credit, frozenset())
        guest.imported = guest.credit
        rows.append(f"{guest.name},1,paid,Pass,75.00,{_code(guest)},")
        for number, (price, status) in enumerate(guest.add_ons, 2):
            rows.append(f"{guest.name},{number},{status},Credit,{price / 100:.2f},{_code(guest)}-{number},1")
    plan = plan_import(office.views, read_shop_list("\n".join(rows).encode(), CARD_ID_KEY), festival.orders, ["Credit"])
    festival.orders = plan.orders
    for kind, body in plan.entries():
        office.publish(kind, body)
    festival.story.append(f"Office imports {[(guest.name, guest.credit) for guest in guests]}")


@action
def load(festival: Festival, step: Step) -> None:
    """After a torn load, staff may take the wristband back. Its balance then needs a replacement."""
    till, person, counters = festival.till(step), festival.person(step), festival.counters
    if not person.guest.add_ons:
        return
    chip, answer = chip_for_credit(festival, person), pick(ANSWERS, step.choice)
    if counters.has_torn_tap(till, chip):
        counters.look(till, person, chip)
    with festival.refusable(f"the ticket of {person.guest.name} at {till.name}"):
        counters.order(till, person, chip, scan(till, _code(person.guest)), step.mishap, answer=answer)
        if answer == NotServed() and step.mishap.tear is not None and "c" in step.mishap:
            person.chips.pop()


@action
def charge_tickets(festival: Festival, step: Step) -> None:
    festival.adjust("tickets charge", plan_charges)
