"""Starts a festival's real programs on loopback, taps wristbands on its readers, and reads their resource usage."""

import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from mesh.bench.disk import BenchDisk
from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.machine import prioritise_reader
from mesh.bench.timed_process import largest_between
from mesh.demo.event import ANY_PORT, LOOPBACK, free_udp_ports
from mesh.demo.processes import ChildProcess, LineMatcher, ProcessGroup, command_line, event, open_processes
from mesh.errors import LocalError
from reader.chips.emulator import NO_WAITING, ChipPace, Emulator

TIMEOUT_S: Final = 1800.0
"""Ends a measurement that hangs. A rebuild at full size on a busy machine must fit."""
_STATUS_INTERVAL_S: Final = 1.0
_IDLE_CORE_SHARE: Final = 0.05
_ORDER: Final = "sale 1.00"
_OUTCOME: Final = event("green", "red")
_MEASURING_PARENT: Final = f"""
import resource, subprocess, sys
code = subprocess.call(sys.argv[1:], timeout={TIMEOUT_S})
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print("\\n", usage.ru_utime + usage.ru_stime, usage.ru_maxrss, file=sys.stderr)
sys.exit(code)
"""
"""A small parent for a measured command. On Linux, a child's peak memory starts at that of its parent."""


class InvalidMeasurement(LocalError):
    """A program failed or behaved wrongly, so its figures mean nothing."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the measurement is invalid: {reason}")


@dataclass(frozen=True, slots=True)
class Usage:
    """A process's totals since its start, with the CPU time of its ended workers. `peak_mb` is for one process."""

    cpu_s: float
    wall_s: float
    peak_mb: int


@dataclass(frozen=True, slots=True)
class Program:
    child: ChildProcess
    started_at: float

    def usage(self) -> Usage:
        proc = Path("/proc", str(self.child.process.pid))
        ticks = sum(map(int, (proc / "stat").read_text().rpartition(")")[2].split()[11:15]))
        status = dict(line.split(":", 1) for line in (proc / "status").read_text().splitlines())
        peak_mb = round(int(status["VmHWM"].split()[0]) * 1024 / 1e6)
        return Usage(ticks / os.sysconf("SC_CLK_TCK"), round(trio.current_time() - self.started_at, 2), peak_mb)

    async def until(self, matches: LineMatcher, description: str, *, since: int = 0) -> dict[str, Any]:
        """Wait for the first matching event at or after the output line `since`."""
        line = None
        with trio.move_on_after(TIMEOUT_S):
            line = await self.child.wait_for(matches, since=since)
        if line is None:
            raise InvalidMeasurement(f"{self.child.name} never reported {description}. {self.child.stderr}".strip())
        return line.fields

    async def first(self, name: str) -> dict[str, Any]:
        return await self.until(event(name), f"'{name}'")

    async def port(self, name: str) -> int:
        """Return the port that the event with this name announces."""
        return int((await self.first(name))["port"])

    def latest(self, name: str) -> dict[str, Any] | None:
        return next((line.fields for line in reversed(self.child.output) if line.event == name), None)

    async def until_verified(self) -> Usage:
        """Wait until every stored entry's signature is verified."""
        with trio.fail_after(TIMEOUT_S):
            while True:
                since = await self.child.send_line("status")
                if not (await self.until(event("status"), "its status", since=since))["unverified"]:
                    return self.usage()
                await trio.sleep(_STATUS_INTERVAL_S)

    async def until_idle(self) -> None:
        """Wait until the work that follows a start is done."""
        with trio.fail_after(TIMEOUT_S):
            while True:
                before = self.usage()
                await trio.sleep(_STATUS_INTERVAL_S)
                if self.usage().cpu_s - before.cpu_s <= _IDLE_CORE_SHARE * _STATUS_INTERVAL_S:
                    return

    async def quit(self) -> None:
        await self.child.send_line("quit")
        if await self.child.process.wait() != 0:
            raise InvalidMeasurement(f"{self.child.name} failed to stop: {self.child.stderr}")


@dataclass(frozen=True, slots=True)
class Reader(Program):
    nfc_port: int
    has_priority: bool
    """True if it runs at the priority of its systemd unit, which usually needs root."""

    async def largest_stall(self, name: str, from_s: float, to_s: float) -> float:
        """Return a timed reader's largest `step_ms` or `sync_kb` between two monotonic times, once it has quit."""
        return largest_between((await self.first("stalls"))[name], from_s, to_s)

    async def tap(self, image: Path, order: str = _ORDER, pace: ChipPace = NO_WAITING) -> str | None:
        """Charge a wristband. Return the reason for which it was declined, or None if it paid."""
        emulator = Emulator(image, self.nfc_port, pace)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, emulator.run)
            try:
                outcome = await self.until(_OUTCOME, "a tap's outcome", since=await self.child.send_line(order))
            finally:
                emulator.stop()
        if outcome["event"] == "green":
            return None
        await self.child.send_line("cancel")
        return str(outcome["reason"])

    async def require_sale(self, image: Path, pace: ChipPace = NO_WAITING) -> None:
        if (reason := await self.tap(image, pace=pace)) is not None:
            raise InvalidMeasurement(f"{self.child.name} declined the valid wristband {image.name} as '{reason}'")

    async def require_decline(self, image: Path, reason: str) -> None:
        if (actual := await self.tap(image)) != reason:
            outcome = "accepted" if actual is None else f"declined as '{actual}'"
            raise InvalidMeasurement(f"{image.name} was {outcome} by {self.child.name}, not declined as '{reason}'")


@dataclass(frozen=True, slots=True)
class Programs:
    """Starts programs on the devices of one directory. Only :meth:`reader` waits for READY."""

    directory: FestivalDirectory
    group: ProcessGroup

    async def reader(self, name: str, *options: str, timed_on: BenchDisk | None = None) -> Reader:
        """With `timed_on`, the reader uses that disk and records its stalls (:mod:`mesh.bench.timed_process`)."""
        (port,) = free_udp_ports(1)
        program = await self._device(name, "reader", "--device", f"udp:{LOOPBACK}:{port}", *options, timed_on=timed_on)
        has_priority = prioritise_reader(program.child.process.pid)
        await program.first("ready")
        return Reader(program.child, program.started_at, port, has_priority)

    async def node(self, name: DeviceName) -> Program:
        """Open a device without a network, and without the duties of its role."""
        return await self._device(name, "node", "--no-network")

    async def gateway(self, settlement: Program, *options: str) -> Program:
        upstream = (await settlement.first("ready"))["address"]
        return await self._device(DeviceName.GATEWAY, "gateway", "--upstream", upstream, *options)

    async def server(self, name: str, *options: str) -> Program:
        """Start a gateway that runs the ledger itself."""
        return await self._device(name, "gateway", "--ledger-listen", ANY_PORT, *options)

    async def settlement(self, *options: str) -> Program:
        return await self._start(DeviceName.SETTLEMENT, "settlement", "--listen", ANY_PORT, *options)

    async def dashboard(self, name: DeviceName) -> Program:
        started_at, path = trio.current_time(), self.directory.device(name)
        child = await self.group.start("dashboard", "dashboard", path, "--json", "--listen", ANY_PORT)
        return Program(child, started_at)

    async def _device(self, name: str, command: str, *options: str, timed_on: BenchDisk | None = None) -> Program:
        local = ("--interface", LOOPBACK, "--no-mdns", "--until-eof")
        return await self._start(name, command, *local, *options, timed_on=timed_on)

    async def _start(self, name: str, command: str, *options: str, timed_on: BenchDisk | None = None) -> Program:
        started_at, path = trio.current_time(), str(self.directory.device(name))
        arguments = (command, "run", "--dir", path, "--json", *options)
        if timed_on is None:
            return Program(await self.group.start(name, *arguments), started_at)
        child = await self.group.start(name, timed_on.value, *arguments, module="mesh.bench.timed_process")
        return Program(child, started_at)


@asynccontextmanager
async def open_programs(directory: FestivalDirectory, source: Path | None = None) -> AsyncIterator[Programs]:
    """Stop every program at the end of the block. Packages in `source` take precedence over the installed ones."""
    async with open_processes(cwd=source) as group:
        yield Programs(directory, group)


async def peer_option(program: Program) -> str:
    return f"--peer={LOOPBACK}:{(await program.first('ready'))['port']}"


def run_command(*arguments: str) -> tuple[Usage, subprocess.CompletedProcess[str]]:
    """Run a tapmesh command to its end, and return its usage and its result."""
    started_at, command = time.monotonic(), [sys.executable, "-c", _MEASURING_PARENT, *command_line(*arguments)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    result.stderr, _, figures = result.stderr.rstrip().rpartition("\n")
    try:
        cpu_s, peak_kib = map(float, figures.split())
    except ValueError:
        raise InvalidMeasurement(f"'{arguments[0]}' did not finish: {figures}") from None
    return Usage(round(cpu_s, 2), round(time.monotonic() - started_at, 2), round(peak_kib * 1024 / 1e6)), result
