"""The state of a venue simulation: clock, network, devices, settlement service and ground truth.

:func:`mesh.testing.run.play` adds people, faults and adversaries and runs the phases. Time is virtual and all
randomness derives from the scenario name and the seed, so a run is reproducible byte for byte.
"""

import hashlib
import random
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Final, Protocol, Self

from mesh.core.chain import EntryBatch
from mesh.core.entry import find_bad_signatures
from mesh.core.kinds import Operation, Role
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.running.site import Site
from mesh.payments.views.wristbands.standing import Conflict
from mesh.payments.views.wristbands.view import InternPool
from mesh.replication import overlay_events
from mesh.replication.events import ContactsReceived
from mesh.replication.frontier import Frontier
from mesh.testing.scenario import Adversary, Fault, LinkQuality, OperatorAction, Scenario, ZoneConfig, sample_scenario
from mesh.testing.venue_sim.bootstrap import BootstrapLog
from mesh.testing.venue_sim.checkout import stored_intents
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.ground_truth import GroundTruth, ObservedPayment
from mesh.testing.venue_sim.guided_phones import GuidedPhone, SimDirections
from mesh.testing.venue_sim.limit_oracle import find_limit_violation
from mesh.testing.venue_sim.phones import SimChunkServer, SimPhone
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.settlement import SimGateway, SimSettlementService
from mesh.testing.venue_sim.standings_oracle import StandingsOracle
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority
from mesh.testing.virtual.clock import VirtualClock
from mesh.testing.virtual.memo import shared_decoding
from mesh.testing.virtual.network import IN_TRANSIT, SimNetwork
from mesh.testing.virtual.signatures import cheap_signatures, shared_verification
from mesh.testing.virtual.store import BatchPool
from mesh.testing.virtual.trace import Trace
from reader.orders.intent import Intent
from reader.tap.events import Amber, Green, OrderSettled, Red, Screen, TapNotice

SLOW_LINK: Final = LinkQuality(latency_ms=(20.0, 120.0), loss=0.02, rate_kbit_s=200.0)
OFFICE: Final = "office"
POWER_ON_S: Final = 2.0
INTERN_CLEAR_S: Final = 1800.0


class World:
    """A simulated venue. Use it as a context manager, which undoes its patches and removes its temporary files."""

    def __init__(
        self,
        scenario: Scenario,
        seed: int,
        *,
        tell: Callable[[str], None] | None = None,
        directory: Path | None = None,
    ) -> None:
        scenario = self.scenario = sample_scenario(scenario, seed)
        self.seed = seed
        self.clock = VirtualClock()
        self.trace = Trace(tell)
        self.batch_pool = BatchPool()
        self.sharing = InternPool()
        self.initial_rules = scenario.rules
        if scenario.actions.get(OperatorAction.UPGRADE_RULES.value):
            self.initial_rules = self.make_rng("rules").choice(scenario.earlier_rules)
        self.truth = GroundTruth(rules=self.initial_rules)
        self.fired: Counter[str] = Counter()
        """The number of times that each kind of fault, action and adversary took effect."""
        self.network = SimNetwork(self.clock, self.make_rng("network"), scenario.network, scenario.backbone)
        self.uplink_down = False
        self.is_ledger_off = False
        self._metered_zones = {zone.name for zone in scenario.zones if zone.metered}
        self.is_healed = False
        """True once the safety phase is over and no more faults are injected."""
        self.observers: list[Callable[[str, EntryBatch, bool], None]] = []
        """Callbacks for each newly stored batch, given the device name, the batch and whether it is the author."""
        self.screen_observers: list[Callable[[SimDevice, Screen], None]] = []
        """Callbacks for each screen, before the ground truth records it."""
        self.people: ScreenObserver | None = None
        self.phones: list[SimPhone] = []
        self.converged_at: float | None = None
        self.healed_at = 0.0
        self._resources = ExitStack()
        real = self.make_rng("signatures").random() < scenario.real_signatures
        self._resources.enter_context(shared_verification() if real else cheap_signatures())
        self._resources.enter_context(shared_decoding())
        if directory is None:
            directory = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="tapmesh-sim-")))
        self.authority = VenueAuthority(f"{scenario.name} {seed}")
        self.standings_oracle = StandingsOracle(self.authority.root)
        self.devices: dict[str, SimDevice] = {}
        self.gateways: dict[str, SimGateway] = {}
        self.all_gateways: list[SimGateway] = []
        self._boot_hooks: dict[str, Callable[[SimDevice, SimProcess], None]] = {}
        self.office = self._add(OFFICE, scenario.zones[0].name, Role.MANAGER)
        self._add_scenario_devices()
        service = self.authority.device("settlement", Role.SETTLEMENT)
        self._spares = self._enrol_spares()
        self.settlement = self._start_settlement(service, directory)
        self.clock.after(INTERN_CLEAR_S, self._clear_interned)
        self.adversaries = [
            (Adversary(kind), self._enrol_adversary(kind, index))
            for kind, index in _expand_counts(scenario.adversaries)
        ]
        """The enrolled identities for which :mod:`mesh.testing.adversaries` creates devices."""
        enrolled = (
            [d.enrolled for d in self.devices.values()] + self._spares + [device for _, device in self.adversaries]
        )
        self.bootstrap = BootstrapLog(self.office.enrolled, scenario, enrolled, service, rules=self.initial_rules)
        for device in self.devices.values():
            self.bootstrap.install_on(device)
        for batch in self.bootstrap.batches:
            self.standings_oracle.logs.add(batch, is_signed=True)

    def _start_settlement(self, service: EnrolledDevice, directory: Path) -> SimSettlementService:
        power_cuts = Fault.SETTLEMENT_POWER_CUT.value in self.scenario.faults
        rng = self.make_rng("settlement")
        settlement = SimSettlementService(self.clock, rng, service, directory, power_cuts=power_cuts)
        settlement.on_power_cut = lambda: self.fired.update([Fault.SETTLEMENT_POWER_CUT.value])
        settlement.on_update_signed = self.standings_oracle.on_signed
        self._resources.callback(settlement.close)
        return settlement

    def _clear_interned(self) -> None:
        """Periodically clear the views' intern table, so that objects no longer in use are freed."""
        self.sharing.known.clear()
        self.clock.after(INTERN_CLEAR_S, self._clear_interned)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._resources.close()

    def make_rng(self, label: str) -> random.Random:
        """Create a generator for one component, so that an extra draw in it does not affect the others."""
        return random.Random(f"{self.scenario.name}/{self.seed}/{label}")

    # -- Devices ---------------------------------------------------------------------------------------------------

    def _add_scenario_devices(self) -> None:
        for zone in self.scenario.zones:
            for index in range(zone.tills):
                self._add(f"till {zone.name} {index + 1}", zone.name, Role.TILL, Role.READER)
            for index in range(zone.readers):
                self._add(f"bar {zone.name} {index + 1}", zone.name, Role.READER)
            for index in range(zone.gateways):
                self._add(f"gateway {zone.name} {index + 1}", zone.name, Role.GATEWAY)
            if not zone.connected:
                self.network.isolated_zones.add(zone.name)
        for index, courier in enumerate(self.scenario.couriers):
            self._add(f"courier {index + 1}", courier.route[0], Role.COURIER)
        slow = self.make_rng("slow links").sample(
            sorted(self.devices), min(self.scenario.slow_links, len(self.devices))
        )
        for name in slow:
            self.devices[name].network_quality = SLOW_LINK

    def _add(self, name: str, zone: str, *roles: Role) -> SimDevice:
        return self.add_device(self.authority.device(name, *roles), zone)

    def add_device(self, enrolled: EnrolledDevice, zone: str, name: str | None = None) -> SimDevice:
        """Add a device without booting it. `name` distinguishes a clone that has another device's keys."""
        name = enrolled.certificate.name if name is None else name
        device = SimDevice(
            self,
            enrolled,
            zone,
            self.make_rng(f"device {name}"),
            fsync_ms=self.scenario.disk.fsync_ms,
            links_wanted=self.scenario.links_wanted,
            name=name,
        )
        self.devices[name] = device
        device.zone_names = dict(self.truth.zone_names)
        device.card_terminal.failure_rate = self.scenario.people.card_trouble
        return device

    def _enrol_spares(self) -> list[EnrolledDevice]:
        numbers = range(1, self.scenario.faults.get(Fault.READER_SWAPPED.value, 0) + 1)
        bars = [self.authority.device(f"spare bar {number}", Role.READER) for number in numbers]
        return bars + [self.authority.device(f"spare till {number}", Role.READER, Role.TILL) for number in numbers]

    def _enrol_adversary(self, kind: str, index: int) -> EnrolledDevice:
        role = Role.GATEWAY if kind == Adversary.WITHHOLDING_GATEWAY.value else Role.READER
        return self.authority.device(f"{kind.replace('_', ' ')} {index + 1}", role)

    def take_spare(self, zone: str, *roles: Role) -> SimDevice | None:
        """Add a pre-enrolled spare with these roles; return None if none is left."""
        spare = next((candidate for candidate in self._spares if candidate.certificate.roles == frozenset(roles)), None)
        if spare is None:
            return None
        self._spares.remove(spare)
        device = self.add_device(spare, zone)
        self.bootstrap.install_on(device)
        return device

    def set_boot_hook(self, name: str, hook: Callable[[SimDevice, SimProcess], None]) -> None:
        """Call `hook` each time that the named device boots."""
        self._boot_hooks[name] = hook

    def make_process(self, device: SimDevice) -> SimProcess:
        process = device.program(self, device.enrolled, device.storage, device.zone_name, device.rng)
        process.name = device.name
        process.clock_offset_ms = device.clock_offset_ms
        process.is_metered = device.zone in self._metered_zones
        if self.scenario.outage is not None:
            process.site = Site(process.certificate, process.node, process.views, process.uplinks)
        return process

    def on_booted(self, device: SimDevice) -> None:
        process = device.process
        assert process is not None
        if Role.GATEWAY in device.certificate.roles:
            gateway = SimGateway(
                process,
                self.settlement,
                device.rng,
                partial(self.has_uplink, device),
                self.scenario.gateway_poll_s,
            )
            process.uplinks.append(gateway)
            self.gateways[device.name] = gateway
            self.all_gateways.append(gateway)
        hook = self._boot_hooks.get(device.name)
        if hook is not None:
            hook(device, process)
        self.network_changed()

    def has_uplink(self, device: SimDevice) -> bool:
        if self.uplink_down or self.is_ledger_off:
            return False
        return device.zone not in self.network.zones_down | self.network.uplinks_down

    def network_changed(self) -> None:
        """Reset unreachable connections and trigger discovery."""
        self.network.reset_unreachable(self.devices.__getitem__)
        for device in self.devices.values():
            if device.zone not in self.network.zones_down:
                device.schedule_discovery()

    @property
    def honest(self) -> list[SimDevice]:
        return [device for device in self.devices.values() if device.is_honest]

    # -- Recording the ground truth --------------------------------------------------------------------------------

    def on_screen(self, device: SimDevice, screen: Screen) -> None:
        for observer in self.screen_observers:
            observer(device, screen)
        device.card_terminal.charge_manually(-self.truth.drawers[device.name].on_screen(screen))
        self._record_partial_payments(device, screen)
        match screen:
            case Green(intent=intent):
                if intent.witness in self.truth.forged_slots:
                    self.truth.sold_to_forged.append(device.name)
                self._record_payment(device, intent)
            case Red(refusal=refusal):
                self.truth.declined[refusal.reason.value] += 1
            case Amber(notice=notice):
                self.truth.notices[notice.value] += 1
                if notice in {TapNotice.PAID_BEFORE_RESTART, TapNotice.COUNTS_AS_PAID}:
                    self._record_recovered_payment(device, screen)
            case _:
                pass
        self.trace.note(self.clock.now_us, device.name, f"shows {type(screen).__name__}")
        if self.people is not None:
            self.people.on_screen(device, screen)

    def on_chip_written(self, data: bytes) -> None:
        self.standings_oracle.on_chip_written(decode_record(data[:RECORD_BYTES]))

    def on_declined_by_update(self) -> None:
        self.standings_oracle.counts["declined"] += 1

    def on_signatures_skipped(self, device: str, first_seq: int, entries: Sequence[bytes], log_key: bytes) -> None:
        self.truth.skipped_entries += len(entries)
        self.truth.wrongly_skipped += ((device, seq) for seq in find_bad_signatures(first_seq, entries, log_key))

    def on_top_up_kept(self, intent: Intent) -> None:
        self.truth.kept_top_ups[intent.tap_id] = intent

    def on_partial_payment(self, intent: Intent) -> None:
        self.truth.partial_payments[intent.tap_id] = intent

    def _record_partial_payments(self, device: SimDevice, screen: Screen) -> None:
        """Record the wristband payments and refunds that a screen lists for a split order, or a payout's sync."""
        if isinstance(screen, Amber) and screen.notice is TapNotice.BALANCE_SYNCED:
            self._record_payment(device, self.truth.partial_payments[screen.tap_id])
        order = screen.order if isinstance(screen, Amber | OrderSettled) else None
        for part in () if order is None else order.payments:
            if part.reference in self.truth.partial_payments and part.reference not in self.truth.paid:
                self._record_payment(device, self.truth.partial_payments[part.reference])
            elif part.amount_minor < 0 and part.reference in self.truth.paid:
                paid = self.truth.paid[part.reference]
                self.truth.refunded_in_ledger |= {part.reference} if paid.operation is Operation.SALE else set()
        if order is not None and isinstance(screen, Amber) and screen.notice is TapNotice.PART_CREDITED:
            self.truth.refunded_in_ledger |= {part.reference for part in order.payments if part.card}

    def _record_payment(self, device: SimDevice, intent: Intent) -> None:
        tap_id = intent.tap_id
        if tap_id in self.truth.paid:
            # An approval is shown again after a restart or a repeated tap. It is not a second debit.
            return
        operation = intent.operation
        if operation is Operation.REFUND and Role.TILL not in device.certificate.roles:
            operation = Operation.DEPOSIT_RETURN  # A bar refunds nothing else.
        replaces = decode_record(intent.about).card if operation is Operation.REISSUE else b""
        paid = ObservedPayment(device.name, intent.card, operation, intent.amount_minor, self.clock.now, replaces)
        self.truth.paid[tap_id] = paid
        if device.is_honest:
            problem = find_limit_violation(intent, self.scenario.limits, self.settlement)
            if problem:
                self.truth.limit_violations.append((device.name, problem))
            consumed = [(intent.card, intent.witness[:RECORD_BYTES])]
            if replaces:
                # A reissue also spends the lost wristband's last record.
                consumed.append((replaces, intent.about))
            for band_id, record in consumed:
                first = self.truth.consumed.setdefault(hashlib.sha256(band_id + record).digest()[:12], tap_id)
                if first != tap_id:
                    self.truth.double_spent[tap_id, first] = band_id

    def _record_recovered_payment(self, device: SimDevice, notice: Amber) -> None:
        (paid,) = (
            candidate for candidate in stored_intents(device.storage.own) if candidate.intent.tap_id == notice.tap_id
        )
        assert paid.committed, "a tap shown as paid must be committed"
        self._record_payment(device, paid.intent)

    def on_conflict_proven(self, device: str, conflict: Conflict) -> None:
        self.truth.proven_conflicts.setdefault(device, {}).setdefault(conflict.card, self.clock.now)
        self.trace.note(self.clock.now_us, device, "conflict", conflict.card)

    def on_peer_blamed(self, device: str, peer: str, reason: str) -> None:
        self.truth.blamed.append((device, peer, reason))
        self.trace.note(self.clock.now_us, device, f"blames {peer}", detail=reason)

    def notify_peer_manager(self, device: str, event: overlay_events.Event | ContactsReceived) -> None:
        peer_manager = self.devices[device].peer_manager
        if peer_manager is not None:
            peer_manager.on_link_event(event)

    def on_batch_sent(self, device: str, to: str, log_id: bytes, last_seq: int, count: int) -> None:
        self.truth.sent[to] += count
        sender = self.devices[device]
        if sender.is_honest and sender.process is not None and log_id in sender.process.own_logs:
            durable = sender.storage.own.height(log_id)
            if durable is None or last_seq > durable:
                self.truth.sent_before_durable.append((device, to))

    def on_batch_stored(self, device: str, batch: EntryBatch, *, is_own: bool) -> None:
        self.standings_oracle.logs.add(batch, is_signed=is_own)
        for observer in self.observers:
            observer(device, batch, is_own)

    # -- Phases ----------------------------------------------------------------------------------------------------

    def switch_on(self) -> None:
        """Schedule the boots, the periodic access point outages, and the walks of couriers and phones."""
        rng = self.make_rng("switching on")
        for device in list(self.devices.values()):
            self.clock.after(rng.uniform(0.0, POWER_ON_S), device.boot)
        for zone in self.scenario.zones:
            if zone.down_s[0] > 0:
                cycle_rng = self.make_rng(f"rhythm of {zone.name}")
                # Start each zone at a random point in its cycle.
                self.clock.after(
                    cycle_rng.uniform(0.0, zone.up_s[1] + zone.down_s[1]),
                    partial(self._take_zone_down, zone, cycle_rng),
                )
        for index, courier in enumerate(self.scenario.couriers):
            self._walk(self.devices[f"courier {index + 1}"], courier.route, 0, courier.dwell_s, courier.walk_s)
        servers: dict[str, SimChunkServer] = {}
        names = [f"phone {index + 1}" for index in range(self.scenario.phones.count)]
        if self.scenario.phones.follow_page:
            directions = SimDirections(self)
            self.phones = [GuidedPhone(self, name, servers, directions) for name in names]
        else:
            self.phones = [SimPhone(self, name, servers) for name in names]
        for phone in self.phones:
            self.clock.after(POWER_ON_S, phone.arrive)

    def _take_zone_down(self, zone: ZoneConfig, cycle_rng: random.Random) -> None:
        if not self.is_healed:
            self.fired[Fault.ZONE_DOWN.value] += 1
            self.network.zones_down.add(zone.name)
            self.network_changed()
            self.clock.after(cycle_rng.uniform(*zone.down_s), partial(self._bring_zone_up, zone, cycle_rng))

    def _bring_zone_up(self, zone: ZoneConfig, cycle_rng: random.Random) -> None:
        if not self.is_healed:
            self.network.zones_down.discard(zone.name)
            self.network_changed()
            self.clock.after(cycle_rng.uniform(*zone.up_s), partial(self._take_zone_down, zone, cycle_rng))

    def _walk(self, device: SimDevice, route: tuple[str, ...], index: int, dwell_s: float, walk_s: float) -> None:
        def arrive() -> None:
            device.move_to(route[index % len(route)])
            self.clock.after(device.rng.uniform(0.5, 1.5) * dwell_s, leave)

        def leave() -> None:
            # A courier is offline between zones.
            device.move_to(f"{IN_TRANSIT} from {route[index % len(route)]}")
            self._walk(device, route, index + 1, dwell_s, walk_s)

        self.clock.after(device.rng.uniform(0.5, 1.5) * walk_s if index else POWER_ON_S, arrive)

    def heal(self) -> None:
        """End the safety phase and repair all faults. Permanently lost devices stay lost."""
        self.is_healed = True
        self.healed_at = self.clock.now
        self.trace.note(self.clock.now_us, "world", "heal")
        self.network.zones_down.clear()
        self.network.blocked_pairs.clear()
        self.network.uplinks_down.clear()
        self.network.has_multicast = True
        self.network.isolated_zones = {zone.name for zone in self.scenario.zones if not zone.connected}
        self.uplink_down = False
        for device in self.devices.values():
            device.storage.health.full = False
            device.storage.health.slowdown = 1.0
            device.card_terminal.failure_rate = 0.0
        for connection in list(self.network.connections):
            if any(end.silent for end in connection.ends):
                self.network.reset(connection)
        self._stop_metering()
        self.network_changed()

    def _stop_metering(self) -> None:
        """Restart the metered gateways without that setting, so that their zones can converge."""
        self._metered_zones.clear()
        for device in map(self.devices.__getitem__, list(self.gateways)):
            if device.process is not None and device.process.is_metered:
                device.restart()

    def has_converged(self) -> bool:
        """Return True if all honest devices are up and idle with identical logs, and everything is settled."""
        honest = [device for device in self.honest if not device.is_lost]
        if any(device.process is None or device.process.is_busy for device in honest):
            return False
        if self.people is not None and self.people.is_busy:
            return False
        if len(self.digests(honest)) != 1:
            return False
        return all(gateway.remaining() == 0 and gateway.has_all_updates() for gateway in self.running_gateways())

    def running_gateways(self) -> list[SimGateway]:
        return [
            gateway
            for name, gateway in self.gateways.items()
            if self.devices[name].is_up and self.devices[name].is_honest and gateway.withholds is None
        ]

    def describe_divergence(self) -> str:
        honest = [device for device in self.honest if not device.is_lost]
        down = [device.name for device in honest if device.process is None]
        busy = [device.name for device in honest if device.process is not None and device.process.is_busy]
        waiting = sum(gateway.remaining() for gateway in self.running_gateways())
        partly_paid = self.people is not None and self.people.is_busy
        return (
            f"{len(self.digests(honest))} different sets of logs, {len(down)} devices down, {len(busy)} busy, "
            f"{waiting} entries not settled{', an order partially paid' if partly_paid else ''}"
        )

    def digests(self, devices: Iterable[SimDevice]) -> set[bytes]:
        frontiers = [device.process.node.frontier for device in devices if device.process is not None]
        return {digest_without(frontier, self.overflowing_logs()) for frontier in frontiers}

    def overflowing_logs(self) -> frozenset[bytes]:
        """Return the logs that an adversary forked into more branches than a device stores.

        Excess branches are not replicated (docs/adr/0040), so honest devices may differ in these logs, and only these.
        """
        dishonest = {device.certificate.serial for device in self.devices.values() if not device.is_honest}
        return frozenset(
            log_id
            for device in self.honest
            if dishonest and device.process is not None
            for log_id, log in device.process.node.frontier.logs.items()
            if len(log.branches) >= BRANCHES_PER_LOG_MAX and log.genesis.certificate.serial in dishonest
        )


def digest_without(frontier: Frontier, without: frozenset[bytes]) -> bytes:
    """Return a digest of a frontier that ignores the logs in `without`."""
    if not without:
        return frontier.digest()
    logs = (frontier.logs[log_id].summary() for log_id in sorted(frontier.logs.keys() - without))
    return hashlib.sha256(repr([(log.log_id, log.heads, log.detached) for log in logs]).encode()).digest()


def _expand_counts(counts: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    return ((kind, index) for kind, count in sorted(counts.items()) for index in range(count))


class ScreenObserver(Protocol):
    """The interface through which the world notifies :class:`mesh.testing.venue_sim.people.Crowd`."""

    @property
    def is_busy(self) -> bool: ...

    def on_screen(self, device: SimDevice, screen: Screen) -> None: ...
