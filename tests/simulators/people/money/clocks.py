"""Registers without a battery clock, and what a lost wristband's owner may lack through them."""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from gateway.settlement.journal.entries import EventJournal
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.office.closing.open_items import Risk
from mesh.payments.entries.clocks import ClockOffset, encode_clocks
from mesh.payments.entries.courier_pickup import PHONE_ID_BYTES
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.release import encode_release_report
from mesh.payments.views.night.misdated_spending import find_misdated_spending
from tests.simulators.people.money import devices
from tests.simulators.people.money.festival import STEP_S, Assertion, Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Guest

OFF_S: Final = 14 * 3600
_REPORT_INTERVAL_S: Final = 5 * 3600
_EPISODE_S: Final = 8 * STEP_S


def set_clock(station: Station, offset_ms: int) -> None:
    station.clock_offset_ms = station.process.clock_offset_ms = offset_ms


def report_clock(station: Station, offset_s: int, party: bytes = bytes(PHONE_ID_BYTES)) -> None:
    """Sign the heartbeat of a device that has read a clock which is so far ahead of its own."""
    report_clocks(station, {party: offset_s})


def report_clocks(station: Station, offsets_s: Mapping[bytes, int]) -> None:
    offsets = [ClockOffset(party, offset_s, 0) for party, offset_s in offsets_s.items()]
    readings = [(Kind.CLOCKS, encode_clocks(offsets))] if any(offsets_s.values()) else []
    entries = [
        (Kind.RELEASE, encode_release_report({})),
        *readings,
        (Kind.HEARTBEAT, Heartbeat(_REPORT_INTERVAL_S, "main").encode()),
    ]
    station.process.append_all([EntryDraft(Lane.TELEMETRY, kind, body) for kind, body in entries])


@action
def stop_clock_unobserved(festival: Festival, step: Step) -> None:
    """A register is off for hours, and resumes at its old time. It has no network, or it would learn the time."""
    station = festival.reader(step)
    devices.partition(festival, step)
    festival.story.append(f"{station.name} is switched off for 14 hours, and its clock stands still")
    festival.venue.wait(OFF_S)
    set_clock(station, station.clock_offset_ms - 1000 * OFF_S)
    station.restart()
    festival.has_stopped_clock = True


@action
def stop_clock(festival: Festival, step: Step) -> None:
    """Couriers' phones visit it too, so the logs show the error whatever else happens.

    A bar's clock stays wrong. A till's is set after the episode: whatever a guest has bought elsewhere would otherwise
    count as later than its replacements, and the accounting rules make the venue bear that.
    """
    stop_clock_unobserved(festival, step)
    station = festival.reader(step)

    def visit() -> None:
        report_clock(station, -station.clock_offset_ms // 1000)
        festival.venue.world.clock.after(_REPORT_INTERVAL_S, visit)

    visit()
    if station.is_till:
        festival.venue.world.clock.after(_EPISODE_S, lambda: set_clock(station, 0))
    station.flush()


def named_risks(festival: Festival) -> dict[bytes, int]:
    return {spending.card: spending.risk_minor for spending in find_misdated_spending(festival.office)}


def named_thefts(festival: Festival, journal: EventJournal) -> Counter[Guest]:
    """Return what thieves really took, as far as Summary names it as the risk of a wrong clock."""
    named = named_risks(festival)
    is_named = journal.risks[Risk.CLOCKS] == sum(named.values())
    festival.require(is_named, Assertion.DIFFERENCE_NAMED, "Summary omits what was spent while a clock was wrong")
    doubts_clock = journal.risks[Risk.CLOCKS]
    festival.require(festival.has_stopped_clock or not doubts_clock, Assertion.JOURNAL_TRUE, "all clocks were right")
    thefts = Counter[Guest]()
    for guest, band in festival.wristbands():
        taken = sum(max(0, -deal.cents) for deal in guest.thefts(band))
        thefts[guest] += min(taken, named.get(festival.counters.cards[band], 0))
    return thefts
