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
_PRICES: Final = "product,price,vat\nBeer,6.50,20\nCider,5,20\nLemonade,3.50,10\nCrepe,4.50,10\nBar,0,20\n"
_COMPANY: Final = f"""
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456782"
address = {{ number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }}
proof = "SELF_ATTESTATION"
[[location]]
name = "Main site"
siret = "12345678200010"
address = {{ number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }}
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

    def random_order(self) -> str:
        products = self.rng.sample(_PRODUCTS, self.rng.randint(1, 2))
        return "order " + ", ".join(f"{self.rng.randint(1, 3)} {product}" for product in products)


async def set_up(event: FiscalEvent) -> None:
    """Make the venue with its price list, and enrol every device."""
    venue = str(event.directory / "venue")
    prices = event.directory / "prices.csv"
    prices.write_text(_PRICES, encoding="utf-8")
    set_clock_offset(event.clock_file, 0)
    zones = ("--zone", FIELD, "--zone", VILLAGE)
    await run("venue", "init", venue, "--name", "Riverside", *zones, "--per-tap-cap", PER_TAP_CAP)
    await run("venue", "edit", "--venue", venue, "--fiscal", "fr")
    await run("catalogue", "publish", str(prices), "--venue", venue, "--no-mdns")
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
