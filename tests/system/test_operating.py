"""Run the labelled code blocks of the manual as one event, with one network namespace per machine.

A block's info string gives its type: `sh MACHINE` runs to completion, `sh MACHINE running` keeps running, and
`typed MACHINE` is input for that program. The test supplies join codes, an emulated wristband and temporary
directories. Its machines join by hand; test_quick_start.py covers `board setup`.
"""

import shutil
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import replace
from pathlib import Path

import pytest

from tests.support.network.lan import may_make_namespaces
from tests.support.processes.launchers import install_command
from tests.support.processes.manual import ADDRESSES, DOCS, POSTGRESQL_PAGE, Machines, blocks, read_sections
from tests.support.wording import NightVerdict


def read_blocks(page, *headings):
    return blocks(read_sections(page, *headings))


PREPARE = [
    *read_blocks("guide/set-up.md", "Create the event by command"),
    *read_blocks("guide/without-a-network.md", "Change the limits by command"),
    *read_blocks("guide/prices-and-staff.md", "Publish prices by command", "Publish the staff list by command"),
    *read_blocks("guide/prices-and-staff.md", "Record a delivery by command", "Create vouchers by command"),
    *read_blocks("guide/set-up.md", "Add devices by command"),
]
BY_HAND = [
    *read_blocks("administration/install.md", "Set up a machine by hand", "Change a device's settings"),
    *read_blocks("administration/install.md", "Update an isolated bar from a file"),
]
FIRST_NIGHT = [
    *read_blocks("guide/set-up.md", "Run commands on a board", "Publish changes by command"),
    *read_blocks("guide/run-the-night.md", "Type a top-up", "Type a sale"),
    *read_blocks("administration/monitoring.md", "Monitor devices"),
]
RESTORE = read_blocks(
    "guide/lost-devices.md", "Restore the office by command", "Back up and restore the ledger by command"
)
REPLACE = read_blocks("guide/lost-devices.md", "Replace a register by command")
AFTERWARDS = [
    *read_blocks("guide/lost-devices.md", "Revoke a device by command"),
    *read_blocks("guide/closing.md", "Close and archive a night by command"),
    *read_blocks("guide/accounts.md", "Print the reports by command", "Export the journal by command"),
    *read_blocks("guide/accounts.md", "Verify an archive and the ledger"),
]
RUN_ELSEWHERE = {POSTGRESQL_PAGE, *(DOCS / f"administration/{name}.md" for name in ("backends", "fiscal", "shop-api"))}
"""Each of these pages has a test of its own."""


@contextmanager
def place(ip: str, directory: Path) -> Iterator[Machines]:
    """Yield the manual's machines, and remove them afterwards."""
    made = Machines(ip, directory)
    install_command(directory)
    try:
        made.build()
        yield made
    finally:
        made.remove()


def follow(machines, steps):
    for block in steps:
        machines.execute(block)


def set_up(machines, *names):
    """Set up only these devices by hand."""
    for block in BY_HAND:
        machines.execute(replace(block, machines=tuple(one for one in block.machines if one in {"office", *names})))
        if "tapmesh join" in block.text:
            machines.stop("office")


def replace_dead_reader(machines):
    machines.stop("bar-b")
    shutil.rmtree(machines.directory / "bar-b/var/device")
    (machines.directory / "stick/friday.starter").unlink()
    at_office, on_spare = REPLACE
    machines.execute(at_office)
    set_up(machines, "bar-b")
    machines.execute(on_spare)


@pytest.mark.proves("M1", "M6", "S2.6")
@pytest.mark.full
def test_manual_runs_from_setup_to_closing(
    tmp_path: Path, require_program: Callable[[str], str], require_system: Callable[[bool, str], None]
) -> None:
    ip = require_program("ip")
    require_system(may_make_namespaces(ip), "this user may not make network namespaces (root may)")
    with place(ip, tmp_path) as machines:
        follow(machines, PREPARE)
        shutil.copy(tmp_path / "office/venue.pem", tmp_path / "stick")
        set_up(machines, "ledger", "bar-a", "bar-b")
        follow(machines, FIRST_NIGHT)
        shutil.rmtree(tmp_path / "office/event")
        follow(machines, RESTORE)
        replace_dead_reader(machines)
        machines.stop("bar-b")  # It is lost. If it ran, a heartbeat could follow the cutoff and fail the audit.
        follow(machines, AFTERWARDS)
        machines.stop("bar-a", "ledger")
    printed = "\n".join(machines.printed)
    assert printed.count("\nREADY\n") == 1
    assert "3 codes for 3 devices" in printed
    assert "1 code for 3 devices" in printed
    assert "CANNOT BE RECOVERED" in printed
    assert "Wristbands: 1. Taps: 2." in printed
    assert f"COMPLETE: {NightVerdict.COMPLETE.format(night=1)}" in printed and "night-1.zip is valid" in printed
    assert "The ledger balances." in printed
    assert "every signature, role and hash link is valid" in printed


def test_manual_covers_every_machine_and_no_block_is_skipped() -> None:
    pages = [*DOCS.glob("guide/*.md"), *DOCS.glob("administration/*.md")]
    written = [block for page in pages if page not in RUN_ELSEWHERE for block in blocks(page.read_text("utf-8"))]
    followed = [*PREPARE, *BY_HAND, *FIRST_NIGHT, *RESTORE, *REPLACE, *AFTERWARDS]
    assert Counter(written) == Counter(followed)
    assert {machine for block in followed for machine in block.machines} == set(ADDRESSES)
