"""An event's devices, and what staff can do at a bar. Each act goes into the ground truth and into the story."""

import random
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority
from mesh.testing.virtual.store import MemoryStore
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.phases import Idle
from tests.simulators.people.network import Network
from tests.simulators.people.nights.bars import RELEASES, Bar, Closed
from tests.simulators.people.nights.truth import Close, Diary, Holder, Life, NightAssertion, Record, Sale
from tests.simulators.people.station import Chip, Station
from tests.simulators.people.truth import Violation, euros
from tests.simulators.people.venue import TILL_CAP, publish_configuration

NAMES: Final = ("Bar A", "Bar B", "Bar C", "Spare")
AWAY: Final = -1
"""The zone of the office, which meets the gateway only to publish."""


@cache
def _enrol() -> dict[tuple[str, int], EnrolledDevice]:
    """Return the devices by name and generation. Each reader has a replacement with the same name."""
    authority = VenueAuthority("Nights")
    roles = {"Office": Role.MANAGER, "Gateway": Role.GATEWAY, "Ledger": Role.SETTLEMENT}
    devices = {(name, 0): authority.device(name, role) for name, role in roles.items()}
    return devices | {(name, n): authority.device(name, Role.READER, Role.TILL) for name in NAMES for n in (0, 1)}


def holder(station: Station) -> Holder:
    return lambda record: station.held_seq(record[0]) >= record[1]


@dataclass(slots=True, eq=False)
class Reader:
    """A selling device, as its staff know it."""

    bar: Bar
    life: Life
    is_spare: bool = False
    is_lost: bool = False
    is_replaced: bool = False
    opened_in: int = 0
    closed_in: int = 0
    """The last evenings in which staff set it up and closed it."""
    backup: tuple[MemoryStore, MemoryStore, int] | None = None
    """Its two stores, and `opened_in` at that time."""

    @property
    def name(self) -> str:
        return self.life.name


class Site(Network):
    def __init__(self, releases: tuple[str, ...], has_spare: bool, seed: int, directory: Path) -> None:
        super().__init__(_enrol()["Ledger", 0], seed, directory)
        self.diary, self.story, self.violations = Diary(), list[str](), list[Violation]()
        self.last_record: Record = (b"", 0)
        """The newest entry that any device has signed."""
        self.readers: list[Reader] = []
        self._seed, self._directory, self._rng = seed, directory, random.Random(seed)
        self._followed: dict[Reader, object] = {}
        self.office, self.gateway = (
            Station(self.world, _enrol()[x, 0], directory, seed) for x in ("Office", "Gateway")
        )
        self.office.zone = AWAY
        self.switch_on(self.office)
        self.switch_on(self.gateway)
        publish_configuration(self.office, ConfiguredLimits(offline_ceiling_minor=TILL_CAP, top_up_cap_minor=TILL_CAP))
        self.office.publish(Kind.DEVICE, self.gateway.certificate.der, self.service.enrolled.certificate.der)
        for name, release in zip(NAMES, releases, strict=False):
            self.enrol(name, release)
        if has_spare:
            self.enrol(NAMES[-1], "current").is_spare = True
        self.meet(self.office, self.gateway)

    def on_batch_stored(self, device: str, batch: EntryBatch, *, is_own: bool) -> None:
        super().on_batch_stored(device, batch, is_own=is_own)
        if is_own:
            self.last_record = batch.log_id, batch.last_seq

    def in_ledger(self, record: Record) -> bool:
        return any(state.head.seq >= record[1] for state in self.ledger.head_states([record[0]]))

    def fail(self, assertion: NightAssertion, message: str) -> None:
        self.violations.append(Violation(assertion, message))

    def enrol(self, name: str, release: str, generation: int = 0) -> Reader:
        enrolled = _enrol()[name, generation]
        self.office.publish(Kind.DEVICE, enrolled.certificate.der)
        life = Life(f"new {name}" if generation else name, self.last_record)
        self.diary.lives.append(life)
        self.readers.append(Reader(RELEASES[release](self.world, enrolled, self._directory, self._seed), life))
        return self.readers[-1]

    # -- The network -----------------------------------------------------------------------------------------------

    def is_running(self, reader: Reader) -> bool:
        return reader.bar in self.stations

    def sync(self) -> None:
        """Also let the readers act on what they hear."""
        before = None
        while before != self.last_record:
            super().sync()
            before = self.last_record
            for reader in filter(self.is_running, self.readers):
                self._follow(reader)

    def meet(self, visitor: Station, host: Station) -> None:
        """Carry a device to another's zone and back."""
        zone, visitor.zone = visitor.zone, host.zone
        self.sync()
        visitor.zone = zone

    def _follow(self, reader: Reader) -> None:
        views, before = reader.bar.views, self.last_record
        if reader.backup is not None:
            reader.bar.recover()
        if self._followed.get(reader) != (version := (views, views.closes.version, views.trust.version)):
            self._followed[reader] = version
            if (closed := reader.bar.follow()) is not None:
                self.story.append(f"  {reader.name} closes {_night(closed.night)} by itself")
                self._check_is_ordered(reader, closed)
                self._note_close(reader, closed, before)
            if (night := reader.bar.shown_night()) is not None:
                self._note_move(reader, night, before)
                self._check_night(reader, night)

    def _note_move(self, reader: Reader, night: int, before: Record) -> None:
        if self.last_record != before:
            reader.life.moves.append((self.diary.act(self.last_record), night))

    def _check_night(self, reader: Reader, night: int) -> None:
        if night > self.diary.reachable_night:
            self.fail(NightAssertion.COMPLETE_IS_TRUE, f"{reader.name} is in night {night}, which nobody opened")
        heard = holder(reader.bar)
        for life, act, opened in self.diary.openings:
            is_trusted = not (life.is_revoked(heard) or reader.life.is_revoked(heard))
            if opened > night and heard(act.record) and is_trusted and reader.life.has_closed(night, heard):
                self.fail(NightAssertion.FIGURES_ADD_UP, f"{reader.name} does not follow {life.name} to night {opened}")

    def _check_is_ordered(self, reader: Reader, closed: Closed) -> None:
        """Only a person closes: at the reader, through an archive, or with a signature at the office."""
        life, heard = reader.life, holder(reader.bar)
        orders = [(one.act, one.night) for one in self.diary.archives]
        orders += [(one.act, one.night) for one in life.write_offs]
        orders += [(one.act, one.night or 0) for one in life.closes]
        if not any(heard(act.record) and night >= (closed.night or 0) for act, night in orders):
            self.fail(NightAssertion.COMPLETE_IS_TRUE, f"{reader.name} closes a night that no person has closed")

    # -- At a bar --------------------------------------------------------------------------------------------------

    def start(self, reader: Reader) -> None:
        """Switch a reader on, unless it is running. A new one first gets the office's bootstrap bundle."""
        if self.is_running(reader):
            return
        before = self.last_record
        self.switch_on(reader.bar)
        self._note_sign_of_life(reader, before)
        if reader.bar.views.venue.document() is None:
            self.deliver(self.office, reader.bar, self.office.own_logs)
        self.story.append(f"{reader.name} is started" + f" in zone {reader.bar.zone}" * bool(reader.bar.zone))
        self.sync()

    def stop(self, reader: Reader, *, is_clean: bool) -> None:
        if self.is_running(reader):
            self.story.append(f"{reader.name} {'is stopped' if is_clean else 'loses power'}")
            if is_clean:
                reader.bar.stop()
                self.sync()
            reader.bar.process.end()
            self.stations.remove(reader.bar)

    def open_night(self, reader: Reader) -> None:
        before = self.last_record
        if (closed := reader.bar.open_night()) is not None:
            self._note_close(reader, closed, before)
        night = reader.bar.shown_night()
        self.story.append(f"{reader.name}: open; the screen shows {_night(night)}")
        if night is not None:
            self.diary.begin(night)
            self._note_move(reader, night, before)
            if self.last_record != before:
                self.diary.openings.append((reader.life, self.diary.act(self.last_record), night))
        self.sync()

    def close_night(self, reader: Reader) -> Closed | None:
        """Type `close`, and return what the screen says."""
        before, reader.closed_in = self.last_record, self.diary.evening
        if (closed := reader.bar.close_night()) is not None:
            self.story.append(f"{reader.name}: close; the screen says that {_night(closed.night)} is closed")
            self._note_close(reader, closed, before)
            self.sync()
        return closed

    def _note_close(self, reader: Reader, closed: Closed, before: Record) -> None:
        """A `close` that signs nothing repeats an earlier one, which then has to vouch for everything since."""
        bar, life = reader.bar, reader.life
        if (closed.night or 0) > self.diary.newest_night:
            self.fail(NightAssertion.COMPLETE_IS_TRUE, f"{reader.name} closes night {closed.night} in advance")
        has = holder(bar) if closed.night else lambda record: record[0] in bar.own_logs and holder(bar)(record)
        if closed.night is None and self.diary.evening > 1:  # Nothing else tells this from a second close last night.
            heard = self.diary.stored_sales(holder(bar))
            self.diary.is_routine &= any(sale.night == self.diary.evening for _, sale in heard)
        sales = frozenset(sale for sale in life.sales if has(sale.act.record))
        if self.last_record != before:
            life.closes.append(Close(self.diary.act(self.last_record), closed.night, sales))
            self._note_sign_of_life(reader, before)
        elif closed.night is not None:
            signed = [one for one in life.closes if (one.night or 0) >= closed.night and not one.by_manager]
            if not sales <= frozenset().union(*(one.sales for one in signed if has(one.act.record))):
                self.fail(NightAssertion.COMPLETE_IS_TRUE, f"{reader.name} says closed, but has not signed for a sale")

    def _note_sign_of_life(self, reader: Reader, before: Record) -> None:
        if self.last_record != before:
            reader.life.signs_of_life.append(self.diary.act(self.last_record))

    def sell(self, reader: Reader, operation: Operation, amount: int, chip: Chip | None) -> None:
        """Sell or top up. Without a wristband, the guest pays cash."""
        bar, before, night = reader.bar, self.last_record, reader.bar.shown_night()
        bar.enter(events.Arm(NewOrder(operation, amount).to_basket(self._rng.randbytes(NONCE_BYTES), 0)))
        screens = bar.enter(Pay(PaymentMethod.CASH)) if chip is None else bar.present(chip)
        if any(isinstance(screen, events.Green | events.OrderSettled) for screen in screens):
            head = bar.process.logs.heads[Lane.MONEY]
            sale = Sale(self.diary.act((head.log_id, head.seq)), night, amount, operation is not Operation.SALE)
            reader.life.sales.append(sale)
            self._note_sign_of_life(reader, before)
            self.diary.begin(night)
            what = "tops up" if sale.is_top_up else "takes cash," if chip is None else "sells for"
            self.story.append(f"{reader.name} {what} {euros(amount)}; the screen shows {_night(night)}")
        if bar.checkout.machine.phase != Idle():
            bar.enter(events.Cancel())
        self.sync()


def _night(number: int | None) -> str:
    return "the night" if number is None else f"night {number}"
