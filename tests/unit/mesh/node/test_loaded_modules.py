"""A node loads only what it uses, because imports are most of a short program's run time."""

import subprocess
import sys

import pytest

from tests.support.deadline import DEADLINE_S

UNUSED = {"asyncio", "automerge", "click", "h11", "httpx2", "jinja2", "mesh.courier", "mesh.web", "zeroconf"}
UNUSED |= {"mesh.shell.net.discovery_events"}
PROGRAM = """
import os, sys, trio
from mesh.node import Authority, open_node

async def main():
    async with (
        open_node("north", host="127.0.0.1") as north,
        open_node("south", host="127.0.0.1", peers=[("127.0.0.1", north.port)]) as south,
    ):
        assert await north.append(1000, b"scan") == await anext(south.follow())

os.chdir(sys.argv[1])
authority = Authority.create("authority", "Tickets")
for name in ("north", "south"):
    authority.enrol(name, name)
trio.run(main)
print(*sys.modules)
"""


@pytest.mark.full
def test_replicating_under_trio_loads_no_discovery_web_or_command_line_code(tmp_path):
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, tmp_path], text=True, timeout=DEADLINE_S)
    loaded_by_trio = {"asyncio"} if sys.platform == "win32" else set()  # For its pipes.
    assert UNUSED & set(output.split()) <= loaded_by_trio


@pytest.mark.full
def test_authority_is_listed_but_loaded_only_on_first_use():
    program = "import sys, mesh.node; print(*sys.modules); print(*dir(mesh.node)); print(mesh.node.Authority.__name__)"
    output = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=DEADLINE_S)
    loaded, listed, name = output.splitlines()
    assert {"mesh.node.authority", "mesh.node.grants", "mesh.shell.identity.authority"} & set(loaded.split()) == set()
    assert name == "Authority"
    assert name in listed.split()
