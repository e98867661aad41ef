"""Starts the festival's programs on its network, and switches the registers' power."""

from __future__ import annotations

import json
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from mesh.demo.acts import LOOPBACK_OPTIONS
from mesh.demo.event import LOOPBACK, free_udp_ports
from mesh.demo.festival.network import GUEST_PAGE, Network, Ports
from mesh.demo.festival.site import COURIER, GATEWAY, LEDGER, LINKS, OFFICE, REGISTERS, TILL, ZONES, directory_of
from mesh.demo.processes import ChildProcess, ProcessGroup, event, run
from mesh.payments.formats.access_code import access_link

DASHBOARD: Final = "Dashboard"
_ANY_PORT: Final = f"{LOOPBACK}:0"


class Power(StrEnum):
    OFF = "off"
    STARTING = "starting"
    ON = "on"


@cache
def antenna_port(register: str) -> int:
    """Return the port on which a register polls for wristbands. It is reserved once, for all restarts."""
    return free_udp_ports(1)[0]


class Programs:
    def __init__(self, site: Path, network: Network, group: ProcessGroup, tasks: trio.Nursery) -> None:
        self.site, self.group = site, group
        self._network, self._tasks = network, tasks
        self.children: dict[str, ChildProcess] = {}
        self.power = dict.fromkeys(REGISTERS, Power.OFF)
        self.pages = {GUEST_PAGE: f"http://{network.relays[GUEST_PAGE]}/", COURIER: network.frames[COURIER]}
        """The address of each program's page, with its key."""
        self._access_key = b""

    async def start(self, *, with_courier: bool) -> None:
        async with trio.open_nursery() as nursery:
            for name in REGISTERS:
                nursery.start_soon(self.power_on, name)
            for start in (self._start_gateway, self._start_ledger, self._start_office):
                nursery.start_soon(start)
            if with_courier:
                options = self._mesh_options(COURIER, self._network.courier_at)
                await self._start(COURIER, "courier", "run", *options, "--peer", self._network.relays[COURIER])

    async def power_on(self, name: str) -> None:
        if self.power[name] is not Power.OFF:
            return
        self.power[name] = Power.STARTING
        peers = (f"--peer={self._network.relays[link]}" for link in LINKS if link[0] == name)
        hardware = ("--device", f"udp:{LOOPBACK}:{antenna_port(name)}", "--screen", "0", "--phones", _ANY_PORT)
        terminal = ["--card-terminal=by hand"] if name == TILL else []
        ready = await self._start(name, "reader", "run", *self._mesh_options(name, name), *peers, *hardware, *terminal)
        phones, screen = await self._expect(name, "phones"), await self._expect(name, "screen")
        self._network.set_ports(name, Ports(ready["port"], phones["port"], screen["port"]))
        self.pages[name] = f"{self._network.frames[name]}#{urlsplit(screen['address']).fragment}"
        self.power[name] = Power.ON
        self._tasks.start_soon(self._await_exit, name)

    async def power_off(self, name: str) -> None:
        if self.power[name] is Power.ON:
            await self.children[name].kill()

    def stopped(self) -> list[str]:
        """Return the programs that have exited, although they have no power switch."""
        exited = (name for name, child in self.children.items() if child.process.returncode is not None)
        return [name for name in exited if name not in REGISTERS]

    def guest_link(self, wristband: bytes) -> str:
        """Return the link in a wristband's QR code."""
        return access_link(self.pages[GUEST_PAGE], self._access_key, wristband)

    def office_options(self, *devices: str) -> tuple[str, ...]:
        """Return the options for an office command that syncs with these devices, and with the ledger."""
        peers = (f"--peer={self._network.relays[OFFICE, name]}" for name in devices)
        network = ("--no-mdns", "--interface", LOOPBACK, *peers)
        return "--venue", self._directory(OFFICE), *network, "--ledger", self._uplink

    async def _await_exit(self, name: str) -> None:
        await self.children[name].process.wait()
        self.group.running.remove(self.children[name])
        self._network.set_ports(name, Ports())
        self.power[name] = Power.OFF

    async def _start_gateway(self) -> None:
        options = (*self._mesh_options(GATEWAY, GATEWAY), "--upstream", self._uplink, "--phones", _ANY_PORT)
        ready = await self._start(GATEWAY, "gateway", "run", *options)
        self._network.set_ports(GATEWAY, Ports(ready["port"], (await self._expect(GATEWAY, "phones"))["port"]))
        ready = await self._start(DASHBOARD, "dashboard", self._directory(GATEWAY), "--listen", _ANY_PORT, "--json")
        self.pages[DASHBOARD] = ready["address"]

    async def _start_ledger(self) -> None:
        """Start the ledger, and the guest page beside it."""
        ledger, settings = self._directory(LEDGER), self.site / "guest-page.json"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, "guest-page", "settings", f"--venue={self._directory(OFFICE)}", f"--out={settings}")
            ready = await self._start(LEDGER, "settlement", "run", "--dir", ledger, "--listen", _ANY_PORT, "--json")
            self._network.set_ports(LEDGER, Ports(urlsplit(ready["address"]).port))
        self._access_key = bytes.fromhex(json.loads(settings.read_bytes())["access_key"])
        options = ("--settings", str(settings), "--ledger", ledger, "--dir", self._directory(GUEST_PAGE))
        ready = await self._start(GUEST_PAGE, "guest-page", "run", *options, "--listen", _ANY_PORT, "--json")
        self._network.set_ports(GUEST_PAGE, Ports(ready["port"]))

    async def _start_office(self) -> None:
        options = (*self.office_options(*ZONES), "--port", "0", "--join-port", "0", "--json")
        ready = await self._start(OFFICE, "office", *options)
        self.pages[OFFICE] = ready["address"]

    async def _start(self, name: str, *arguments: str) -> dict[str, Any]:
        self.children[name] = await self.group.start(name, *arguments)
        return await self._expect(name, "ready")

    async def _expect(self, name: str, announcement: str) -> dict[str, Any]:
        return (await self.children[name].expect(event(announcement), "it is ready")).fields

    def _mesh_options(self, name: str, place: str) -> tuple[str, ...]:
        device = ("--dir", self._directory(name), "--zone", ZONES[place])
        return *device, "--listen", _ANY_PORT, "--no-mdns", *LOOPBACK_OPTIONS

    def _directory(self, name: str) -> str:
        return str(directory_of(self.site, name))

    @property
    def _uplink(self) -> str:
        return f"https://{self._network.relays[GATEWAY, LEDGER]}"
