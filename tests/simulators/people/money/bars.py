"""Bars of several registers."""

from mesh.core.kinds import Kind
from mesh.office.bars import BarEdit
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import draft_assignment, find_outlets
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.bars import Bar, Bars
from mesh.payments.views.lists.bar_names import BarNames
from tests.simulators.people.money import adjustments, devices
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.truth import SELLERS


def _define_bars(festival: Festival) -> None:
    festival.venue.configure(ConfigEdit(bars=Bars(tuple(map(Bar, SELLERS)))))
    for bar, seller in SELLERS.items():
        book = TraderBook.read(festival.office)
        outlets = find_outlets(festival.office.views, book.bars, (), [bar])
        trader = adjustments.hire_trader(festival, book, seller) if seller else None
        if trader and (assignment := draft_assignment(book, trader, outlets, None)):
            festival.venue.publish(Kind.TRADER, assignment.encode())


@action
def move_register(festival: Festival, step: Step) -> None:
    """Run `venue bars set`, or `venue bars remove` for the last choice."""
    office, register = festival.venue.office, festival.reader(step).certificate.name
    festival.counters.answer_open_question(festival.reader(step))  # A register waits for that before it moves.
    if not office.venue.bars():
        _define_bars(festival)
    adjustments.assign_traders(festival)
    edit = BarEdit(festival.office, BarNames([register]))
    edit.move(register, bar := pick([*SELLERS, register], step.choice))
    if changes := edit.changes():
        festival.venue.configure(ConfigEdit(bars=changes))
    festival.story.append(f"Office moves {register} to {bar}")
    festival.truth.moves[register].append((festival.venue.knowledge.add(office.name), bar))


@action
def place_register(festival: Festival, step: Step) -> None:
    """Give a register its first bar."""
    if not festival.truth.moves[festival.reader(step).certificate.name]:
        move_register(festival, step)


@action
def replace_register(festival: Festival, step: Step) -> None:
    """Enrol a device under the name of each missing one, once. Nobody tells the office its bar."""
    for station in list(festival.missing):
        if devices.add_reader(festival, f"{station.certificate.name}/2"):
            index = festival.devices.index(station)  # The replacement takes over its letter.
            festival.devices[index], festival.devices[-1] = festival.devices[-1], station
