"""An event and a library mesh of 0.7 are upgraded one machine at a time, and every sale and edit arrives once.

These are the only tests that run an earlier release. The two releases stay connected, but need not understand each
other: nothing here waits for an entry to pass between them. A machine of 0.7 must only keep working, and lose nothing.
"""

from collections import Counter
from itertools import cycle

import pytest

from mesh.core.kinds import Kind
from mesh.payments.entries.release import THIS_RELEASE
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.releases import find_releases
from tests.support.couriers.browser import open_phone
from tests.support.devices.stored_logs import inspect_directory
from tests.support.night.commands import night, states
from tests.support.paths import TREE
from tests.support.processes import library_member
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, Reader, ledger_report, stop
from tests.support.processes.programs import Program, eventually, free_tcp_ports, run_ok
from tests.support.releases import unpack

pytestmark = [pytest.mark.full, pytest.mark.proves("C11")]
ROLES = {"Ledger": "settlement", "Gateway": "gateway", "Till": "till", "Main Bar": "reader", "Forest Bar": "reader"}
REGISTERS = ("Till", "Main Bar", "Forest Bar")
FLOAT_MINOR = 10_000
PAGE_VERSION = "document.documentElement.dataset.version"


@pytest.fixture
def old_release(tmp_path):
    return unpack("522575ca", tmp_path / "release")


def as_amount(minor):
    return f"{minor / 100:.2f}"


class Festival:
    """An event that 0.7 has created, and the test's own books. Only a courier reaches Forest Bar."""

    def __init__(self, directory, stack, old_release):
        self.directory, self.stack = directory, stack
        self.ledger_port, self.gateway_port = free_tcp_ports(2)
        self.trees = dict.fromkeys(("Office", *ROLES), old_release)
        self.programs, self.registers = {}, {}
        self.guests = cycle(("anna", "ben", "cem"))  # One guest would exceed the offline tap rate.
        self.top_ups, self.sales, self.balances = [], {"Main Bar": [], "Forest Bar": []}, Counter()
        options = ("--name=Riverside", "--zone=main", "--zone=forest", "--per-tap-cap=50")
        run_ok(TAPMESH, "venue", "init", directory / "Office", *options, tree=old_release)
        for name, role in ROLES.items():
            self.office("venue", "enrol", name, f"--role={role}", "--device", directory / name)
        for name in ROLES:
            self._start(name)

    def office(self, *arguments):
        return run_ok(TAPMESH, *arguments, "--venue", self.directory / "Office", tree=self.trees["Office"])

    def publish(self):
        self.office("venue", "publish", "--no-mdns", "--interface", HOST, f"--peer={HOST}:{self.gateway_port}")

    def upgrade(self, name):
        """Restart a machine with this version, as the installer does. The office has no program running."""
        self.trees[name] = TREE
        if name in self.programs:
            stop(self.programs[name])
            self._start(name)

    def _start(self, name):
        gateway = f"{HOST}:{self.gateway_port}"
        main_zone = ("--zone=main", "--no-mdns", "--interface", HOST)
        match name:
            case "Ledger":
                self._start_server(name, "settlement", f"--listen={HOST}:{self.ledger_port}")
            case "Gateway":
                upstream = f"--upstream=https://{HOST}:{self.ledger_port}"
                self._start_server(name, "gateway", *main_zone, f"--listen={gateway}", upstream, f"--phones={HOST}:0")
            case "Forest Bar":
                self._start_register(name, "--zone=forest", "--no-network", "--no-uplink", f"--phones={HOST}:0")
            case _:
                self._start_register(name, *main_zone, f"--peer={gateway}")

    def _start_server(self, name, command, *options):
        arguments = (command, "run", "--dir", self.directory / name, "--json", *options)
        self.programs[name] = self.stack.enter_context(Program(TAPMESH, *arguments, tree=self.trees[name]))
        self.programs[name].until("ready")

    def _start_register(self, name, *options):
        self.registers[name] = Reader(self.directory / name, self.stack, self.trees[name])
        self.programs[name] = self.registers[name].start(*options)

    def courier_page(self, name):
        return self.programs[name].first("phones")["address"]

    def trade(self):
        """The next guest tops up, and buys at each bar. No two amounts are equal."""
        guest, top_up = next(self.guests), 1000 + len(self.top_ups)
        self.top_ups.append(top_up)
        self.balances[guest] += top_up
        self._tap("Till", f"topup {as_amount(top_up)}", guest)
        for bar, sales in self.sales.items():
            price = 100 + len(self.all_sales())
            sales.append(price)
            self.balances[guest] -= price
            self._tap(bar, f"sale {as_amount(price)}", guest)

    def _tap(self, name, order, guest):
        outcome = self.registers[name].tap(order, guest)
        assert (outcome["event"], outcome.get("balance_minor")) == ("green", self.balances[guest]), (name, outcome)

    def all_sales(self):
        return [amount for sales in self.sales.values() for amount in sales]

    def night(self, name="Gateway"):
        """Return this version's `tapmesh night --json` at an upgraded machine."""
        assert self.trees[name] == TREE
        return night(self.directory / name)

    def authors(self, kind, name):
        """Return the names of the machines whose entries of a kind the machine `name` stores."""
        stores = inspect_directory(self.directory / name)
        logs = (log for log in stores.logs() if any(seen.entry.kind == kind for seen in stores.entries(log)))
        return {log.genesis.certificate.name for log in logs}

    def outdated(self):
        """Return the names that the gateway's night report asks to update."""
        texts = [problem["text"] for problem in self.night()["problems"] if problem["code"] == "needs_update"]
        return {name for name in ROLES if any(name in text for text in texts)}

    def releases(self):
        with open_holdings(self.directory / "Gateway") as holdings:
            releases = find_releases(holdings.views, holdings.certificate)
            return {one.name: releases.get(one.serial) for one in holdings.views.devices.all() if one.name in ROLES}

    def ledger(self):
        return ledger_report(self.directory / "Ledger", self.trees["Ledger"])

    def wait_until_settled(self, sales):
        eventually(lambda: self.ledger()["sales_minor"] == sum(sales))


def test_event_is_upgraded_during_a_night(tmp_path, stack, old_release, require_program):
    festival = Festival(tmp_path, stack, old_release)
    phone = stack.enter_context(open_phone(require_program("chromium"), tmp_path / "phone"))
    festival.publish()
    festival.registers["Till"].request(f"float {as_amount(FLOAT_MINOR)}", "drawer")
    festival.trade()
    festival.wait_until_settled(festival.sales["Main Bar"])
    eventually(lambda: {"Main Bar", "Till"} <= festival.authors(Kind.HEARTBEAT, "Gateway"))
    for name in ("Gateway", "Forest Bar"):
        phone.visit(festival.courier_page(name))

    for name in ("Office", "Ledger", "Gateway", "Till", "Main Bar"):
        festival.upgrade(name)
        festival.trade()
        if name == "Gateway":
            assert {"Main Bar", "Till"} <= festival.outdated() <= set(REGISTERS)
    eventually(lambda: festival.outdated() <= {"Forest Bar"})

    # The phone still has the page of 0.7, and the sale that it picked up before the first upgrade.
    visit_with_old_page(phone, festival.courier_page("Gateway"))
    festival.wait_until_settled([*festival.sales["Main Bar"], festival.sales["Forest Bar"][0]])

    festival.upgrade("Forest Bar")
    # The courier must not leave before the first heartbeat, which states the release.
    eventually(lambda: "Forest Bar" in festival.authors(Kind.RELEASE, "Forest Bar"))
    festival.trade()
    festival.publish()
    close_night(festival, phone)
    check_books(festival)
    assert festival.releases() == dict.fromkeys(ROLES, THIS_RELEASE)


def visit_with_old_page(phone, url):
    """Visit a device, whose page must replace the phone's."""
    old_version = phone.page.run(PAGE_VERSION)
    phone.join(url)
    phone.page.until(f"{PAGE_VERSION} !== {old_version!r}")
    phone.page.watch_errors()
    phone.visit(url)


def close_night(festival, phone):
    festival.registers["Till"].request(f"count {as_amount(FLOAT_MINOR + sum(festival.top_ups))}", "report")
    for register in festival.registers.values():
        register.request("close", "closed")
    for name in ("Forest Bar", "Gateway"):
        phone.visit(festival.courier_page(name))
    eventually(lambda: festival.night()["is_complete"])
    report = festival.night()
    assert (report["night"], states(report)) == (1, dict.fromkeys(REGISTERS, "closed"))
    assert report["problems"] == report["cases"] == report["losses"] == []

    archive, root = festival.directory / "night-1.zip", festival.directory / "venue.pem"
    run_ok(TAPMESH, "night", "close", festival.directory / "Gateway", "--out", archive)
    festival.office("venue", "root", "--out", root)
    run_ok(TAPMESH, "night", "verify", archive, "--root", root)


def check_books(festival):
    ledger = festival.ledger()
    assert ledger["taps"] == len(festival.top_ups) + len(festival.all_sales())
    assert {account: amount for account, amount in ledger["accounts"].items() if amount} == {
        "top_up_cash": sum(festival.top_ups),
        "venue_sales": -sum(festival.all_sales()),
        "card_liability": -festival.balances.total(),
    }
    assert {bar["device"]: bar["sold_minor"] for bar in ledger["sold"]} == {
        bar: sum(sales) for bar, sales in festival.sales.items()
    }
    assert sorted(wristband["left_minor"] for wristband in ledger["left"]) == sorted(festival.balances.values())
    assert [drawer["difference_minor"] for drawer in ledger["drawers"]] == [0]
    assert ledger["conflicts"] == ledger["named"] == ledger["contested"] == ledger["set_aside"] == []
    run_ok(TAPMESH, "settlement", "verify", "--dir", festival.directory / "Ledger")


class Mesh:
    """A library mesh that 0.7 has created. The hut keeps a link to the valley, and the summit syncs only when told."""

    names = ("valley", "hut", "summit")

    def __init__(self, directory, stack, old_release):
        self.directory, self.stack = directory, stack
        self.ports = dict(zip(self.names, free_tcp_ports(len(self.names)), strict=True))
        self.members, self.authors = {}, {}
        self.forwarded = {name: [] for name in self.names}
        run_ok(f"{library_member.__name__}:create_mesh", directory, *self.names, tree=old_release)
        for name in self.names:
            self._start(name, old_release)

    def _start(self, name, tree):
        peers = [self.ports["valley"]] if name == "hut" else []
        member = Program(f"{library_member.__name__}:serve", self.directory / name, self.ports[name], *peers, tree=tree)
        self.members[name] = self.stack.enter_context(member)
        member.until("ready")

    def upgrade(self, name):
        self.members[name].stdin.close()
        assert self.members[name].wait() == 0, self.members[name].stderr.read()
        self._start(name, TREE)

    def edit(self):
        for name, member in self.members.items():
            label = f"{name}-{len(self.authors)}"
            member.request(f"edit {label}", "edited")
            self.authors[label] = name

    def sync(self):
        for name in ("hut", "summit", "hut"):
            self.members[name].request(f"sync {self.ports['valley']}", "synced")

    def forward(self):
        for name, member in self.members.items():
            self.forwarded[name] += member.request("forward", "forwarded")["ids"]


def test_library_mesh_is_upgraded_member_by_member(tmp_path, stack, old_release):
    mesh = Mesh(tmp_path, stack, old_release)
    mesh.edit()
    mesh.sync()
    for name in mesh.names:
        mesh.forward()
        mesh.edit()  # The forwarders have yet to send these when the member is upgraded.
        mesh.upgrade(name)
    mesh.edit()
    mesh.sync()
    mesh.forward()

    once_each = Counter(mesh.authors.keys())
    for name, member in mesh.members.items():
        shown = member.request("show", "shown")
        assert shown["map"] == mesh.authors, name
        assert Counter(shown["document"]) == Counter(shown["entries"]) == once_each, name
        assert Counter(mesh.forwarded[name]) == dict.fromkeys(shown["ids"], 1), name
