"""One life of the reader that `tapmesh bench tap` measures: it joins the mesh, and sells while it catches up.

    tap_process LIFE

LIFE is a file with the fields of :class:`Life`, as JSON. Prints one JSON object when all entries were taken in, or when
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
from mesh.shell.devices.tap_priority import Precedence
from mesh.shell.net.network import Endpoint, Network, Settings
from mesh.shell.service.notice_text import author_name
from mesh.shell.system.garbage_collector import Pauses
from mesh.shell.system.runtime import REAL, Surroundings
from reader.chips.image import CardImage
from reader.chips.profile import ChipProfile, Found
from reader.chips.timing import Chip, activation, tap_commands
from reader.chips.timing import command as cost_of
from reader.orders.pricing import Priced
from reader.program.app import identity_of
from reader.program.journal import open_journal
from reader.program.tap_loop import Terminal
from reader.program.warm_up import warm
from reader.tap.commands import Command, Ring
from reader.tap.events import Amber, Green, Red, Screen
from reader.tap.latency_recorder import Recorder
from reader.tap.venue_views import VenueViews

_Result = TypeVar("_Result")

LOOPBACK: Final = "127.0.0.1"
PRODUCTS: Final = tuple(
    Product(number, f"Drink {number}", "Drinks", 100 + number % 100, rate=2000) for number in range(1, 301)
)
ORDERED: Final = 3
"""Products in an order."""
BETWEEN_TAPS_S: Final = 0.004
"""At most: the next wristband comes at any moment of what else the program does."""
POLL_S: Final = 0.005
"""A poll that nothing answers."""


@dataclass(frozen=True, slots=True)
class Life:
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


class Beside:
    """What runs in threads beside the event loop. Implements `InThread`."""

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
            return await REAL.in_thread(work, limiter=limiter)
        finally:
            self._running -= 1
            self._ended.set()
            self._ended = trio.Event()

    async def all_others_end(self, within_s: float) -> None:
        """Wait until all that was begun is done, but for what asks; at most for so long."""
        with trio.move_on_after(within_s):
            while self._running > 1:
                await self._ended.wait()


@dataclass(slots=True)
class Counter:
    """Implements `Antenna` and `Display`: one wristband after the other, and what was shown."""

    beside: Beside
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

    def hold(self, image: CardImage) -> None:
        """Put a wristband onto the reader."""
        self.air_us.clear()
        self.passed_us.clear()
        self._stages = [Measure[stage.upper()] for stage, _ in tap_commands(image.chip)]
        self.image = image
        self._held.set()

    def take_away(self) -> None:
        self.image = None
        self._held.clear()

    async def shows(self, kind: type[Screen]) -> None:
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

    def not_ours(self, reason: str) -> None:
        raise LocalError(f"the measurement does not count: {reason}")

    # -- Antenna ---------------------------------------------------------------------------------------------------

    def poll(self) -> Found | None:
        self._held.wait(POLL_S)
        image = self.image
        if image is None:
            return None
        self.cpu_ns = time.process_time_ns()
        return Found(image.uid, None, time.monotonic_ns() // 1000)

    def activate(self, found: Found) -> ChipProfile:
        assert self.image is not None
        chip = self.image.chip
        self._on_air_us = activation(chip).total_us
        self.air_us[Measure.READ] += round(self._on_air_us)
        return driver_for(self.image, partial(self._transceive, ActiveChip(self.image)))

    def close(self) -> None:
        self.take_away()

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
            self._passes()
        return response

    def _passes(self) -> None:
        """All that was on air since the event loop was last needed takes its time, and now the loop is needed."""
        on_air_us, self._on_air_us = self._on_air_us, 0.0
        began_ns, cpu_ns = time.monotonic_ns(), time.process_time_ns()
        trio.from_thread.run(self.beside.all_others_end, on_air_us / 1_000_000)
        self.cpu_ns += time.process_time_ns() - cpu_ns
        passed_us = round(min(on_air_us, (time.monotonic_ns() - began_ns) / 1000))
        for stage, air_us in self.air_us.items():
            of_stage_us = min(passed_us, air_us - self.passed_us[stage])
            self.passed_us[stage] += of_stage_us
            passed_us -= of_stage_us


@dataclass(frozen=True, slots=True)
class CatchingUp:
    """How much of what others hold was taken in."""

    device: Device
    wanted: int

    @property
    def taken_in(self) -> int:
        return self.device.verifier.pending + self.device.verifier.verified

    def goes_on(self) -> bool:
        """Whether entries have come, and more are to come."""
        return 0 < self.taken_in < self.wanted


async def sell(life: Life) -> None:
    """Join, and sell until everything was taken in; then say how it went."""
    beside = Beside()
    surroundings = Surroundings(vfs=FLASH_VFS if life.flash else None, in_thread=beside)
    async with open_device(Path(life.directory), surroundings=surroundings) as device, trio.open_nursery() as nursery:
        counter, pauses = Counter(beside), Pauses()
        recorder = Recorder(surroundings.monotonic_us, lambda: pauses.total_us)
        venue, identity = VenueViews(device.views, partial(author_name, device)), identity_of(device)
        journal = await open_journal(device)
        await warm(device, venue, identity, None)
        precedence = device.precedence if life.gives_way else Precedence()  # which nobody asks
        terminal = Terminal(
            counter, journal, venue, identity, counter, surroundings, recorder=recorder, precedence=precedence
        )
        send, receive = trio.open_memory_channel[Command](1)
        nursery.start_soon(terminal.run, receive)
        peers = (Endpoint(LOOPBACK, life.port),)
        network = Network(device, Settings(Endpoint(LOOPBACK, 0), peers=peers, mdns=False))
        await nursery.start(network.run)
        with pauses:
            click.echo(json.dumps(await _evening(counter, recorder, send, life, CatchingUp(device, life.arriving))))
        nursery.cancel_scope.cancel()


async def _evening(
    counter: Counter,
    recorder: Recorder,
    orders: trio.MemorySendChannel[Command],
    life: Life,
    others: CatchingUp,
) -> dict[str, object]:
    while not others.taken_in:  # noqa: ASYNC110 - a measurement polls rather than slow the product down for it
        await trio.sleep(0.001)
    chance, began, before, taps = random.Random(life.seed), time.monotonic(), others.taken_in, []
    for serial, sealed in life.wristbands:
        await trio.sleep(chance.uniform(0, BETWEEN_TAPS_S))
        order = Priced(bytes(32), tuple((product, 1) for product in chance.sample(PRODUCTS, ORDERED)))
        await orders.send(Ring(Operation.SALE, order.total_minor, products=order))
        await counter.shows(Amber)
        counter.hold(issued_image(bytes.fromhex(serial), Chip(life.chip), bytes.fromhex(sealed)))
        await counter.shows(Green)
        counter.take_away()
        (times,) = recorder.take()
        taps.append({"overlaps": others.goes_on(), **_figures(times, counter)})
        if not others.goes_on():
            break
    return {"taps": taps, "seconds": time.monotonic() - began, "taken_in": others.taken_in - before}


def _figures(times: TapTimes, counter: Counter) -> dict[str, int]:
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
            life = Life(**json.loads(Path(file).read_text(encoding="ascii")))
            with ExitStack() as disk:
                if life.flash:
                    disk.callback(flash_vfs(life.seed).unregister)
                trio.run(sell, life)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
