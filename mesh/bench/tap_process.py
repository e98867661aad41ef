"""The reader process of `tapmesh bench tap`: joins the mesh and sells while catching up.

The benchmark passes it the pickled arguments of :func:`sell` on standard input. It prints one JSON object when
replication completes or every wristband has been tapped once.

Only the radio, the chip and the customer are emulated. Modelled NFC air time is added to the measurement instead of
being slept. Background work may finish during that time, as it would with a real chip, and counts as software time only
if it outlasts the air time.
"""

import json
import pickle
import random
import sys
import threading
import time
from collections import Counter as Sums
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.bench.disk import FLASH_VFS, BenchDisk, FlashVfs
from mesh.bench.wristband import bench_chip_keys, driver_for, issued_image
from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.latency_body import STAGES, Measure, TapTimes
from mesh.payments.running.device import Device, open_device
from mesh.payments.service.notice_text import author_name
from mesh.shell.devices.checkpoints import BULK_FACTOR
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.system.garbage_collector import GcPauseTimer
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.values import replace
from reader.chips.emulator import ActiveChip
from reader.chips.image import CardImage
from reader.chips.profile import ChipProfile, DetectedChip
from reader.chips.timing import Chip, activation, tap_commands
from reader.chips.timing import command as cost_of
from reader.orders.pricing import PricedOrder
from reader.program.app import identity_of
from reader.program.journal import open_journal
from reader.program.tap_loop import TapLoop
from reader.program.warm_up import warm
from reader.tap.commands import Command, NewOrder
from reader.tap.events import Amber, Green, Red, Screen
from reader.tap.latency_recorder import LatencyRecorder
from reader.tap.venue_views import VenueViews
from reader.wristbands.terms import VenueTerms

LOOPBACK: Final = "127.0.0.1"
PRODUCTS: Final = tuple(
    Product(number, f"Drink {number}", "Drinks", 100 + number % 100, rate=2000) for number in range(1, 301)
)
PRODUCTS_PER_ORDER: Final = 3
BETWEEN_TAPS_S: Final = 0.004
"""Maximum random delay before a tap, so that taps interrupt background work at arbitrary points."""
POLL_S: Final = 0.005
"""Duration of a poll that finds no wristband."""
_FREQUENT_CHECKPOINT_ENTRIES: Final = SYSTEM_RUNTIME.checkpoint_entries // BULK_FACTOR
"""Few enough that the next checkpoint is due as soon as one is written."""


@dataclass(frozen=True, slots=True)
class TapWorkload:
    """Benchmark parameters. Each reader starts with `stored` entries and replicates `arriving` more."""

    taps: int
    stored: int
    arriving: int
    disk: BenchDisk = BenchDisk.HERE
    gives_way: bool = True
    """True to pause replication during taps, as in production."""
    seed: int = 1
    chip: Chip = Chip.ISO_DEP
    frequent_checkpoints: bool = False
    """True to write checkpoints back to back. Normally they are rare during replication."""
    is_keyed: bool = False
    """True for keyed wristbands, whose chip must be NTAG 424 DNA."""


class KeyedVenue(VenueViews):
    """The views of a reader that has received the wristband keys."""

    def terms(self) -> VenueTerms | None:
        terms = super().terms()
        return None if terms is None else replace(terms, chip_keys=bench_chip_keys(terms.event))


class ThreadTracker:
    """Runs work in threads and counts the calls in progress."""

    def __init__(self) -> None:
        self._running = 0
        self._ended = trio.Event()

    async def __call__[Result](
        self, work: Callable[[], Result], *, limiter: trio.CapacityLimiter | None = None
    ) -> Result:
        self._running += 1
        try:
            return await SYSTEM_RUNTIME.in_thread(work, limiter=limiter)
        finally:
            self._running -= 1
            self._ended.set()
            self._ended = trio.Event()

    async def wait_for_others(self, timeout_s: float) -> None:
        """Wait until only the calling worker thread is still running, or until the timeout."""
        with trio.move_on_after(timeout_s):
            while self._running > 1:
                await self._ended.wait()


@dataclass(slots=True)
class BenchHardware:
    """An emulated NFC antenna and display that account for air time."""

    threads: ThreadTracker
    image: CardImage | None = None
    air_us: Sums[Measure] = field(default_factory=Sums)
    """Modelled air time per tap stage."""
    passed_us: Sums[Measure] = field(default_factory=Sums)
    """The part of `air_us` that really elapsed, and is therefore already in the measured time."""
    cpu_ns: int = 0
    """Process CPU time from detecting the wristband to approval, excluding work done during air time."""
    seen: Screen | None = None
    _on_air_us: float = 0.0
    _stages: list[Measure] = field(default_factory=list)
    """The stage of each command that is still to come in this tap."""
    _shown: trio.Event = field(default_factory=trio.Event)
    _presented: threading.Event = field(default_factory=threading.Event)

    def present_wristband(self, image: CardImage) -> None:
        self.air_us.clear()
        self.passed_us.clear()
        self._stages = [Measure[stage.upper()] for stage, _ in tap_commands(image.chip, is_keyed=image.is_keyed)]
        self.image = image
        self._presented.set()

    def remove_wristband(self) -> None:
        self.image = None
        self._presented.clear()

    async def wait_for_screen(self, kind: type[Screen]) -> None:
        """Wait for a screen of type `kind`. Raise `LocalError` if the tap is declined."""
        while not isinstance(self.seen, kind):
            if isinstance(self.seen, Red):
                raise LocalError(f"the measurement is invalid, a tap was refused: {self.seen.refusal.staff}")
            await self._shown.wait()
        self.seen = None

    # -- Display ---------------------------------------------------------------------------------------------------

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, Green):
            self.cpu_ns = time.process_time_ns() - self.cpu_ns
        self.seen = screen
        self._shown.set()
        self._shown = trio.Event()

    def show_foreign_tag(self, reason: str) -> None:
        raise LocalError(f"the measurement is invalid: {reason}")

    # -- Antenna ---------------------------------------------------------------------------------------------------

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        self._presented.wait(POLL_S)
        image = self.image
        if image is None:
            return None
        self.cpu_ns = time.process_time_ns()
        return DetectedChip(image.uid, None, time.monotonic_ns() // 1000)

    def activate(self, found: DetectedChip) -> ChipProfile:
        assert self.image is not None
        chip = self.image.chip
        self._on_air_us = activation(chip).total_us
        self.air_us[Measure.READ] += round(self._on_air_us)
        return driver_for(self.image, partial(self._transceive, ActiveChip(self.image)))

    def close(self) -> None:
        self.remove_wristband()

    def _transceive(self, chip: ActiveChip, command: bytes) -> bytes:
        began_ns = time.monotonic_ns()
        response = chip.transceive(command)
        air_us, stage = cost_of(chip.image.chip, command).total_us, self._stages.pop(0)
        self.air_us[stage] += round(air_us)
        # The time spent emulating the chip counts towards its air time.
        emulated_us = (time.monotonic_ns() - began_ns) / 1000
        self.passed_us[stage] += round(emulated_us)
        self._on_air_us += air_us - emulated_us
        if not self._stages or (stage is not Measure.WRITE and stage not in self._stages):
            self._spend_air_time()
        return response

    def _spend_air_time(self) -> None:
        """Let background work run for up to the accumulated air time, before the tap needs the event loop again."""
        on_air_us, self._on_air_us = max(0.0, self._on_air_us), 0.0  # A busy machine can emulate slower than air.
        began_ns, cpu_ns = time.monotonic_ns(), time.process_time_ns()
        trio.from_thread.run(self.threads.wait_for_others, on_air_us / 1_000_000)
        self.cpu_ns += time.process_time_ns() - cpu_ns
        passed_us = round(min(on_air_us, (time.monotonic_ns() - began_ns) / 1000))
        for stage, air_us in self.air_us.items():
            stage_us = min(passed_us, air_us - self.passed_us[stage])
            self.passed_us[stage] += stage_us
            passed_us -= stage_us


@dataclass(frozen=True, slots=True)
class SyncProgress:
    """The reader's replication progress, in entries."""

    device: Device
    expected: int

    @property
    def received(self) -> int:
        return self.device.verifier.pending + self.device.verifier.verified

    def is_running(self) -> bool:
        return 0 < self.received < self.expected


async def sell(job: TapWorkload, directory: Path, port: int, wristbands: Sequence[tuple[bytes, bytes]]) -> None:
    """Sell until everything is replicated from the peer on this loopback port, and print the timings."""
    threads, vfs = ThreadTracker(), FLASH_VFS if job.disk is BenchDisk.FLASH else None
    interval = _FREQUENT_CHECKPOINT_ENTRIES if job.frequent_checkpoints else SYSTEM_RUNTIME.checkpoint_entries
    surroundings = Runtime(vfs=vfs, in_thread=threads, checkpoint_entries=interval)
    async with open_device(directory, surroundings=surroundings) as device, trio.open_nursery() as nursery:
        # Frequent checkpoints must begin at once: a short replication could end during the wait.
        device.checkpoints.waits_for_lull = not job.frequent_checkpoints
        hardware, pauses = BenchHardware(threads), GcPauseTimer()
        recorder = LatencyRecorder(surroundings.monotonic_us, lambda: pauses.total_us)
        venue = (KeyedVenue if job.is_keyed else VenueViews)(device.views, partial(author_name, device))
        identity = identity_of(device)
        journal = await open_journal(device)
        await warm(device, venue, identity, None)
        precedence = device.precedence if job.gives_way else TapPriority()  # Replication ignores a separate instance.
        terminal = TapLoop(
            hardware, journal, venue, identity, hardware, surroundings, recorder=recorder, precedence=precedence
        )
        send, receive = trio.open_memory_channel[Command](1)
        nursery.start_soon(terminal.run, receive)
        peers = (Endpoint(LOOPBACK, port),)
        network = Network(device, NetworkSettings(Endpoint(LOOPBACK, 0), peers=peers, mdns=False))
        await nursery.start(network.run)
        with pauses:
            timings = await _run_taps(hardware, recorder, send, job, wristbands, SyncProgress(device, job.arriving))
        click.echo(json.dumps(timings))
        nursery.cancel_scope.cancel()


async def _run_taps(
    hardware: BenchHardware,
    recorder: LatencyRecorder,
    orders: trio.MemorySendChannel[Command],
    job: TapWorkload,
    wristbands: Sequence[tuple[bytes, bytes]],
    sync: SyncProgress,
) -> dict[str, object]:
    while not sync.received:  # noqa: ASYNC110 - a hook would slow down production code
        await trio.sleep(0.001)
    rng, began, before, taps = random.Random(job.seed), time.monotonic(), sync.received, []
    for serial, sealed in wristbands:
        await trio.sleep(rng.uniform(0, BETWEEN_TAPS_S))
        order = PricedOrder(bytes(32), tuple((product, 1) for product in rng.sample(PRODUCTS, PRODUCTS_PER_ORDER)))
        await orders.send(NewOrder(Operation.SALE, order.total_minor, products=order))
        await hardware.wait_for_screen(Amber)
        checkpoints_before = sync.device.checkpoints.written
        hardware.present_wristband(issued_image(serial, job.chip, sealed, is_keyed=job.is_keyed))
        await hardware.wait_for_screen(Green)
        hardware.remove_wristband()
        (times,) = recorder.take()
        in_checkpoint = sync.device.checkpoints.begun > checkpoints_before
        taps.append({"overlaps": sync.is_running(), "in_checkpoint": in_checkpoint, **_tap_timings(times, hardware)})
        if not sync.is_running():
            break
    return {"taps": taps, "seconds": time.monotonic() - began, "taken_in": sync.received - before}


def _tap_timings(times: TapTimes, hardware: BenchHardware) -> dict[str, int]:
    """Return a tap's timings in microseconds, with the remaining air time added to each stage."""
    measured = times.durations_us
    rest_us = hardware.air_us - hardware.passed_us
    timings = {stage.name.lower(): measured.get(stage, 0) + rest_us[stage] for stage in STAGES}
    passed_us = hardware.passed_us.total()
    nfc = sum(timings[stage] for stage in ("sense", "read", "write", "read_back"))
    signature = timings["verify"] + timings["seal"]
    ledger = timings["risk"] + timings["intent"] + timings["commit"] - measured[Measure.DISK]
    return timings | {
        "nfc": nfc,
        "signature": signature,
        "ledger": ledger,
        "air": hardware.air_us.total(),
        "fsync": measured[Measure.DISK],
        "cpu": hardware.cpu_ns // 1000,
        "waited_for_store": measured[Measure.STORE],
        "waited_for_views": measured[Measure.VIEWS],
        "waited_for_loop": measured[Measure.LOOP],
        "collector": measured[Measure.COLLECTOR],
        "own": measured[Measure.TOTAL] - measured[Measure.DISK] - passed_us,
        "total": measured[Measure.TOTAL] + rest_us.total(),
    }


def main() -> None:
    job, *arguments = pickle.load(sys.stdin.buffer)
    with ExitStack() as disk:
        if job.disk is BenchDisk.FLASH:
            disk.callback(FlashVfs(job.seed).unregister)
        trio.run(sell, job, *arguments)


if __name__ == "__main__":
    main()
