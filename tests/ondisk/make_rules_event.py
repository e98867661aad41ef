"""Record a night whose figures depend on the accounting rules: `python -m tests.ondisk.make_rules_event COMMIT RULES`.

RULES is the version that the release gives a new event. The result, `events/COMMIT-rulesRULES.tar.gz`, is committed.
Never regenerate it. Its keys protect nothing. `test_rules_events.py` states what each guest paid and received.
"""

import json
import os
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_event import save
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    HOST,
    Reader,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
    stop,
)
from tests.support.processes.event import Event
from tests.support.processes.programs import eventually, run
from tests.support.releases import unpack

REGISTERS = {
    "Till": ("reader", "till"),
    "Truck": ("reader",),
    "Bar": ("reader", "till"),
    "Stolen": ("reader", "till"),
    "Lost": ("reader", "till"),
}
GUESTS = ("ann", "bob", "cem", "deb", "eve", "fay", "gus", "hal", "ian", "joe", "kim")
CLONED = ("ann", "bob", "cem", "deb")
PRICES = "product,price,vat,deposit\nBeer,6,20,Cup\nCup,2,20,\n"
DURING_WRITE = "--tear-after=12"
AFTER_WRITE = "--tear-at-command=3"


class Night(Event):
    """Five registers, of which only Till has a link while they sell."""

    def __init__(self, directory, tree):
        super().__init__(directory, tree)
        self.numbers = {}

    def office(self, *arguments):
        return self.run(*arguments, "--venue", self.directory / "office")

    def publish(self, *arguments):
        return self.office(*arguments, peer_option(self.gateway), "--no-mdns", "--interface", HOST)

    def set_up(self):
        self.run("venue", "init", self.directory / "office", "--name=On disk", "--zone=field", "--per-tap-cap=50")
        for name, roles in ({"settlement": ("settlement",), "gateway": ("gateway",)} | REGISTERS).items():
            options = (f"--role={role}" for role in roles)
            self.office("venue", "enrol", name, *options, "--device", self.directory / name.lower())
        self.service = self.enter_context(start_settlement(self.directory / "settlement", tree=self.tree))
        gateway = start_gateway(self.directory / "gateway", port_of(self.service), tree=self.tree)
        self.gateway = self.enter_context(gateway)
        (prices := self.directory.with_name("prices.csv")).write_text(PRICES, encoding="utf-8")
        self.publish("catalogue", "publish", prices)
        self.publish("traders", "assign", "Tess", "Truck", "--commission=10")
        bundle = self.directory.with_name("bootstrap")
        self.office("venue", "starter", "--out", bundle)
        registers = [Reader(self.directory / name.lower(), self, self.tree) for name in REGISTERS]
        self.till, self.truck, self.bar, self.stolen, self.lost = registers
        for register in registers:
            self.run("device", "load", bundle, "--dir", register.directory)
            register.start(*([peer_option(self.gateway)] if register is self.till else []))

    def connect(self, register):
        stop(register.program)
        register.start(peer_option(self.gateway))
        self.wait_until_acknowledged(register)

    def wait_until_acknowledged(self, register):
        def is_acknowledged():
            logs = json.loads(self.run("status", register.directory, "--json"))["own"]["logs"]
            return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")

        eventually(is_acknowledged)

    def pay(self, register, order, wristband):
        assert (outcome := register.tap(order, wristband))["event"] == "green", (order, wristband, outcome)

    def show(self, register, wristband):
        """Show a wristband's balance, and return its number."""
        register.present(wristband)
        number = register.program.until("balance", "objection")["wristband"]
        register.remove_wristband()
        return number

    def interrupt(self, register, order, wristband, tear_option):
        """The guest leaves before the register knows whether the order was written."""
        register.request(order)
        register.present(wristband, tear_option).until("torn")
        register.wristband.kill()
        while register.program.until("amber")["notice"] != "hold_again":
            pass
        register.request("cancel")


def top_up(night):
    night.till.request("float 100", "drawer")
    for guest in GUESTS:
        night.pay(night.till, "topup 20", guest)
    for guest in ("deb", "fay"):
        night.numbers[guest] = night.show(night.till, guest)
    for guest in CLONED:
        shutil.copy(night.directory / guest, night.directory / f"{guest}-clone")


def spend_twice(night):
    for guest, amount in zip(CLONED, ("2", "4", "5", "5.50"), strict=True):
        night.pay(night.truck, f"sale {amount}", guest)
    night.pay(night.stolen, "sale 3", "ann-clone")
    night.pay(night.stolen, "topup 10", "bob-clone")
    night.pay(night.lost, "sale 6", "cem-clone")
    night.pay(night.lost, "sale 1.20", "cem-clone")
    night.pay(night.bar, "sale 7", "cem-clone")
    night.pay(night.bar, "sale 4.50", "deb-clone")


def leave_gaps(night):
    """Only the wristbands show what Lost has done."""
    night.pay(night.lost, "topup 15", "eve")
    night.pay(night.truck, "sale 8", "eve")
    night.pay(night.lost, "sale 3.30", "hal")
    night.show(night.till, "hal")
    night.pay(night.lost, "sale 1.70", "ian")
    night.show(night.truck, "ian")


def issue_replacement_afresh(night):
    """A reissue does not reach its wristband, which Lost then issues as a blank one."""
    night.pay(night.till, "topup 18", "lea")
    night.run("wristband", "new", night.directory / "blank")
    shutil.copy(night.directory / "blank", night.directory / "lea-replacement")
    night.pay(night.till, f"reissue {night.show(night.till, 'lea')}", "lea-replacement")
    for order in ("topup 5", "sale 1.10", "sale 0.60"):
        night.pay(night.lost, order, "blank")
    night.pay(night.truck, "sale 0.90", "blank")


def write_off_lost(night):
    """This posts the missing sales that the office knows of."""
    night.publish("night", "write-off", "Lost", "--reason=lost", "--yes")


def reissue_early(night):
    night.pay(night.bar, "topup 12", "fay")
    night.pay(night.till, f"reissue {night.numbers['fay']}", "fay-replacement")


def interrupt_writes(night):
    night.interrupt(night.till, "topup 9", "gus", AFTER_WRITE)
    night.pay(night.truck, "sale 26", "gus")
    night.pay(night.truck, "sale 2.40", "joe")
    night.interrupt(night.truck, "void", "joe", DURING_WRITE)


def return_cups(night):
    """More cups come back than were sold. Truck counts a drawer that it has not used."""
    night.pay(night.truck, "order beer", "kim")
    night.pay(night.bar, "order 3 cup back", "kim")
    night.truck.request("float 50", "drawer")
    night.truck.request("count 50", "report")


def revoke_stolen(night):
    """The cutoff follows all of its taps."""
    stop(night.stolen.program)
    night.publish("venue", "publish")
    night.office("venue", "revoke", "Stolen", "--yes")
    night.publish("venue", "publish")
    eventually(lambda: night.report("settlement show", "settlement")[0]["revoked"])


def decide_case(night):
    """A refund follows the decision."""
    night.publish("cases", "resolve", night.numbers["deb"], "unblock", "--keep", "Truck")
    eventually(lambda: "unblocked" in [case["resolution"] for case in night.report("cases list", "till")[0]["cases"]])
    night.pay(night.till, "refund 1", "deb")


def close(night):
    night.till.request("count 320", "report")
    night.bar.request("count 12", "report")
    for register in (night.till, night.truck, night.bar):
        register.request("close", "closed")
    gateway = night.directory / "gateway"
    eventually(lambda: run(TAPMESH, "night", "--dir", gateway, tree=night.tree).returncode == 0)
    night.run("night", "close", "--dir", gateway, "--out", night.directory / "night-1.zip")
    night.publish("night", "end-event")
    night.publish("traders", "statement", "--out", night.directory / "statements")


def keep_only_the_ledger(directory):
    kept = {"settlement", "statements", "night-1.zip"}
    for path in directory.iterdir():
        if path.name not in kept:
            shutil.rmtree(path) if path.is_dir() else path.unlink()


def record(commit, rules, scratch):
    (directory := scratch / "event").mkdir()
    with Night(directory, unpack(commit, scratch / "source")) as night:
        night.set_up()
        for step in (top_up, spend_twice, leave_gaps, reissue_early, interrupt_writes):
            step(night)
        issue_replacement_afresh(night)
        write_off_lost(night)  # Early, so that most gaps stay open.
        stop(night.lost.program)
        return_cups(night)
        for register in (night.truck, night.bar, night.stolen):
            night.connect(register)
        revoke_stolen(night)
        decide_case(night)
        close(night)
        for register in (night.till, night.truck, night.bar):
            night.wait_until_acknowledged(register)
        for program in (night.gateway, night.service):
            stop(program)
    keep_only_the_ledger(directory)
    commands = [f"settlement {report}" for report in ("show", "summary", "takings", "journal")]
    save(night, f"{commit}-rules{rules}", [(command, "settlement") for command in commands])


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], int(sys.argv[2]), Path(temporary))
