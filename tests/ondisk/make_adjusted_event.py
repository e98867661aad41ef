"""Record ticket credit, adjustments and split payouts of 0.3: `python -m tests.ondisk.make_adjusted_event`.

The result, `events/e6bce949-adjusted.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_adjusted_event.py` states what each guest paid and received.
"""

import json
import os
import random
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_event import save
from tests.ondisk.make_finished_event import Festival
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, LISTEN, port_of, stop
from tests.support.processes.payouts import PageClient
from tests.support.processes.programs import Program, eventually
from tests.support.releases import unpack
from tests.support.supplier import random_code, supplier_list
from tests.support.ticket_shop import CREDIT, code_of, export, order

GUESTS = ("ann", "bob", "cem", "deb", "eve", "fay", "gus", "hal", "ian")
PRINTED_CODES = {guest: random_code(random.Random(guest)) for guest in GUESTS}
ACCOUNTS = {
    "ann": "DE89370400440532013000",
    "bob": "FR1420041010050500013M02606",
    "cem": "AT611904300234573201",
    "deb": "NL91ABNA0417164300",
    "eve": "BE68539007547034",
    "fay": "ES9121000418450200051332",
}
CLAIMS = {guest: f"{guest.title()} Guest;{account};;;" for guest, account in ACCOUNTS.items()}
CASHIER_PIN, SUPERVISOR_PIN = "4711", "8264"
LISTS = {
    "catalogue publish": "product,price,vat\nBeer,6.50,20\n",
    "staff publish": f"name,pin,supervisor\nAnna,{CASHIER_PIN},no\nBen,{SUPERVISOR_PIN},yes\n",
    "stock deliver": "bar,product,number\nBar A,Beer,24\n",
}
REPORTS = (("log ls", "gateway"), ("log ls", "bar"))
READ_ONLY_COMMANDS = (
    "night --dir {event}/gateway --night 1",
    "night --dir {event}/gateway --night 2",
    "night verify {event}/night-2.zip --root {event}/gateway/root.pem",
    "report --dir {event}/bar --night 1",
    "report --dir {event}/bar --night 2",
    "settlement show --dir {event}/settlement",
    "settlement summary --dir {event}/settlement",
    "settlement stock --dir {event}/settlement",
    "settlement takings --dir {event}/settlement",
    "cases list --dir {event}/gateway",
    "cases history {ian} --dir {event}/gateway",
    "cases history {eve} --dir {event}/gateway",
    "adjust list --venue {event}/office",
    "payouts claims --venue {event}/office",
    "payouts list --venue {event}/office",
    "tickets show --venue {event}/office",
    "traders list {event}/office",
    "traders verify {event}/statements/statement-1-tess.zip --root {event}/gateway/root.pem",
)
COMMANDS_WITHOUT_JSON = (
    "payouts payer --venue {event}/office",
    "staff show --venue {event}/office",
    "stock show --venue {event}/office",
)


class TicketedFestival(Festival):
    """The festival with cashiers, a ticket shop and a guest page."""

    claims = CLAIMS

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.numbers = {}

    def tap(self, order, wristband):
        balance_minor = super().tap(order, wristband)
        *_, verdict = (line for line in self.bar.seen if line["event"] == "green")
        if "wristband" in verdict:
            self.numbers[wristband] = verdict["wristband"]
        return balance_minor

    def open_page(self):
        paths = {"--settings": "page.json", "--ledger": "settlement", "--dir": "page"}
        options = (f"{option}={self.directory / name}" for option, name in paths.items())
        page = Program(TAPMESH, "guest-page", "run", *options, *LISTEN, "--json", tree=self.tree)
        self.page_port = port_of(self.enter_context(page))
        self.office("venue", "edit", "--guest-page", f"http://{HOST}:{self.page_port}/")

    def begin_shift(self):
        self.type(f"sign in {CASHIER_PIN}", "signed_in")
        self.type("float 100", "drawer")

    def open_night(self):
        self.type(f"sign in {CASHIER_PIN}", "signed_in")
        self.type("open", "opened")
        self.begin_shift()

    def scan(self, ticket, wristband):
        return self.tap(f"ticket {code_of(ticket)}", wristband)

    def visit_page(self, guest):
        """Return a browser that signs in to the guest page with the code that is printed on a wristband."""
        return PageClient(self.page_port, {"code": PRINTED_CODES[guest]})

    def upload(self, content):
        (path := self.directory.with_name("list.csv")).write_bytes(content)
        return path

    def print_report(self, command, numbers):
        """Return a command's output. In both, `{event}` stands for the directory; `{ann}` is her wristband's number."""
        output = self.run(*(word.format(event=self.directory, **numbers) for word in command.split()))
        return output.replace(str(self.directory), "{event}")


def prepare(event):
    for command, rows in LISTS.items():
        event.publish(*command.split(), event.upload(rows.encode()))
    event.office("venue", "edit", "--giveaway-limit", "1")
    event.publish("traders", "assign", "Tess", "Bar A", "--commission", "10")
    event.office("guest-page", "settings", "--out", event.directory / "page.json")
    event.open_page()
    codes = {}
    for guest, code in PRINTED_CODES.items():
        event.run("wristband", "new", event.directory / guest, "--chip", "ntag424" if guest == "bob" else "ntag213")
        codes[bytes.fromhex(json.loads(event.run("wristband", "show", event.directory / guest, "--json"))["uid"])] = (
            code
        )
    event.office("payouts", "codes", "import", event.upload(supplier_list(codes)))
    import_tickets(event, order("BOB", "20.00"), order("GONE", "15.00"))


def import_tickets(event, *changing):
    orders = export(order("ANN", "30.00"), order("LATE", "12.00"), *changing)
    event.publish("tickets", "import", event.upload(orders), "--product", CREDIT)


def sell_first_night(event):
    event.begin_shift()
    event.scan("ANN", "ann")
    event.scan("BOB", "bob")
    for guest in ("cem", "deb", "fay", "gus", "ian"):
        event.tap("topup 20", guest)
    event.tap("order beer", "ann")
    event.tap(f"approve {SUPERVISOR_PIN} refund 3 goodwill", "cem")
    event.close_night(1, 200)


def has_logged_sighting(event):
    logs = (
        log["log"] for log in event.report("log ls", "bar") if log["lane"] == "CONTROL" and log["device"] == "Bar A"
    )
    return any("SIGHTING" in event.run("log", "show", log, "--dir", event.directory / "bar") for log in logs)


def sell_second_night(event):
    """A new till works offline, syncs once, and is lost after one more top-up."""
    event.open_night()
    event.tap("order beer", "fay")
    event.wait_until_settled()
    event.publish("venue", "publish")
    event.office("venue", "enrol", "Gate B", "--role=reader", "--role=till", "--device", event.directory / "gate")
    event.run("wristband", "clone", event.directory / "ian", event.directory / "ian-copy")
    event.tap("sale 4", "ian")
    with TicketedFestival(event.directory, event.tree) as gate:
        gate.start_reader("gate")
        gate.begin_shift()
        gate.scan("ANN", "hal")
        gate.tap("sale 5", "ian-copy")
        gate.bar.quit()
        gate.start_reader("gate", *event.network)
        eventually(lambda: event.report("settlement summary", "settlement")[0]["at_risk_minor"] == 500)
        gate.bar.quit()
        gate.start_reader("gate")
        gate.type(f"sign in {CASHIER_PIN}", "signed_in")
        gate.tap("topup 10", "eve")
    with event.present("eve"):
        eventually(lambda: has_logged_sighting(event))
    until_gone(event.bar)
    event.tap("sale 2", "eve")
    import_tickets(event, order("BOB", "20.00", "5.00"), order("GONE", "15.00", status="canceled"))
    event.type("count 100", "report")
    event.type("close", "closed")
    event.wait_until_settled()
    return event.numbers | gate.numbers


def adjust(event, numbers):
    event.office("venue", "enrol", "Spare", "--role=reader", "--device", event.directory.with_name("spare"))
    event.office("venue", "revoke", "Spare", "--yes")
    event.office("venue", "found", "Spare", "--yes")
    event.publish("night", "write-off", "Gate B", "--reason", "lost", "--yes")
    event.wait_until_complete(2)
    archive = event.directory / "night-2.zip"
    event.run("night", "close", "--night=2", "--dir", event.directory / "gateway", "--out", archive)
    event.publish("night", "end-event")
    event.publish("tickets", "charge", "--yes")
    event.publish("adjust", "correct", "2", "--from", f"wristband:{numbers['deb']}", "--note", "cup", "--yes")
    event.publish("adjust", "correct", "4", "--to", "trader:Tess", "--note", "power cut", "--yes")
    event.publish("adjust", "paid", numbers["gus"], "15", "--note", "bank transfer", "--yes")
    event.publish("traders", "statement", "--out", event.directory / "statements")


def pay_out(event, numbers):
    """Of five claims, two are exported, two are in a signed run, and one is in none."""
    event.visit_page("ann").claim(ACCOUNTS["ann"])
    event.import_claims(numbers, "cem", "deb", "eve", "fay")
    event.publish("adjust", "expire", "--yes")
    event.publish("adjust", "restore", numbers["bob"], "--yes")
    event.office("payouts", "payer", "--name", "Riverside e.V.", "--iban", "DE02120300000000202051")
    event.publish("payouts", "run", "--sign", "--max-transfers=2")
    event.export("bank")
    event.publish("payouts", "run", "--sign", "--max-transfers=2")
    event.publish("venue", "publish", "--ledger", event.ledger)


def save_output(event, numbers, with_json, without_json):
    commands = (*with_json, *(f"{command} --json" for command in with_json), *without_json)
    recorded = {"numbers": numbers, "printed": {command: event.print_report(command, numbers) for command in commands}}
    (event.directory / "office.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")


def record(scratch):
    (directory := scratch / "event").mkdir()
    with TicketedFestival(directory, unpack("e6bce949", scratch / "source")) as event:
        event.set_up()
        event.open()
        prepare(event)
        sell_first_night(event)
        numbers = sell_second_night(event)
        adjust(event, numbers)
        pay_out(event, numbers)
        for program in (event.bar, *event.servers):
            stop(program)  # Their write-ahead logs would treble the size of the archive.
    save_output(event, numbers, READ_ONLY_COMMANDS, COMMANDS_WITHOUT_JSON)
    save(event, "e6bce949-adjusted", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
