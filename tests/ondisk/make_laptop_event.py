"""Record a metered laptop, a kept top-up and a confirmed backup: `python -m tests.ondisk.make_laptop_event COMMIT`.

The result, `events/COMMIT-laptop.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
`test_laptop_event.py` states what each guest paid and received.
"""

import json
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from mesh.core.kinds import Kind
from mesh.payments.entries.confirmation import decode_confirmation, standing_id
from mesh.payments.entries.standings import decode_standing_update
from tests.ondisk.festival import DURING_WRITE, REPORTS, TeamFestival, interrupt, save_output
from tests.ondisk.make_crew_event import open_office
from tests.ondisk.make_event import save
from tests.ondisk.make_relayed_event import read_bodies
from tests.support.office import read_join_slip
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, peer_option, port_of, start_gateway, stop
from tests.support.processes.programs import Program, eventually, free_tcp_ports
from tests.support.releases import unpack

ARCHIVED_NIGHTS = "office/manager/archived-nights.json"
SLOW_PORT = "/dev/ttyUSB0"
READ_ONLY_COMMANDS = (
    "night verify {event}/night-1.zip --root {event}/gateway/root.pem",
    "report --dir {event}/bar --night 1",
    "settlement show --dir {event}/settlement",
    "settlement summary --dir {event}/settlement",
    "settlement journal --dir {event}/settlement",
    "cases history {bob} --dir {event}/gateway",
)
DEMO_PROGRAM = f"""
import pathlib, sys, trio
from mesh.office.venue import edit_document
from mesh.payments.views.config.automerge_document import ConfigEdit
from reader.chips.slow_ports import remember_slow_port

trio.run(edit_document, pathlib.Path(sys.argv[1]), ConfigEdit(is_sample=True))
remember_slow_port({SLOW_PORT!r})
"""
"""Stores what otherwise takes a whole rehearsal, and a faulty serial line."""


def open_laptop(event, code, *options, has_reader=True):
    """Run `tapmesh reader open`. Its state directory must be the event's `state`."""
    laptop = event.enter_context(TeamFestival(event.directory, event.tree))
    device = [f"--device=udp:{HOST}:{laptop.nfc_port}"] if has_reader else []
    arguments = (code, "--interface", HOST, "--no-browser", "--screen=0", *LOCAL_OPTIONS, *device, *options)
    laptop.bar = laptop.enter_context(Program(TAPMESH, "reader", "open", *arguments, tree=event.tree))
    laptop.bar.until("ready")
    return laptop


def find_laptop(event):
    (directory,) = event.directory.glob("state/tapmesh/registers/*")
    return directory


def has_confirmed_standing(directory):
    """Return True if the register has confirmed that a standing update makes it decline a wristband."""
    updates = map(decode_standing_update, read_bodies(directory, Kind.STANDINGS))
    standings = {standing_id(row) for update in updates for row in update.rows}
    confirmations = map(decode_confirmation, read_bodies(directory, Kind.CONFIRMATION))
    return any(standings.intersection(ids) for confirmation in confirmations for ids in confirmation.values())


def enrol_laptop(event):
    """Return the join code."""
    (join_port,) = free_tcp_ports(1)
    with open_office(event, join_port=join_port) as browser:
        slip = browser.submit(browser.get("/devices"), "/devices/add", name="Laptop", kind="both")
        _, code = read_join_slip(slip.text)
        stop(open_laptop(event, code, f"--at={HOST}:{join_port}").bar)
    return code


def sell(event, laptop):
    event.type("float 100", "drawer")
    laptop.type("float 50", "drawer")
    for wristband in ("ann", "bob", "cem-lost"):
        event.tap("topup 20", wristband)
    event.run("wristband", "clone", event.directory / "ann", event.directory / "ann-copy")
    event.tap("sale 6", "ann")
    event.tap(f"reissue {event.numbers['cem-lost']}", "cem")
    interrupt(event, "topup 10", "bob", DURING_WRITE)
    event.bar.type("kept")
    while event.bar.until("amber")["notice"] != "money_kept":
        pass
    laptop.tap("topup 10", "bob")


def archive_and_back_up(event):
    event.publish("venue", "publish", "--ledger", event.ledger)
    archive = event.directory / "night-1.zip"
    event.run("night", "close", "--night=1", "--dir", event.directory / "office/manager", "--out", archive)
    with open_office(event) as browser:
        (event.directory / "backup.tar.gz").write_bytes(browser.get("/backup/download").body)
        browser.submit(browser.get("/backup"), "/backup/confirm", stored="on")


def record(commit, scratch):
    (directory := scratch / "event").mkdir()
    os.environ["XDG_STATE_HOME"] = str(directory / "state")
    with TeamFestival(directory, unpack(commit, scratch / "source")) as event:
        event.set_up()
        event.office("venue", "enrol", "uplink", "--role=gateway", "--device", directory / "uplink")
        for wristband in ("ann", "bob", "cem", "cem-lost"):
            event.run("wristband", "new", directory / wristband, "--chip=ntag213")
        code = enrol_laptop(event)
        event.open()
        _, service = event.servers
        uplink = start_gateway(directory / "uplink", port_of(service), "--metered", tree=event.tree)
        laptop = open_laptop(event, code, peer_option(event.enter_context(uplink)))
        sell(event, laptop)
        eventually(lambda: has_confirmed_standing(find_laptop(event)))
        laptop.type("count 60", "report")
        laptop.type("close", "closed")
        event.close_night(1, 170)
        stop(laptop.bar)
        archive_and_back_up(event)
        for program in (uplink, event.bar, *event.servers):
            stop(program)
    event.run("venue", "init", directory / "rehearsal", "--name=Rehearsal", "--zone=field", "--per-tap-cap=50")
    subprocess.run([sys.executable, "-c", DEMO_PROGRAM, directory / "rehearsal"], cwd=event.tree, check=True)
    # The confirmed backup names this time in nanoseconds, which the archive rounds.
    recorded = {"code": code, "archived_ns": (directory / ARCHIVED_NIGHTS).stat().st_mtime_ns}
    (directory / "laptop.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")
    (directory / "state/tapmesh/last-venue").unlink(missing_ok=True)  # It names this machine's directory.
    save_output(event, event.numbers, READ_ONLY_COMMANDS, ())
    save(event, f"{commit}-laptop", REPORTS)


if __name__ == "__main__":
    os.environ.update(TZ="UTC", TAPMESH_HARDWARE_ROOT=os.devnull)
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
