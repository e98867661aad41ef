"""The reference festival's last evening, with real programs and a far zone that only a phone in Chromium reaches.

A reader is killed, a spare is added, and a clone is spent in both zones. The test uses a small festival. To run the
same scenario at any size, reusing the stores of `tapmesh bench festival --keep DIR`::

    python -m tests.system.test_reference_festival DIR 400000
"""

import json
import shutil
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

import click
import pytest
import trio

from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.bench.festival.layout import FAR_ZONE, MAIN_ZONE, SAMPLE_COUNTS, DeviceName, FestivalSize, Sample
from mesh.bench.festival.run import prepare_festival
from mesh.bench.festival.startup import ensure_checkpoint
from mesh.bench.festival.stores import append_tail
from mesh.payments.service.program import ACCESS_POINT
from mesh.payments.views.wristbands.evidence import verify_proof
from mesh.shell.identity.keys import load_identity
from tests.support.couriers.phones import LEDGER, Phone, present, until_headline
from tests.support.network.lan import INTERFACE, lan
from tests.support.processes.commands import GATEWAY, SETTLEMENT, TAPMESH
from tests.support.processes.programs import eventually, run_ok
from tests.support.processes.readers import Bar, clone
from tests.support.wording import Courier

PRICE_MINOR = 250
IS_VISIT_OVER = "(state === here?.state && !transfers.length)"
IN_MAIN = f"--zone={MAIN_ZONE}"
SLOW_CATCH_UP_TAPS = 50_000
"""A smaller event may arrive before the spare reports its backlog. `test_catch_up.py` withholds one to test that."""


def wait_for_event(program, name, **fields):
    """Return the first event with these fields, even if it was read already."""

    def matches(line):
        return line["event"] == name and all(line.get(key) == value for key, value in fields.items())

    line = next(filter(matches, program.seen), None)
    while line is None or not matches(line):
        line = program.until(name)
    return line


def is_acknowledged(bar):
    logs = json.loads(run_ok(TAPMESH, "status", bar.directory, "--json"))["own"]["logs"]
    return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")


class Evening:
    """The main zone has a bar, the gateway and the ledger. The far zone has one bar, which lacks the newest sales."""

    def __init__(self, directory, manifest, place, programs, chromium):
        self.directory, self.manifest, self.programs = directory, manifest, programs
        self.root = load_identity(directory.device(DeviceName.BAR)).root
        zones = {DeviceName.BAR: MAIN_ZONE, DeviceName.SPARE: MAIN_ZONE, DeviceName.FAR_BAR: FAR_ZONE}
        self.bar, self.spare, self.far = self.readers = [
            Bar(place.host(name, zone), directory.device(name), directory.wristbands, programs)
            for name, zone in zones.items()
        ]
        self.gate = place.host("gate", MAIN_ZONE)
        for access_point in (self.gate, self.far.host):
            access_point.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
        self.phone = Phone(place.host("phone", "nowhere"), place, chromium, directory.path / "profile")
        self.phone.host.namespace.ip(f"address add 192.168.84.20/24 dev {INTERFACE}")
        programs.callback(self.phone.kill)
        self.valid = (directory.wristband(Sample.VALID, number) for number in range(SAMPLE_COUNTS[Sample.VALID]))
        self.sales = []

    def open(self):
        for name in (DeviceName.BAR, DeviceName.GATEWAY):
            append_tail(self.directory.tail, self.directory.device(name))
        options = ("--dir", self.directory.device(DeviceName.SETTLEMENT), "--listen", LEDGER, "--json")
        self.programs.enter_context(self.gate.program(SETTLEMENT, "run", *options)).until("ready")
        options = ("--dir", self.directory.device(DeviceName.GATEWAY), "--upstream", f"https://{LEDGER}", "--json")
        self.programs.enter_context(self.gate.program(GATEWAY, "run", *options, IN_MAIN, "--phones")).until("phones")
        self.bar.open(IN_MAIN)
        self.far.open(f"--zone={FAR_ZONE}", "--phones")
        self.far.running.until("phones")
        self.bar.running.until("ready")

    def sell(self, bar, wristband):
        outcome = present(bar, wristband, f"sale {PRICE_MINOR / 100:.2f}")
        assert outcome["event"] == "green", (bar.name, outcome)
        self.sales.append(outcome)
        return outcome

    def decline_reason(self, bar, wristband):
        outcome = present(bar, wristband, "sale 1.00")
        assert outcome["event"] == "red", (bar.name, outcome)
        return outcome["reason"]

    def assert_fully_informed(self, bar):
        assert self.decline_reason(bar, self.directory.wristband(Sample.DOUBLE_SPENT, 0)) == "held"
        assert self.decline_reason(bar, self.directory.wristband(Sample.STALE, 0)) == "older_state"
        self.sell(bar, next(self.valid))

    def kill_and_restart_the_bar(self):
        self.sell(self.bar, next(self.valid))
        self.bar.kill()
        self.bar.open(IN_MAIN)
        self.bar.running.until("ready")
        self.assert_fully_informed(self.bar)

    def add_the_spare(self):
        self.spare.open(IN_MAIN)
        if self.manifest.entries["TAP"] >= SLOW_CATCH_UP_TAPS:
            wait_for_event(self.spare.running, "catch_up", behind=True)
        wait_for_event(self.spare.running, "in_step")
        self.assert_fully_informed(self.spare)

    def spend_a_clone_in_both_zones(self):
        self.original = next(self.valid)
        self.copy = clone(self.original, self.directory.wristbands / "clone")
        self.double_spend = [self.sell(self.bar, self.original), self.sell(self.far, self.copy)]
        self.sell(self.far, next(self.valid))
        assert not is_acknowledged(self.far)

    def make_one_round_trip(self):
        """Walk an empty phone from the far zone to the gate and back."""
        self.phone.walk(FAR_ZONE)
        page = self.phone.open()
        self.finish_visit(page, DeviceName.FAR_BAR, f"{Courier.GO_TO} {MAIN_ZONE}")
        self.phone.walk(MAIN_ZONE)
        self.finish_visit(page, DeviceName.GATEWAY, f"{Courier.GO_TO} {FAR_ZONE}")
        self.phone.walk(FAR_ZONE)
        self.finish_visit(page, DeviceName.FAR_BAR, Courier.ARRIVED)
        self.phone.walk()

    def finish_visit(self, page, device, headline):
        page.until(f"here?.place === '{device}'")
        # A full load takes many transfers. Each has its own timeout, which only detects a hang.
        while not page.run(IS_VISIT_OVER):
            pending = page.run("transfers.length")
            page.until(f"{IS_VISIT_OVER} || transfers.length !== {pending}")
        until_headline(page, headline)

    def assert_the_clone_is_caught(self):
        card = self.double_spend[0]["card"]
        for bar in self.readers:
            proof = verify_proof(bytes.fromhex(wait_for_event(bar.running, "conflict", card=card)["case"]), self.root)
            assert {tap.tap.fact.tap_id.hex() for tap in proof.taps} == {sale["tap_id"] for sale in self.double_spend}
            assert [self.decline_reason(bar, image) for image in (self.original, self.copy)] == ["held", "held"]

    def assert_every_sale_is_settled_once(self):
        assert is_acknowledged(self.far)
        eventually(lambda: is_acknowledged(self.bar) and is_acknowledged(self.spare))
        file = self.directory.device(DeviceName.SETTLEMENT) / DATABASE_FILE
        with closing(SqliteLedger(file, self.root, read_only=True)) as ledger:
            report = ledger_report(ledger)
            histories = [ledger.reports.card(bytes.fromhex(card)) for card in {sale["card"] for sale in self.sales}]
        assert report["taps"] == self.manifest.entries["TAP"] + len(self.sales)
        assert report["sales_minor"] == self.manifest.sales_minor + PRICE_MINOR * len(self.sales)
        assert len(report["conflicts"]) == SAMPLE_COUNTS[Sample.DOUBLE_SPENT] + 1
        assert (report["balanced"], report["set_aside"], report["contested"], report["missing"]) == (True, [], [], [])
        posted = Counter(transaction.tap_id.hex() for history in histories for transaction in history.facts)
        assert [posted[sale["tap_id"]] for sale in self.sales] == [1] * len(self.sales)


def play_evening(parent, size, place, chromium, report=lambda text: None):
    stores = prepare_festival(parent, size, report)
    for name in (DeviceName.BAR, DeviceName.FAR_BAR, DeviceName.GATEWAY):
        report(f"loading {name}")
        trio.run(ensure_checkpoint, stores, name)
    with TemporaryDirectory(prefix="copy-", dir=parent) as scratch, ExitStack() as programs:
        evening = Evening(stores.copy_to(Path(scratch), *DeviceName), stores.read_manifest(), place, programs, chromium)
        for step in (
            evening.open,
            evening.kill_and_restart_the_bar,
            evening.add_the_spare,
            evening.spend_a_clone_in_both_zones,
            evening.make_one_round_trip,
            evening.assert_the_clone_is_caught,
            evening.assert_every_sale_is_settled_once,
        ):
            started = time.monotonic()
            step()
            report(f"{step.__name__}: {time.monotonic() - started:.0f} s")


@pytest.mark.full
def test_clone_is_caught_after_one_round_trip_and_every_sale_settles_once(tmp_path, place, require_program):
    play_evening(tmp_path, FestivalSize(sales=2000, readers=12), place, require_program("chromium"))


if __name__ == "__main__":
    if len(sys.argv) != 3 or (browser := shutil.which("chromium")) is None:
        sys.exit(f"{__doc__}\nThis needs Chromium, and permission to create network namespaces.")
    with lan() as network:
        play_evening(Path(sys.argv[1]), FestivalSize(int(sys.argv[2])), network, browser, click.echo)
    click.echo("PASSED: the clone is blocked in both zones, and every sale is settled once")
