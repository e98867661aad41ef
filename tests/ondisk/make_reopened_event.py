"""Record accepted voids, bars' adjustments and a reopening of 0.4: `python -m tests.ondisk.make_reopened_event`.

The result, `events/24ce76de-reopened.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_reopened_event.py` states what each guest paid and received.
"""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from reader.chips.timing import Chip, tap_commands
from tests.ondisk.make_adjusted_event import REPORTS, save_output
from tests.ondisk.make_event import save
from tests.ondisk.make_team_event import TeamFestival
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import peer_option, stop
from tests.support.processes.programs import Program
from tests.support.releases import unpack

GUESTS = ("ann", "bob", "cem", "deb")
DURING_WRITE = "--tear-after=12"
AFTER_WRITE = f"--tear-at-command={len(tap_commands(Chip.NTAG213))}"
READ_ONLY_COMMANDS = (
    "night --dir {event}/gateway --night 1",
    "night verify {event}/night-1.zip --root {event}/gateway/root.pem",
    "night verify {event}/night-1-reopened.zip --root {event}/gateway/root.pem",
    "report --dir {event}/mobile --night 1",
    "settlement show --dir {event}/settlement",
    "settlement summary --dir {event}/settlement",
    "settlement journal --dir {event}/settlement",
    "settlement takings --dir {event}/settlement",
    "cases history {ann} --dir {event}/gateway",
    "cases history {bob} --dir {event}/gateway",
    "cases history {cem} --dir {event}/gateway",
    "adjust list --venue {event}/office",
    "traders list {event}/office",
)


def prepare(event):
    for name in ("Mobile", "Kiosk"):
        event.office("venue", "enrol", name, "--role=reader", "--device", event.directory / name.lower())
    event.publish("venue", "bars", "set", "Main", "Bar A", "Mobile", "--takes=cash")
    event.publish("venue", "bars", "set", "Truck")
    event.publish("traders", "assign", "Tess", "Truck", "--commission=10", peer_option(event.bar))
    event.type("float 100", "drawer")
    for guest in GUESTS:
        event.run("wristband", "new", event.directory / guest, "--chip=ntag213")
        event.tap("topup 20", guest)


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


def sell_at_two_bars(event, mobile):
    mobile.tap("sale 6", "ann")
    mobile.tap("sale 4", "bob")
    interrupt(mobile, "void", "bob", DURING_WRITE)
    event.publish("venue", "bars", "set", "Truck", "Mobile")
    mobile.bar.until("bar")
    mobile.tap("sale 9", "ann")
    mobile.tap("sale 5", "cem")
    interrupt(mobile, "void", "cem", AFTER_WRITE)
    mobile.tap("sale 8", "deb")
    interrupt(mobile, "void", "deb", DURING_WRITE)


def adjust(event):
    for guest in ("bob", "cem", "deb"):
        event.publish("adjust", "missing-taps", "--wristband", event.numbers[guest], "--decide=accept", "--yes")
    ann = f"wristband:{event.numbers['ann']}"
    event.publish("adjust", "correct", "1", "--from=bar:Mobile (Main)", "--to", ann, "--note=6 typed for 5", "--yes")
    event.publish("adjust", "correct", "2", "--from=bar:Truck", "--to", ann, "--note=9 typed for 7", "--yes")


def archive_night(event, name):
    event.wait_until_complete(1)
    event.run("night", "close", "--night=1", "--dir", event.directory / "gateway", "--out", event.directory / name)


def reopen_night(event, mobile):
    """Bar A confirms its close by itself. Kiosk is switched off, so the office writes it off."""
    mobile.tap("sale 3", "ann")
    mobile.type("close", "closed")
    event.publish("venue", "publish", peer_option(mobile.bar))
    event.publish("night", "write-off", "Kiosk", "--night=1", "--reason=packed away", "--yes")


def record(scratch):
    (directory := scratch / "event").mkdir()
    with TeamFestival(directory, unpack("24ce76de", scratch / "source")) as event:
        event.set_up()
        event.open()
        prepare(event)
        mobile = join(event, "mobile")
        kiosk = join(event, "kiosk")
        kiosk.tap("sale 2.50", "deb")
        sell_at_two_bars(event, mobile)
        for register in (mobile, kiosk):
            register.type("close", "closed")
        event.close_night(1, 180)
        stop(kiosk.bar)
        archive_night(event, "night-1.zip")
        reopen_night(event, mobile)
        adjust(event)
        event.publish("venue", "publish", "--ledger", event.ledger, peer_option(mobile.bar))
        archive_night(event, "night-1-reopened.zip")
        for program in (mobile.bar, event.bar, *event.servers):
            stop(program)
    save_output(event, event.numbers, READ_ONLY_COMMANDS, ())
    save(event, "24ce76de-reopened", REPORTS)


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
