"""Record accounting rules 7 and a ledger that the office hosted: `python -m tests.ondisk.make_crew_event COMMIT`.

It needs PostgreSQL. The result, `events/COMMIT-crew.tar.gz`, is committed. Never regenerate it. Its keys protect
nothing. `test_crew_event.py` states what each guest paid and received.
"""

import json
import os
import re
import shutil
import sys
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.festival import DURING_WRITE, REPORTS, TeamFestival, archive_night, interrupt, join, save_output
from tests.ondisk.make_event import dump_ledger, save
from tests.support.office import OfficeBrowser
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, peer_option, stop, use_database
from tests.support.processes.programs import Program, free_tcp_ports
from tests.support.releases import unpack
from tests.support.settlement.postgres import postgres
from tests.support.ticket_shop import order

WRISTBANDS = ("ann", "bob", "cem", "cem-lost", "deb", "eve", "fay", "fay-lost")
PRICES = b"product,price,vat,deposit\nBeer,6,20,Cup\nFries,4,10,\nCup,2,,\n"
READ_ONLY_COMMANDS = (
    "night verify {event}/night-1.zip --root {event}/gateway/root.pem",
    "report --dir {event}/bar --night 1",
    "settlement show --dir {event}/settlement",
    "settlement summary --dir {event}/settlement",
    "settlement journal --dir {event}/settlement",
    "settlement takings --dir {event}/settlement",
    "cases history {ann} --dir {event}/gateway",
    "adjust list --venue {event}/office",
    "payouts list --venue {event}/office",
    "tickets show --venue {event}/office",
    "traders verify {event}/statements/statement-1-tess.zip --root {event}/gateway/root.pem",
)


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(200)
        self.end_headers()


@contextmanager
def serve_backend(receiver=Receiver, port=0):
    """Yield a webhook's address. By default it accepts everything: a fault would name the gateway's directory."""
    with HTTPServer((HOST, port), receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"{HOST}:{server.server_port}"
        server.shutdown()


@contextmanager
def open_office(event, *options, venue="office", join_port=0):
    """Yield the organiser's browser."""
    local = ("--port=0", f"--join-port={join_port}", "--no-mdns", "--interface", HOST, "--json")
    with Program(TAPMESH, "office", "--venue", event.directory / venue, *local, *options, tree=event.tree) as office:
        with closing(OfficeBrowser(office.until("ready")["address"])) as browser:
            yield browser
        stop(office)


def read_replacement_pin(browser, number):
    page = browser.wait_for(f"/wristbands?number={number}", "replacement PIN")
    return re.search(r"replacement PIN (\d{8})", page.text)[1]


def create(event):
    with open_office(event) as browser:
        browser.submit(browser.get("/"), "/create", name="On disk", cap="50", keep_ledger="on", be_register=None)
        browser.get("/backup/download")
        browser.submit(browser.get("/backup"), "/backup/confirm", stored="on")
    event.office("venue", "edit", "--extra-returns=10")
    event.office("venue", "enrol", "Bar A", "--role=reader", "--role=till", "--device", event.directory / "bar")
    for name, role in (("gateway", "gateway"), ("Truck", "reader"), ("Booth", "till")):
        event.office("venue", "enrol", name, f"--role={role}", "--device", event.directory / name.lower())
    for wristband in WRISTBANDS:
        event.run("wristband", "new", event.directory / wristband, "--chip=ntag213")


def move_ledger(event):
    """The office's own ledger settles one top-up and is backed up. A server then takes it over."""
    event.start_reader("bar")
    event.tap("topup 20", "ann")  # The drawer has no float.
    (join_port,) = free_tcp_ports(1)
    with open_office(event, peer_option(event.bar), join_port=join_port) as browser:
        event.wait_until_settled()
        (event.directory / "hosted-backup.tar.gz").write_bytes(browser.get("/backup/download").body)
        slip = browser.submit(browser.get("/devices"), "/devices/add", name="Server", kind="server")
        code = re.search(r"(?:\w{5}-){4}\w{5}", slip.text)[0]
        event.run(
            "join", code, "--dir", event.directory / "settlement", f"--at={HOST}:{join_port}", "--interface", HOST
        )
    stop(event.bar)


def sell(event, truck):
    event.tap("refund 10 crew", "ann")
    truck.tap("order beer", "ann")
    event.scan("BOB", "bob")
    truck.tap("order beer", "bob")
    event.tap("topup 20", "deb")
    event.tap("order fries", "deb")
    event.tap("refund 1 overcharged", "deb")
    truck.tap("order beer", "deb")
    interrupt(truck, "void", "deb", DURING_WRITE)


def lose_till(event, booth, truck):
    """Tess's till never syncs eve's second top-up."""
    event.tap("topup 5", "eve")
    stop(booth.bar)
    booth.start_reader("booth")
    booth.tap("topup 15", "eve")
    stop(booth.bar)
    truck.tap("order fries", "eve")


def block_wristbands(event):
    """Only cem comes for his replacement."""
    for wristband in ("cem-lost", "fay-lost"):
        event.tap("topup 20", wristband)
        event.publish("venue", "publish", peer_option(event.bar))
        event.publish("cases", "block", event.numbers[wristband], peer_option(event.bar))
    with open_office(event) as browser:
        pin = read_replacement_pin(browser, event.numbers["cem-lost"])
    event.tap(f"reissue {event.numbers['cem-lost']} override {pin}", "cem")


def finish(event):
    event.publish("night", "end-event")
    event.publish("night", "finish", "--yes")
    bob = event.numbers["bob"]
    (history,) = event.report(f"cases history {bob}", "gateway")
    event.publish("adjust", "refund", bob, history["taps"][-1]["name"], "3", "--yes")
    event.publish("adjust", "correct", "2", "--from=trader:Tess", "--to=deposits", "--note=missing cup", "--yes")
    event.publish("traders", "taken", "Booth", "15")
    event.publish("adjust", "totals", "--cash=85", "--card=0", "--yes")
    event.publish("traders", "statement", "--out", event.directory / "statements")


def pay_out(event):
    """The bank debits 1.00 more than bob's transfer."""
    event.import_claims(event.numbers, "bob")
    event.publish("payouts", "run", "--sign")
    event.export("bank", "--earlier-runs=none")
    (run,) = json.loads(event.office("payouts", "list", "--json"))["runs"]
    event.office("payouts", "debited", run["run"], "16")


def save_postgres_ledger(event, scratch):
    home = shutil.copytree(
        event.directory / "settlement", scratch / "migrated", ignore=shutil.ignore_patterns("*.sock")
    )
    with postgres(shutil.which) as server:
        use_database(home, server.address())
        event.run("settlement", "migrate", "--dir", home)
        (event.directory / "ledger.sql").write_text(dump_ledger(server), encoding="utf-8")


def record(commit, scratch):
    (directory := scratch / "event").mkdir()
    with TeamFestival(directory, unpack(commit, scratch / "source")) as event, serve_backend() as backend:
        create(event)
        move_ledger(event)
        event.open(f"accounts+json+http://{backend}/")
        event.publish("catalogue", "publish", event.upload(PRICES))
        event.publish("traders", "assign", "Tess", "Truck", "Booth", "--commission=10")
        event.import_orders(order("BOB", "20.00"))
        truck = join(event, "truck")
        booth = join(event, "booth")
        sell(event, truck)
        lose_till(event, booth, truck)
        block_wristbands(event)
        truck.type("close", "closed")
        event.publish("night", "write-off", "Booth", "--yes")
        event.close_night(1, 185)
        finish(event)
        pay_out(event)
        event.publish("venue", "retry-backend", backend, "--ledger", event.ledger)
        archive_night(event, "night-1.zip")
        for program in (truck.bar, event.bar, *event.servers):
            stop(program)
    with open_office(event) as browser:
        browser.submit(browser.get("/team"), "/team/share", address=HOST)
        browser.wait_for("/sales", "Beer")  # This saves the cache of sales.
    event.certificate.unlink()  # It is valid only between two dates. The office creates another.
    save_output(event, event.numbers, READ_ONLY_COMMANDS, ())
    save_postgres_ledger(event, scratch)
    save(event, f"{commit}-crew", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
