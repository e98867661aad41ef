"""Bars of several registers. Staff carry a register to its new bar when the office's response says so."""

from __future__ import annotations

import re

from mesh.core.kinds import Kind, Lane
from mesh.office.bars import BarEdit
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import draft_assignment, find_outlets, name_trader
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.config.bars import Bar, Bars
from mesh.payments.views.lists.bar_names import BarNames
from tests.simulators.people.money import adjustments, devices
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.truth import SELLERS


def _publish(festival: Festival, bars: Bars) -> None:
    office = festival.venue.office
    log_id = office.process.logs.heads[Lane.CONTROL].log_id
    office.publish(Kind.VENUE_CHANGE, make_change(office.venue.changes(), log_id, ConfigEdit(bars=bars)))


def _define_bars(festival: Festival) -> None:
    _publish(festival, Bars(tuple(map(Bar, SELLERS))))
    for bar, seller in SELLERS.items():
        book = TraderBook.read(festival.office)
        outlets = find_outlets(book.bars, (), [bar], None)
        if seller and (assignment := draft_assignment(book, name_trader(book, seller), outlets, None)):
            festival.venue.publish(Kind.TRADER, assignment.encode())


def _move(festival: Festival, step: Step, from_night: int | None) -> None:
    """Run `venue bars set`, or `venue bars remove` for the last choice."""
    office, register = festival.venue.office, festival.reader(step).certificate.name
    if not office.venue.bars():
        _define_bars(festival)
    adjustments.assign_traders(festival)
    edit = BarEdit(festival.office, BarNames([register]), office.process.wall_ms())
    edit.move(register, bar := pick([*SELLERS, register], step.choice), from_night)
    if not (changes := edit.changes()):
        return
    _publish(festival, changes)
    festival.story.append(f"Office: {edit.lines[0]}")
    stated = re.search(r"from night (\d+)", edit.lines[0])
    festival.truth.moves[register].append((first_night := int(stated[1]) if stated else 0, bar))
    first_night = first_night or edit.night + 1  # A move from now on also replaces one that was waiting.
    for station in (one for one in festival.devices if one.certificate.name == register):
        for deal in festival.truth.deals_at(station.name):
            # An office that is not told to move earlier sales may move only those that it could not know of.
            if deal.night >= first_night and (from_night or not festival.truth.is_trusted(deal, office.name)):
                deal.bar, deal.paying_bar = bar if stated else deal.bar, bar


@action
def place_register(festival: Festival, step: Step) -> None:
    """Record where a register has been since the first night."""
    _move(festival, step, 1)


@action
def move_register(festival: Festival, step: Step) -> None:
    _move(festival, step, None)


@action
def replace_register(festival: Festival, step: Step) -> None:
    """Enrol a device under the name of each missing one, once. Nobody tells the office its bar."""
    for station in list(festival.missing):
        if devices.add_reader(festival, f"{station.certificate.name}/2"):
            index = festival.devices.index(station)  # The replacement takes over its letter.
            festival.devices[index], festival.devices[-1] = festival.devices[-1], station
