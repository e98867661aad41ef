"""Creates the festival's venue with the office's own code: its configuration, price list and devices."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import Final

from mesh.bench.festival.authors import Author
from mesh.bench.festival.layout import FAR_ZONE, MAIN_ZONE, DeviceName, FestivalDirectory
from mesh.core.certificate import VenueRoot
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import LOG_KEY_FILE, FileKey, load_private_key
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, Authority, open_authority
from mesh.shell.office.manager import open_manager
from mesh.shell.office.venue import accept_response, create_venue, repeat_response
from mesh.shell.service.settings import SETTINGS_FILE
from mesh.views.config.automerge_document import ConfigFields
from mesh.views.config.document import VenueConfig

PRODUCTS: Final = tuple(
    Product(number, f"Drink {number}", "Drinks", 300 + 10 * number, 2000) for number in range(1, 41)
)
CUP: Final = Product(len(PRODUCTS) + 1, "Cup", "", 100, 2000)
READERS_PER_TILL: Final = 7
_CONFIG: Final = ConfigFields("Riverside", "EUR", 2, (FAR_ZONE, MAIN_ZONE), 10_000, event=b"", card_id_key=b"")
_ROLES: Final = {
    DeviceName.BAR: Role.READER,
    DeviceName.FAR_BAR: Role.READER,
    DeviceName.SPARE: Role.READER,
    DeviceName.GATEWAY: Role.GATEWAY,
    DeviceName.SETTLEMENT: Role.SETTLEMENT,
}


@dataclass(frozen=True, slots=True)
class Venue:
    root: VenueRoot
    config: VenueConfig
    catalogue_digest: bytes
    voucher_key: bytes
    devices: dict[DeviceName, Author]
    bars: list[Author]
    """The bars that have no directory."""
    tills: list[Author]


async def create_festival_venue(directory: FestivalDirectory, readers: int, rng: Random) -> Venue:
    """Enrol the named devices, and enough others for `readers` bars and tills, not counting the spare."""
    root = await create_venue(directory.office, "office", _CONFIG)
    authority = open_authority(directory.office / AUTHORITY_DIRECTORY)
    devices = {name: _enrol_with_directory(authority, directory, name) for name in DeviceName}
    till_count = max(1, readers // READERS_PER_TILL)
    tills = [_enrol_key(authority, Role.TILL, number, rng) for number in range(till_count)]
    bars = [_enrol_key(authority, Role.READER, number, rng) for number in range(readers - till_count - 2)]
    prices = Catalogue((*PRODUCTS, CUP)).encode()
    async with open_manager(directory.office) as manager:
        await manager.append(Lane.CONTROL, Kind.CATALOGUE, prices)
        config = manager.venue.document()
        assert config is not None
        voucher_key = manager.views.card_mac_key(config)
        assert voucher_key is not None
    for name in DeviceName:
        _, response = await repeat_response(directory.office, name)
        accept_response(directory.device(name), response)
    return Venue(root, config, decode_catalogue(prices).digest, voucher_key, devices, bars, tills)


def _enrol_with_directory(authority: Authority, directory: FestivalDirectory, name: DeviceName) -> Author:
    path = directory.device(name)
    certificate = authority.sign_request(make_device(path, name.value), frozenset({_ROLES[name]}))
    if name is not DeviceName.SETTLEMENT:
        zone = FAR_ZONE if name is DeviceName.FAR_BAR else MAIN_ZONE
        (path / SETTINGS_FILE).write_text(f'zone = "{zone}"\n', encoding="ascii")
    return Author(certificate, FileKey(load_private_key(path / LOG_KEY_FILE).private_bytes_raw()))


def _enrol_key(authority: Authority, role: Role, number: int, rng: Random) -> Author:
    key = FileKey(rng.randbytes(32))
    certificate = issue_device(
        authority.key,
        authority.root,
        name=f"{role.value} {number + 1}",
        link_key=FileKey(rng.randbytes(32)).public_key,
        log_key=key.public_key,
        roles=frozenset({role}),
        serial=rng.getrandbits(158) + 1,
    )
    authority.adopt(certificate)
    return Author(certificate, key)
