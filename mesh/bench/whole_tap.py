"""`tapmesh bench tap --whole`: the time from a wristband's entering the field to the painted result.

The real reader program sells in a new event, and headless Chromium shows its page. nfcpy's driver talks to an emulated
PN532 on a paced serial line (:mod:`mesh.bench.serial_line`), so all modelled time really elapses.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import dropwhile
from pathlib import Path
from typing import Any, Final

import trio

from mesh.bench.disk import BenchDisk, scratch_directory
from mesh.bench.machine import describe_machine, prioritise_reader
from mesh.bench.pn532 import IN_COMMUNICATE_THRU, IN_LIST_PASSIVE_TARGET, HostCommand, present_chip
from mesh.bench.radio_errors import random_errors
from mesh.bench.serial_line import PtyBoard
from mesh.bench.tap import quantiles_ms
from mesh.demo import processes
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.demo.phone import browse, find_browser
from mesh.demo.processes import DemoFailed, event
from mesh.errors import LocalError
from mesh.payments.entries.latency_body import Measure
from reader.chips.emulator import ActiveChip
from reader.chips.image import blank_image
from reader.chips.opening import transfer_s
from reader.chips.timing import FIELD_GUARD_US, Chip
from reader.program.tap_loop import MISSES_TO_BE_GONE

SALES_PER_WRISTBAND: Final = 7
"""More would need an online check, and there is no settlement service."""
GUEST_DELAY_S: Final = (0.05, 0.2)
"""The range of the time from an order to its tap. It spans several polls and several frames of the screen."""
PAGE_LOAD_ATTEMPTS: Final = 30
PAINT_S_MAX: Final = 2.0
STAGES: Final = ("waiting_for_poll", "air", "pn532_firmware", "serial_line", "software_and_disk", "paint")
READER_STAGES: Final = tuple(stage.name.lower() for stage in Measure if Measure.READ <= stage <= Measure.COMMIT)
"""The reader's own account of the time between the poll and the painting."""

type _Timing = dict[str, float]
"""A tap's total and stages in microseconds, and its commands and bytes."""


@dataclass(frozen=True, slots=True)
class WholeTapWorkload:
    taps: int
    chip: Chip
    baud: int
    is_keyed: bool = False
    disk: BenchDisk = BenchDisk.HERE
    seed: int = 1
    error_rate: float = 0.0


@dataclass(slots=True)
class _Timings:
    sales: list[_Timing] = field(default_factory=list)
    top_ups: list[_Timing] = field(default_factory=list)
    first_top_ups: list[_Timing] = field(default_factory=list)
    """Those of blank wristbands, which get their password or keys."""
    has_priority: bool = False


def measure_whole_tap(workload: WholeTapWorkload, report: Callable[[str], None]) -> dict[str, Any]:
    """Run the benchmark and return its JSON result. Raises `TapmeshError` without Chromium, or if a sale fails."""
    try:
        browser = find_browser()
    except DemoFailed:
        raise LocalError("the whole tap ends on a browser's screen: install Chromium") from None
    with scratch_directory(workload.disk) as scratch:
        line = PtyBoard(Path(scratch, "pn532"), workload.baud)
        line.board.radio_errors = random_errors(workload.error_rate, random.Random(workload.seed))
        line.plug_in()
        try:
            timings = trio.run(_run_register, workload, Path(scratch), line, browser, report)
        finally:
            line.unplug()
    taps = timings.sales
    return {
        "total_ms": quantiles_ms(taps, "total"),
        "stages": {name: quantiles_ms(taps, name) for name in STAGES},
        "reader_stages": {name: quantiles_ms(taps, name) for name in READER_STAGES},
        "top_up_ms": quantiles_ms(timings.top_ups, "total"),
        "first_top_up_ms": quantiles_ms(timings.first_top_ups, "total"),
        "host_commands": max(tap["commands"] for tap in taps),
        "line_bytes": max(tap["bytes"] for tap in taps),
        "baud": workload.baud,
        "error_rate": workload.error_rate,
        "chip": workload.chip.value,
        "keyed": workload.is_keyed,
        "taps": len(taps),
        "disk": workload.disk.description,
        "has_priority": timings.has_priority,
        "machine": describe_machine(),
    }


async def _enrol_register(scratch: Path, *, is_keyed: bool) -> str:
    venue, device = str(scratch / "event"), str(scratch / "bar")
    await processes.run("venue", "init", venue, "--name", "Bench", "--zone", "north", "--per-tap-cap", "50")
    if is_keyed:
        await processes.run("venue", "keys", "on", "--keyed-only", "--venue", venue)
    await processes.run("venue", "enrol", "Bar", "--role=reader", "--role=till", "--venue", venue, "--device", device)
    return device


async def _run_register(
    workload: WholeTapWorkload, scratch: Path, line: PtyBoard, browser: str, report: Callable[[str], None]
) -> _Timings:
    device = await _enrol_register(scratch, is_keyed=workload.is_keyed)
    options = ("--dir", device, "--device", f"tty:{line.path}:pn532", "--screen", "0", "--json", "--until-eof")
    local = ("--interface", LOOPBACK, "--listen", ANY_PORT, "--no-mdns")
    module = "mesh.bench.flash_process" if workload.disk is BenchDisk.FLASH else "mesh"
    timings = _Timings()
    async with processes.open_processes() as group:
        reader = await group.start("the reader", "reader", "run", *options, *local, module=module)
        timings.has_priority = prioritise_reader(reader.process.pid)
        address = (await reader.expect("screen", to="start")).fields["address"]
        group.nursery.start_soon(browse, browser, address, scratch / "browser", (1280, 800))
        counter = _Counter(reader, line, workload.chip, random.Random(workload.seed))
        await counter.wait_for_page()
        for number in range(workload.taps):
            if number % SALES_PER_WRISTBAND == 0:
                group.discard_output()
                counter.take_blank_wristband()
                timings.first_top_ups.append(await counter.time_tap("topup 10.00"))
                timings.top_ups.append(await counter.time_tap("topup 10.00"))
            timings.sales.append(await counter.time_tap("sale 1.00"))
            if (number + 1) % 100 == 0:
                report(f"{number + 1} of {workload.taps} taps")
    return timings


class _Counter:
    """Plays the cashier and the guests of one register."""

    def __init__(self, reader: processes.ChildProcess, line: PtyBoard, chip: Chip, rng: random.Random) -> None:
        self._reader, self._line, self._chip, self._rng = reader, line, chip, rng
        self._wristband = ActiveChip(blank_image(None, chip))

    async def wait_for_page(self) -> None:
        for _attempt in range(PAGE_LOAD_ATTEMPTS):
            self.take_blank_wristband()
            if await self._pay("topup 20.00") is not None:
                return
        raise LocalError("the measurement is invalid: the browser never painted a result")

    def take_blank_wristband(self) -> None:
        self._wristband = ActiveChip(blank_image(self._rng.randbytes(8), self._chip))

    async def time_tap(self, order: str) -> _Timing:
        if (timing := await self._pay(order)) is None:
            raise LocalError("the measurement is invalid: the browser did not paint a result")
        return timing

    async def _pay(self, order: str) -> _Timing | None:
        """Enter an order, and tap once the last wristband counts as gone. Return None if nothing was painted."""
        board = self._line.board
        gone_at_poll = board.commands[IN_LIST_PASSIVE_TARGET] + MISSES_TO_BE_GONE + 1
        since = await self._reader.send_line(order)
        await self._reader.expect("amber", to="accept an order", notice="armed", since=since)
        with trio.move_on_after(processes.WAIT_S_MAX):
            while board.commands[IN_LIST_PASSIVE_TARGET] < gone_at_poll:  # noqa: ASYNC110 - counted in another thread
                await trio.sleep(0.01)
        await trio.sleep(self._rng.uniform(*GUEST_DELAY_S))
        board.history.clear()
        chip = board.chip = present_chip(self._wristband)
        result = await self._reader.expect("green", "red", "not_ours", to="finish a tap", since=since)
        board.chip, commands = None, _commands_of_tap(list(board.history))
        if result.event != "green":
            reason = result.fields.get("staff", result.fields["reason"])
            raise LocalError(f"the measurement is invalid, a tap was refused: {reason}")
        painted = None
        with trio.move_on_after(PAINT_S_MAX):
            painted = await self._reader.wait_for(event("painted"), since=since)
        if painted is None:
            return None
        line_bytes = sum(command.line_bytes for command in commands)
        stages = {
            "waiting_for_poll": (commands[0].began_s - chip.entered_s) * 1e6 - FIELD_GUARD_US,
            "air": FIELD_GUARD_US + sum(command.air_us for command in commands),
            "pn532_firmware": sum(command.firmware_us for command in commands),
            "serial_line": transfer_s(line_bytes, self._line.baud) * 1e6,
            "paint": painted.fields["ms"] * 1e3,
        }
        total_us = painted.fields["monotonic_us"] - chip.entered_s * 1e6
        stages["software_and_disk"] = total_us - sum(stages.values())
        stages |= {name: result.fields["stages_ms"].get(name, 0.0) * 1e3 for name in READER_STAGES}
        return stages | {"total": total_us, "commands": len(commands), "bytes": line_bytes}


def _commands_of_tap(history: list[HostCommand]) -> list[HostCommand]:
    """Return the commands from the poll that found the wristband to the last exchange with it."""
    commands = list(dropwhile(lambda command: not command.air_us, history))
    while commands and commands[-1].code != IN_COMMUNICATE_THRU:
        commands.pop()
    return commands
