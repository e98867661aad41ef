"""The festival's devices, network, price list and tickets, and the configuration of its event."""

from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.demo.event import NORTH, OFFICE, SOUTH, Device, EventProfile
from mesh.office.list_import import import_delivery, import_prices
from mesh.office.manager import open_manager
from mesh.office.payouts.claims import update_payer
from mesh.office.settings import SettingsChange, change_settings
from mesh.office.tickets.importing import import_credit
from mesh.office.tickets.shop_list import read_shop_list
from mesh.office.traders.actions import assign
from mesh.office.traders.office import at_office
from mesh.office.venue import edit_document, read_config
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.views.config.automerge_document import ConfigEdit

TILL: Final = "Till"
MAIN_BAR: Final = "Main Bar"
BEACH_BAR: Final = "Beach Bar"
GATEWAY: Final = "Gateway"
LEDGER: Final = "Ledger"
SERVER: Final = "Server"
COURIER: Final = "Courier"
BARS: Final = (MAIN_BAR, BEACH_BAR)
REGISTERS: Final = (TILL, *BARS)
GATE: Final = "gate"
DEVICES: Final = {
    TILL: Device(Role.TILL, NORTH),
    MAIN_BAR: Device(Role.READER, NORTH),
    BEACH_BAR: Device(Role.READER, SOUTH),
    GATEWAY: Device(Role.GATEWAY, GATE),
    LEDGER: Device(Role.SETTLEMENT),
}
PLAYED_DEVICES: Final = DEVICES | {SERVER: Device(Role.GATEWAY, GATE)}
"""A second gateway stands beside the ledger, and serves the phone uplink."""
SCRIPTED_DEVICES: Final = DEVICES | {COURIER: Device(Role.COURIER, NORTH)}
"""A script needs no browser, so a courier device walks with the phone."""
ZONES: Final = {name: device.zone for name, device in DEVICES.items() if device.zone}
"""The devices that a courier can visit."""
UPLINK: Final = "uplink"
NETWORKS: Final = (NORTH, SOUTH, UPLINK)
MOBILE_DATA: Final = "mobile data"
LINKS: Final = {
    (TILL, MAIN_BAR): {NORTH},
    (TILL, GATEWAY): {NORTH},
    (MAIN_BAR, GATEWAY): {NORTH},
    (BEACH_BAR, MAIN_BAR): {NORTH, SOUTH},
    (BEACH_BAR, GATEWAY): {SOUTH},
    (GATEWAY, LEDGER): {UPLINK},
}
"""The networks that each link needs. Its first device dials the second."""
OFFICE_LINKS: Final = {(OFFICE, name): {zone} for name, zone in ZONES.items()}
"""The office stands beside the gateway, and reaches the same devices."""


class Product(NamedTuple):
    name: str
    price: str
    vat: str
    bar: str
    stock: int
    deposit: str = ""


CUP: Final = "Cup"
PRODUCTS: Final = (
    Product("Lager", "5.50", "19", MAIN_BAR, 1800),
    Product("Pale ale", "6.50", "19", MAIN_BAR, 960),
    Product("Cola", "4.00", "19", MAIN_BAR, 600, CUP),
    Product("Pretzel", "3.50", "7", MAIN_BAR, 400),
    Product("Mojito", "9.00", "19", BEACH_BAR, 800),
    Product("Spritz", "8.00", "19", BEACH_BAR, 960),
    Product("Water", "2.50", "19", BEACH_BAR, 720, CUP),
    Product("Nachos", "7.00", "7", BEACH_BAR, 400),
)
"""Four for each bar, which fit on one page of a small screen."""


class Ticket(NamedTuple):
    code: str
    euros: int


VISITOR_TICKET: Final = Ticket("RIVER-7K4M-Q2XD", 25)
TICKETS: Final = (VISITOR_TICKET, Ticket("RIVER-3H9P-W6TB", 40), Ticket("RIVER-8C5N-F4RJ", 60))
"""The ticket shop's list. The other guests never arrive, so the office shows their credit as not loaded."""
_PAYER_IBAN: Final = "DE89370400440532013000"
"""The IBAN registry's example. It appears in no bank file."""


async def configure_venue(profile: EventProfile, addresses: dict[str, str], venue: Path) -> None:
    """Publish the tickets and prices, and store an account to pay from. `addresses` are venue settings."""
    await edit_document(venue, ConfigEdit(is_sample=True))
    update_payer(venue, {"name": profile.name, "iban": _PAYER_IBAN})
    await change_settings(venue, SettingsChange(typed={**addresses, "register_language": profile.register_language}))
    await trio.to_thread.run_sync(_publish_tickets, profile, venue)
    if profile.prices is None:
        await _set_up_riverside(venue)
        return
    async with open_manager(venue) as manager:
        await manager.append(Lane.CONTROL, Kind.CATALOGUE, profile.prices.encode())


async def _set_up_riverside(venue: Path) -> None:
    """Publish its prices and stock, and let a trader run one bar."""
    await trio.to_thread.run_sync(_publish_lists, venue)
    for_commission = partial(assign, nights=None, rate=1000, vat_rate=1900, is_on_net=False)
    await at_office(venue, partial(for_commission, name="Sunset Drinks", bars=[BEACH_BAR]))


def _publish_lists(venue: Path) -> None:
    prices = [(one.name, one.price, one.vat, one.bar, one.deposit) for one in PRODUCTS]
    cup = (CUP, "2.00", "19", "", "")
    import_prices(venue, encode_csv([("product", "price", "vat", "bars", "deposit"), *prices, cup]), _ignore, _ignore)
    stock = [(one.bar, one.name, one.stock) for one in PRODUCTS]
    import_delivery(venue, encode_csv([("bar", "product", "number"), *stock]), _ignore, _ignore, again=False)


def _publish_tickets(profile: EventProfile, venue: Path) -> None:
    rows = [(ticket.code, profile.worth(ticket.euros)) for ticket in TICKETS]
    shop = read_shop_list(encode_csv([("ticket code", "credit"), *rows]), read_config(venue).card_id_key)
    import_credit(venue, shop, (), _ignore, withdraw_absent=False)


def _ignore(*_: object) -> None:
    """Nobody reviews these lists."""
