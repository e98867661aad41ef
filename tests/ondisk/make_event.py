"""Record everything that a released version stores during an event: `python -m tests.ondisk.make_event COMMIT`.

Run it once per release, on a Python that the release supports and with PostgreSQL installed, and commit
`events/COMMIT.tar.gz`. Never regenerate it. Its keys protect nothing; they let later versions continue the event.
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import urlopen

from tests.support.fiscal.processes import COMPANY, TRIAL
from tests.support.processes.event import Event, phone_address
from tests.support.processes.programs import Program, eventually
from tests.support.releases import unpack
from tests.support.settlement.postgres import postgres

CASHIER_PIN = "4711"
LISTS = {
    "catalogue publish": "product,price,vat\nBeer,6.00,20\nFries,4.40,10\nBar,0,20\n",
    "staff publish": f"name,pin\nAnna,{CASHIER_PIN}\n",
    "stock deliver": "bar,product,number\nBar A,Beer,24\n",
}
DEVICES = {
    "settlement": ("settlement", "--role=settlement"),
    "gateway": ("gateway", "--role=gateway"),
    "courier": ("courier", "--role=courier"),
    "bar": ("Bar A", "--role=reader", "--role=till"),
}
REPORTS = (
    ("report", "bar"),
    ("log ls", "bar"),
    ("log ls", "gateway"),
    ("settlement show", "settlement"),
    ("settlement stock", "settlement"),
    ("fiscal status", "settlement"),
)


def set_up_office(event, scratch):
    office = ("--venue", event.directory / "office")
    event.run("venue", "init", office[1], "--name", "On disk", "--zone", "field", "--per-tap-cap", "50")
    event.run("venue", "edit", *office, "--fiscal", "fr")
    for device, arguments in DEVICES.items():
        event.run("venue", "enrol", *arguments, *office, "--device", event.directory / device)
    for command, rows in LISTS.items():
        (scratch / "list.csv").write_text(rows, encoding="utf-8")
        event.run(*command.split(), scratch / "list.csv", *office, "--no-mdns")
    event.run("venue", "vouchers", "2", "6", *office, "--out", event.directory / "vouchers.csv")
    event.run("venue", "starter", *office, "--out", scratch / "starter")
    event.run("device", "load", scratch / "starter", "--dir", event.directory / "bar")
    for chip in ("ntag213", "ntag424"):
        event.run("wristband", "new", event.directory / chip, "--chip", chip)


def start_fiscal_agent(event, scratch):
    api = event.enter_context(Program(TRIAL, "--port", "0", "--json", tree=event.tree)).until("listening")
    company, key = scratch / "company.toml", scratch / "account.key"
    company.write_text(COMPANY, encoding="utf-8")
    key.touch(mode=0o600)
    key.write_text(f"{api['group']['key']}\n{api['group']['secret']}\n", encoding="ascii")
    options = ("--dir", event.directory / "settlement", "--api", f"http://127.0.0.1:{api['port']}", "--key", key)
    event.run("fiscal", "setup", company, *options)
    event.start("fiscal", "settlement")


def sell(event):
    """Close one day with every payment method and a refund, and leave a second day open: seven receipts."""
    voucher, _ = event.vouchers()
    event.type(f"sign in {CASHIER_PIN}", "signed_in")
    event.type("float 100", "drawer")
    for wristband in ("ntag213", "ntag424"):
        event.tap("topup 20", wristband)
        event.tap("order beer", wristband)
    for order, payment in (
        ("order 2 beer, fries", "cash"),
        ("back 3 1 beer", "cash"),
        ("order beer", f"voucher {voucher}"),
        ("order fries", "card"),
    ):
        event.type(order)
        event.type(payment, "paid")
    event.type("count 150.40", "report")
    event.type(f"sign in {CASHIER_PIN}", "signed_in")
    event.type("float 50", "drawer")
    event.type("order fries")
    event.type("cash", "paid")


def save_parcels(event):
    """Take every parcel that the bar offers to an empty phone."""
    address = phone_address(event.bar)
    (event.directory / "parcels").mkdir()
    with urlopen(f"{address}/carry", json.dumps({"phone": bytes(8).hex(), "names": []}).encode()) as plan:
        for piece in json.load(plan)["take"]:
            with urlopen(f"{address}/parcel/{piece['name']}") as parcel:
                (event.directory / "parcels" / piece["name"]).write_bytes(parcel.read())


def dump_database(server):
    """Return the SQL statements that recreate a PostgreSQL database."""
    dump = subprocess.check_output(["pg_dump", "--inserts", "--no-owner", server.address()], text=True)
    return "".join(line for line in dump.splitlines(keepends=True) if not line.startswith(("--", "\\", "\n")))


def dump_ledger(server):
    """Return the SQL statements that recreate a ledger."""
    ((schema,),) = server.execute("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'tapmesh%'")
    # These columns name this machine.
    server.execute(f"UPDATE {schema}.lease SET holder = ''", f"UPDATE {schema}.store SET writer = ''")
    return dump_database(server)


def without_owner(member):
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member


def save(event, name, reports):
    """Write `events/NAME.tar.gz` with the event's files, and with what its version prints for `reports`."""
    # Copy first: the programs were killed, and a report may checkpoint the write-ahead logs that they left.
    target = event.directory.with_name("recording")
    shutil.copytree(event.directory, target, ignore=shutil.ignore_patterns("*.sock", "*-shm", "*lock"))
    printed = [[command, device, event.report(command, device)] for command, device in reports]
    (target / "reports.json").write_text(json.dumps(printed, indent=1) + "\n", encoding="utf-8")
    with tarfile.open(Path(__file__).parent / "events" / f"{name}.tar.gz", "x:gz") as archive:
        archive.add(target, ".", filter=without_owner)


def record(commit, scratch):
    directory = scratch / "event"
    directory.mkdir()
    with postgres(shutil.which) as backend, Event(directory, unpack(commit, scratch / "source")) as event:
        set_up_office(event, scratch)
        event.open(f"sales+{backend.address()}")
        sell(event)
        event.wait_until_settled()
        start_fiscal_agent(event, scratch)  # Last: gateways publish only a register's first fiscal mark promptly.
        event.wait_for_bar(lambda status: status["fiscal"]["sent_receipt"] == 7)
        eventually(lambda: backend.execute("SELECT count(*) FROM tapmesh_tap") == [(4,)])
        eventually(lambda: backend.execute("SELECT count(*) FROM tapmesh_sale") == [(7,)])
        for name, options in (("fiscal-2.zip", ()), ("fiscal-3.zip", ("--decimal-comma",))):
            event.run("fiscal", "export", directory / name, "--dir", directory / "settlement", *options)
        (directory / "backend.sql").write_text(dump_database(backend), encoding="utf-8")
        save_parcels(event)
    save(event, commit, REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
