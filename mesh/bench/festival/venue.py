"""Creates the festival's venue with the office's own code: its configuration, price list and devices."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from mesh.bench.authors import Author
from mesh.bench.festival.layout import FAR_ZONE, MAIN_ZONE, DeviceName, FestivalDirectory
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.office.manager import open_manager
from mesh.office.venue import accept_response, create_venue, repeat_response
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.running.device import Device
from mesh.payments.service.settings import SETTINGS_FILE
from mesh.payments.views.config.automerge_document import ConfigFields
from mesh.payments.views.config.document import VenueConfig
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, Authority, open_authority
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import (
    CERTIFICATE_FILE,
    LOG_KEY_FILE,
    ROOT_FILE,
    FileKey,
    Identity,
    load_identity,
    load_private_key,
    read_device_certificates,
    write_certificate,
)

PRODUCTS: Final = tuple(
    Product(number, f"Drink {number}", "Drinks", 300 + 10 * number, 2000) for number in range(1, 41)
)
CUP: Final = Product(len(PRODUCTS) + 1, "Cup", "", 100, 2000)
_PRICES: Final = Catalogue((*PRODUCTS, CUP)).encode()
READERS_PER_TILL: Final = 7
CONFIG: Final = ConfigFields(
    "Riverside",
    "EUR",
    2,
    (FAR_ZONE, MAIN_ZONE),
    10_000,
    event=b"",
    card_id_key=b"",
    rules=RULES_LATEST,
    extra_returns_minor=AMOUNT_MINOR_MAX,  # Cups are sold and returned at random.
)


class Placement(NamedTuple):
    """The roles and zone of a device that has a directory."""

    roles: Collection[Role]
    zone: str | None = MAIN_ZONE


_DEVICES: Final[Mapping[str, Placement]] = {
    DeviceName.BAR: Placement({Role.READER}),
    DeviceName.FAR_BAR: Placement({Role.READER}, FAR_ZONE),
    DeviceName.SPARE: Placement({Role.READER}),
    DeviceName.GATEWAY: Placement({Role.GATEWAY}),
    DeviceName.SETTLEMENT: Placement({Role.SETTLEMENT}, zone=None),
}


@dataclass(frozen=True, slots=True)
class Venue:
    root: VenueRoot
    config: VenueConfig
    catalogue_digest: bytes
    voucher_key: bytes
    devices: dict[str, Author]
    bars: list[Author]
    """The bars that have no directory."""
    tills: list[Author]


async def create_festival_venue(
    directory: FestivalDirectory,
    readers: int,
    rng: Random,
    placements: Mapping[str, Placement] = _DEVICES,
    config: ConfigFields = CONFIG,
) -> Venue:
    """Enrol the named devices, and enough others for `readers` bars and tills, not counting the spare."""
    await create_venue(directory.office, "office", config)
    authority = open_authority(directory.office / AUTHORITY_DIRECTORY)
    devices = {name: _enrol_with_directory(authority, directory.device(name), placements[name]) for name in placements}
    tills, bars = _enrol_registers(authority, readers, rng)
    async with open_manager(directory.office) as manager:
        await manager.append(Lane.CONTROL, Kind.CATALOGUE, _PRICES)
        venue = _describe_venue(manager, devices, bars, tills)
    for name in placements:
        _, response = await repeat_response(directory.office, name)
        accept_response(directory.device(name), response)
    return venue


def enrol_new_registers(directory: FestivalDirectory, device: Device, readers: int, rng: Random) -> Venue:
    """Return an existing festival's venue, as `device` knows it, with a second set of bars and tills."""
    tills, bars = _enrol_registers(open_authority(directory.office / AUTHORITY_DIRECTORY), readers, rng, "new ")
    paths = map(directory.device, (DeviceName.GATEWAY, DeviceName.SETTLEMENT))
    devices = {path.name: _load_author(path, read_device_certificates(path)[1]) for path in paths}
    return _describe_venue(device, devices, bars, tills)


def enrol_peer(directory: FestivalDirectory, name: str, serial: int) -> Identity:
    """Create a reader that can open links, with a chosen serial number."""
    authority, path = open_authority(directory.office / AUTHORITY_DIRECTORY), directory.path / name
    request = make_device(path, name)
    certificate = _issue(authority, name, Role.READER, request.link_key, request.log_key, serial)
    write_certificate(path / ROOT_FILE, authority.root.der)
    write_certificate(path / CERTIFICATE_FILE, certificate.der)
    return load_identity(path)


def _describe_venue(device: Device, devices: dict[str, Author], bars: list[Author], tills: list[Author]) -> Venue:
    config = device.venue.document()
    assert config is not None
    voucher_key = device.views.card_mac_key(config)
    assert voucher_key is not None
    return Venue(device.identity.root, config, decode_catalogue(_PRICES).digest, voucher_key, devices, bars, tills)


def _enrol_registers(
    authority: Authority, readers: int, rng: Random, prefix: str = ""
) -> tuple[list[Author], list[Author]]:
    """Return the tills and the bars that make up `readers`, together with the two bars that have a directory."""
    till_count = max(1, readers // READERS_PER_TILL)
    tills, bars = (
        [_enrol_key(authority, role, f"{prefix}{role.value} {number + 1}", rng) for number in range(count)]
        for role, count in ((Role.TILL, till_count), (Role.READER, readers - till_count - 2))
    )
    return tills, bars


def _enrol_with_directory(authority: Authority, path: Path, placement: Placement) -> Author:
    certificate = authority.sign_request(make_device(path, path.name), frozenset(placement.roles))
    if placement.zone is not None:
        (path / SETTINGS_FILE).write_text(f'zone = "{placement.zone}"\n', encoding="ascii")
    return _load_author(path, certificate)


def _load_author(path: Path, certificate: DeviceCertificate) -> Author:
    return Author(certificate, FileKey(load_private_key(path / LOG_KEY_FILE).private_bytes_raw()))


def _enrol_key(authority: Authority, role: Role, name: str, rng: Random) -> Author:
    key, link_key = FileKey(rng.randbytes(32)), FileKey(rng.randbytes(32))
    certificate = _issue(authority, name, role, link_key.public_key, key.public_key, rng.getrandbits(158) + 1)
    authority.adopt(certificate)
    return Author(certificate, key)


def _issue(authority: Authority, name: str, role: Role, link: bytes, log: bytes, serial: int) -> DeviceCertificate:
    return issue_device(
        authority.key, authority.root, name=name, link_key=link, log_key=log, roles=frozenset({role}), serial=serial
    )
