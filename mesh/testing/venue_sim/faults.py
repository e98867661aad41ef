"""Fault injection for the venue simulator.

Faults are scheduled at random times in the safety phase. Each injector returns True if the fault *fired*, that is,
found a target such as a live link or a running device. Otherwise it is retried. A run fails if a scheduled kind never
fires, because that fault was not tested.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from mesh.testing.scenario import Fault
from mesh.testing.venue_sim.credit_faults import CreditFaults
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.venue_sim.wristband_faults import WristbandFaults
from mesh.testing.virtual.network import SimConnection

FIRST_AT: Final = 0.1
LAST_AT: Final = 0.85
"""Faults are scheduled between these fractions of the safety phase."""
LONG_LAST_AT: Final = 0.4
LONG_FAULTS: Final = frozenset({Fault.TORN_TWICE, Fault.TORN_RETURN, Fault.LATE_CREDIT})
"""Faults that take several visits and may have to start over. They are scheduled before `LONG_LAST_AT`."""
RETRY_S: Final = 2.0
DEFERRED_FAULTS: Final = LONG_FAULTS | {Fault.WALK_AWAY, Fault.TORN_WRITE, Fault.SETTLEMENT_POWER_CUT}
SLOW_FACTOR: Final = (10.0, 100.0)


class FaultInjector:
    """Injects the `[faults]` of a scenario and ends each after a random duration."""

    def __init__(self, world: World, crowd: Crowd) -> None:
        self._world = world
        self._crowd = crowd
        self._rng = world.make_rng("faults")
        self.credits = CreditFaults(world, crowd)
        bands = WristbandFaults(world, crowd)
        self._injectors: Mapping[Fault, Callable[[], bool]] = {
            Fault.LINK_RESET: self._link_reset,
            Fault.ONE_WAY: self._one_way,
            Fault.DOUBLE_LINK: self._double_link,
            Fault.PAIR_CUT: self._pair_cut,
            Fault.ZONE_DOWN: self._zone_down,
            Fault.BACKBONE_DOWN: self._backbone_down,
            Fault.UPLINK_DOWN: self._uplink_down,
            Fault.POWER_CUT: self._power_cut,
            Fault.CRASH: self._crash,
            Fault.DISK_FULL: self._disk_full,
            Fault.DISK_SLOW: self._disk_slow,
            Fault.REPLICA_LOST: self._replica_lost,
            Fault.CLOCK_JUMP: self._clock_jump,
            Fault.READER_LOST: self._reader_lost,
            Fault.READER_SWAPPED: self._reader_swapped,
            Fault.SETTLEMENT_POWER_CUT: self._settlement_power_cut,
            Fault.CARD_CLONED: bands.clone,
            Fault.CARD_ROLLED_BACK: bands.roll_back,
            Fault.CARD_FORGED: bands.forge_balance,
            Fault.FALSE_RECEIPT: self._forge_acknowledgement,
            Fault.WALK_AWAY: crowd.walk_away,
            Fault.TORN_WRITE: crowd.tear_write,
            Fault.TORN_TWICE: bands.tear_twice,
            Fault.TORN_RETURN: self.credits.tear_return,
            Fault.LATE_CREDIT: self.credits.credit_late,
        }

    def schedule(self) -> None:
        duration = self._world.scenario.duration_s
        for name, count in self._world.scenario.faults.items():
            inject = self._injectors[Fault(name)]
            latest = LONG_LAST_AT if Fault(name) in LONG_FAULTS else LAST_AT
            for _ in range(count):
                moment = duration * self._rng.uniform(FIRST_AT, latest)
                self._world.clock.at(moment, partial(self._try_inject, Fault(name), inject))

    def _try_inject(self, fault: Fault, inject: Callable[[], bool]) -> None:
        if self._world.is_healed:
            return
        if inject():
            # Deferred faults are only armed here, and are counted when they take effect.
            self._world.fired[fault.value] += fault not in DEFERRED_FAULTS
            self._world.trace.note(self._world.clock.now_us, "world", fault.value)
        else:
            self._world.clock.after(RETRY_S, partial(self._try_inject, fault, inject))

    def _draw_duration(self) -> float:
        return self._rng.uniform(*self._world.scenario.fault_lasts_s)

    def _schedule_recovery(self, end: Callable[[], None]) -> None:
        """Call `end` when the fault expires, unless the world has been healed by then."""
        self._world.clock.after(self._draw_duration(), lambda: None if self._world.is_healed else end())

    def _pick_device(self, *, sells: bool = False) -> SimDevice | None:
        running = [d for d in self._world.devices.values() if d.is_up and (d.sells or not sells) and d.is_honest]
        return self._rng.choice(running) if running else None

    # -- Network ---------------------------------------------------------------------------------------------------

    def _pick_connection(self) -> SimConnection | None:
        live = [connection for connection in self._world.network.connections if not connection.broken]
        return self._rng.choice(live) if live else None

    def _link_reset(self) -> bool:
        connection = self._pick_connection()
        if connection is None:
            return False
        self._world.network.reset(connection)
        return True

    def _one_way(self) -> bool:
        connection = self._pick_connection()
        if connection is None:
            return False
        self._world.network.silence(self._rng.choice(connection.ends))
        return True

    def _double_link(self) -> bool:
        connection = self._pick_connection()
        if connection is None:
            return False
        first, second = (self._world.devices[end.owner] for end in connection.ends)
        if first.peer_manager is None or not second.is_up or not self._world.network.can_reach(first, second):
            return False
        first.peer_manager.connect(second, second.certificate.node)
        return True

    def _pair_cut(self) -> bool:
        connection = self._pick_connection()
        if connection is None:
            return False
        pair = frozenset(end.owner for end in connection.ends)
        if len(pair) < 2 or pair in self._world.network.blocked_pairs:
            return False
        self._world.network.blocked_pairs.add(pair)
        self._world.network_changed()
        self._schedule_recovery(lambda: self._unblock_pair(self._world.network.blocked_pairs, pair))
        return True

    def _unblock_pair(self, blocked: set[frozenset[str]], pair: frozenset[str]) -> None:
        blocked.discard(pair)
        self._world.network_changed()

    def _zone_down(self) -> bool:
        zones = [z.name for z in self._world.scenario.zones if z.name not in self._world.network.zones_down]
        return self._take_zone_down(self._world.network.zones_down, zones)

    def _backbone_down(self) -> bool:
        isolated = self._world.network.isolated_zones
        return self._take_zone_down(
            isolated, [z.name for z in self._world.scenario.zones if z.connected and z.name not in isolated]
        )

    def _take_zone_down(self, down: set[str], zones: list[str]) -> bool:
        if not zones:
            return False
        zone = self._rng.choice(zones)
        down.add(zone)
        self._world.network_changed()

        def recover() -> None:
            down.discard(zone)
            self._world.network_changed()

        self._schedule_recovery(recover)
        return True

    def _uplink_down(self) -> bool:
        if self._world.uplink_down or not self._world.gateways:
            return False
        self._world.uplink_down = True

        def recover() -> None:
            self._world.uplink_down = False

        self._schedule_recovery(recover)
        return True

    # -- Devices ---------------------------------------------------------------------------------------------------

    def _power_cut(self) -> bool:
        device = self._pick_device()
        if device is None:
            return False
        device.power_cut(self._draw_duration())
        return True

    def _crash(self) -> bool:
        device = self._pick_device()
        if device is None:
            return False
        device.crash()
        return True

    def _disk_full(self) -> bool:
        device = self._pick_device(sells=True)
        if device is None:
            return False
        device.storage.health.full = True

        def recover() -> None:
            device.storage.health.full = False

        self._schedule_recovery(recover)
        return True

    def _disk_slow(self) -> bool:
        device = self._pick_device(sells=True)
        if device is None:
            return False
        device.storage.health.slowdown = self._rng.uniform(*SLOW_FACTOR)

        def recover() -> None:
            device.storage.health.slowdown = 1.0

        self._schedule_recovery(recover)
        return True

    def _replica_lost(self) -> bool:
        device = self._pick_device()
        if device is None:
            return False
        device.crash()
        device.storage.lose_replica()
        return True

    def _clock_jump(self) -> bool:
        device = self._pick_device()
        if device is None or device.process is None:
            return False
        device.clock_offset_ms += self._rng.choice((-1, 1)) * self._rng.randint(1_000, 400 * 86_400_000)
        device.process.clock_offset_ms = device.clock_offset_ms
        return True

    def _expendable_readers(self) -> list[SimDevice]:
        """Return the running bars and tills, except adversaries, which must survive to play their part."""
        adversaries = {enrolled.certificate.name for _, enrolled in self._world.adversaries}
        return [
            d for d in self._world.devices.values() if d.is_up and d.sells and d.certificate.name not in adversaries
        ]

    def _reader_lost(self) -> bool:
        """Destroy a reader, along with the entries that it has not replicated."""
        readers = self._expendable_readers()
        if len(readers) < 2:
            return False
        self._rng.choice(readers).power_cut(None)
        return True

    def _reader_swapped(self) -> bool:
        """Destroy a reader and replace it with a pre-enrolled spare."""
        readers = self._expendable_readers()
        if len(readers) < 2:
            return False
        dead = self._rng.choice(readers)
        roles = tuple(sorted(dead.certificate.roles, key=lambda role: role.value))
        spare = self._world.take_spare(dead.zone, *roles)
        if spare is None:
            return False
        dead.power_cut(None)
        spare.boot()
        self._crowd.replace_checkout(dead, spare)
        return True

    def _forge_acknowledgement(self) -> bool:
        """Inject forged acknowledgements on the uplink, with a replayed signature or a stolen reader key."""
        bar = self._pick_device(sells=True)
        if bar is None or not self._world.gateways:
            return False
        self._world.settlement.forger.arm(bar.enrolled, self._rng)
        return True

    def _settlement_power_cut(self) -> bool:
        if self._world.settlement.ledger is None or not self._world.gateways:
            return False
        self._world.settlement.cut_power(self._rng.uniform(1.0, 10.0))
        return True
