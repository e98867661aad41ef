"""The quick start's event, as its organiser and its guests see it."""

import hashlib
import html
import json
import re
from collections import Counter

from reader.chips.image import blank_image
from reader.chips.timing import Chip
from tests.support.backups import back_up_in_office
from tests.support.hardware.radio import Memory
from tests.support.machines.nspawn import wait_until
from tests.support.machines.quick_start import DEVICES
from tests.support.wording import Figure

PRICES = {"Beer": 455, "Fries": 320}


def money(minor):
    return f"{minor // 100}.{minor % 100:02}"


class Event:
    """One event's office, and the test's own books of what guests paid."""

    def __init__(self, name, office):
        self.name, self.office = name, office
        self.wristbands, self.balances, self.sold, self.topped_up = {}, Counter(), Counter(), 0

    def create(self, *, keep_ledger="on", be_register=None):
        """Fill in the office's forms, and return the join codes by device name."""
        office = self.office
        office.submit(office.get("/"), "/create", name=self.name, keep_ledger=keep_ledger, be_register=be_register)
        back_up_in_office(office)
        lists = office.get("/lists")
        rows = "".join(f"{product},{money(price)}\n" for product, price in PRICES.items())
        office.confirm(office.submit(lists, "/lists/prices", list=f"product,price\n{rows}".encode()))
        return {name: self._add_device(name, label) for name, label in (DEVICES | {"Laptop": "Server"}).items()}

    def _add_device(self, name, label):
        page = self.office.get("/devices")
        choices = re.findall(r'name="kind" value="(\w+)"[^>]*> <span>(.+?):', page.html)
        kinds = {html.unescape(text): kind for kind, text in choices}
        slip = self.office.submit(page, "/devices/add", name=name, kind=kinds[label])
        return re.search(r"(?:\w{5}-){4}\w{5}", slip.text)[0]

    def top_up(self, till, guest, minor, chip=Chip.NTAG424):
        self.wristbands[guest] = Memory(blank_image(hashlib.sha256((guest + self.name).encode()).digest()[:8], chip))
        till.pay(f"topup {money(minor)}", self.wristbands[guest])
        self.balances[guest] += minor
        self.topped_up += minor

    def sell(self, bar, guest, quantity, product):
        wait_until(lambda: (bar.fetch("/prices") or {}).get("products"), bar.machine.journal)
        bar.pay(f"order {quantity} {product}", self.wristbands[guest])
        self.balances[guest] -= quantity * PRICES[product]
        self.sold[bar.name] += quantity * PRICES[product]

    def wait_until_settled(self):
        self.office.wait_for("/", f" {money(self.sold.total())} {Figure.IN_LEDGER}")

    def assert_matches(self, laptop, directory, user="tapmesh"):
        """Compare the books with the ledger in this directory."""
        report = json.loads(laptop.run(f"tapmesh settlement show --json --dir {directory}", user=user).stdout)
        assert {bar["device"]: bar["owed_minor"] for bar in report["sold"] if bar["owed_minor"]} == self.sold
        assert sorted(wristband["left_minor"] for wristband in report["left"]) == sorted(self.balances.values())
        assert {account: minor for account, minor in report["accounts"].items() if minor} == {
            "top_up_cash": self.topped_up,
            "venue_sales": -self.sold.total(),
            "card_liability": -self.balances.total(),
        }
