"""The script of a shell simulation: its devices, guests and faults, randomised by the seed."""

import random
from contextlib import ExitStack
from copy import replace
from pathlib import Path
from typing import Final

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.testing.disk import simulated_disk
from mesh.testing.venue_sim.cash_drawer import COIN_MINOR
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority, derive_seed
from mesh.testing.virtual.trace import Trace
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from reader.payments.handler import Pay
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.simulators.shell.device import ShellHost
from tests.simulators.shell.episodes import ScriptedEpisodes
from tests.simulators.shell.final_checks import LIVENESS_S_MAX, FinalChecks, ShellRunResult
from tests.simulators.shell.invariants import DurabilityMonitor
from tests.simulators.shell.machine import SimMachine
from tests.simulators.shell.people import PATIENCE_S, VisitResult, resolve_open_taps, sale, top_up, visit
from tests.simulators.shell.split_payments import InstantCardTerminal, ScriptedOrder, ScriptedPayment, SimCashier
from tests.simulators.shell.transport import MemoryNetwork

SELLERS: Final = (
    ("till", (Role.TILL, Role.READER)),
    ("bar A", (Role.READER,)),
    ("bar B", (Role.READER,)),
    ("bar C", (Role.READER,)),
)
NORTH: Final = "north"
SOUTH: Final = "south"
HONEST_GUESTS: Final = 6
"""Two further guests cheat: one rolls back a wristband, and one clones it."""
START_MINOR: Final = 10_000
CAP_MINOR: Final = 5_000
CUT_OPERATIONS_MAX: Final = 24
"""The approximate number of disk operations in a tap."""
PARTS_OPERATIONS_MAX: Final = 60
"""The approximate number of disk operations in an order with three payments."""
VOID_PROBABILITY: Final = 0.4
CUTS_TRIED_MAX: Final = 5
FAILURES_MAX: Final = 6
CLONE_TRIES_MAX: Final = 8
TORN_SHARE: Final = 0.35
RESET_SHARE: Final = 0.3


class ShellScenario:
    """The devices, the wristbands, and the order of events of one seed."""

    def __init__(
        self,
        seed: int,
        directory: Path,
        resources: ExitStack,
        trace: Trace,
        *,
        rules: int,
        lies_about_sync: bool,
        disk_fails: bool,
    ) -> None:
        self._seed = seed
        self._rng = random.Random(f"{seed}/evening")
        self._trace = trace
        self._lies_about_sync = lies_about_sync
        self._disk_fails = disk_fails
        self._network = MemoryNetwork(seed)
        self._config = ConfigFields(
            name=f"Simulated {seed}",
            currency="EUR",
            exponent=2,
            zones=(NORTH, SOUTH),
            per_tap_cap_minor=CAP_MINOR,
            event=derive_seed(seed, "event")[:4],
            card_id_key=derive_seed(seed, "ids")[:16],
            card_mac_key=derive_seed(seed, "macs")[:16],
            cash_rounding_minor=COIN_MINOR,
            rules=rules,
        )
        self._scratch = resources.enter_context(simulated_disk())
        venue = VenueAuthority(f"simulated {seed}")
        count = self._rng.randint(2, len(SELLERS))
        two_zones = count > 2 and self._rng.random() < 0.5
        enrolled = [venue.device(name, *roles) for name, roles in SELLERS[:count]]
        office = venue.device("office", Role.MANAGER, Role.COURIER)
        self._certificates = [device.certificate.der for device in [*enrolled, office]]
        self._office = self._make_host(office, directory, resources, NORTH, sells=False)
        self._bars = [
            self._make_host(device, directory, resources, SOUTH if two_zones and number % 2 else NORTH, sells=True)
            for number, device in enumerate(enrolled)
        ]
        self._hosts = [self._office, *self._bars]
        self._checks = FinalChecks(seed, self._hosts, self._network, trace, self._config.card_id_key)
        self._bands = [self._make_wristband(number) for number in range(HONEST_GUESTS + 2)]

    def _make_host(
        self, enrolled: EnrolledDevice, directory: Path, resources: ExitStack, zone: str, *, sells: bool
    ) -> ShellHost:
        name = enrolled.certificate.name
        device_dir, scratch = enrolled.write_directory(directory / name), directory / f"{name} seen"
        scratch.mkdir()
        vfs = resources.enter_context(simulated_disk())
        machine = SimMachine(
            self._seed, enrolled.certificate, device_dir, vfs, self._trace, lies_about_sync=self._lies_about_sync
        )
        rng, card_rng = (
            random.Random(f"{self._seed}/{name}/counter"),
            random.Random(f"{self._seed}/{name}/card terminal"),
        )
        staff = SimCashier(
            self._config.card_id_key, card_terminal=InstantCardTerminal(responds=lambda: card_rng.random() < 0.7)
        )
        monitor = DurabilityMonitor(machine, self._scratch, scratch)
        return ShellHost(machine, self._network, monitor, zone, sells=sells, rng=rng, staff=staff)

    def _make_wristband(self, number: int) -> EmulatedWristband:
        """Use NTAG213 for alternate wristbands on even seeds. In half of those, the cloned wristband is an NTAG."""
        chip = Chip.NTAG213 if self._seed % 2 == 0 and (number + self._seed // 2) % 2 else Chip.ISO_DEP
        return EmulatedWristband(f"band {number}", blank_image(derive_seed(self._seed, "band", number)[:8], chip))

    async def play(self) -> ShellRunResult:
        async with trio.open_nursery() as nursery:
            for host in self._hosts:
                nursery.start_soon(host.run)
            await self._prepare_venue()
            clone = await self._run_fault_phase()
            self._network.heal()
            for bar in self._bars:
                await resolve_open_taps(bar, [*self._bands, clone])
            await self._checks.wait_for_convergence()
            for band in self._bands[:HONEST_GUESTS]:
                await self._checks.check_honest_balance(band)
            for band in [*self._bands, clone]:
                await self._checks.check_blocked_if_double_spent(band)
            await self._checks.wait_for_convergence()
            random_faults = self._checks.count_faults()
            episodes = ScriptedEpisodes(self._bars, self._network, self._checks, self._rng)
            await episodes.play(self._make_wristband(len(self._bands)))
            outcome = await self._checks.check(random_faults)
            nursery.cancel_scope.cancel()
        return outcome

    async def _prepare_venue(self) -> None:
        """Publish the configuration and certificates, top up every wristband, and wait for replication."""
        assert await self._office.wait_until_up(LIVENESS_S_MAX)
        device = self._office.opened
        log_id = await device.open_lane(Lane.CONTROL)
        await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(log_id, self._config))
        for der in self._certificates:
            await device.append(Lane.CONTROL, Kind.DEVICE, der)
        await self._checks.wait_for_convergence()
        # A clean shutdown syncs the replicas, so that a later power cut cannot erase the configuration.
        for host in self._hosts:
            host.restart()
        await self._checks.wait_for_convergence()
        for band in self._bands:
            assert await visit(self._bars[0], band, top_up(START_MINOR), self._rng) is VisitResult.PAID
        await self._checks.wait_for_convergence()

    async def _run_fault_phase(self) -> EmulatedWristband:
        """Run guests concurrently with resets, a partition and power cuts. Return the cloned wristband."""
        honest, (cheat, original) = self._bands[:HONEST_GUESTS], self._bands[HONEST_GUESTS:]
        split_payer = honest.pop()
        unlucky = honest.pop() if self._disk_fails else None
        clone = original.clone("clone")
        self._network.resets_enabled = True
        done = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._reset_streams, done)
            async with trio.open_nursery() as people:
                for band in honest[1:]:
                    people.start_soon(self._run_guest, band)
                people.start_soon(self._power_cut, honest[0])
                people.start_soon(self._roll_back, cheat)
                people.start_soon(self._double_spend, original, clone)
                people.start_soon(self._pay_split_orders, split_payer)
                if unlucky is not None:
                    people.start_soon(self._disk_failure, unlucky)
            done.set()
            nursery.cancel_scope.cancel()
        return clone

    async def _run_guest(self, band: EmulatedWristband) -> None:
        rng = random.Random(f"{self._seed}/{band.name}")
        for _ in range(rng.randint(3, 5)):
            await trio.sleep(rng.uniform(0.0, 15.0))
            tear_at = rng.choice([TearPoint.READING, TearPoint.WRITING, TearPoint.WRITING, TearPoint.READING_BACK])
            torn = rng.random() < TORN_SHARE
            bar = rng.choice(self._bars)
            await visit(bar, band, sale(rng.randint(50, 900)), rng, tear_at=tear_at if torn else None)

    async def _power_cut(self, band: EmulatedWristband) -> None:
        """Cut a bar's power during a tap: before a disk operation or during the wristband write."""
        rng = random.Random(f"{self._seed}/power")
        operations_max, cuts_wanted = CUT_OPERATIONS_MAX, rng.randint(1, 2)
        for _ in range(CUTS_TRIED_MAX):
            await trio.sleep(rng.uniform(1.0, 15.0))
            bar, order = rng.choice(self._bars), sale(rng.randint(50, 900))
            if rng.random() < 0.3:
                await visit(bar, band, order, rng, tear_at=TearPoint.WRITING_WITHOUT_POWER)
            else:
                await visit(bar, band, order, rng, cut_after_operations=rng.randint(1, operations_max))
                bar.machine.disk.cut_at = None
                operations_max = max(1, operations_max // 2)
            if sum(host.machine.power_cuts for host in self._hosts) >= cuts_wanted:
                break

    async def _pay_split_orders(self, band: EmulatedWristband) -> None:
        """Pay two orders with combinations of wristband, cash and bank card, cutting the power during the first."""
        rng = random.Random(f"{self._seed}/parts")
        kinds: list[tuple[ScriptedPayment, ...]] = [
            (band, Pay(PaymentMethod.CASH, 100), Pay(PaymentMethod.CARD)),
            (Pay(PaymentMethod.CASH, 100), band, Pay(PaymentMethod.CARD)),
            (band, Pay(PaymentMethod.CASH, 100), band),
            (Pay(PaymentMethod.CASH),),
            (Pay(PaymentMethod.CARD),),
        ]
        for number, payments in enumerate(rng.sample(kinds, 2)):
            await trio.sleep(rng.uniform(1.0, 15.0))
            bar, amount = rng.choice(self._bars), rng.randint(400, 900)
            orders = [ScriptedOrder(amount, payments, rng.randint(50, 200))]
            if rng.random() < VOID_PROBABILITY:
                orders.append(ScriptedOrder(amount, payments, is_void=True))
            if not number:
                bar.machine.cut_power_soon(rng.randint(1, PARTS_OPERATIONS_MAX))
            await bar.complete_orders(orders, PATIENCE_S)
            bar.machine.disk.cut_at = None

    async def _disk_failure(self, band: EmulatedWristband) -> None:
        """Inject disk errors during taps. Each one ends the program, which restarts without a reboot."""
        rng = random.Random(f"{self._seed}/failing disk")
        for _ in range(FAILURES_MAX):
            await trio.sleep(rng.uniform(1.0, 10.0))
            bar = rng.choice(self._bars)
            bar.machine.fail_soon(rng.randint(1, CUT_OPERATIONS_MAX))
            await visit(bar, band, sale(rng.randint(50, 900)), rng)
            bar.machine.disk.failure = None

    async def _roll_back(self, band: EmulatedWristband) -> None:
        """Buy, restore the wristband's earlier contents, and try to buy again."""
        rng = random.Random(f"{self._seed}/{band.name}")
        for _ in range(2):
            await trio.sleep(rng.uniform(0.0, 15.0))
            earlier = band.image.memory
            await visit(rng.choice(self._bars), band, sale(rng.randint(50, 900)), rng)
            band.image = replace(band.image, memory=earlier)
            await trio.sleep(rng.uniform(0.0, 3.0))
            await visit(rng.choice(self._bars), band, sale(rng.randint(50, 900)), rng)

    async def _double_spend(self, original: EmulatedWristband, clone: EmulatedWristband) -> None:
        """Spend the same wristband record on both sides of a network partition."""
        rng = random.Random(f"{self._seed}/clone")
        await trio.sleep(rng.uniform(5.0, 20.0))
        first, second = rng.sample(self._bars, 2)
        others = [host.name for host in self._hosts if host not in {first, second}]
        near = [name for name in others if rng.random() < 0.5]
        self._network.partition([[first.name, *near], [second.name, *(name for name in others if name not in near)]])
        for bar, band in ((first, original), (second, clone)):
            for _ in range(CLONE_TRIES_MAX):
                if await visit(bar, band, sale(rng.randint(50, 900)), rng, abandon_probability=0.0) is VisitResult.PAID:
                    break
        await trio.sleep(rng.uniform(5.0, 20.0))
        self._network.partition([])

    async def _reset_streams(self, done: trio.Event) -> None:
        while not done.is_set():
            await trio.sleep(self._rng.uniform(3.0, 12.0))
            self._network.reset_some(RESET_SHARE)
