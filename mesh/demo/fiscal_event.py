"""The fiscal demo's venue: three registers in France and the company that runs them."""

from pathlib import Path
from random import Random
from typing import Final

from mesh.core.kinds import Role
from mesh.demo.event import Device, directory_of
from mesh.demo.processes import run
from mesh.office.settings import SettingsChange, change_settings

FIELD: Final = "field"
VILLAGE: Final = "village"
REGISTERS: Final = ("Bar A", "Bar B", "Bar C")
DEVICES: Final = {
    **dict.fromkeys(REGISTERS, Device(Role.READER, FIELD)),
    "Courier": Device(Role.COURIER, FIELD),
    "Gateway": Device(Role.GATEWAY, FIELD),
    "Village": Device(Role.GATEWAY, VILLAGE),
    "Settlement": Device(Role.SETTLEMENT),
}
_PRODUCTS: Final = ("Beer", "Cider", "Lemonade", "Crepe")
_PRICES: Final = """\
product,price,vat,deposit
Beer,6.50,20,Cup
Cider,5,20,Cup
Lemonade,3.50,10,
Crepe,4.50,10,
Cup,2,,
Bar,0,20,
"""
VOUCHER_MINOR: Final = 500
_ADDRESS: Final = '{ number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }'
_SETTINGS: Final = {
    "fiscal": "fr",
    "seller_name": "Riverside Festival SAS",
    "seller_address": "12 quai de Saône, 69002 Lyon",
    "siret": "12345678200010",
    "vat_number": "FR11123456782",
}
_COMPANY: Final = f"""
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456782"
address = {_ADDRESS}
fiscal_year_starts = "01-01"
proof = "SELF_ATTESTATION"
[[location]]
name = "Main site"
siret = "12345678200010"
address = {_ADDRESS}
registers = [{", ".join(f'"{name}"' for name in REGISTERS)}]
"""


def random_order(rng: Random) -> str:
    products = rng.sample(_PRODUCTS, rng.randint(1, 2))
    return "order " + ", ".join(f"{rng.randint(1, 3)} {product}" for product in products)


async def configure_venue(venue: Path) -> None:
    """Switch fiscal mode on, and publish the price list."""
    await change_settings(venue, SettingsChange(typed=_SETTINGS))
    prices = venue.parent / "prices.csv"
    prices.write_text(_PRICES, encoding="utf-8")
    await run("catalogue", "publish", prices, "--venue", venue, "--no-mdns")


async def set_up_company(site: Path, api: str, key: str, secret: str) -> None:
    """Register the company and its cash registers with the fiscal API."""
    company, account = site / "company.toml", site / "account.key"
    company.write_text(_COMPANY, encoding="utf-8")
    account.touch(mode=0o600)
    account.write_text(f"{key}\n{secret}\n", encoding="ascii")
    await run("fiscal", "setup", company, "--dir", directory_of(site, "Settlement"), "--api", api, "--key", account)
