"""Record a night of 0.2a with clones, losses and a revocation: `python -m tests.ondisk.make_disputed_event`.

It needs PostgreSQL. The result, `events/73e99c44-disputed.tar.gz`, is committed. Never regenerate it. Its keys protect
nothing. `test_disputed_event.py` states what each guest paid and received.
"""

import json
import os
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_event import dump_ledger, save
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.deployment import (
    HOST,
    Reader,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
    use_database,
)
from tests.support.processes.event import Event
from tests.support.processes.programs import eventually
from tests.support.releases import unpack
from tests.support.settlement.postgres import postgres

DEVICES = {
    "settlement": ("settlement", "settlement"),
    "gateway": ("gateway", "gateway"),
    "till": ("Till", "till"),
    "bar-a": ("Bar A", "reader"),
    "bar-b": ("Bar B", "reader"),
    "bar-c": ("Bar C", "reader"),
    "spare": ("Spare", "reader"),
}
CLONES = {
    "reimbursed": ("50", "2", "3"),
    "unblocked": ("40", "5.50", "4.50"),
    "open": ("30", "8", "12"),
    "overdrawn": ("20", "15", "18"),
}
"""Each guest's top-up, their purchase at Bar A, and their clone's purchase at Bar B."""
REPORTS = (
    ("settlement show", "settlement"),
    *(("cases list", device) for device in ("settlement", "gateway", "bar-a")),
    ("log ls", "gateway"),
)


class Night(Event):
    """A till and three bars. Bar B and Bar C start without a link."""

    def office(self, *arguments):
        return self.run(*arguments, "--venue", self.directory / "office")

    def publish(self, *arguments):
        return self.office(*arguments, peer_option(self.gateway), "--no-mdns", "--interface", HOST)

    def set_up(self):
        self.run("venue", "init", self.directory / "office", "--name=On disk", "--zone=field", "--per-tap-cap=50")
        self.office("venue", "edit", "--cash-rounding", "0.05")
        self.office("venue", "limits", "--ceiling", "30")
        for device, (name, role) in DEVICES.items():
            self.office("venue", "enrol", name, f"--role={role}", "--device", self.directory / device)
        bundle = self.directory.with_name("bootstrap")
        self.office("venue", "starter", "--out", bundle)
        for device in DEVICES.keys() - {"settlement"}:
            self.run("device", "load", bundle, "--dir", self.directory / device)

    def open(self):
        self.service = self.enter_context(start_settlement(self.directory / "settlement", tree=self.tree))
        gateway = start_gateway(self.directory / "gateway", port_of(self.service), tree=self.tree)
        self.gateway = self.enter_context(gateway)
        self.till, self.a, self.b, self.c = (
            Reader(self.directory / device, self, self.tree) for device in ("till", "bar-a", "bar-b", "bar-c")
        )
        self.till.start(peer_option(self.gateway))
        self.a.start(peer_option(self.gateway), NetworkPrinter(self).option)
        self.b.start()
        self.c.start()

    def connect(self, reader):
        reader.program.kill()
        reader.start(peer_option(self.gateway))

    def pay(self, reader, order, wristband):
        assert (outcome := reader.tap(order, wristband))["event"] == "green", outcome

    def number_at_till(self, wristband):
        self.till.present(wristband)
        number = self.till.program.until("balance", "objection")["wristband"]
        self.till.remove_wristband()
        return number

    def wait_for_sales(self, sales_minor):
        eventually(lambda: self.report("settlement show", "settlement")[0]["sales_minor"] == sales_minor)

    def wait_for_cases(self, device, count):
        eventually(lambda: len(self.report("cases list", device)[0]["cases"]) == count)


def sell(night):
    """Return the number of each wristband."""
    top_ups = {guest: amounts[0] for guest, amounts in CLONES.items()} | {"lost": "100", "torn": "20", "checked": "60"}
    night.till.request("float 100")
    for guest, amount in top_ups.items():
        night.pay(night.till, f"topup {amount}", guest)
    numbers = {guest: night.number_at_till(guest) for guest in top_ups}
    for guest, (_, own, cloned) in CLONES.items():
        shutil.copy(night.directory / guest, night.directory / f"{guest}-clone")
        night.pay(night.a, f"sale {own}", guest)
        night.pay(night.b, f"sale {cloned}", f"{guest}-clone")
    night.pay(night.till, f"reissue {numbers['lost']}", "lost-replacement")
    night.pay(night.b, "sale 9.50", "lost")
    night.pay(night.a, "sale 35", "checked")

    night.a.present("torn", "--tear-after", "20")
    night.a.program.type("sale 6.50")
    while night.a.program.until("amber")["notice"] != "hold_again":
        pass
    night.a.remove_wristband()  # This cancels the order.
    night.pay(night.a, "sale 3", "torn")

    night.a.request("float 50")
    night.a.request("sale 2.98")
    night.a.request("cash", "paid")
    night.a.request("print", "receipt")
    return numbers


def resolve_cases(night, numbers):
    night.connect(night.b)
    night.connect(night.c)
    night.pay(night.c, "sale 4", "checked")
    night.wait_for_sales(11_950)
    night.wait_for_cases("till", 5)
    (case,) = (
        one for one in night.report("cases list", "till")[0]["cases"] if one["wristband"] == numbers["reimbursed"]
    )
    side = [branch["spent_minor"] for branch in case["branches"]].index(300) + 1
    assert night.till.tap(f"reissue {case['wristband']} not {side}", "reimbursed-replacement")["balance_minor"] == 4800
    night.publish("cases", "resolve", numbers["unblocked"], "unblock", "--keep", "Bar A")
    eventually(lambda: "unblocked" in [case["resolution"] for case in night.report("cases list", "bar-a")[0]["cases"]])
    night.pay(night.a, "sale 1", "unblocked")


def revoke_bar_c(night):
    """The cutoff is what the office fetched for its decision, so it excludes this sale."""
    night.pay(night.c, "sale 7", "checked")
    night.wait_for_sales(12_750)
    night.c.program.kill()
    night.office("venue", "revoke", "Bar C")
    night.publish("venue", "publish")


def restore_ledger(night):
    """Restore a backup, which begins a new epoch of acknowledgements."""
    home, backup = night.directory / "settlement", night.directory.with_name("backup.db")
    night.run("settlement", "backup", backup, "--dir", home)
    night.service.kill()
    for file in home.glob("settlement.db*"):
        file.unlink()
    backup.rename(home / "settlement.db")
    night.start("settlement", "settlement", f"--listen={HOST}:{port_of(night.service)}")


def close(night):
    for reader, counted in ((night.till, "420"), (night.a, "53")):
        reader.request(f"count {counted}", "report")
    for reader in (night.till, night.a, night.b):
        reader.request("close", "closed")
    night.publish("night", "write-off", "Spare", "--reason", "never unpacked")
    gateway = night.directory / "gateway"
    night.run("night", "--dir", gateway, "--wait", "50")
    night.run("night", "close", "--dir", gateway, "--out", night.directory / "night-1.zip")
    for device in ("settlement", "bar-a"):
        night.run("night", "--dir", night.directory / device, "--wait", "50")


def save_postgres_ledger(night, scratch):
    home = shutil.copytree(
        night.directory / "settlement", scratch / "migrated", ignore=shutil.ignore_patterns("*.sock")
    )
    with postgres(shutil.which) as server:
        use_database(home, server.address())
        night.run("settlement", "migrate", "--dir", home)
        (night.directory / "ledger.sql").write_text(dump_ledger(server), encoding="utf-8")


def record(scratch):
    directory, tree = scratch / "event", unpack("73e99c44", scratch / "source")
    directory.mkdir()
    runtime = tree / "mesh/shell/system/runtime.py"  # So short a night would otherwise write no checkpoint.
    runtime.write_bytes(runtime.read_bytes().replace(b"entries: int = 2_000", b"entries: int = 20"))
    with Night(directory, tree) as night:
        night.set_up()
        night.open()
        numbers = sell(night)
        resolve_cases(night, numbers)
        revoke_bar_c(night)
        restore_ledger(night)
        close(night)
    for device in ("bar-b", "bar-c", "spare"):  # The gateway has their entries.
        shutil.rmtree(directory / device)
    (directory / "wristbands.json").write_text(json.dumps(numbers, indent=1) + "\n", encoding="utf-8")
    save_postgres_ledger(night, scratch)
    save(night, "73e99c44-disputed", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
