"""Starts the festival's programs on its network, and switches the registers' power."""

import json
from enum import StrEnum
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from mesh.demo.event import ANY_PORT, LOOPBACK, OFFICE
from mesh.demo.festival.network import GUEST_PAGE, Network, Ports
from mesh.demo.festival.site import COURIER, GATEWAY, LEDGER, LINKS, REGISTERS, SERVER, TILL, ZONES
from mesh.demo.launcher import Launcher, antenna_option
from mesh.demo.processes import run
from mesh.payments.formats.access_code import access_link

DASHBOARD: Final = "Dashboard"
_RELAYS_ONLY: Final = ("--listen", ANY_PORT, "--no-mdns")
_GATEWAY_OPTIONS: Final = (*_RELAYS_ONLY, "--phone-uplink-listen", ANY_PORT)


class Power(StrEnum):
    OFF = "off"
    STARTING = "starting"
    ON = "on"


class Programs:
    def __init__(
        self, launcher: Launcher, network: Network, tasks: trio.Nursery, *, bars_take_cards: bool = False
    ) -> None:
        self._bars_take_cards = bars_take_cards
        self.launcher, self._network, self._tasks = launcher, network, tasks
        self.site, self.group, self.children = launcher.site, launcher.group, launcher.children
        self.power = dict.fromkeys(REGISTERS, Power.OFF)
        self.pages = {GUEST_PAGE: f"http://{network.relays[GUEST_PAGE]}/", COURIER: network.frames[COURIER]}
        """The address of each program's page, with its key."""
        self._access_key = b""

    async def start(self) -> None:
        async with trio.open_nursery() as nursery:
            for name in REGISTERS:
                nursery.start_soon(self.power_on, name)
            for start in (self._start_gateway, self._start_ledger, self._start_office):
                nursery.start_soon(start)
            if COURIER in self.launcher.devices:
                await self.launcher.start_device(COURIER, *_RELAYS_ONLY, "--peer", self._network.relays[COURIER])

    async def power_on(self, name: str) -> None:
        if self.power[name] is not Power.OFF:
            return
        self.power[name] = Power.STARTING
        peers = (f"--peer={self._network.relays[link]}" for link in LINKS if link[0] == name)
        hardware = (antenna_option(name), "--screen", "0", "--phones", ANY_PORT)
        terminal = ["--card-terminal=by hand"] if name == TILL or self._bars_take_cards else []
        ready = await self.launcher.start_device(name, *_RELAYS_ONLY, *peers, *hardware, *terminal)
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
        return "--venue", str(self.launcher.directory(OFFICE)), *network, "--ledger", self._uplink

    async def _await_exit(self, name: str) -> None:
        await self.children[name].process.wait()
        self.group.running.remove(self.children[name])
        self._network.set_ports(name, Ports())
        self.power[name] = Power.OFF

    async def _start_gateway(self) -> None:
        ready = await self.launcher.start_device(
            GATEWAY, *_GATEWAY_OPTIONS, "--upstream", self._uplink, "--phones", ANY_PORT
        )
        self._network.set_ports(GATEWAY, Ports(ready["port"], (await self._expect(GATEWAY, "phones"))["port"]))
        ready = await self.launcher.start(
            DASHBOARD, "dashboard", self.launcher.directory(GATEWAY), "--listen", ANY_PORT
        )
        self.pages[DASHBOARD] = ready["address"]

    async def _start_ledger(self) -> None:
        """Start the ledger, and the phone uplink and the guest page beside it."""
        directory, settings = self.launcher.directory, self.site / "guest-page.json"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, "guest-page", "settings", "--venue", directory(OFFICE), "--out", settings)
            ready = await self.launcher.start_device(LEDGER)
            self._network.set_ports(LEDGER, Ports(urlsplit(ready["address"]).port))
            if SERVER in self.launcher.devices:
                await self.launcher.start_device(SERVER, *_GATEWAY_OPTIONS, "--upstream", ready["address"])
                uplink = await self._expect(SERVER, "phone_uplink")
                self._network.set_ports(SERVER, Ports(phones=uplink["port"]))
        self._access_key = bytes.fromhex(json.loads(settings.read_bytes())["access_key"])
        options = ("--settings", settings, "--ledger", directory(LEDGER), "--dir", directory(GUEST_PAGE))
        ready = await self.launcher.start(GUEST_PAGE, "guest-page", "run", *options, "--listen", ANY_PORT)
        self._network.set_ports(GUEST_PAGE, Ports(ready["port"]))

    async def _start_office(self) -> None:
        ready = await self.launcher.start(OFFICE, "office", *self.office_options(*ZONES), "--port=0", "--join-port=0")
        self.pages[OFFICE] = ready["address"]

    async def _expect(self, name: str, announcement: str) -> dict[str, Any]:
        return (await self.children[name].expect(announcement, to="start")).fields

    @property
    def _uplink(self) -> str:
        return f"https://{self._network.relays[GATEWAY, LEDGER]}"
