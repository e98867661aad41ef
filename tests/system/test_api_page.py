"""The shop API works as the manual prints it, and so do the library's examples in the previous release's manual."""

import re
import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.library import HOST, run_script, save_programs
from tests.support.processes.manual import DOCS
from tests.support.processes.programs import eventually, free_tcp_ports
from tests.support.releases import PREVIOUS_RELEASE, unpack
from tests.support.settlement.online_shop import Event


@pytest.fixture
def library_release(tmp_path):
    """The previous release's tree, for its manual only: the programs in it run on this release."""
    return unpack(PREVIOUS_RELEASE, tmp_path / "release")


@pytest.fixture
def start(tmp_path, stack):
    return lambda *arguments: stack.enter_context(run_script(tmp_path, *arguments))


@pytest.mark.full
def test_released_readme_example_replicates(tmp_path, library_release, start):
    save_programs("README.md", tmp_path, library_release)
    start("notes.py").expect("bob sees {'alice': 'was here', 'bob': 'was here'}")


@pytest.mark.full
def test_released_noticeboard_shares_a_notice_and_archives_it(tmp_path, library_release, start):
    save_programs("docs/library/overview.md", tmp_path, library_release)
    (port,) = free_tcp_ports(1)
    start("server.py", port)
    assert start("enrol.py").process.wait() == 0
    start("board.py", "hut", "--folder=stick", "--phones=0").type("path closed")
    start("board.py", "valley", "--folder=stick", f"--server=http://{HOST}:{port}").expect("{'path': 'closed'}")
    with closing(sqlite3.connect(tmp_path / "archive.db")) as db:
        eventually(lambda: db.execute("SELECT name FROM sqlite_master").fetchall())
        eventually(lambda: db.execute("SELECT author FROM entry").fetchall() == [("hut",)])


@pytest.mark.full
def test_released_gates_report_a_ticket_that_was_used_twice_and_a_revocation(tmp_path, library_release, start):
    save_programs("docs/library/cursors.md", tmp_path, library_release)
    assert start("enrol.py").process.wait() == 0
    north_port, south_port, west_port = free_tcp_ports(3)
    for gate in (start("gate.py", "north", north_port), start("gate.py", "south", south_port)):
        gate.type("T-1")
        gate.expect("Admit T-1")
    west = start("gate.py", "west", west_port, north_port, south_port)
    west.expect("ALERT: ticket 'T-1' was used at north and south")
    assert start("revoke.py", "south", west_port).process.wait() == 0
    west.expect("south was revoked")


@pytest.mark.full
def test_shop_is_answered_as_the_page_says(tmp_path: Path, require_program: Callable[[str], str]) -> None:
    require_program("curl")
    blocks: list[tuple[str, str]] = re.findall(
        r"^```(sh|json) shop\n(.*?)^```",
        (DOCS / "administration/shop-api.md").read_text("utf-8"),
        re.DOTALL | re.MULTILINE,
    )
    event = Event(tmp_path, "bar,product,number\nBar A,Beer 50 cl,24\n")
    event.deliver()
    event.enrol_all()
    with event.service() as service:
        opened, address = service.until("shop"), service.until("ready")["address"]
        event.forward(address, event.office / "manager")
        commands = "".join(text for language, text in blocks if language == "sh")
        commands = commands.replace("/var/lib/tapmesh/device/shop-secret", opened["secret"])
        commands = commands.replace("http://127.0.0.1:7444", opened["address"])
        done = subprocess.run(["sh", "-e", "-c", commands], capture_output=True, text=True, check=True)
    assert done.stdout == "".join(text for language, text in blocks if language == "json")
