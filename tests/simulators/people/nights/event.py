"""The steps of a history: what staff, guests and devices do during an event of several evenings."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from mesh.core.kinds import Lane, Operation
from mesh.testing.venue_sim.wristband import SimWristband
from tests.simulators.people.nights.observers import Observer
from tests.simulators.people.nights.office import Office
from tests.simulators.people.nights.remedies import Operator
from tests.simulators.people.nights.site import Reader, Site
from tests.simulators.people.station import Chip
from tests.simulators.people.truth import Wristband
from tests.support.wording import NightVerdict

STEP_S: Final = 60
DAY_S: Final = 86_400
TOP_UP: Final = 500_00
CLOCK_ERRORS_H: Final = (-72, -24, -3, 3, 24, 9000)


@dataclass(frozen=True, slots=True)
class Step:
    """One action. Its indexes wrap around and an impossible step does nothing, so any subset of steps is a history."""

    action: str
    """The name of a method of `Event`."""
    device: int = 0
    choice: int = 0


def _at_reader(action: Callable[[Event, Reader, int], None]) -> Callable[[Event, Step], None]:
    """Give an action the reader that stands at the step's bar, and skip it if that is lost."""

    def run(event: Event, step: Step) -> None:
        if not (reader := event.reader(step)).is_lost:
            action(event, reader, step.choice)

    return run


class Event:
    def __init__(self, site: Site) -> None:
        self.site, self.diary, self.story, self.office = site, site.diary, site.story, Office(site)
        self._bars = list(site.readers)
        """The reader that stands at each bar now."""
        self._chip = Chip("W1", Wristband("W1"), SimWristband("W1", b"W1".ljust(7)))
        self._is_closing = False

    def run(self, step: Step) -> None:
        getattr(self, step.action)(step)
        self.site.sync()
        Observer(self.site, self.site.gateway).check_finality()
        self.site.wait(STEP_S)

    def reader(self, step: Step) -> Reader:
        return self._bars[step.device % len(self._bars)]

    def _mistake(self, condition: object = True) -> None:
        self.diary.is_routine &= not condition

    # -- The routine -----------------------------------------------------------------------------------------------

    def open_bars(self, step: Step) -> None:
        for reader in self._bars:
            if not reader.is_spare and not reader.is_lost:
                self._set_up(reader)

    def _set_up(self, reader: Reader) -> None:
        """Start a reader, and open the night unless staff have done so. One that missed an evening syncs first."""
        site, evening = self.site, self.diary.evening
        site.start(reader)
        if reader.opened_in == evening:
            return
        self._mistake(self._is_closing or reader.closed_in < reader.opened_in)
        if reader.opened_in < evening - 1:
            others = (one for one in self._bars if one.opened_in == evening and site.is_running(one))
            host = next((one for one in others if one.bar.shown_night() and one.life.revocation is None), None)
            self._mistake(host is None)
            site.meet(reader.bar, site.gateway if host is None else host.bar)
        reader.opened_in = evening
        site.open_night(reader)

    @_at_reader
    def sell(self, reader: Reader, choice: int) -> None:
        self._set_up(reader)
        self._mistake(reader.closed_in == self.diary.evening and not reader.bar.shown_night())
        self._mistake(not reader.bar.shown_night() and self.diary.newest_night < self.diary.evening)
        amount = 100 + sum(len(life.sales) for life in self.diary.lives)
        if choice % 2:
            self.site.sell(reader, Operation.SALE, amount, None)
        elif self._chip.state.writes:
            self.site.sell(reader, Operation.SALE, amount, self._chip)
        else:
            self.site.sell(reader, Operation.TOP_UP, TOP_UP, self._chip)
        reader.closed_in = min(reader.closed_in, self.diary.evening - 1)

    def close_bars(self, step: Step) -> None:
        """Close every reader that has been used tonight, unless its staff have left."""
        self._is_closing = True
        for reader in self._bars:
            if reader.opened_in == self.diary.evening > reader.closed_in and not reader.is_lost:
                self.site.start(reader)
                self.site.close_night(reader)

    def next_evening(self, step: Step) -> None:
        """The sales of an earlier release are divided by its closes, so the routine completes their night."""
        site = self.site
        if any(reader.bar.shown_night() is None for reader in self._bars if reader.opened_in):
            complete = NightVerdict.COMPLETE.format(night=self.diary.evening)
            self._mistake(self.story[-1] != f"The operator reads '{complete}'")
        self._mistake(any(one.closed_in < one.opened_in for one in self._bars if not one.is_lost))
        self._mistake(self.diary.newest_night != self.diary.evening)
        site.wait(DAY_S)
        self.diary.evening += 1
        self._is_closing = False
        self.story.append(f"--- Evening {self.diary.evening}")

    def ask(self, step: Step) -> None:
        """Ask the ledger or a running device about the event, and about one night."""
        stations = [None, self.site.gateway, *self.site.stations]
        observer = Observer(self.site, stations[step.device % len(stations)])
        observer.check_finality()
        report = observer.report()
        self.story.append(f"{report.observer.name} says of night {report.night}: '{report.verdict}'")
        if report.night > 1:
            observer.report(1 + step.choice % (report.night - 1))

    def follow_remedies(self, step: Step) -> None:
        """Complete the event so far, or only an earlier night while the bars are open."""
        operator = Operator(self.site, self.office, unpacks=bool(step.choice % 2))
        if self._is_closing:
            operator.complete(None)
        elif (night := Observer(self.site, self.site.gateway).report().night) > 1:
            self._mistake(night != self.diary.evening)
            operator.complete(night - 1)

    def finish(self, step: Step) -> None:
        """Days later, complete the event. All who can be reached must then agree."""
        self.story.append("--- Three days later")
        self.site.wait(3 * DAY_S)
        if Operator(self.site, self.office, unpacks=bool(step.choice % 2)).complete(None):
            self.ask(Step("ask"))

    # -- Mistakes at a bar -----------------------------------------------------------------------------------------

    @_at_reader
    def forget_to_open(self, reader: Reader, choice: int) -> None:
        self._mistake()
        reader.opened_in = self.diary.evening

    def nobody_opens(self, step: Step) -> None:
        self._mistake()
        for reader in self._bars:
            reader.opened_in = self.diary.evening

    @_at_reader
    def forget_to_close(self, reader: Reader, choice: int) -> None:
        self._mistake()
        reader.closed_in = self.diary.evening

    @_at_reader
    def close(self, reader: Reader, choice: int) -> None:
        """Type `close`, too early or once more. Only doing so before opening is a mistake."""
        self._mistake(reader.opened_in < self.diary.evening or not self._is_closing)
        self.site.start(reader)
        self.site.close_night(reader)

    @_at_reader
    def open(self, reader: Reader, choice: int) -> None:
        self._mistake()
        self.site.start(reader)
        self.site.open_night(reader)

    # -- Devices and the network -----------------------------------------------------------------------------------

    @_at_reader
    def start(self, reader: Reader, choice: int) -> None:
        self.site.start(reader)

    @_at_reader
    def stop(self, reader: Reader, choice: int) -> None:
        self.site.stop(reader, is_clean=choice % 4 != 3)

    def stop_all(self, step: Step) -> None:
        for reader in self._bars:
            self.site.stop(reader, is_clean=True)

    @_at_reader
    def move(self, reader: Reader, choice: int) -> None:
        reader.bar.zone = 1 + choice % 2
        self.story.append(f"{reader.name} is moved to zone {reader.bar.zone}")

    @_at_reader
    def connect(self, reader: Reader, choice: int) -> None:
        if reader.bar.zone:
            reader.bar.zone = 0
            self.story.append(f"{reader.name} is connected")

    @_at_reader
    def courier(self, reader: Reader, choice: int) -> None:
        """Carry a bar's entries to the gateway, or the reverse. An interrupted transfer brings only some logs."""
        if self.site.is_running(reader) and reader.bar.zone:
            sender, receiver = (reader.bar, self.site.gateway)[:: 1 if choice % 3 else -1]
            geneses = sender.geneses
            parts = {
                "everything": list(geneses),
                "the control logs": [log for log, genesis in geneses.items() if genesis.lane is Lane.CONTROL],
                "the money logs": [log for log, genesis in geneses.items() if genesis.lane is Lane.MONEY],
                "the two newest logs": list(geneses)[-2:],
            }
            name = list(parts)[choice // 3 % len(parts)]
            self.story.append(f"A courier carries {name} from {sender.name} to {receiver.name}")
            self.site.deliver(sender, receiver, parts[name])

    def toggle_uplink(self, step: Step) -> None:
        self.site.has_uplink = not self.site.has_uplink
        self.story.append(f"The uplink is {'up' if self.site.has_uplink else 'down'}")

    def set_clock(self, step: Step) -> None:
        stations = [*(reader.bar for reader in self._bars), self.site.office, self.site.gateway]
        station, hours = stations[step.device % len(stations)], CLOCK_ERRORS_H[step.choice % len(CLOCK_ERRORS_H)]
        station.clock_offset_ms = hours * 3_600_000
        if station in self.site.stations:
            station.process.clock_offset_ms = station.clock_offset_ms
        self.story.append(f"The clock of {station.name} is wrong by {hours} hours")

    @_at_reader
    def back_up(self, reader: Reader, choice: int) -> None:
        storage = reader.bar.storage
        reader.backup = storage.own.copy(), storage.replica.copy(), reader.opened_in
        self.story.append(f"{reader.name} is backed up")

    @_at_reader
    def restore(self, reader: Reader, choice: int) -> None:
        if reader.backup is not None:
            own, replica, opened_in = reader.backup
            self._mistake(opened_in < self.diary.evening or self._is_closing or not reader.bar.shown_night())
            self.site.stop(reader, is_clean=False)
            reader.bar.storage.own, reader.bar.storage.replica = own.copy(), replica.copy()
            self.story.append(f"{reader.name} is restored from its backup")
            self.site.start(reader)

    @_at_reader
    def lose(self, reader: Reader, choice: int) -> None:
        self.site.stop(reader, is_clean=False)
        reader.is_lost = True
        self.story.append(f"{reader.name} is lost")

    def find(self, step: Step) -> None:
        if (reader := self.reader(step)).is_lost:
            reader.is_lost = False
            self.story.append(f"{reader.name} turns up")
            self.site.start(reader)

    # -- The office ------------------------------------------------------------------------------------------------

    @contextmanager
    def _at_office(self, step: Step) -> Iterator[None]:
        """One command in four is run out of the network's reach, and published just afterwards."""
        if step.choice % 4 == 3:
            self._mistake()
        else:
            self.office.sync()
        yield
        self.office.sync()

    def _gateway_night(self) -> int:
        return Observer(self.site, self.site.gateway).report().night

    def write_off(self, step: Step) -> None:
        """Write a reader off for the night that the gateway reports."""
        self._mistake(not self._is_closing or self.reader(step).opened_in > self.reader(step).closed_in)
        with self._at_office(step):
            self.office.write_off([self.reader(step)], self._gateway_night())

    def write_off_for_good(self, step: Step) -> None:
        self._mistake(not self.reader(step).is_lost)
        with self._at_office(step):
            self.office.write_off([self.reader(step)], None)

    def close_for(self, step: Step) -> None:
        self._mistake()
        with self._at_office(step):
            self.office.close_for([self.reader(step)], self._gateway_night())

    def revoke(self, step: Step) -> None:
        self._mistake(not self.reader(step).is_lost)
        with self._at_office(step):
            self.office.revoke(self.reader(step))

    def replace(self, step: Step) -> None:
        """Retire a reader, and enrol one of this release under the same name."""
        old = self.reader(step)
        if old.life.name == old.bar.name:
            self._mistake(old.opened_in and old.bar.shown_night() is None)
            self.site.stop(old, is_clean=True)
            with self._at_office(step):
                self.office.retire(old)
                self._bars[self._bars.index(old)] = self.site.enrol(old.bar.name, "current", generation=1)

    def archive(self, step: Step) -> None:
        self._mistake(not self._is_closing)
        self.office.archive(allows_incomplete=False)

    def archive_incomplete(self, step: Step) -> None:
        self._mistake(not self._is_closing)
        self.office.archive(allows_incomplete=True)

    def end_event(self, step: Step) -> None:
        self._mistake()
        with self._at_office(step):
            self.office.end_event(None)
