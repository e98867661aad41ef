"""Record bars, a shared office and rules 6, shortly before 0.4: `python -m tests.ondisk.make_team_event`.

The result, `events/632745f3-team.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_team_event.py` states what each guest paid and received.
"""

import json
import os
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_adjusted_event import ACCOUNTS, REPORTS, TicketedFestival, save_output
from tests.ondisk.make_event import save
from tests.support.office import OfficeBrowser
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, peer_option, stop
from tests.support.processes.payouts import execute
from tests.support.processes.programs import Program
from tests.support.releases import unpack
from tests.support.ticket_shop import CREDIT, export, order

TEAM = {"Vera": "viewer", "Hugo": "help_desk", "Mona": "manager"}
TICKETS = {"ANN": "30.00", "DEB": "12.00"}
PRICES = b"product,price,vat,deposit,bars\nBeer,6.50,20,Cup,Main\nBeer,7.00,20,Cup,Truck\nCup,2,,,\n"
ACCOUNT_NUMBERS = b"account,account code\nCash,1000\nOwn sales,8200\nOwn sales:20 % VAT,8400\n"
READ_ONLY_COMMANDS = (
    "night --dir {event}/gateway --night 1",
    "night verify {event}/night-1.zip --root {event}/gateway/root.pem",
    "report --dir {event}/mobile --night 1",
    "settlement show --dir {event}/settlement",
    "settlement summary --dir {event}/settlement",
    "settlement journal --dir {event}/settlement",
    "settlement stock --dir {event}/settlement",
    "settlement takings --dir {event}/settlement",
    "settlement takings {event}/night-1.zip --root {event}/gateway/root.pem",
    "cases history {ann} --dir {event}/gateway",
    "cases history {bob} --dir {event}/gateway",
    "payouts claims --venue {event}/office",
    "payouts list --venue {event}/office",
    "tickets show --venue {event}/office",
    "traders list {event}/office",
    "traders verify {event}/statements/statement-1-tess.zip --root {event}/gateway/root.pem",
)
COMMANDS_WITHOUT_JSON = ("venue bars show --venue {event}/office", "venue limits --venue {event}/office")


class TeamFestival(TicketedFestival):
    """The festival with several registers and a shared office."""

    @property
    def certificate(self):
        return self.directory / "office/office.pem"

    def start_register(self, device, *options):
        register = self.enter_context(TicketedFestival(self.directory, self.tree))
        register.start_reader(device, *options)
        return register

    @contextmanager
    def share_office(self):
        """Yield the organiser's browser and the address for the team."""
        options = ("--port=0", "--join-port=0", f"--share={HOST}:0", "--no-mdns", "--interface", HOST, "--json")
        with Program(TAPMESH, "office", "--venue", self.directory / "office", *options, tree=self.tree) as office:
            with closing(OfficeBrowser(office.until("ready")["address"])) as organiser:
                yield organiser, office.until("shared")["address"]
            stop(office)

    def import_orders(self, *orders):
        path = self.upload(export(*orders, has_pseudonyms=True))
        self.publish("tickets", "import", path, "--product", CREDIT, peer_option(self.bar))


def download_journal(browser):
    browser.wait_for("/summary", "Import account numbers")
    return browser.get("/summary/csv").body


def open_second_night(register):
    reply = register.bar.request("open", "opened", "refused")  # It may have followed another register by now.
    assert reply["event"] == "opened" or "night 2 is already open" in reply["reason"]


def prepare(event):
    event.office("venue", "enrol", "Mobile", "--role=reader", "--device", event.directory / "mobile")
    event.office("venue", "enrol", "Gate", "--role=till", "--device", event.directory / "gate")
    event.office("venue", "limits", "--bar-returns=5")
    event.publish("venue", "bars", "set", "Main", "Bar A", "Mobile", "--takes=cash")
    event.publish("venue", "bars", "set", "Truck")
    event.publish("catalogue", "publish", event.upload(PRICES))
    event.publish("traders", "assign", "Tess", "Truck", "--commission=10")
    event.publish("traders", "assign", "Tess", "--address=1 Quay", "--vat-number=ATU13585627")
    event.import_orders(*(order(name, credit) for name, credit in TICKETS.items()))
    for wristband in ("ann", "bob", "bob-lost", "cem", "deb"):
        event.run("wristband", "new", event.directory / wristband, "--chip=ntag213")


def pair_team(event):
    cookies = {}
    with event.share_office() as (organiser, _):
        for name, role in TEAM.items():
            with organiser.paired(name, role, event.certificate) as browser:
                cookies[name] = dict(browser.http.cookies)
                if role == "manager":
                    delivery = b"bar,product,number\nTruck,Beer,24\n"
                    browser.confirm(browser.submit(browser.get("/lists"), "/lists/stock", list=delivery))
        summary = organiser.wait_for("/summary", "Import account numbers")
        organiser.submit(summary, "/summary/accounts", list=ACCOUNT_NUMBERS)
    (event.directory / "cookies.json").write_text(json.dumps(cookies, indent=1) + "\n", encoding="utf-8")


def replace_wristband(event):
    """Bob's wristband is replaced before the gate has reported his second top-up."""
    event.tap("topup 20", "bob-lost")
    gate = event.start_register("gate")
    gate.type("float 100", "drawer")
    gate.tap("topup 10", "bob-lost")
    gate.type("count 110", "report")
    gate.type("close", "closed")
    stop(gate.bar)
    assert event.tap(f"reissue {event.numbers['bob-lost']}", "bob") == 2000
    gate.start_reader("gate", *event.network)
    return gate


def sell_at_two_bars(event):
    event.scan("ANN", "ann")
    event.tap("topup 20", "cem")
    mobile = event.start_register("mobile", *event.network)
    event.publish("venue", "publish", peer_option(mobile.bar))
    mobile.tap("order beer", "ann")
    event.publish("venue", "bars", "set", "Truck", "Mobile")
    mobile.bar.until("bar")
    mobile.tap("order beer", "cem")
    mobile.tap("order cup back", "ann")
    mobile.type("close", "closed")
    return mobile


def pay_out(event):
    """Two transfers are recorded as returned. Ann's did not come back, which the office then corrects."""
    archive = event.directory / "night-1.zip"
    event.run("night", "close", "--night=1", "--dir", event.directory / "gateway", "--out", archive)
    event.publish("night", "end-event")
    event.publish("traders", "statement", "--out", event.directory / "statements")
    event.import_claims(event.numbers, "ann", "cem")
    event.publish("payouts", "run", "--sign")
    event.export("bank")
    payment_ids = {account: payment_id for payment_id, (account, _) in execute(event.directory / "bank").items()}
    event.publish("payouts", "returned", *payment_ids.values())
    event.publish("payouts", "paid", payment_ids[ACCOUNTS["ann"]])
    event.publish("venue", "publish", "--ledger", event.ledger)


def record(scratch):
    (directory := scratch / "event").mkdir()
    with TeamFestival(directory, unpack("632745f3", scratch / "source")) as event:
        event.set_up()
        event.open()
        prepare(event)
        pair_team(event)
        event.type("float 100", "drawer")
        gate, mobile = replace_wristband(event), sell_at_two_bars(event)
        event.close_night(1, 140)
        pay_out(event)
        for program in (gate.bar, mobile.bar, event.bar, *event.servers):
            stop(program)
    with event.share_office() as (organiser, _):
        (directory / "journal.csv").write_bytes(download_journal(organiser))
    event.certificate.unlink()  # It is valid only between two dates. The office creates another.
    save_output(event, event.numbers, READ_ONLY_COMMANDS, COMMANDS_WITHOUT_JSON)
    save(event, "632745f3-team", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
