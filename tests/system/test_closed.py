"""A reader whose disk takes no write, as a bar meets it: the page says closed, why, and opens again by itself."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from mesh.core.kinds import Role
from tests.browser import Socket
from tests.programs import Program, free_udp_port
from tests.system.processes import LOOPBACK, Enrolled, own_venue

READER: Final = "reader.cli:reader"


@pytest.mark.proves("S1.17")
@pytest.mark.full
def test_reader_that_starts_on_a_full_disk_says_on_its_page_that_it_is_closed(
    tmp_path: Path, require_program: Callable[[str], str]
) -> None:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    path = f"udp:127.0.0.1:{free_udp_port()}"
    options = (
        "run",
        "--dir",
        str(bar.directory),
        "--device",
        path,
        "--json",
        "--no-mdns",
        "--zone",
        "north",
        *LOOPBACK,
    )
    with Program(READER, *options, "--screen", "0") as first:
        port = first.until("screen")["port"]
        first.type("quit")
        assert first.wait() == 0
    # No file may grow: what a full disk is to a program.
    full = (require_program("prlimit"), "--fsize=1", "--")
    with Program("tests.system.inside:enter", *full, READER, *options, "--screen", str(port)) as closed:
        place = closed.until("closed")
        assert "Serve at another reader" in place["reason"] and "nothing that it holds was lost" in place["reason"]
        shown = trio.run(page_of, place["port"], place["address"].rpartition("#")[2])
        assert (shown["light"], shown["word"], shown["choices"]) == ("amber", "CLOSED", [])
        assert "another bar" in shown["attendee"] and place["reason"] in shown["staff"]
        assert closed.process.poll() is None, "it stays closed while the disk takes no write"
    with Program(READER, *options, "--screen", str(port)) as again:
        again.until("ready")


async def page_of(port: int, key: str) -> dict[str, Any]:
    socket = await Socket.open(port, key)
    async with socket.stream:
        return await socket.state()
