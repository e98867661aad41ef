"""What every demo's event has in common: its devices, their directories and ports, and its creation."""

import math
import random
import socket
from collections.abc import Awaitable, Callable, Mapping
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from mesh.core.kinds import Role
from mesh.demo.processes import DemoFailed
from mesh.office.key_rollout import turn_on
from mesh.office.settings import new_event_fields
from mesh.office.venue import accept_response, build_bootstrap, create_venue, enrol
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.currency import Currency, currency_of
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import ROOT_FILE, load_identity
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.values import replace

NORTH: Final = "north"
SOUTH: Final = "south"
OFFICE: Final = "Office"
LOOPBACK: Final = "127.0.0.1"
ANY_PORT: Final = f"{LOOPBACK}:0"
_CAP_EUROS: Final = 50
_WRISTBAND_PORTS: Final = range(10_000, 20_000)
"""Below the ephemeral port range."""
_Configure = Callable[[Path], Awaitable[None]]


class Device(NamedTuple):
    """A device's role, and the zone in which it starts. A settlement service has none."""

    role: Role
    zone: str = ""


class EventProfile(NamedTuple):
    name: str
    currency: Currency
    per_tap_cap_minor: int
    cash_rounding_minor: int = NO_ROUNDING
    prices: Catalogue | None = None
    """A real event's, in a rehearsal."""
    bars_take_cards: bool = False
    register_language: str | None = None

    @property
    def is_rehearsal(self) -> bool:
        return self.prices is not None

    def worth_minor(self, euros: int) -> int:
        """Return a round amount that buys about as much as `euros`, going by the per-tap cap.

        >>> RIVERSIDE.worth_minor(30), EventProfile("", currency_of("KRW"), 70_000).worth_minor(30)
        (3000, 30000)
        """
        magnitude = round(math.log10(self.per_tap_cap_minor / _CAP_EUROS))
        return euros * int(10 ** max(magnitude, self.currency.exponent))

    def worth(self, euros: int) -> str:
        """Return that amount in whole units, as staff type it."""
        return str(self.worth_minor(euros) // 10**self.currency.exponent)


RIVERSIDE: Final = EventProfile("Riverside Festival", currency_of("EUR"), _CAP_EUROS * 100)


def directory_of(site: Path, name: str) -> Path:
    return site / name.lower().replace(" ", "-")


def root_certificate(site: Path) -> Path:
    return directory_of(site, OFFICE) / AUTHORITY_DIRECTORY / ROOT_FILE


async def create_event(
    site: Path,
    devices: Mapping[str, Device],
    configure: _Configure | None = None,
    *,
    keyed: bool = False,
    profile: EventProfile = RIVERSIDE,
) -> None:
    """Create an event and its devices in the directory `site`. Working in this process saves a start per command.

    `configure` is called with the office's directory. The devices then receive everything that the office has signed.
    """
    venue, zones = directory_of(site, OFFICE), sorted({device.zone for device in devices.values() if device.zone})
    cap = profile.currency.format_plain(profile.per_tap_cap_minor)
    fields = new_event_fields(profile.name, profile.currency.code, zones, cap, None)
    await create_venue(venue, OFFICE, replace(fields, cash_rounding_minor=profile.cash_rounding_minor))
    if keyed:
        await turn_on(venue)  # Later it would wait for every enrolled register to report its version.
    for name, device in devices.items():
        _, response = await enrol(venue, make_device(directory_of(site, name), name), frozenset({device.role}))
        accept_response(directory_of(site, name), response)
    if configure is not None:
        await configure(venue)
    batches = await build_bootstrap(venue)
    for name in devices:
        import_bootstrap(load_identity(directory_of(site, name)), batches)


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
    return RIVERSIDE.currency.format(minor)
