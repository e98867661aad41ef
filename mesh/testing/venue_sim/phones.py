"""Staff phones that carry pieces of logs between zones: what `mesh/courier/phone.js` does, in virtual time.

A phone is no device: it has no key, no node and no link. It walks at random among the zones. Where it stays, one device
that runs there answers it, by the product's own rules for what to hand over, to take and to drop
(:mod:`mesh.courier.chunk_index`). Pieces go one after the other over a line with a rate. A phone may leave in the
middle of
one, its browser may be killed, and the browser's store may be emptied: a piece that broke off is begun again elsewhere.

What is not played: HTTP, and what a device writes down about who carries what.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final

from mesh.core.entry import entry_id, verify_signature
from mesh.courier.chunk_index import Piece, Shelf
from mesh.courier.exchange import Plan, plan_visit, spans, store_piece
from mesh.courier.keyring import Keyring
from mesh.courier.parcels import TIP_BYTES, Name, UnknownKey
from mesh.errors import PeerError
from mesh.testing.venue_sim.process import Process

if TYPE_CHECKING:
    from mesh.testing.venue_sim.world import World

NEAR_S: Final = 1.0
"""How often a phone asks whether there is news."""
AWAY_S: Final = 0.5
"""How soon it asks again where nobody answered."""


@dataclass(slots=True)
class Carried:
    """One piece on a phone, and what the place that it is from said about it."""

    parcel: bytes
    piece: Piece
    is_open: bool
    """It has money that no acknowledgement covers, as far as the phone was told."""
    is_locked: bool = False
    """A device lacked its key, so the phone fetches it again."""


class Place:
    """One running process that answers phones, as `mesh.courier.server` and `mesh.courier.chunk_source` do."""

    def __init__(self, process: Process, chance: Random) -> None:
        self.process = process
        seed = process.enrolled.link_key.private_bytes_raw()
        self._keyring = Keyring(process.views, process.root, process.enrolled.certificate, seed, chance.randbytes)
        self._shelf = Shelf()

    @property
    def state(self) -> bytes:
        """Changes whenever there may be news."""
        return self.process.node.frontier.digest()

    def carry(self, held: Collection[Name]) -> Plan:
        """What the phone should hand over, take and drop."""
        for log in list(self.process.node.frontier.logs.values()):
            for chain, path in self._shelf.uncut(log):
                store = self.process.store_of(log.log_id)
                chain.extend([entry for segment in path for entry in store.read_entries(log.log_id, segment)])
            self.process.views.receipts.verify(log.log_id)
        missing = [name for name in sorted(held) if not self._holds(name)]
        return plan_visit(
            self.process.node, self._shelf, self._keyring, held=held, missing=missing, is_safe=self.is_safe
        )

    def is_safe(self, name: Name) -> bool:
        return self.process.views.receipts.covers(name.log_id, name.last_seq)

    def _holds(self, name: Name) -> bool:
        if not self._shelf.knows(name) and spans(self.process.node.frontier, name):
            held = self.process.store_of(name.log_id).read_at(name.log_id, name.last_seq)
            if any(entry_id(entry)[:TIP_BYTES] == name.tip for entry in held):
                self._shelf.took(name)
        return self._shelf.knows(name)

    def give(self, name: Name) -> bytes | None:
        """The parcel; None where there is no such piece any more."""
        log, store = self.process.node.frontier.logs.get(name.log_id), self.process.store_of(name.log_id)
        if log is None:
            return None
        for path in self._shelf.paths(log, name):
            entries = [entry for segment in path for entry in store.read_entries(name.log_id, segment)]
            if entry_id(entries[-1])[:TIP_BYTES] == name.tip:
                with suppress(PeerError):
                    verify_signature(entries[-1], log.genesis.certificate.log_key)
                    seal = self._keyring.sealer(name, log.genesis, entries, is_key_piece=self._shelf.is_key_piece(name))
                    return None if seal is None else seal()
        return None

    def take(self, name: Name, parcel: bytes) -> None:
        """A phone hands a parcel over; a `PeerError` where it is worth nothing."""
        if not self._holds(name):
            brought = self._keyring.opener(name, parcel)()
            if store_piece(name, brought, self.process.node, self.process.post, self._keyring):
                self._shelf.took(name)


@dataclass(frozen=True, slots=True)
class Stay:
    """For how long a phone's page was open in one zone."""

    zone: str
    start_s: float
    end_s: float


class Phone:
    """One phone in somebody's pocket."""

    def __init__(self, world: World, name: str, places: dict[str, Place]) -> None:
        """`places` are by device, and all phones of a world share them."""
        self.name = name
        self._world, self._clock, self._plan = world, world.clock, world.scenario.phones
        self._steps = world.chance(f"steps of {name}")
        """For where it goes and what befalls it, so that this does not hang on what is carried."""
        self._random = world.chance(name)
        self._places = places
        self._zones = [zone.name for zone in world.scenario.zones]
        self._zone = self._steps.choice(self._zones)
        self._since: float | None = None
        """When it came to where it is and its page was opened; None while nothing is open."""
        self._stays: list[Stay] = []
        self._held: dict[Name, Carried] = {}
        self._open = 0
        """Counts how often the page was opened: what was under way before is dead."""
        self._place: Place | None = None
        self._state = b""
        self._to_give: deque[Name] = deque()
        self._to_take: deque[Piece] = deque()

    # -- Walking -----------------------------------------------------------------------------------------------------

    @property
    def stays(self) -> list[Stay]:
        """Where it was so far, in order."""
        now = [] if self._since is None else [Stay(self._zone, self._since, self._clock.now)]
        return self._stays + now

    def arrive(self) -> None:
        """In a zone: the page is opened, and kept open until the walk goes on, or the system wants its memory."""
        self._note(f"in {self._zone}")
        stays_s = self._steps.uniform(0.5, 1.5) * self._plan.dwell_s
        if self._steps.random() < self._plan.killed and not self._world.healing:
            self._clock.after(self._steps.uniform(0.0, stays_s), self._killed)
        self._clock.after(stays_s, self._leave)
        self._place, self._state, self._since = None, b"", self._clock.now
        self._meet(self._open)

    def _killed(self) -> None:
        """The browser is gone, and comes back at the next stop. What it stored is still there, or is not."""
        self._broken_off("phone_killed")
        if self._steps.random() < self._plan.emptied:
            self._held.clear()
            self._world.fired["phone_emptied"] += 1

    def _leave(self) -> None:
        self._broken_off("phone_left" if self._to_give or self._to_take else "")
        self._note("walks")
        self._zone = self._steps.choice([zone for zone in self._zones if zone != self._zone])
        self._clock.after(self._steps.uniform(0.5, 1.5) * self._plan.walk_s, self.arrive)

    def _broken_off(self, why: str) -> None:
        self._stays, self._since = self.stays, None
        self._open += 1
        self._to_give.clear()
        self._to_take.clear()
        if why:
            self._world.fired[why] += 1
            self._note(why)

    # -- Asking ------------------------------------------------------------------------------------------------------

    def _meet(self, opened: int) -> None:
        """Ask whoever answers here, now and then, and follow the answer when there may be news."""
        if opened != self._open:
            return
        if self._place is None or not self._reaches(self._place):
            self._place, self._state = self._somebody(), b""
        if self._place is None:
            self._clock.after(AWAY_S, partial(self._meet, opened))
        elif self._place.state == self._state:
            self._clock.after(NEAR_S, partial(self._meet, opened))
        else:
            self._clock.after(self._trip_s(), partial(self._follow, opened, self._place))

    def _reaches(self, place: Place) -> bool:
        is_here = place.process.alive and self._world.devices[place.process.name].zone == self._zone
        return is_here and self._zone not in self._world.network.zones_down

    def _somebody(self) -> Place | None:
        """A device of the zone that runs: an access point leads to one of them."""
        running = [device for device in self._world.honest if device.zone == self._zone and device.is_up]
        if not running or self._zone in self._world.network.zones_down:
            return None
        process = self._random.choice(running).process
        assert process is not None
        place = self._places.get(process.name)
        if place is None or place.process is not process:
            place = self._places[process.name] = Place(process, self._random)
        return place

    def _follow(self, opened: int, place: Place) -> None:
        if opened != self._open or not self._reaches(place):
            self._meet(opened)
            return
        self._state = place.state
        answer = place.carry(self._held.keys())
        for name, carried in self._held.items():
            if carried.piece.money.has_money and (place.is_safe(name) or not answer.want):
                carried.is_open = not place.is_safe(name)
        self._to_give.extend(sorted(answer.want, key=self._urgency))
        self._to_take.extend(answer.take)
        self._to_take.extend(one.piece for name, one in self._held.items() if one.is_locked and name not in answer.want)
        self._next(opened, place, answer)

    def _urgency(self, name: Name) -> tuple[bool, bool, int]:
        carried = self._held[name]
        return not carried.piece.is_urgent, not carried.is_open, -carried.piece.money.amount_minor

    # -- Pieces, one after the other ---------------------------------------------------------------------------------

    def _next(self, opened: int, place: Place, answer: Plan) -> None:
        """First all that is handed over, then what is taken, each as urgent as it is."""
        if self._to_give:
            size_bytes = self._held[self._to_give[0]].piece.size_bytes
        elif self._to_take:
            size_bytes = self._to_take[0].size_bytes
        else:
            for name in answer.drop:
                self._held.pop(name, None)
            self._clock.after(NEAR_S, partial(self._meet, opened))
            return
        takes_s = self._trip_s() + size_bytes * 8 / (self._plan.rate_kbit_s * 1000)
        self._clock.after(takes_s, partial(self._through, opened, place, answer))

    def _through(self, opened: int, place: Place, answer: Plan) -> None:
        """The last byte of a piece is there, if the phone and the place still are."""
        if opened != self._open:
            return
        if not self._reaches(place):
            self._to_give.clear()
            self._to_take.clear()
            self._meet(opened)
            return
        if self._to_give:
            name = self._to_give.popleft()
            try:
                place.take(name, self._held[name].parcel)
                self._held[name].is_locked = False
            except UnknownKey:
                self._held[name].is_locked = True
            except PeerError:
                del self._held[name]  # It is taken again wherever somebody has it.
        else:
            self._take(place, self._to_take.popleft())
        self._next(opened, place, answer)

    def _take(self, place: Place, piece: Piece) -> None:
        name, parcel = piece.name, place.give(piece.name)
        if parcel is not None:
            # An own entry must be on the device's disk first, as on a link. It is no copy for a device: count none.
            self._world.sends_run(place.process.name, self.name, name.log_id, name.last_seq, 0)
            is_open = piece.money.has_money and not place.is_safe(name)
            self._held[name] = Carried(parcel, piece, is_open)

    def _trip_s(self) -> float:
        """There and back within the zone."""
        return 2 * self._random.uniform(*self._world.scenario.network.latency_ms) / 1000

    def _note(self, what: str) -> None:
        self._world.trace.note(self._clock.now_us, self.name, what)
