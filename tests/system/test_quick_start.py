"""Follow docs/QUICKSTART.md on three blank Debian 13 machines without internet, through two events.

The commands and the devices come from that page. The machines get only the archive and their join codes. Each board has
an emulated PN532 on a serial port, but no display or browser: the test uses the WebSocket of the register's page.
"""

import hashlib
import html
import json
import platform
import re
import shutil
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from reader.chips.image import blank_image
from reader.chips.timing import Chip
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.radio import Memory
from tests.support.machines.nspawn import machines, unavailable_reason, wait_until
from tests.support.machines.quick_start import DEVICES, Organiser, commands
from tests.support.machines.register import Register
from tests.support.paths import TREE

PRICES = {"Beer": 455, "Fries": 320}
DEVICE_DIRECTORY = "/var/lib/tapmesh/device"
RETIRED_DIRECTORY = "/var/lib/tapmesh/retired"
NEWER_VERSION = "999.0"
LAPTOP_INSTALL, OFFICE, LAPTOP_SETUP = commands("laptop")
INSTALL, SETUP = commands("board")
(RETIRE,) = commands("board", "afterwards")
LAPTOP_RETIRE, NEXT_OFFICE = commands("laptop", "afterwards")


def money(minor):
    return f"{minor // 100}.{minor % 100:02}"


def build_archive(directory, *options):
    """Run the recipe of `make package` for Debian 13 on this architecture, and return the unpacked archive."""
    target = ("--arch", platform.machine(), "--python", "3.13", "--output", directory)
    command = [sys.executable, "-m", "tools.package", *target, *options]
    subprocess.run(command, cwd=TREE, check=True, timeout=10 * DEADLINE_S)
    (archive,) = directory.iterdir()
    subprocess.run(["tar", "-xf", archive, "-C", directory], check=True)
    archive.unlink()
    (unpacked,) = directory.iterdir()
    return unpacked


class Event:
    """One event's office, and the test's own books of what guests paid."""

    def __init__(self, name, office):
        self.name, self.office = name, office
        self.wristbands, self.balances, self.sold, self.topped_up = {}, Counter(), Counter(), 0

    def create(self):
        """Fill in the office's forms, and return the join codes by device name."""
        office = self.office
        backup = office.submit(office.get("/"), "/create", name=self.name)
        assert office.get("/backup/download").status == 200
        lists = office.submit(backup, "/backup/confirm", stored="on")
        rows = "".join(f"{product},{money(price)}\n" for product, price in PRICES.items())
        office.confirm(office.submit(lists, "/lists/prices", list=f"product,price\n{rows}".encode()))
        return {name: self._add_device(name, labels) for name, labels in DEVICES.items()}

    def _add_device(self, name, labels):
        page = self.office.get("/devices")
        boxes = re.findall(r'name="role" value="(\w+)"[^>]*> <span>(.+?):', page.html)
        roles = {html.unescape(label): role for role, label in boxes}
        slip = self.office.submit(page, "/devices/add", name=name, role=[roles[label] for label in labels])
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
        self.office.wait_for("/", f" {money(self.sold.total())} in the ledger")

    def assert_matches(self, laptop, directory):
        """Compare the books with the ledger in this directory."""
        report = json.loads(laptop.run(f"tapmesh settlement show --json --dir {directory}", user="tapmesh").stdout)
        assert {bar["device"]: bar["owed_minor"] for bar in report["sold"] if bar["owed_minor"]} == self.sold
        assert sorted(wristband["left_minor"] for wristband in report["left"]) == sorted(self.balances.values())
        assert {account: minor for account, minor in report["accounts"].items() if minor} == {
            "top_up_cash": self.topped_up,
            "venue_sales": -self.sold.total(),
            "card_liability": -self.balances.total(),
        }


class Site:
    def __init__(self, directory, stack):
        self.archives, self.organiser = directory / "archives", Organiser()
        stack.callback(shutil.rmtree, self.archives, ignore_errors=True)
        self.archive = build_archive(self.archives / "first")
        self.machines = stack.enter_context(machines(directory, "laptop", "bar-a", "bar-b", boot=False))
        self.laptop, *boards = self.machines
        self.bars = self.a, self.b = [
            stack.enter_context(closing(Register(board, name)))
            for board, name in zip(boards, ("Bar A", "Bar B"), strict=True)
        ]
        for machine in self.machines:
            machine.insert_stick(self.archive)
            machine.boot()

    def set_up(self, machine, command, code):
        output = self.organiser.type(machine, command, code).stdout
        assert output.splitlines()[-1].startswith("READY") and output.count("READY") == 1, output

    def retire(self, machine, command):
        """A device refuses until the ledger's last acknowledgement has reached it, so try again."""
        attempts = []

        def is_retired():
            attempts.append(self.organiser.type(machine, command, check=False))
            assert attempts[-1].returncode in {0, 2}, attempts[-1].stdout
            return attempts[-1].returncode == 0

        wait_until(is_retired, lambda: attempts[-1].stdout)


def as_service(machine, command):
    """Run a command that only inspects a device, and parse its JSON."""
    return json.loads(machine.run(f"{command} --json", user="tapmesh", check=False).stdout)


def reader_invocation(bar):
    return bar.machine.run("systemctl show --value --property=InvocationID tapmesh-reader@device").stdout


def assert_blank_and_offline(machine):
    assert machine.run(". /etc/os-release; echo $ID $VERSION_ID").stdout == "debian 13\n"
    assert machine.run("command -v tapmesh pip pip3 cc", check=False).stdout == ""
    routes = json.loads(machine.run("ip -4 -json route").stdout) + json.loads(machine.run("ip -6 -json route").stdout)
    assert {(route["dst"], route["dev"]) for route in routes} == {("10.88.0.0/16", "eth0"), ("fe80::/64", "eth0")}


def reach_first_settled_sale(site, event):
    codes = event.create()
    site.set_up(site.laptop, LAPTOP_SETUP, codes["Laptop"])
    for bar in site.bars:
        site.organiser.type(bar.machine, INSTALL)
        site.set_up(bar.machine, SETUP, codes[bar.name])
        bar.machine.insert_stick()
    event.top_up(site.a, "ada", 3000)
    event.sell(site.b, "ada", 1, "Beer")
    event.wait_until_settled()
    assert [len(site.organiser.typed[bar.machine.name]) for bar in site.bars] == [2, 2]
    # The service's user cannot enter the organiser's home directory.
    site.a.machine.run(f"chmod 700 . && sudo -u tapmesh tapmesh doctor --no-network --dir {DEVICE_DIRECTORY}")


def cut_power(site, event):
    """The power fails while the board has the only copy of a top-up and a sale."""
    site.a.machine.unplug_cable()
    event.top_up(site.a, "ben", 2550, Chip.NTAG213)
    event.sell(site.a, "ben", 2, "Fries")
    site.a.machine.cut_power()
    site.a.machine.plug_in_cable()
    site.a.machine.boot()
    event.sell(site.a, "ben", 1, "Beer")
    event.wait_until_settled()


def refuse_damaged_upgrade(site, event, newer):
    board, invocation = site.b.machine, reader_invocation(site.b)
    board.insert_stick(newer)
    (wheel,) = board.stick.glob("*/wheels/tapmesh-*.whl")
    wheel.write_bytes(wheel.read_bytes()[:-1000])
    refusal = site.organiser.type(board, INSTALL, check=False)
    assert refusal.returncode == 2 and wheel.name in refusal.stdout, refusal.stdout
    event.sell(site.b, "ada", 1, "Fries")
    assert reader_invocation(site.b) == invocation


def upgrade(site, event, newer):
    board, invocation = site.b.machine, reader_invocation(site.a)
    board.insert_stick(site.archive, newer)
    versions = board.path("/opt/tapmesh/versions")
    with ThreadPoolExecutor() as pool:
        upgrading = pool.submit(site.organiser.type, board, INSTALL)
        wait_until(lambda: upgrading.done() or any(versions.glob(f"{NEWER_VERSION}*")))
        event.sell(site.a, "ben", 1, "Fries")
        upgrading.result()
    event.sell(site.b, "ada", 2, "Beer")
    event.wait_until_settled()
    status = as_service(board, f"tapmesh status --dir {DEVICE_DIRECTORY}")
    assert (status["running"], status["tapmesh_version"]) == (True, NEWER_VERSION)
    assert reader_invocation(site.a) == invocation


def refuse_to_retire_with_unsettled_sale(site, event):
    board = site.b.machine
    board.unplug_cable()
    event.sell(site.b, "ada", 1, "Fries")
    refusal = site.organiser.type(board, RETIRE, check=False)
    assert refusal.returncode == 2 and "settled" in refusal.stdout, refusal.stdout
    board.plug_in_cable()
    event.sell(site.b, "ben", 1, "Beer")
    event.wait_until_settled()


def close_night(site, event):
    for bar in site.bars:
        with bar.page() as page:
            page.command("close")
    closing_page = event.office.wait_for("/closing", "Night 1: complete")
    archived = event.office.confirm(event.office.submit(closing_page, "/closing/archive"))
    assert "Download night-1.zip" in archived.text
    event.assert_matches(site.laptop, DEVICE_DIRECTORY)


def sell_at_second_event(site, event):
    """The boards swap their roles."""
    codes = event.create()
    site.a.name, site.b.name = site.b.name, site.a.name
    site.set_up(site.laptop, LAPTOP_SETUP, codes["Laptop"])
    for bar in (site.b, site.a):
        site.set_up(bar.machine, SETUP, codes[bar.name])
    event.top_up(site.b, "cem", 2000)
    event.sell(site.a, "cem", 3, "Fries")
    event.wait_until_settled()
    event.assert_matches(site.laptop, DEVICE_DIRECTORY)


def assert_first_event_is_kept(site, event, names):
    event.assert_matches(site.laptop, f"{RETIRED_DIRECTORY}/*")
    for bar, name in zip(site.bars, names, strict=True):
        night = as_service(bar.machine, f"tapmesh night --dir {RETIRED_DIRECTORY}/*")
        (device,) = [device for device in night["devices"] if device["name"] == name]
        assert device["money"]["sales_minor"] == event.sold[name]
    assert any(site.laptop.path("/home/organiser/event").rglob("night-1.zip"))


@pytest.mark.timeout(30 * DEADLINE_S)
@pytest.mark.full
@pytest.mark.proves("C12")
def test_blank_boards_sell_after_two_commands_and_move_to_the_next_event(tmp_path, stack, require_system):
    lacking = unavailable_reason()
    require_system(not lacking, lacking)
    site = Site(tmp_path, stack)
    for machine in site.machines:
        assert_blank_and_offline(machine)
    site.organiser.type(site.laptop, LAPTOP_INSTALL)
    with site.organiser.office(site.laptop, OFFICE) as office:
        first = Event("Riverside", office)
        reach_first_settled_sale(site, first)
        cut_power(site, first)
        newer = build_archive(site.archives / "newer", "--version", NEWER_VERSION)
        refuse_damaged_upgrade(site, first, newer)
        upgrade(site, first, newer)
        refuse_to_retire_with_unsettled_sale(site, first)
        close_night(site, first)
        for bar in site.bars:
            site.retire(bar.machine, RETIRE)
    site.retire(site.laptop, LAPTOP_RETIRE)
    with site.organiser.office(site.laptop, NEXT_OFFICE) as office:
        sell_at_second_event(site, Event("Harbour", office))
    assert_first_event_is_kept(site, first, ("Bar A", "Bar B"))
