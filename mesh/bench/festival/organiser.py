"""Runs and measures the office's commands on a copy of a festival that has ended, with its gateway and ledger."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

import trio

from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.programs import InvalidMeasurement, Programs, Usage, open_programs, peer_option, run_command
from mesh.bench.festival.run import Report
from mesh.bench.festival.running_office import copy_synced_office
from mesh.demo.event import LOOPBACK
from mesh.shell.identity.authority import MANAGER_DIRECTORY


@dataclass(frozen=True, slots=True)
class Organiser:
    programs: Programs
    peer: str
    """The option that connects to the gateway."""
    ledger: str
    report: Report
    usages: dict[str, dict[str, float]] = field(default_factory=dict)

    @property
    def directory(self) -> FestivalDirectory:
        return self.programs.directory

    @property
    def manager(self) -> Path:
        return self.directory.office / MANAGER_DIRECTORY

    def record(self, name: str, usage: Usage) -> None:
        self.usages[name] = asdict(usage)
        self.report(f"{name} took {usage.cpu_s:.1f} CPU s")

    async def run(self, *arguments: str, measured_as: str | None = None) -> str:
        """Return the output of a command, which must succeed."""
        command = " ".join(arguments[:2])
        self.report(f"running '{command}'")
        usage, result = await trio.to_thread.run_sync(run_command, *arguments)
        if result.returncode:
            raise InvalidMeasurement(f"'{command}' failed: {result.stderr or result.stdout}")
        if measured_as is not None:
            self.record(measured_as, usage)
        return result.stdout

    async def run_connected(self, *arguments: str, measured_as: str | None = None) -> str:
        """Run a command of the office that syncs with the gateway."""
        options = (f"--venue={self.directory.office}", "--no-mdns", f"--interface={LOOPBACK}", self.peer)
        return await self.run(*arguments, *options, measured_as=measured_as)

    async def end_event(self) -> None:
        await self.run_connected("venue", "publish")
        lost = self.directory.read_manifest().lost_readers
        await self.run_connected("night", "write-off", DeviceName.SPARE, *lost, measured_as="night write-off")
        await self.run_connected("night", "end-event")


@asynccontextmanager
async def open_organiser(stores: FestivalDirectory, scratch: Path, report: Report) -> AsyncIterator[Organiser]:
    """Work on a copy of the stores under `scratch`."""
    copy = stores.copy_to(scratch / "copy", DeviceName.GATEWAY, DeviceName.SETTLEMENT)
    copy_synced_office(stores, copy)
    report("starting the ledger and the gateway")
    async with open_programs(copy) as programs:
        settlement = await programs.settlement()
        gateway = await programs.gateway(settlement, "--listen", f"{LOOPBACK}:0")
        ledger = (await settlement.first("ready"))["address"]
        yield Organiser(programs, await peer_option(gateway), ledger, report)
