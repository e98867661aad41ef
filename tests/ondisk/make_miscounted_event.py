"""Record an evening that 0.1b reported wrongly: `python -m tests.ondisk.make_miscounted_event`.

The result, `events/68aeeda-miscounted.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_miscounted_event.py` states the correct totals.
"""

import os
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.processes.commands import TAPMESH
from tests.support.processes.event import Event
from tests.support.processes.programs import Program
from tests.support.releases import unpack

ARCHIVE = Path(__file__).parent / "events" / "68aeeda-miscounted"
ANNA, BERT = "4711", "4712"
PRICES = "product,price,vat,deposit\nBeer,5.00,20,Cup\nWater,0.00,10,\nFries,4.40,10,\nCup,2.00,20,\n"
DEVICES = {
    "settlement": ("settlement", "--role=settlement"),
    "gateway": ("gateway", "--role=gateway"),
    "bar": ("Bar A", "--role=reader", "--role=till"),
}


def publish(event, command, rows):
    """Publish a list, and load it into the bar."""
    office = ("--venue", event.directory / "office")
    with TemporaryDirectory() as scratch:
        Path(scratch, "list.csv").write_text(rows, encoding="utf-8")
        event.run(command, "publish", Path(scratch, "list.csv"), *office, "--no-mdns")
        event.run("venue", "starter", *office, "--out", Path(scratch, "starter"))
        event.run("device", "load", Path(scratch, "starter"), "--dir", event.directory / "bar")


def set_up_office(event):
    office = ("--venue", event.directory / "office")
    event.run("venue", "init", office[1], "--name", "On disk", "--zone", "field", "--per-tap-cap", "100")
    for device, arguments in DEVICES.items():
        event.run("venue", "enrol", *arguments, *office, "--device", event.directory / device)
    publish(event, "catalogue", PRICES)
    publish(event, "staff", f"name,pin\nAnna,{ANNA}\nBert,{BERT}\n")
    event.run("venue", "vouchers", "1", "7", *office, "--out", event.directory / "vouchers.csv")
    for wristband in ("first", "second"):
        event.run("wristband", "new", event.directory / wristband)


def first_shift(event):
    """Receipts 1 to 5. The drawer should hold 151.00, and is 10.00 short."""
    event.type(f"sign in {ANNA}", "signed_in")
    event.type("float 100", "drawer")
    event.tap("topup 50", "first")
    event.tap("order 2 beer", "first")
    for order, payment in (
        ("order fries, tip 1.00", "cash"),
        ("order beer", f"voucher {event.vouchers()[0]}"),
        ("order fries", "card"),
    ):
        event.type(order)
        event.type(payment, "paid")
    event.type(f"sign in {BERT}", "signed_in")
    event.type("back 2 fries")
    event.type("cash", "paid")
    event.tap("refund 3", "first")
    event.type("count 141", "report")


def second_shift(event):
    """A top-up before the float, receipts 6 and 7, and a count while 40.00 of receipt 8 are in the drawer."""
    event.tap("topup 20", "second")
    event.type("float 161", "drawer")
    event.tap("order 1 beer, 1 water, 6 cup back", "second")
    event.type("back 6 beer, water")  # This release charges the wristband 5.00, and then hands out 10.00.
    options = ("--port", event.nfc_port, "--image", event.directory / "second", "--json")
    with Program(TAPMESH, "wristband", "run", *options, tree=event.tree):
        while event.bar.until("amber")["notice"] != "still_to_pay":
            pass
    event.type("cash", "paid")
    event.type("sale 60")
    event.type("cash 40")
    event.type("count 191", "report")


def third_shift(event):
    event.type("float 191", "drawer")
    event.type("card", "paid")
    event.type("count 191", "report")


def after_bert_has_left(event):
    """Leave a fourth shift open, with a top-up and no float yet."""
    event.type(f"sign in {BERT}", "refused")
    event.type(f"sign in {ANNA}", "signed_in")
    event.tap("topup 10", "first")


def record(scratch):
    directory, tree = scratch / "event", unpack("68aeeda", scratch / "source")
    directory.mkdir()
    with Event(directory, tree) as event:
        set_up_office(event)
        event.open()
        for shift in (first_shift, second_shift, third_shift):
            shift(event)
    with Event(directory, tree) as event:
        publish(event, "staff", f"name,pin\nAnna,{ANNA}\n")
        event.open()
        after_bert_has_left(event)
        event.wait_until_settled()
    ignored = shutil.ignore_patterns("*.sock", "*-shm", "*lock", "office")
    shutil.make_archive(str(ARCHIVE), "gztar", shutil.copytree(directory, scratch / "recording", ignore=ignored))


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
