"""Run the code blocks of docs/OPERATING.md in order, with one network namespace per machine.

A block's info string gives its type: `sh MACHINE` runs to completion, `sh MACHINE running` keeps running, `typed
MACHINE` is input for that program, and `stop MACHINE...` is Ctrl-C. The test supplies join codes, an emulated wristband
and temporary directories for /var/lib/tapmesh and /media/stick.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.network.lan import may_make_namespaces
from tests.support.processes.launchers import install_command
from tests.support.processes.manual import ADDRESSES, DOCS, PAGES, Machines, blocks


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


@pytest.mark.proves("M1", "M6", "S2.6")
@pytest.mark.full
def test_manual_runs_from_setup_to_closing(
    tmp_path: Path, require_program: Callable[[str], str], require_system: Callable[[bool, str], None]
) -> None:
    ip = require_program("ip")
    require_system(may_make_namespaces(ip), "this user may not make network namespaces (root may)")
    with place(ip, tmp_path) as machines:
        for block in blocks():
            machines.execute(block)
    printed = "\n".join(machines.printed)
    assert printed.count("\nREADY\n") == 2
    assert "4 codes for 4 devices" in printed
    assert "1 code for 4 devices" in printed
    assert "CANNOT BE RECOVERED" in printed
    assert "Wristbands: 1. Taps: 2." in printed
    assert "COMPLETE: Night 1 is complete" in printed and "night-1.zip is valid" in printed
    assert "The ledger balances." in printed
    assert "every signature, role and hash link is valid" in printed


def test_manual_covers_every_machine_and_no_block_is_skipped() -> None:
    assert sorted(PAGES) == sorted((DOCS / "operating").iterdir())
    assert {machine for block in blocks() for machine in block.machines} == set(ADDRESSES)
