"""Starts the programs of a demo's event on loopback, and presents emulated wristbands to its readers."""

import tempfile
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any, Final

import trio

from mesh.core.kinds import Role
from mesh.demo.event import ANY_PORT, LOOPBACK, Device, directory_of, free_udp_ports
from mesh.demo.processes import ChildProcess, Listener, ProcessGroup, event, open_processes

SEPARATE_ZONES: Final = "--separate-zones"
"""For programs that discover each other. They share one network, on which zones would sync without a courier."""
CANNOT_SAVE: Final = event("red", reason="cannot_save")
"""Load can make a reader's storage seem too slow. It then charges nothing, and the order must be entered again."""


@dataclass(slots=True)
class Launcher:
    """`site` is the event's directory, and `children` has the latest process of each name."""

    site: Path
    devices: Mapping[str, Device]
    group: ProcessGroup
    children: dict[str, ChildProcess] = field(default_factory=dict)
    clock_file: Path | None = None
    """If set, programs run on the clock of :mod:`mesh.demo.shifted_clock`."""
    is_scripted: bool = True
    """A script fails as soon as any program exits unasked. A visitor plays on, and the page shows what has stopped."""

    def directory(self, name: str) -> Path:
        return directory_of(self.site, name)

    async def start(self, name: str, *arguments: str | Path) -> dict[str, Any]:
        """Start a tapmesh command, and return its `ready` event."""
        module, clock = ("mesh.demo.shifted_clock", [self.clock_file]) if self.clock_file else ("mesh", [])
        self.children[name] = await self.group.start(name, *clock, *arguments, "--json", module=module)
        ready = await self.children[name].expect("ready", to="start")
        if self.is_scripted:
            self.group.nursery.start_soon(self.children[name].fail_on_exit)
        return ready.fields

    async def start_device(self, name: str, *options: str) -> dict[str, Any]:
        """Start the program for a device's role, and return its `ready` event."""
        role, zone = self.devices[name]
        command = "reader" if role is Role.TILL else role.value
        network = ("--zone", zone, "--interface", LOOPBACK, "--until-eof") if zone else ("--listen", ANY_PORT)
        return await self.start(name, command, "run", "--dir", self.directory(name), *network, *options)

    async def wait_until_synced(self, name: str, peers: Iterable[str], since: int = 0) -> None:
        for peer in peers:
            await self.children[name].expect("in_step", to=f"sync with {peer}", peer=peer, since=since)

    @asynccontextmanager
    async def present(self, register: str, image: Path, *options: str) -> AsyncIterator[ChildProcess]:
        """Present a wristband to a register for the duration of the block. A missing image is created blank."""
        arguments = ("--port", str(_antenna_port(register)), "--image", str(image), "--json", *options)
        chip = await self.group.start(f"the wristband at {register}", "wristband", "run", *arguments)
        try:
            await chip.expect("ready", to="start")
            yield chip
        finally:
            with trio.CancelScope(shield=True):
                await chip.stop()
            self.group.running.remove(chip)


@asynccontextmanager
async def open_launcher(
    devices: Mapping[str, Device], listener: Listener, *, is_scripted: bool = True
) -> AsyncIterator[Launcher]:
    """Yield a launcher with an empty site. Its processes and files are gone after the block."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-demo-") as site:
        async with open_processes(listener) as group:
            yield Launcher(Path(site), devices, group, is_scripted=is_scripted)


def antenna_option(register: str) -> str:
    """Return the option with which a register polls for the wristbands of :meth:`Launcher.present`."""
    return f"--device=udp:{LOOPBACK}:{_antenna_port(register)}"


@cache
def _antenna_port(register: str) -> int:
    """The port is reserved once, for all restarts."""
    return free_udp_ports(1)[0]
