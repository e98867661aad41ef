"""Record a hosted register, a relayed heartbeat and a dead letter: `python -m tests.ondisk.make_relayed_event COMMIT`.

The result, `events/COMMIT-relayed.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import Request, urlopen

from mesh.core.kinds import Kind
from mesh.payments.entries.backend import decode_backend_progress
from mesh.payments.entries.heartbeat import decode_heartbeat
from tests.ondisk.festival import TeamFestival
from tests.ondisk.make_crew_event import open_office, serve_backend
from tests.ondisk.make_event import save
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, peer_option, stop
from tests.support.processes.event import phone_address
from tests.support.processes.programs import eventually
from tests.support.releases import unpack

LEDGER = "office/ledger"
REGISTER = "office/register"
BACKEND_PORT = 7491
"""Fixed, because a backend's address identifies it."""
EMPTY_ROUND = {"phone": bytes(8).hex(), "names": [], "summaries": [], "parcels": []}


class RejectingReceiver(BaseHTTPRequestHandler):
    """Rejects every batch with a tap of 13.00."""

    def do_POST(self):
        batch = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.send_response(422 if any(tap["amount"] == 1300 for tap in batch["events"]) else 200)
        self.end_headers()


def create(event, scratch):
    with open_office(event) as browser:
        browser.submit(browser.get("/"), "/create", name="On disk", cap="50", keep_ledger="on", be_register="on")
    event.office("venue", "edit", "--phone-uplink=balance.example.org")
    event.office("venue", "starter", "--out", scratch / "bootstrap")
    for device in (LEDGER, REGISTER):
        event.run("device", "load", scratch / "bootstrap", "--dir", event.directory / device)
    event.run("wristband", "new", event.directory / "ann", "--chip=ntag213")


def start_ledger(event, backend):
    options = (f"--upstream=json+http://{backend}/", f"--phone-uplink-listen={HOST}:0")
    ledger, _ = event.start("gateway", LEDGER, *LOCAL_OPTIONS, *options)
    return ledger


def read_bodies(directory, kind):
    stores = inspect_directory(directory)
    entries = (seen.entry for log in stores.logs() for seen in stores.entries(log))
    return [entry.body for entry in entries if entry.kind == kind]


def has_relayed_heartbeat(directory):
    return any(decode_heartbeat(body).is_relayed for body in read_bodies(directory, Kind.HEARTBEAT))


def reported_rejections(directory):
    reports = map(decode_backend_progress, read_bodies(directory, Kind.BACKEND_PROGRESS))
    return {(tap.type, tap.bar, tap.amount_minor) for report in reports for tap in report.rejected}


def post(url, fields, **headers):
    with urlopen(Request(url, json.dumps(fields).encode(), headers)) as response:
        return json.loads(response.readline())


def relay(event, ledger):
    """Act as a phone with mobile data, until the disconnected register reports that in a heartbeat."""
    event.start_reader(REGISTER, f"--phones={HOST}:0")
    bar = phone_address(event.bar)
    server = ledger.first("phone_uplink")["address"]
    with urlopen(f"{bar}/here") as response:
        authorization = f"Bearer {json.load(response)['uplink']['pass']}"

    def try_round():
        challenge = {"challenge": post(f"{bar}/round", EMPTY_ROUND)["challenge"]}
        if proof := post(f"{server}/round", EMPTY_ROUND | challenge, authorization=authorization).get("proof"):
            post(f"{bar}/relay", challenge | {"proof": proof})
        return has_relayed_heartbeat(event.directory / REGISTER)

    eventually(try_round)
    stop(event.bar)


def record(commit, scratch):
    (directory := scratch / "event").mkdir()
    with TeamFestival(directory, unpack(commit, scratch / "source")) as event:
        create(event, scratch)
        ledger = start_ledger(event, event.enter_context(serve_backend(RejectingReceiver, BACKEND_PORT)))
        relay(event, ledger)
        event.start_reader(REGISTER, peer_option(ledger))
        for order in ("topup 30", "sale 6", "sale 13"):
            event.tap(order, "ann")
        eventually(lambda: reported_rejections(directory / LEDGER))
        eventually(lambda: event.report("settlement show", LEDGER)[0]["sales_minor"] == 1900)
        for program in (event.bar, ledger):
            stop(program)
    save(event, f"{commit}-relayed", [("gateway dead-letters", LEDGER), ("report", REGISTER)])


if __name__ == "__main__":
    os.environ.update(TZ="UTC", TAPMESH_DEVICE="none")
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
