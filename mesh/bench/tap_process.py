"""One life of the reader that `tapmesh bench tap` measures: it joins the mesh, and sells while it catches up.

    tap_process LIFE

LIFE is a file with the fields of :class:`ReaderJob`, as JSON. Prints one JSON object when all entries were taken in, or
when
each wristband was held to the reader once.

Everything is the product but the air, the chip's memory and the person: the chip's own profile talks to the emulated
chip, and the time that a chip takes is added to what was measured, not slept. While it would pass, the event loop and
the threads beside it may finish what they are at, as they would; that counts as ours only where it takes longer than
the air.
"""

from __future__ import annotations

import json
import random
import sys
import threading
import time
from collections import Counter as Sums
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import click
import trio

from mesh.bench.disk import FLASH_VFS, flash_vfs
from mesh.bench.wristband import ActiveChip, driver_for, issued_image
from mesh.core.kinds import Operation
from mesh.entries.catalogue import Product
from mesh.entries.latency_body import STAGES, Measure, TapTimes
from mesh.errors import LocalError
from mesh.shell.devices.device import Device, open_device
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.service.notice_text import author_name
from mesh.shell.system.garbage_collector import GcPauseTimer
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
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

_Result = TypeVar("_Result")

LOOPBACK: Final = "127.0.0.1"
PRODUCTS: Final = tuple(
    Product(number, f"Drink {number}", "Drinks", 100 + number % 100, rate=2000) for number in range(1, 301)
)
PRODUCTS_PER_ORDER: Final = 3
"""Products in an order."""
BETWEEN_TAPS_S: Final = 0.004
"""At most: the next wristband comes at any moment of what else the program does."""
POLL_S: Final = 0.005
"""A poll that nothing answers."""


@dataclass(frozen=True, slots=True)
class ReaderJob:
    """What this reader is to do."""

    directory: str
    port: int
    """Where the peer listens that holds everything."""
    arriving: int
    """Entries that it sends."""
    wristbands: list[list[str]]
    """Of each the chip's serial and what is in its slot, in hexadecimal."""
    seed: int
    flash: bool
    """Whether syncs take as long as on a board's flash."""
    gives_way: bool
    """Whether replication gives way to taps, as it does at a bar."""
    chip: str
    """The value of a :class:`Chip`."""


class ThreadTracker:
    """What runs in threads beside the event loop. Implements `ThreadRunner`."""

    def __init__(self) -> None:
        self._running = 0
        self._ended = trio.Event()

    async def __call__(
        self,
        work: Callable[[], _Result],
        *,
        limiter: trio.CapacityLimiter | None = None,
    ) -> _Result:
        self._running += 1
        try:
            return await SYSTEM_RUNTIME.in_thread(work, limiter=limiter)
        finally:
            self._running -= 1
            self._ended.set()
            self._ended = trio.Event()

    async def wait_for_others(self, within_s: float) -> None:
        """Wait until all that was begun is done, but for what asks; at most for so long."""
        with trio.move_on_after(within_s):
            while self._running > 1:
                await self._ended.wait()


@dataclass(slots=True)
class BenchHardware:
    """Implements `Antenna` and `Display`: one wristband after the other, and what was shown."""

    threads: ThreadTracker
    image: CardImage | None = None
    air_us: Sums[Measure] = field(default_factory=Sums)
    """What the chip takes in each stage of the tap."""
    passed_us: Sums[Measure] = field(default_factory=Sums)
    """What of that went by while the program was busy."""
    cpu_ns: int = 0
    """Of the whole process, from the poll that the wristband answered to the green light, while nothing is on air."""
    seen: Screen | None = None
    _on_air_us: float = 0.0
    _stages: list[Measure] = field(default_factory=list)
    """The stage of each command that is still to come in this tap."""
    _shown: trio.Event = field(default_factory=trio.Event)
    _held: threading.Event = field(default_factory=threading.Event)

    def present_wristband(self, image: CardImage) -> None:
        """Put a wristband onto the reader."""
        self.air_us.clear()
        self.passed_us.clear()
        self._stages = [Measure[stage.upper()] for stage, _ in tap_commands(image.chip)]
        self.image = image
        self._held.set()

    def remove_wristband(self) -> None:
        self.image = None
        self._held.clear()

    async def wait_for_screen(self, kind: type[Screen]) -> None:
        """Wait for a screen of this kind."""
        while not isinstance(self.seen, kind):
            if isinstance(self.seen, Red):
                raise LocalError(f"the measurement does not count, a tap was refused: {self.seen.refusal.staff}")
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
        raise LocalError(f"the measurement does not count: {reason}")

    # -- Antenna ---------------------------------------------------------------------------------------------------

    def poll(self) -> DetectedChip | None:
        self._held.wait(POLL_S)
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
        # What it takes to find out what the chip would say goes by while the chip would say it.
        emulated_us = (time.monotonic_ns() - began_ns) / 1000
        self.passed_us[stage] += round(emulated_us)
        self._on_air_us += air_us - emulated_us
        if stage is not Measure.WRITE and stage not in self._stages:
            self._spend_air_time()
        return response

    def _spend_air_time(self) -> None:
        """All that was on air since the event loop was last needed takes its time, and now the loop is needed."""
        on_air_us, self._on_air_us = self._on_air_us, 0.0
        began_ns, cpu_ns = time.monotonic_ns(), time.process_time_ns()
        trio.from_thread.run(self.threads.wait_for_others, on_air_us / 1_000_000)
        self.cpu_ns += time.process_time_ns() - cpu_ns
        passed_us = round(min(on_air_us, (time.monotonic_ns() - began_ns) / 1000))
        for stage, air_us in self.air_us.items():
            of_stage_us = min(passed_us, air_us - self.passed_us[stage])
            self.passed_us[stage] += of_stage_us
            passed_us -= of_stage_us


@dataclass(frozen=True, slots=True)
class SyncProgress:
    """How much of what others hold was taken in."""

    device: Device
    expected: int

    @property
    def received(self) -> int:
        return self.device.verifier.pending + self.device.verifier.verified

    def is_running(self) -> bool:
        """Whether entries have come, and more are to come."""
        return 0 < self.received < self.expected


async def sell(life: ReaderJob) -> None:
    """Join, and sell until everything was taken in; then say how it went."""
    beside = ThreadTracker()
    surroundings = Runtime(vfs=FLASH_VFS if life.flash else None, in_thread=beside)
    async with open_device(Path(life.directory), surroundings=surroundings) as device, trio.open_nursery() as nursery:
        counter, pauses = BenchHardware(beside), GcPauseTimer()
        recorder = LatencyRecorder(surroundings.monotonic_us, lambda: pauses.total_us)
        venue, identity = VenueViews(device.views, partial(author_name, device)), identity_of(device)
        journal = await open_journal(device)
        await warm(device, venue, identity, None)
        precedence = device.precedence if life.gives_way else TapPriority()  # which nobody asks
        terminal = TapLoop(
            counter, journal, venue, identity, counter, surroundings, recorder=recorder, precedence=precedence
        )
        send, receive = trio.open_memory_channel[Command](1)
        nursery.start_soon(terminal.run, receive)
        peers = (Endpoint(LOOPBACK, life.port),)
        network = Network(device, NetworkSettings(Endpoint(LOOPBACK, 0), peers=peers, mdns=False))
        await nursery.start(network.run)
        with pauses:
            click.echo(json.dumps(await _run_taps(counter, recorder, send, life, SyncProgress(device, life.arriving))))
        nursery.cancel_scope.cancel()


async def _run_taps(
    counter: BenchHardware,
    recorder: LatencyRecorder,
    orders: trio.MemorySendChannel[Command],
    life: ReaderJob,
    others: SyncProgress,
) -> dict[str, object]:
    while not others.received:  # noqa: ASYNC110 - a measurement polls rather than slow the product down for it
        await trio.sleep(0.001)
    chance, began, before, taps = random.Random(life.seed), time.monotonic(), others.received, []
    for serial, sealed in life.wristbands:
        await trio.sleep(chance.uniform(0, BETWEEN_TAPS_S))
        order = PricedOrder(bytes(32), tuple((product, 1) for product in chance.sample(PRODUCTS, PRODUCTS_PER_ORDER)))
        await orders.send(NewOrder(Operation.SALE, order.total_minor, products=order))
        await counter.wait_for_screen(Amber)
        counter.present_wristband(issued_image(bytes.fromhex(serial), Chip(life.chip), bytes.fromhex(sealed)))
        await counter.wait_for_screen(Green)
        counter.remove_wristband()
        (times,) = recorder.take()
        taps.append({"overlaps": others.is_running(), **_tap_timings(times, counter)})
        if not others.is_running():
            break
    return {"taps": taps, "seconds": time.monotonic() - began, "taken_in": others.received - before}


def _tap_timings(times: TapTimes, counter: BenchHardware) -> dict[str, int]:
    """Microseconds of one tap, with the air in the stages in which it passes."""
    measured = times.durations_us
    rest_us = counter.air_us - counter.passed_us
    figures = {stage.name.lower(): measured.get(stage, 0) + rest_us[stage] for stage in STAGES}
    passed_us = counter.passed_us.total()
    nfc = sum(figures[stage] for stage in ("sense", "read", "write", "read_back"))
    signature = figures["verify"] + figures["seal"]
    ledger = figures["risk"] + figures["intent"] + figures["commit"] - measured[Measure.DISK]
    return figures | {
        "nfc": nfc,
        "signature": signature,
        "ledger": ledger,
        "air": counter.air_us.total(),
        "fsync": measured[Measure.DISK],
        "cpu": counter.cpu_ns // 1000,
        "waited_for_store": measured[Measure.STORE],
        "waited_for_views": measured[Measure.VIEWS],
        "waited_for_loop": measured[Measure.LOOP],
        "collector": measured[Measure.COLLECTOR],
        "own": measured[Measure.TOTAL] - measured[Measure.DISK] - passed_us,
        "total": measured[Measure.TOTAL] + rest_us.total(),
    }


def main(arguments: list[str]) -> None:
    match arguments:
        case [file]:
            life = ReaderJob(**json.loads(Path(file).read_text(encoding="ascii")))
            with ExitStack() as disk:
                if life.flash:
                    disk.callback(flash_vfs(life.seed).unregister)
                trio.run(sell, life)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
