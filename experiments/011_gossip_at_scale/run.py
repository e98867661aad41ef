"""Measure gossip latency and redundancy among 300 readers on a lossy network, and write result.json. See README.md."""

import argparse
import statistics
import sys
import time
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Operation, Role
from mesh.replication.messages import (
    Announce,
    BatchMessage,
    Message,
    decode_message,
)
from mesh.testing.scenario import CourierConfig, LinkQuality, PeopleConfig, Scenario, ZoneConfig
from mesh.testing.venue_sim.attendee import CheckoutVisit
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.faults import FaultInjector
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from mesh.testing.virtual.network import SimConnection
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("result.json")
READERS: Final = 300
ZONES: Final = 6
TILLS_SHARE: Final = 0.3
QUALITY: Final = LinkQuality(latency_ms=(2.0, 8.0), loss=0.02, stall_ms=200.0)
BACKBONE: Final = LinkQuality(latency_ms=(5.0, 30.0), loss=0.02, stall_ms=200.0, rate_kbit_s=10_000.0)
SALES_START_S: Final = 95.0
WARM_UP_S: Final = 122.0
"""Time after power-on by which the overlay is stable and every reader has opened its log."""
CLONE_SALE_MINOR: Final = 100
DRAIN_S: Final = 5.0
"""Extra time for entries that are in flight when the measurement ends."""


class PropagationRecorder:
    """Records each entry's commit time and its propagation delay to every other device."""

    def __init__(self, world: World, since_s: float, until_s: float) -> None:
        self._world = world
        self._since, self._until = since_s, until_s
        self.sampled: dict[bytes, float] = {}
        self.written: dict[tuple[bytes, int], float] = {}
        """Commit times, by log id and seq."""
        self.delays: list[float] = []
        self.entry_bytes = 0
        world.observers.append(self.on_batch)

    def on_batch(self, device: str, batch: EntryBatch, is_own: bool) -> None:
        now = self._world.clock.now
        if is_own:
            self.written |= {(batch.log_id, batch.first_seq + offset): now for offset in range(len(batch.ids))}
            if self._since <= now < self._until:
                self.sampled |= dict.fromkeys(batch.ids, now)
            return
        if self._since <= now < self._until:
            self.entry_bytes += sum(map(len, batch.entries))
        self.delays += [now - self.sampled[identifier] for identifier in batch.ids if identifier in self.sampled]


class Traffic:
    """Counts transmitted bytes by message type."""

    def __init__(self, world: World) -> None:
        self.bytes: dict[str, int] = {}
        self.bytes_between_zones = 0
        self.entries = 0
        self.announced = 0
        self.counting = False
        world.network.observers.append(self._count)

    def _count(self, connection: SimConnection, data: bytes) -> None:
        if self.counting and len(connection.zones) > 1:
            self.bytes_between_zones += len(data)
        while self.counting and data:
            size = 4 + int.from_bytes(data[:4], "big")
            self._message(decode_message(data[4:size]), size)
            data = data[size:]

    def _message(self, message: Message, size: int) -> None:
        name = type(message).__name__
        self.bytes[name] = self.bytes.get(name, 0) + size
        match message:
            case BatchMessage():
                self.entries += message.count
            case Announce(heads):
                self.announced += len(heads)
            case _:
                pass


def build_scenario(readers: int, taps_per_s: float, seconds: float) -> Scenario:
    size = readers // ZONES
    tills = round(size * TILLS_SHARE)
    return Scenario(
        name="scale",
        zones=tuple(ZoneConfig(f"field {number}", readers=size - tills, tills=tills) for number in range(ZONES)),
        duration_s=WARM_UP_S + seconds,
        people=PeopleConfig(
            count=round(12 * taps_per_s),
            taps_per_s=taps_per_s,
            top_up_cents=(20_000, 40_000),
            price_cents=(300, 900),
            cancels=0.0,
            walks_away=0.0,
            loses_power=0.0,
        ),
        network=QUALITY,
        backbone=BACKBONE,
    )


class CloneInjector:
    """Presents a wristband and its clone at two bars simultaneously, at random times."""

    def __init__(self, world: World, crowd: Crowd, count: int, since_s: float, until_s: float) -> None:
        self._world, self._crowd, self._random = world, crowd, world.make_rng("twins")
        for _ in range(count):
            world.clock.at(self._random.uniform(since_s, until_s), self._double_spend)

    def _double_spend(self) -> None:
        crowd, rng = self._crowd, self._random
        eligible = [
            attendee
            for attendee in crowd.attendees
            if attendee.balance_minor > CLONE_SALE_MINOR and not attendee.is_busy
        ]
        bars = [
            device
            for device in self._world.devices.values()
            if device.checkout is not None
            and device.name not in crowd.visits
            and Role.TILL not in device.certificate.roles
        ]
        if not eligible or len(bars) < 2:
            self._world.clock.after(0.2, self._double_spend)
            return
        guest = rng.choice(eligible)
        guest.is_busy = guest.is_thief = True
        clone = guest.band.clone()
        self._world.truth.cloned_wristbands.add(wristband_id_of(guest.band))
        for bar, band in zip(rng.sample(bars, 2), (guest.band, clone), strict=True):
            crowd.visits[bar.name] = CheckoutVisit(guest, bar, Operation.SALE, CLONE_SALE_MINOR)
            self._tap(bar, band)

    def _tap(self, bar: SimDevice, band: SimWristband) -> None:
        clock, checkout = self._world.clock, bar.checkout
        assert checkout is not None
        checkout.ring_up(Operation.SALE, CLONE_SALE_MINOR)
        clock.after(0.1, lambda: checkout.present(band))
        clock.after(1.0, checkout.remove_wristband)
        clock.after(1.1, lambda: self._end_visit(bar))

    def _end_visit(self, bar: SimDevice) -> None:
        self._crowd.visits.pop(bar.name, None)


def percentile(values: list[float], share: float) -> float:
    ordered = sorted(values)
    return round(ordered[min(len(ordered) - 1, int(len(ordered) * share))] * 1000, 1) if ordered else 0.0


def measure(readers: int, taps_per_s: float, clones: int, seconds: float, seed: int) -> dict[str, object]:
    config = build_scenario(readers, taps_per_s, seconds)
    until = WARM_UP_S + seconds
    with World(config, seed) as world:
        crowd = Crowd(world, config.people)
        world.people = crowd
        propagation, traffic = PropagationRecorder(world, WARM_UP_S, until), Traffic(world)
        world.switch_on()
        world.clock.at(SALES_START_S, crowd.start_orders)
        CloneInjector(world, crowd, clones, WARM_UP_S, until - 1.0)
        started = time.perf_counter()
        world.clock.run_until(WARM_UP_S)
        traffic.counting = True
        paid, stalls, network_bytes = len(world.truth.paid), world.network.stats.stalls, world.network.stats.bytes
        world.clock.run_until(until)
        traffic.counting = False
        paid, stalls = len(world.truth.paid) - paid, world.network.stats.stalls - stalls
        network_bytes = world.network.stats.bytes - network_bytes
        accepted, entry_bytes = len(propagation.delays), propagation.entry_bytes
        world.clock.run_until(until + DRAIN_S)
        others = len(world.devices) - 1
        degrees = [len(device.process.links) for device in world.devices.values() if device.process is not None]
        pairs = len(propagation.sampled) * others
        total_bytes = sum(traffic.bytes.values())
        detection = measure_detection(world, propagation)
        return {
            "devices": len(world.devices),
            "links_per_device": {
                "mean": round(statistics.mean(degrees), 2),
                "least": min(degrees),
                "most": max(degrees),
            },
            "between_zones": {
                "links": sum(len(connection.zones) > 1 for connection in world.network.connections),
                "of_links": len(world.network.connections),
                "kbit_s": round(traffic.bytes_between_zones * 8 / 1000 / seconds),
                "share_of_bytes": round(traffic.bytes_between_zones / max(1, network_bytes), 4),
            },
            "paid_per_s": round(paid / seconds, 1),
            "entries_born_per_s": round(len(propagation.sampled) / seconds, 1),
            "stalls_per_s": round(stalls / seconds),
            "delay_ms": {
                "p50": percentile(propagation.delays, 0.5),
                "p90": percentile(propagation.delays, 0.9),
                "p99": percentile(propagation.delays, 0.99),
                "p99_9": percentile(propagation.delays, 0.999),
                "most": percentile(propagation.delays, 1.0),
            },
            "pairs": pairs,
            "pairs_never": pairs - len(propagation.delays),
            "pairs_within_1_s": round(sum(delay <= 1.0 for delay in propagation.delays) / max(1, pairs), 5),
            "copies": round(traffic.entries / max(1, accepted), 4),
            "session_bytes_per_entry_byte": round(network_bytes / max(1, entry_bytes), 3),
            "mean_entry_bytes": round(entry_bytes / max(1, accepted), 1),
            "bytes_by_message": {
                name: round(size / max(1, total_bytes), 4) for name, size in sorted(traffic.bytes.items())
            },
            "conflict_ms": detection,
            "wall_s": round(time.perf_counter() - started),
        }


def measure_detection(world: World, propagation: PropagationRecorder) -> dict[str, float]:
    """Measure the delay from the second tap's commit until each device proves the double spend offline."""
    process = next(device.process for device in world.devices.values() if device.process is not None)
    second_tap_times: dict[bytes, float] = {}
    for conflict in process.cards.all_conflicts():
        written = sorted(propagation.written[tap.log_id, tap.seq] for tap in conflict.taps)
        second_tap_times[conflict.card] = min(written[1], second_tap_times.get(conflict.card, written[1]))
    delays = [
        detected[card] - second
        for card, second in second_tap_times.items()
        if second < world.scenario.duration_s
        for detected in (world.truth.proven_conflicts.get(name, {}) for name in world.devices)
        if card in detected
    ]
    missing = len(second_tap_times) * len(world.devices) - len(delays)
    return {
        "conflicts": len(second_tap_times),
        "devices_that_did_not_prove": missing,
        "p50": percentile(delays, 0.5),
        "p99": percentile(delays, 0.99),
        "most": percentile(delays, 1.0),
    }


class ContactRecorder:
    """Records when the courier first connects on each zone visit, and when it receives each entry."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.met: dict[str, list[float]] = {}
        self.carried: dict[tuple[bytes, int], float] = {}
        self._zone = ""
        world.observers.append(self.on_batch)
        self._poll()

    def on_batch(self, device: str, batch: EntryBatch, is_own: bool) -> None:
        if device == COURIER and not is_own:
            for offset in range(len(batch.ids)):
                self.carried.setdefault((batch.log_id, batch.first_seq + offset), self._world.clock.now)

    def _poll(self) -> None:
        """Sample the courier's state every millisecond."""
        courier = self._world.devices[COURIER]
        if courier.zone != self._zone:
            self._zone = courier.zone if courier.process is not None and courier.process.links else ""
            if self._zone:
                self.met.setdefault(self._zone, []).append(self._world.clock.now)
        self._world.clock.after(0.001, self._poll)


COURIER: Final = "courier 1"


def measure_courier(seconds: float, seed: int) -> dict[str, object]:
    """Measure the delay from courier contact to double-spend detection, in two disconnected zones."""
    config = Scenario(
        name="contact",
        zones=tuple(ZoneConfig(name, readers=10, tills=2, connected=False) for name in ("north", "forest")),
        couriers=(CourierConfig(("north", "forest"), dwell_s=20.0, walk_s=10.0),),
        duration_s=seconds,
        people=PeopleConfig(
            count=120,
            taps_per_s=6.0,
            moves=0.5,
            top_up_cents=(20_000, 40_000),
            clone_pace_s=(2.0, 20.0),
            loses_power=0.0,
        ),
        network=QUALITY,
        faults={"card_cloned": 25},
    )
    with World(config, seed) as world:
        crowd = Crowd(world, config.people)
        world.people = crowd
        propagation, contacts = PropagationRecorder(world, 0.0, 0.0), ContactRecorder(world)
        world.switch_on()
        world.clock.at(SALES_START_S, crowd.start_orders)
        FaultInjector(world, crowd).schedule()
        world.clock.run_until(seconds + 60.0)
        delays: list[float] = []
        cards: set[bytes] = set()
        courier = world.devices[COURIER].process
        assert courier is not None
        for conflict in courier.cards.all_conflicts():
            positions = [(tap.log_id, tap.seq) for tap in conflict.taps]
            for device in world.devices.values():
                proven = world.truth.proven_conflicts.get(device.name, {}).get(conflict.card)
                if device.name == COURIER or proven is None or len(conflict.taps) != 2:
                    continue
                known = [contacts.carried[position] for position in positions]
                latest = max(propagation.written[position] for position in positions)
                contact = next(
                    (met for met in contacts.met.get(device.zone, ()) if met >= max(min(known), latest)), None
                )
                # Count only detections caused by this contact: both taps precede it, and the proof follows it.
                if contact is not None and contact <= proven <= contact + 20.0 and max(known) <= proven:
                    delays.append(proven - max(contact, latest))
                    cards.add(conflict.card)
        return {
            "contacts": sum(map(len, contacts.met.values())),
            "conflicts": len(cards),
            "pairs": len(delays),
            "p50_ms": percentile(delays, 0.5),
            "p99_ms": percentile(delays, 0.99),
            "most_ms": percentile(delays, 1.0),
        }


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--readers", type=int, default=READERS)
    parser.add_argument("--taps", type=float, default=100.0)
    parser.add_argument("--clones", type=int, default=25)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--courier-seconds", type=float, default=400.0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--result", type=Path, default=RESULT)
    args = parser.parse_args()
    result = {
        "courier": measure_courier(args.courier_seconds, args.seed),
        **measure(args.readers, args.taps, args.clones, args.seconds, args.seed),
    }
    write_result(args.result, result)


if __name__ == "__main__":
    main()
