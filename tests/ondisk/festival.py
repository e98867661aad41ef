"""The festival that the recorders play with a release, and that the tests continue with this version."""

import json
import random
from contextlib import closing, contextmanager

from tests.support.office import OfficeBrowser
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, LISTEN, LOCAL_OPTIONS, peer_option, port_of, start_gateway, stop
from tests.support.processes.event import Event
from tests.support.processes.payouts import PageClient
from tests.support.processes.programs import Program, eventually, run
from tests.support.supplier import random_code
from tests.support.ticket_shop import CREDIT, code_of, export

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
REPORTS = (("log ls", "gateway"), ("log ls", "bar"))
CASHIER_PIN = "4711"
DURING_WRITE = "--tear-after=12"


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


class TicketedFestival(Festival):
    """The festival with cashiers, a ticket shop and a guest page."""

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


def open_second_night(register):
    reply = register.bar.request("open", "opened", "refused")  # It may have followed another register by now.
    assert reply["event"] == "opened" or "night 2 is already open" in reply["reason"]


def join(event, device):
    register = event.start_register(device, *event.network)
    event.publish("venue", "publish", peer_option(register.bar))
    return register


def interrupt(register, order, guest, tear_option):
    """The guest leaves before the register knows whether the order was written."""
    register.type(order)
    options = ("--port", register.nfc_port, "--image", register.directory / guest, "--json", tear_option)
    with Program(TAPMESH, "wristband", "run", *options, tree=register.tree) as wristband:
        wristband.until("torn")
    while register.bar.until("amber")["notice"] != "hold_again":
        pass
    register.type("cancel")


def archive_night(event, name):
    event.wait_until_complete(1)
    event.run("night", "close", "--night=1", "--dir", event.directory / "gateway", "--out", event.directory / name)


def save_output(event, numbers, with_json, without_json):
    commands = (*with_json, *(f"{command} --json" for command in with_json), *without_json)
    recorded = {"numbers": numbers, "printed": {command: event.print_report(command, numbers) for command in commands}}
    (event.directory / "office.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")
