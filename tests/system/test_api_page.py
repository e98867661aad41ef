"""The manual's examples of the released modules and the shop API work as printed, and so do those of releases."""

from __future__ import annotations

import os
import re
import runpy
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from automerge.core import ROOT, ScalarType, extract

from tests.support.library import HOST, run_script, save_programs
from tests.support.library_mesh import Mesh
from tests.support.processes.launchers import install_command
from tests.support.processes.manual import DOCS
from tests.support.processes.programs import eventually, free_tcp_ports
from tests.support.releases import releases_since, unpack
from tests.support.settlement.online_shop import Event


@pytest.mark.full
@pytest.mark.parametrize("release", [None, "68aeeda", *releases_since("e6bce949")])
def test_current_and_released_examples_run_as_printed(tmp_path, release):
    docs = unpack(release, tmp_path / release) / "docs" if release else DOCS
    text = (docs / ("API.md" if release == "68aeeda" else "spec/released-modules.md")).read_text(encoding="utf-8")
    blocks: list[tuple[str, str]] = re.findall(r"^```(sh|python)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert {language for language, _ in blocks} == {"sh", "python"}
    commands = "".join(code for language, code in blocks if language == "sh")
    program = "".join(code for language, code in blocks if language == "python")
    install_command(tmp_path)
    environment = os.environ | {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}
    for command in (["sh", "-e", "-c", commands], [sys.executable, "-c", program]):
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr


@pytest.fixture(params=releases_since("e6bce949"))
def library_release(request, tmp_path):
    return unpack(request.param, tmp_path / "release")


@pytest.fixture
def start(tmp_path, stack):
    return lambda *arguments: stack.enter_context(run_script(tmp_path, *arguments))


@pytest.mark.full
def test_released_readme_example_replicates(tmp_path, library_release, start):
    save_programs("README.md", tmp_path, library_release)
    start("notes.py").expect("bob sees {'alice': 'was here', 'bob': 'was here'}")


@pytest.mark.full
def test_released_noticeboard_shares_a_notice_and_archives_it(tmp_path, library_release, start):
    has_old_layout = (library_release / "docs/LIBRARY.md").exists()
    save_programs("docs/LIBRARY.md" if has_old_layout else "docs/library/overview.md", tmp_path, library_release)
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
@pytest.mark.parametrize("library_release", ["e6bce949", "24ce76de"], indirect=True)
async def test_released_automerge_recipe_loads_what_it_edited(tmp_path, library_release):
    save_programs("docs/library/automerge.md", tmp_path, library_release)
    recipe = runpy.run_path(tmp_path / "document.py")
    async with Mesh(tmp_path, ["office"]).open("office") as node:
        await recipe["edit"](node, lambda transaction: transaction.put(ROOT, "title", ScalarType.Str, "Incidents"))
        assert extract((await recipe["load"](node)).document) == {"title": "Incidents"}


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
