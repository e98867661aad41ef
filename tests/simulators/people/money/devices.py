"""What happens to the readers and the network, and how the nights end."""

from mesh.core.kinds import Kind
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.cutoff.history import read_history
from mesh.office.cutoff.plan import CutoffPosition, CutoffPreset, CutoffRequest, plan_cutoff
from mesh.office.sign_off import end_event as sign_end_of_event
from mesh.office.sign_off import sign_off
from mesh.payments.device.closing import archive_drafts
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.provisional import find_finality
from tests.simulators.people.money.festival import Assertion, Festival, Position, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.nights.bars import Bar
from tests.simulators.people.station import complete


@action
def partition(festival: Festival, step: Step) -> None:
    station = festival.reader(step)
    station.zone = 1 + festival.devices.index(station) * (step.choice % 4 < 3)
    festival.story.append(f"{station.name} is cut off, in zone {station.zone}")


@action
def connect(festival: Festival, step: Step) -> None:
    if (station := festival.reader(step)).zone:
        station.zone = 0
        festival.story.append(f"{station.name} is connected")


@action
def connect_all(festival: Festival, step: Step) -> None:
    festival.story.append("All devices that are switched on are connected")
    festival.venue.has_uplink = True
    for station in festival.venue.readers:
        station.zone = 0


@action
def courier(festival: Festival, step: Step) -> None:
    stations = festival.venue.stations
    sender, receiver = (festival.reader(step), pick(stations, step.choice // 2))[:: -1 if step.choice % 2 else 1]
    if sender.zone != receiver.zone:
        festival.story.append(f"A courier goes from {sender.name} to {receiver.name}")
        festival.venue.deliver(sender, receiver)


@action
def toggle_uplink(festival: Festival, step: Step) -> None:
    festival.venue.has_uplink = not festival.venue.has_uplink
    festival.story.append(f"The uplink is {'up' if festival.venue.has_uplink else 'down'}")


@action
def restart(festival: Festival, step: Step) -> None:
    festival.story.append(f"{festival.reader(step).name} restarts")
    festival.reader(step).restart()


def add_reader(festival: Festival, name: str) -> bool:
    """Put a further device into service. Return False if it has been used already."""
    if any(one.name == name for one in festival.devices):
        return False
    venue = festival.venue
    (directory := festival.directory / "spares" / name).mkdir(parents=True)
    spare = Bar(venue.world, venue.enrolled[name], directory, len(festival.devices))
    spare.name = name
    venue.switch_on(spare)
    venue.publish(Kind.DEVICE, spare.certificate.der)
    venue.readers.append(spare)
    festival.devices.append(spare)
    festival.story.append(f"{name} is enrolled")
    venue.sync()
    spare.follow()
    return True


def _remove(festival: Festival, step: Step, told: str) -> Bar | None:
    """Take a reader out of service. The last till makes way for the spare, and the spare stays."""
    station, venue = festival.reader(step), festival.venue
    if not any(other.is_till for other in venue.readers if other is not station) and not add_reader(festival, "Spare"):
        return None
    venue.readers.remove(station)
    festival.story.append(f"{station.name} {told}")
    return station


def _switch_on(festival: Festival, station: Bar) -> None:
    festival.unopened.pop(station, None)  # It confirms its close now, and nobody can know what it sells later.
    station.zone = 0
    station.restart()
    festival.venue.readers.append(station)
    festival.venue.stations.append(station)
    festival.venue.sync()
    station.follow()


@action
def rest(festival: Festival, step: Step) -> None:
    """Close the night at a reader, and pack it."""
    if station := _remove(festival, step, "closes, and is packed"):
        station.close_night()
        festival.venue.sync()
        festival.venue.stations.remove(station)
        festival.resting.append(station)


@action
def unpack(festival: Festival, step: Step) -> None:
    while festival.resting:
        festival.story.append(f"{festival.resting[-1].name} is switched on")
        _switch_on(festival, festival.resting.pop())


@action
def lose(festival: Festival, step: Step) -> None:
    if station := _remove(festival, step, "is lost"):
        festival.venue.stations.remove(station)
        festival.missing[station] = None


@action
def steal(festival: Festival, step: Step) -> None:
    """Steal a device, which stays on its network. The manager may guess the time of the theft too early."""
    early = pick((0, 0, 2), step.choice)
    if station := _remove(festival, step, "is stolen" + f"; it was last seen {early} steps ago" * bool(early)):
        festival.missing[station] = festival.positions[station][-1 - early :][0]


@action
def find(festival: Festival, step: Step) -> None:
    """Put a lost reader back into service. Load a revoked one's disk instead, and perhaps move its cutoff."""
    venue, lost = festival.venue, (one for one, safe in festival.missing.items() if safe is None)
    if (station := next(lost, None)) is None:
        return
    festival.story.append(f"{station.name} is found")
    if station.name not in festival.truth.cutoffs:
        del festival.missing[station]
        _switch_on(festival, station)
        return
    venue.load(station, venue.office)
    venue.publish(
        Kind.DEVICE_RETURN, venue.office.views.returns.draft(station.certificate.serial, is_back=True).encode()
    )
    if step.choice % 2:
        revoke_device(festival, station, None)


@action
def revoke(festival: Festival, step: Step) -> None:
    for station, safe in festival.missing.items():
        if station.name not in festival.truth.cutoffs:
            revoke_device(festival, station, safe)


def revoke_device(festival: Festival, station: Bar, safe: Position | None) -> None:
    """Run `venue revoke`, with the cutoff `safe` if the office has that entry, and otherwise `held`."""
    office, serial = festival.venue.office, station.certificate.serial
    request: CutoffRequest = CutoffPreset.HELD
    knowledge, deals = festival.venue.knowledge, festival.truth.deals_at(station.name)
    known = [one.moment for one in deals if one.moment and knowledge.knows(office.name, one.moment)]
    cutoff = max(known, default=0)
    last_reading = max((one for one in knowledge.of(office.name) if knowledge.authors[one] == station.name), default=0)
    if safe is not None and safe.head is None:
        request, cutoff, last_reading = CutoffPreset.NONE, 0, 0
    elif safe is not None and safe.head is not None and complete(office.read_entry(safe.head.log_id, safe.head.seq)):
        request, cutoff = [CutoffPosition(safe.head.log_id.hex(), safe.head.seq)], safe.moment
        last_reading = max((one for one in known if one <= cutoff), default=0)
    current = next((dict(statement.cut) for statement in office.trust.revocations.holding(serial)), None)
    cut = plan_cutoff(complete(read_history(office, serial)), request, current).cutoff
    festival.truth.cutoffs[station.name], festival.truth.last_readings[station.name] = cutoff, last_reading
    festival.story.append(f"Office revokes {station.name}, with the cutoff {'held' if safe is None else 'LOG:SEQ'}")
    number = office.trust.revocations.number(serial) + 1
    office.publish(Kind.REVOCATION, station.enrolled.venue.revoke(station.enrolled, cut, number=number))


@action
def write_off(festival: Festival, step: Step) -> None:
    """Write the lost readers off for good, which posts the taps that wristbands prove."""
    for station in (one for one, safe in festival.missing.items() if safe is None):
        if station.name not in festival.truth.cutoffs:  # A replacement's certificate has its predecessor's name.
            device = station.certificate
            festival.story.append(f"Office writes off {station.name}")
            festival.adjust("night write-off", lambda office, one=device: plan_missing_taps(office, [one]))  # type: ignore[misc]
            complete(sign_off(festival.venue.office.as_device(), [device], SignOffType.LOST))


def _close_night(festival: Festival) -> None:
    festival.locate_deals()
    for station in festival.venue.readers:
        station.follow()
        station.close_night()
    festival.venue.sync()
    _check_unopened_night(festival)


def _check_unopened_night(festival: Festival) -> None:
    """An office that has heard of one of tonight's deals must have them all before it calls its reports final."""
    office, knows = festival.venue.office, festival.venue.knowledge.knows
    in_service = ((one.name, since) for one, since in festival.unopened.items() if one in festival.venue.readers)
    deals = [deal for name, since in in_service for deal in festival.truth.deals_at(name) if (deal.moment or 0) > since]
    festival.unopened.clear()
    is_reopened = any(knows(office.name, deal.moment) for deal in deals if not deal.is_cancelled)
    if is_reopened and not find_finality(festival.office).is_provisional:
        missing = sorted({deal.place for deal in deals if not knows(office.name, deal.moment)})
        festival.require(not missing, Assertion.COMPLETE_IS_TRUE, f"the night is complete without deals at {missing}")


@action
def forget_to_open(festival: Festival, step: Step) -> None:
    """Close the night, and usually archive it. The next evening's staff just start selling."""
    venue = festival.venue
    if venue.office.views.closes.last_night() is None:
        festival.story.append("The readers close the night, and nobody opens the next")
        _close_night(festival)
        night = find_nights(venue.office.views)[-1]
        if step.choice % 4 == 3:
            venue.wait(12 * 3600)
        else:
            festival.story.append("The office archives the night")
            venue.office.append_all(archive_drafts(night.end_body()))
        venue.sync()
        # An office that is cut off may not know of the readers' night, which then has no archive.
        archived = (one for one in venue.readers if (one.shown_night() or 1) <= night.number)
        festival.unopened = dict.fromkeys(archived, venue.knowledge.now)


@action
def open_late(festival: Festival, step: Step) -> None:
    festival.story.append(f"{festival.reader(step).name} opens the night, and those that hear of it follow")
    festival.unopened.clear()
    festival.reader(step).open_night()
    festival.venue.sync()
    for station in festival.venue.readers:
        station.follow()


@action
def next_night(festival: Festival, step: Step) -> None:
    if festival.office.views.closes.last_night() is None:
        festival.story.append("The readers close the night, and open the next")
        _close_night(festival)
        for station in festival.venue.readers:
            station.open_night()


@action
def end_event(festival: Festival, step: Step) -> None:
    """Close the readers. The manager gives up the missing ones, and writes off each night of any that is silent."""
    festival.story.append("The readers close, and the manager ends the event")
    _close_night(festival)
    for station, safe in festival.missing.items():
        if safe is not None and station.name not in festival.truth.cutoffs:
            revoke_device(festival, station, safe)
    write_off(festival, step)
    office = festival.venue.office.as_device()
    if office.views.closes.last_night() is None:
        complete(sign_end_of_event(office))
    festival.venue.sync()
    _close_awaited_readers(festival)
    for night in measure_nights(festival.office, find_nights(office.views)):
        if awaited := [one.part.device for one in awaited_devices([night])]:
            festival.story.append(f"Office writes off night {night.night.number} for {[one.name for one in awaited]}")
            complete(sign_off(office, awaited, SignOffType.WRITTEN_OFF, night.night.number))
    festival.venue.sync()


def _close_awaited_readers(festival: Festival) -> None:
    """A reader that missed whole nights has closed only its own. Nobody writes off one that is connected."""
    nights = measure_nights(festival.office, find_nights(festival.office.views))
    awaited = {progress.part.device.serial for progress in awaited_devices(nights)}
    for station in festival.venue.readers:
        if station.certificate.serial in awaited and station.zone == festival.venue.office.zone:
            festival.story.append(f"{station.name} catches up, and closes")
            station.follow()
            station.close_night()
            festival.venue.sync()
