"""The fiscal demo's venue: three registers in France and the company that runs them."""

from __future__ import annotations

import random
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.demo.event import PER_TAP_CAP
from mesh.demo.processes import run
from mesh.demo.shifted_clock import set_clock_offset

FIELD: Final = "field"
VILLAGE: Final = "village"
REGISTERS: Final = ("Bar A", "Bar B", "Bar C")
_OTHER_ROLES: Final = {"Courier": "courier", "Gateway": "gateway", "Village": "gateway", "Settlement": "settlement"}
"""Roles by device name. Village is a second gateway, out of the bars' range."""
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
_SELLER: Final = (
    *("--seller-name", "Riverside Festival SAS", "--seller-address", "12 quai de Saône, 69002 Lyon"),
    *("--siret", "12345678200010", "--vat-number", "FR11123456782"),
)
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


@dataclass(frozen=True, slots=True)
class FiscalEvent:
    directory: Path
    rng: random.Random

    def device_directory(self, name: str) -> Path:
        return self.directory / name.lower().replace(" ", "-")

    @property
    def clock_file(self) -> Path:
        """The clock offset file for :mod:`mesh.demo.shifted_clock`."""
        return self.directory / "hours"

    @property
    def voucher_file(self) -> Path:
        return self.directory / "vouchers.csv"

    def voucher_number(self) -> str:
        return self.voucher_file.read_text(encoding="ascii").splitlines()[1].partition(",")[0]

    def random_order(self) -> str:
        products = self.rng.sample(_PRODUCTS, self.rng.randint(1, 2))
        return "order " + ", ".join(f"{self.rng.randint(1, 3)} {product}" for product in products)


async def set_up(event: FiscalEvent) -> None:
    """Create the venue with its price list and a voucher, and enrol every device."""
    venue = str(event.directory / "venue")
    prices = event.directory / "prices.csv"
    prices.write_text(_PRICES, encoding="utf-8")
    set_clock_offset(event.clock_file, 0)
    zones = ("--zone", FIELD, "--zone", VILLAGE)
    await run("venue", "init", venue, "--name", "Riverside", *zones, "--per-tap-cap", PER_TAP_CAP)
    await run("venue", "edit", "--venue", venue, "--fiscal", "fr", *_SELLER)
    await run("catalogue", "publish", str(prices), "--venue", venue, "--no-mdns")
    await run("venue", "vouchers", "1", str(VOUCHER_MINOR / 100), "--venue", venue, "--out", str(event.voucher_file))
    for name, role in {**dict.fromkeys(REGISTERS, "reader"), **_OTHER_ROLES}.items():
        await run(
            "venue", "enrol", name, "--role", role, "--venue", venue, "--device", str(event.device_directory(name))
        )


async def set_up_company(event: FiscalEvent, api: str, key: str, secret: str) -> None:
    """Register the company and its cash registers with the fiscal API."""
    company, account = event.directory / "company.toml", event.directory / "account.key"
    company.write_text(_COMPANY, encoding="utf-8")
    account.touch(mode=0o600)
    account.write_text(f"{key}\n{secret}\n", encoding="ascii")
    options = ("--dir", str(event.device_directory("Settlement")), "--api", api, "--key", str(account))
    await run("fiscal", "setup", str(company), *options)
