"""A courier who only follows the page: real readers, a gateway and the ledger, with Chromium as the phone."""

import json
from itertools import count

import pytest

from mesh.payments.service.program import ACCESS_POINT
from tests.support.couriers.phones import GATEWAY_HEADLINES, LEDGER, TO_A_GATEWAY, phone, present, until_headline
from tests.support.network.lan import INTERFACE
from tests.support.processes.commands import GATEWAY, SETTLEMENT, TAPMESH
from tests.support.processes.deployment import enrol, load_bootstrap_bundle
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.processes.readers import clone, enrol_bar, make_venue
from tests.support.wording import Courier

__all__ = ["phone"]
pytestmark = pytest.mark.full
MAIN, FOREST = "field", "Forêt"
NETWORKS = {MAIN: "main", FOREST: "forest"}

PAUSE_BEFORE_NEXT_PLAN = """{
  const original = sendInventory;
  sendInventory = () => new Promise((resolve) => { window.resume = resolve; sendInventory = original; }).then(original);
  state = "";
}"""
"""Stops the page between two requests of a round, as a locked screen does."""


class Site:
    """The main zone has a bar, the gateway and the ledger. The forest has two bars, of which one serves phones."""

    def __init__(self, lan, programs, directory, phone):
        self.directory, self.phone, self.venue = directory, phone, make_venue(directory / "venue", "Riverside")
        run_ok(TAPMESH, "venue", "edit", "--add-zone", FOREST, "--venue", self.venue)
        self.main, self.forest, self.truck = (
            enrol_bar(self.venue, lan.host(name, network), directory, programs)
            for name, network in (("Main Bar", "main"), ("Forest Bar", "forest"), ("Food Truck", "forest"))
        )
        for name in ("gateway", "settlement"):
            enrol(self.venue, name, name)
        self.pictures = count()
        gate = lan.host("gate", "main")
        for host in (gate, self.forest.host):
            host.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
        options = ("--dir", directory / "settlement", "--listen", LEDGER, "--json")
        programs.enter_context(gate.program(SETTLEMENT, "run", *options)).until("ready")
        options = ("--dir", directory / "gateway", "--upstream", f"https://{LEDGER}", "--json", "--until-eof")
        gateway = programs.enter_context(gate.program(GATEWAY, "run", *options, "--zone", MAIN, "--phones"))
        self.main.open("--zone", MAIN)
        self.forest.open("--zone", FOREST, "--phones")
        self.truck.open("--zone", FOREST)
        for program in (gateway, self.forest.running):
            program.until("phones")
        for bar in (self.main, self.truck):
            bar.running.until("met")

    def sell(self, bar, wristband, *orders):
        outcome = present(bar, self.directory / wristband, *orders)
        return outcome.get("reason", outcome["event"])

    def walk(self, page, zone):
        self.phone.walk(NETWORKS[zone])
        page.until(f"here?.zone === {json.dumps(zone)} && visit.isSynced")

    def follow(self, page):
        """Walk wherever the page says, until it asks for nothing more. Return each zone with the amount shown."""
        route = []
        while len(route) < 5:
            page.until(f"visit.isSynced && /^({'|'.join(Courier)})/.test(element('#word').textContent)")
            word, amount = page.run("[element('#word').textContent, element('#sum').textContent]")
            page.picture(self.directory / f"route-{next(self.pictures)}.png")
            if word.startswith(f"{Courier.GO_TO} "):
                zone = MAIN if word in GATEWAY_HEADLINES else word.removeprefix(f"{Courier.GO_TO} ")
                route.append((zone, amount))
                self.walk(page, zone)
            elif word in {Courier.ARRIVED, Courier.NOTHING_TO_CARRY}:
                break
        return route

    def revoke(self, name):
        """Enrol and revoke a reader. The main zone learns of it by a file."""
        enrol(self.venue, name, "reader")
        run_ok(TAPMESH, "venue", "revoke", name, "--venue", self.venue, "--out", self.directory / f"{name}.revocation")
        load_bootstrap_bundle(self.venue, self.main.directory)

    def backlogs(self):
        """Return the types of the updates that whole zones lack, according to the gateway's night report."""
        report = json.loads(run(TAPMESH, "night", self.directory / "gateway", "--json").stdout)
        return [
            (backlog["zone"], update["type"])
            for backlog in report["backlogs"]
            for update in backlog["updates"]
            if update["is_whole_zone"]
        ]


def text(page, selector):
    return page.run(f"element({selector!r}).textContent")


def until_carrying(page, amount):
    """Until the forest has heard of the gateway, the page names the zone that it has had no contact with."""
    to_main = f"({TO_A_GATEWAY} || element('#word').textContent === '{Courier.GO_TO} {MAIN}')"
    page.until(f"{to_main} && element('#sum').textContent === {amount!r}")


@pytest.fixture
def site(place, programs, tmp_path, phone):
    return Site(place, programs, tmp_path, phone)


@pytest.mark.proves("C6")
def test_courier_who_follows_the_page_gets_a_clone_declined_in_both_zones(site, phone, tmp_path):
    assert site.sell(site.main, "original", "topup 50.00") == "green"
    clone(tmp_path / "original", tmp_path / "clone")
    assert site.sell(site.truck, "clone", "sale 8.00") == "green"
    phone.walk("forest")
    page = phone.open()
    until_carrying(page, "8.00")
    assert site.sell(site.main, "original", "sale 6.50") == "green"

    site.walk(page, MAIN)
    until_headline(page, f"{Courier.GO_TO} {FOREST}")
    assert "1 blocked wristband" in text(page, "#say")
    eventually(lambda: site.backlogs() == [(FOREST, "block")])
    assert site.sell(site.forest, "clone", "sale 11.00") == "green", "the forest does not know yet"
    page.until("![...carried.values()].some((chunk) => chunk.open)")

    assert site.follow(page) == [(FOREST, ""), (MAIN, "11.00"), (FOREST, "")]
    for bar in (site.main, site.forest, site.truck):
        assert [site.sell(bar, copy, "sale 1.00") for copy in ("original", "clone")] == ["held", "held"], bar.name
    assert "may not have reached" not in text(page, "#remark")
    assert (text(page, "#word"), text(page, "#sum")) == (Courier.ARRIVED, "")
    eventually(lambda: site.backlogs() == [])


def test_sales_are_not_taken_for_delivered_when_the_phone_changes_network_in_mid_round(site, phone):
    assert site.sell(site.forest, "guest", "topup 40.00") == "green"
    phone.walk("main")
    page = phone.open()
    page.until("here?.forwards && visit.isSynced")
    page.run(PAUSE_BEFORE_NEXT_PLAN)
    page.until("Boolean(window.resume)")
    phone.walk("forest")
    page.run("resume()")
    page.until(f"here?.zone === {json.dumps(FOREST)} && visit.isSynced")
    assert site.follow(page) == [(MAIN, "40.00"), (FOREST, "")], "the acknowledgements go back"


def test_errands_survive_a_restart_and_end_when_another_phone_was_faster(site, phone, tmp_path):
    assert site.sell(site.forest, "guest", "topup 40.00") == "green"
    phone.walk("forest")
    page = phone.open()
    until_carrying(page, "40.00")
    assert site.follow(page) == [(MAIN, "40.00"), (FOREST, "")]
    site.walk(page, MAIN)
    site.revoke("stolen 1")
    until_headline(page, f"{Courier.GO_TO} {FOREST}")
    page.until("visit.isSynced")
    phone.walk()
    page.until("!here")
    assert text(page, "#word") == f"{Courier.GO_TO} {FOREST}"
    page.picture(tmp_path / "on-the-way.png")

    phone.kill()
    site.forest.running.request("float 100", "drawer")
    assert site.sell(site.forest, "guest", "sale 2.50") == "green"
    phone.walk("forest")
    page = phone.open()
    until_carrying(page, "2.50")
    assert "Urgent update delivered to Forest Bar." in text(page, "#remark")
    assert site.follow(page) == [(MAIN, "2.50"), (FOREST, "")]
    site.walk(page, MAIN)

    site.revoke("stolen 2")
    until_headline(page, f"{Courier.GO_TO} {FOREST}")
    phone.kill()
    site.forest.running.request("put in 5", "drawer")
    phone.profile, first_profile = tmp_path / "second phone", phone.profile
    assert site.follow(phone.open()) == [(FOREST, ""), (MAIN, ""), (FOREST, "")], "a drawer record has no amount"
    phone.kill()
    phone.walk("main")
    phone.profile = first_profile
    page = phone.open()
    page.until("visit.isSynced && !errands.length")
    assert site.follow(page) == []
