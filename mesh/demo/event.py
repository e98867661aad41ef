"""The clone demo's venue: its devices, wristbands, prices and zones."""

from __future__ import annotations

import random
import socket
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Final

import trio

from mesh.core.kinds import Role
from mesh.demo.processes import DemoFailed, run
from mesh.office.key_rollout import turn_on
from mesh.office.venue import accept_response, build_bootstrap, enrol
from mesh.payments.formats.currency import currency_of
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import import_bootstrap

NORTH: Final = "north"
SOUTH: Final = "south"
LOOPBACK: Final = "127.0.0.1"
CURRENCY: Final = "EUR"
PER_TAP_CAP: Final = "50.00"
PRICES_MINOR: Final = (350, 450, 650, 800)
TOP_UPS_MINOR: Final = (3000, 4000, 5000)
CLONE_PRICE_MINOR: Final = (650, 500, 700, 800)
"""Prices for the double spend. The default seed selects the first."""
_WRISTBAND_PORTS: Final = range(10_000, 20_000)
"""Below the ephemeral port range."""


@dataclass(frozen=True, slots=True)
class DemoReader:
    """A reader in the demo. It polls for emulated wristbands on the UDP `port`."""

    name: str
    zone: str
    port: int
    directory: Path

    @property
    def antenna(self) -> str:
        return f"udp:{LOOPBACK}:{self.port}"


@dataclass(frozen=True, slots=True)
class DemoWristband:
    name: str
    image: Path
    serial: str
    top_up_minor: int


@dataclass(frozen=True, slots=True)
class DemoEvent:
    directory: Path
    readers: dict[str, DemoReader]
    wristbands: list[DemoWristband]
    courier: Path
    gateway: Path
    settlement: Path
    root: Path
    clone_price_minor: int
    prices_minor: list[int]

    def readers_in(self, zone: str) -> tuple[str, ...]:
        return tuple(reader.name for reader in self.readers.values() if reader.zone == zone)


def plan_event(directory: Path, seed: int) -> DemoEvent:
    """Choose free ports, and derive wristband serial numbers and amounts from `seed`."""
    rng = random.Random(seed)
    names = {"Till": NORTH, "Bar A": NORTH, "Bar B": NORTH, "Bar C": SOUTH, "Bar D": SOUTH}
    ports = free_udp_ports(len(names))
    readers = {
        name: DemoReader(name, zone, port, directory / name.lower().replace(" ", "-"))
        for (name, zone), port in zip(names.items(), ports, strict=True)
    }
    wristbands = [
        DemoWristband(
            f"wristband {number}", directory / f"band-{number}.json", rng.randbytes(8).hex(), rng.choice(TOP_UPS_MINOR)
        )
        for number in range(1, 5)
    ]
    return DemoEvent(
        directory=directory,
        readers=readers,
        wristbands=wristbands,
        courier=directory / "courier",
        gateway=directory / "gateway",
        settlement=directory / "settlement",
        root=directory / "venue" / "authority" / "root.pem",
        clone_price_minor=CLONE_PRICE_MINOR[(seed - 1) % len(CLONE_PRICE_MINOR)],
        prices_minor=[rng.choice(PRICES_MINOR) for _ in range(8)],
    )


async def set_up(event: DemoEvent, *, keyed: bool = False) -> None:
    """Create the venue and the wristbands, enrol every device and distribute the certificates."""
    venue = str(event.directory / "venue")
    zones = ("--zone", NORTH, "--zone", SOUTH)
    await run(
        "venue", "init", venue, "--name", "Riverside", "--currency", CURRENCY, *zones, "--per-tap-cap", PER_TAP_CAP
    )
    if keyed:
        await turn_on(Path(venue))
    async with trio.open_nursery() as nursery:
        for wristband in event.wristbands:
            chip = ("--chip", "ntag424") if keyed else ("--serial", wristband.serial)
            nursery.start_soon(run, "wristband", "new", str(wristband.image), *chip)
        devices = _devices(event)
        await enrol_devices(Path(venue), devices)
        await load_devices(Path(venue), (directory for directory, _ in devices.values()))


def _devices(event: DemoEvent) -> dict[str, tuple[Path, set[Role]]]:
    return {reader.name: (reader.directory, {Role.READER}) for reader in event.readers.values()} | {
        "Till": (event.readers["Till"].directory, {Role.READER, Role.TILL}),
        "Courier": (event.courier, {Role.COURIER}),
        "Gateway": (event.gateway, {Role.GATEWAY}),
        "Settlement": (event.settlement, {Role.SETTLEMENT}),
    }


async def enrol_devices(venue: Path, devices: Mapping[str, tuple[Path, set[Role]]]) -> None:
    """Do the work of `venue enrol` in this process, which saves a process start per device."""
    for name, (directory, roles) in devices.items():
        _, response = await enrol(venue, make_device(directory, name), frozenset(roles))
        accept_response(directory, response)


async def load_devices(venue: Path, directories: Iterable[Path]) -> None:
    """Give devices everything that the office has signed, as `device load` does."""
    batches = await build_bootstrap(venue)
    for directory in directories:
        import_bootstrap(load_identity(directory), batches)


def free_udp_ports(count: int) -> list[int]:
    """Reserve ports for emulated wristbands until this process exits.

    A port is bound only while a wristband is presented. In between, the kernel does not hand it out, because it is not
    ephemeral, and other demos skip it, because this process keeps the TCP port of the same number.
    """
    ports = list(islice(filter(_reserve_port, random.sample(_WRISTBAND_PORTS, len(_WRISTBAND_PORTS))), count))
    if len(ports) < count:
        raise DemoFailed(f"too few ports are free between {_WRISTBAND_PORTS[0]} and {_WRISTBAND_PORTS[-1]}")
    return ports


def _reserve_port(port: int) -> bool:
    with socket.socket(type=socket.SOCK_DGRAM) as probe, socket.socket() as reservation:
        try:
            probe.bind((LOOPBACK, port))
            reservation.bind((LOOPBACK, port))
        except OSError:
            return False
        reservation.detach()
        return True


def format_money(minor: int) -> str:
    return currency_of(CURRENCY).format(minor)
