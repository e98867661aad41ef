"""Record two nights of 0.2b and their payouts: `python -m tests.ondisk.make_finished_event`.

The result, `events/f832ccff-finished.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_finished_event.py` states what each guest paid and received.
"""

import json
import os
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_event import save
from tests.support.office import OfficeBrowser
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, peer_option, port_of, start_gateway
from tests.support.processes.event import Event
from tests.support.processes.programs import Program, eventually, run
from tests.support.releases import unpack

CLAIMS = {
    "ann": "Anna Müßig;DE89370400440532013000",
    "bob": "Bob Roy;000123456789;CHASUS33;1 Main St, New York",
    "cem": "Cem Oz;AT611904300234573201",
    "deb": ";;;;ja",
}
REPORTS = (
    ("settlement show", "settlement"),
    ("settlement summary", "settlement"),
    ("report --night 1", "bar"),
    ("report --night 2", "gateway"),
    ("log ls", "gateway"),
)
OFFICE_REPORTS = ("payouts claims", "payouts list", "traders list")


class Festival(Event):
    """One trader's bar, which is also the till."""

    claims = CLAIMS

    def office(self, *arguments):
        return self.run(*arguments, "--venue", self.directory / "office")

    def publish(self, *arguments):
        return self.office(*arguments, *self.network)

    def set_up(self):
        self.run("venue", "init", self.directory / "office", "--name=On disk", "--zone=field", "--per-tap-cap=50")
        self.office("venue", "keys", "on", "--no-mdns")
        for role in ("settlement", "gateway"):
            self.office("venue", "enrol", role, f"--role={role}", "--device", self.directory / role)
        self.office("venue", "enrol", "Bar A", "--role=reader", "--role=till", "--device", self.directory / "bar")

    def open(self, *backends):
        service, ready = self.start("settlement", "settlement", *LOCAL_OPTIONS)
        upstreams = (f"--upstream={address}" for address in backends)
        gateway = start_gateway(self.directory / "gateway", port_of(service), *upstreams, tree=self.tree)
        self.enter_context(gateway)
        self.servers = gateway, service
        self.ledger, self.network = ready["address"], (peer_option(gateway), "--no-mdns", "--interface", HOST)
        self.start_reader("bar", *self.network)

    def start_reader(self, device, *options):
        self.bar, _ = self.start("reader", device, *LOCAL_OPTIONS, *options, f"--device=udp:{HOST}:{self.nfc_port}")

    def close_night(self, number, counted):
        self.type(f"count {counted}", "report")
        self.type("close", "closed")
        self.wait_until_settled()
        self.wait_until_complete(number)

    def wait_until_complete(self, number):
        night = ("night", "--dir", self.directory / "gateway", "--night", str(number))
        eventually(lambda: run(TAPMESH, *night, tree=self.tree).returncode == 0)

    def import_claims(self, numbers, *guests):
        claims = (f"{numbers[guest]};{self.claims[guest]}" for guest in guests)
        rows = ["Armband;Kontoinhaber;IBAN;BIC;Anschrift;Spende", *claims]
        (path := self.directory.with_name("claims.csv")).write_text("\n".join(rows), "utf-8")
        self.office("payouts", "import", path)

    def export(self, out, *run_id):
        debtor = ("--name", "Riverside e.V.", "--iban", "DE02120300000000202051")
        self.publish("payouts", "export", *run_id, "--ledger", self.ledger, *debtor, "--out", self.directory / out)


def download_backup(event):
    options = ("--venue", event.directory / "office", "--port=0", "--join-port=0", "--json", *event.network)
    with Program(TAPMESH, "office", *options, tree=event.tree) as office:
        with closing(OfficeBrowser(office.until("ready")["address"])) as browser:
            backup = browser.get("/backup/download")
        assert backup.headers["content-type"] == "application/gzip", backup.text
        (event.directory / "event-backup.tar.gz").write_bytes(backup.body)


def trade(event):
    """Return the number of each wristband."""
    event.publish("traders", "assign", "Tess", "Bar A", "--commission", "10")
    event.type("float 100", "drawer")
    for guest in CLAIMS:
        event.run("wristband", "new", event.directory / guest, "--chip", "ntag424")
        event.tap("topup 20", guest)
    numbers = [line["wristband"] for line in event.bar.seen if line["event"] == "green"]
    event.tap("sale 6.50", "ann")
    event.close_night(1, 180)
    download_backup(event)
    event.type("open", "opened")
    event.type("float 100", "drawer")
    event.tap("sale 4", "bob")
    event.tap("sale 3", "cem")
    event.close_night(2, 100)
    return dict(zip(CLAIMS, numbers, strict=True))


def record(scratch):
    (directory := scratch / "event").mkdir()
    with Festival(directory, unpack("f832ccff", scratch / "source")) as event:
        event.set_up()
        event.open()
        numbers = trade(event)
        event.run("night", "close", "--dir", directory / "gateway", "--out", directory / "night-2.zip")
        event.publish("night", "end-event")
        event.publish("traders", "statement", "--out", directory / "statements")
        event.import_claims(numbers, "ann", "bob", "deb")
        event.publish("payouts", "run", "--sign")
        event.export("bank")
        event.import_claims(numbers, "cem")
        eventually(lambda: event.report("settlement summary", "settlement")[0]["owed_minor"] == 1700)
    printed = {command: json.loads(event.office(*command.split(), "--json")) for command in OFFICE_REPORTS}
    (directory / "office.json").write_text(json.dumps(printed, indent=1) + "\n", encoding="utf-8")
    save(event, "f832ccff-finished", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
