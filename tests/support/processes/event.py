"""A small event run with real programs, as tests/ondisk records it for each release and continues it."""

import json
import subprocess
from contextlib import ExitStack

import psycopg
import trio

from mesh.core.enrolment import encode_bootstrap_bundle, parse_bootstrap_bundle
from mesh.office.venue import build_bootstrap, edit_document, read_config
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import import_bootstrap
from tests.support.hardware.wristbands import until_gone
from tests.support.paths import TREE
from tests.support.processes.commands import CARD_TERMINAL, TAPMESH
from tests.support.processes.deployment import LISTEN, use_database
from tests.support.processes.programs import Program, eventually, free_udp_port, run_ok


class Event(ExitStack):
    """The devices in `directory`, run by the version in `tree`. Leaving the `with` block kills every program."""

    def __init__(self, directory, tree=TREE):
        super().__init__()
        self.directory, self.tree, self.nfc_port = directory, tree, free_udp_port()

    def run(self, *arguments):
        return run_ok(TAPMESH, *arguments, tree=self.tree)

    def start(self, command, device, *options):
        """Start a device's program, and return it with its `ready` event."""
        arguments = (command, "run", "--dir", self.directory / device, "--json", *options)
        program = self.enter_context(Program(TAPMESH, *arguments, tree=self.tree))
        return program, program.until("ready")

    def open(self, *backends):
        """Start the settlement service, the gateway and the bar, linked in that order."""
        _, service = self.start("settlement", "settlement", *LISTEN)
        upstreams = [f"--upstream={address}" for address in (service["address"], *backends)]
        _, gate = self.start("gateway", "gateway", "--no-mdns", *LISTEN, *upstreams)
        terminal = self.enter_context(Program(CARD_TERMINAL, "--port", "0", "--json", tree=self.tree))
        links = (
            f"--peer=127.0.0.1:{gate['port']}",
            f"--device=udp:127.0.0.1:{self.nfc_port}",
            f"--card-terminal=127.0.0.1:{terminal.until('listening')['port']}",
        )
        self.bar, _ = self.start("reader", "bar", "--no-mdns", *LISTEN, *links, "--phones", "127.0.0.1:0")

    def switch_rules(self, *registers):
        """Give an event that is too old to sell the newest rules, without waiting for its devices to report.

        The registers must be stopped. They get the change from a file, and pass it on to the other devices.
        """
        office = self.directory / "office"
        if not rules_of(read_config(office).rules).may_sell:
            trio.run(edit_document, office, ConfigEdit(rules=RULES_LATEST))
            bundle = parse_bootstrap_bundle(encode_bootstrap_bundle(trio.run(build_bootstrap, office)))
            for register in registers or ["bar"]:
                import_bootstrap(load_identity(self.directory / register), bundle)

    def type(self, line, event="amber"):
        return self.bar.request(line, event)

    def present(self, wristband):
        options = ("--port", self.nfc_port, "--image", self.directory / wristband, "--json")
        return Program(TAPMESH, "wristband", "run", *options, tree=self.tree)

    def tap(self, order, wristband):
        """Pay an order with a wristband, and return its new balance in cents."""
        self.type(order)
        with self.present(wristband):
            verdict = self.bar.until("green", "red")
        assert verdict["event"] == "green", verdict
        until_gone(self.bar)
        return verdict["balance_minor"]

    def wait_for_bar(self, condition):
        """Wait until the bar's status document meets `condition`."""
        eventually(lambda: condition(json.loads(self.run("status", self.directory / "bar", "--json"))))

    def wait_until_settled(self):
        """Wait until the bar holds the ledger's acknowledgement of all its money entries."""
        self.wait_for_bar(
            lambda status: all(
                log["receipt_seq"] == log["head_seq"] for log in status["own"]["logs"] if log["lane"] == "MONEY"
            )
        )

    def vouchers(self):
        """Return the numbers of the vouchers that the office printed."""
        _, *rows = (self.directory / "vouchers.csv").read_text(encoding="ascii").splitlines()
        return [row.split(",")[0] for row in rows]

    def report(self, command, device):
        """Return the JSON lines that a reporting command prints for a device."""
        output = self.run(*command.split(), "--dir", self.directory / device, "--json")
        return [json.loads(line) for line in output.splitlines()]

    def move_to_postgres(self, address):
        """Replace the ledger with `ledger.sql`, the PostgreSQL copy that a release made of it."""
        with psycopg.connect(address, autocommit=True) as connection:
            connection.execute((self.directory / "ledger.sql").read_bytes())
        for file in (self.directory / "settlement").glob("settlement.db*"):
            file.unlink()
        use_database(self.directory / "settlement", address)


def unpack_event(commit, directory):
    """Return the event that a released version recorded, extracted into `directory`."""
    archive = TREE / "tests/ondisk/events" / f"{commit}.tar.gz"
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive], cwd=directory, check=True)
    return Event(directory)


def phone_address(program):
    """Return the address at which a running device serves phones."""
    return program.first("phones")["address"]
