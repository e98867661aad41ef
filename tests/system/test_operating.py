"""Run the labelled code blocks of docs/operating as one event, with one network namespace per machine.

A block's info string gives its type: `sh MACHINE` runs to completion, `sh MACHINE running` keeps running, and
`typed MACHINE` is input for that program. The test supplies join codes, an emulated wristband and temporary
directories. Its machines join by hand; test_quick_start.py covers `board setup`.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.network.lan import may_make_namespaces
from tests.support.processes.launchers import install_command
from tests.support.processes.manual import ADDRESSES, DOCS, POSTGRESQL_PAGE, Machines, blocks, read_pages
from tests.support.wording import NightVerdict

PREPARE = "event limits prices permissions stock vouchers enrolment".split()
FIRST_NIGHT = "boards office top-ups selling monitoring".split()
AFTERWARDS = "revoke closing reports journal audit".split()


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


def follow(machines, *pages):
    for block in blocks(read_pages(*pages)):
        machines.execute(block)


def set_up(machines, *names):
    """Follow by-hand.md, with only these devices."""
    for block in blocks(read_pages("by-hand")):
        machines.execute(replace(block, machines=tuple(one for one in block.machines if one in {"office", *names})))
        if "tapmesh join" in block.text:
            machines.stop("office")


def replace_dead_reader(machines):
    machines.stop("bar-b")
    shutil.rmtree(machines.directory / "bar-b/var/device")
    (machines.directory / "stick/friday.starter").unlink()
    at_office, on_spare = blocks(read_pages("broken-reader"))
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
        follow(machines, *PREPARE)
        shutil.copy(tmp_path / "office/venue.pem", tmp_path / "stick")
        set_up(machines, "ledger", "bar-a", "bar-b")
        follow(machines, *FIRST_NIGHT)
        shutil.rmtree(tmp_path / "office/event")
        follow(machines, "recovery")
        replace_dead_reader(machines)
        machines.stop("bar-b")  # It is lost. If it ran, a heartbeat could follow the cutoff and fail the audit.
        follow(machines, *AFTERWARDS)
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
    pages = {page.stem: blocks(page.read_text("utf-8")) for page in (DOCS / "operating").iterdir()}
    followed = {*PREPARE, *FIRST_NIGHT, *AFTERWARDS, "by-hand", "broken-reader", "recovery"}
    assert {name for name, found in pages.items() if found} == {*followed, POSTGRESQL_PAGE.stem}
    assert {machine for name in followed for block in pages[name] for machine in block.machines} == set(ADDRESSES)
