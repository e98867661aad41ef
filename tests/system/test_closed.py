"""A reader with an unwritable disk shows CLOSED and the reason, and starts again once it can write."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.core.kinds import Role
from tests.support.network.http_clients import Socket
from tests.support.processes.commands import READER
from tests.support.processes.nodes import LOOPBACK, Enrolled, own_venue
from tests.support.processes.programs import Program, free_udp_port


@pytest.mark.proves("S1.17")
@pytest.mark.full
def test_reader_that_starts_on_a_full_disk_says_on_its_page_that_it_is_closed(
    tmp_path: Path, require_program: Callable[[str], str]
) -> None:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    path = f"udp:127.0.0.1:{free_udp_port()}"
    options = ("run", "--dir", bar.directory, "--device", path, "--json", "--no-mdns", "--zone", "north", *LOOPBACK)
    with Program(READER, *options, "--screen", "0") as first:
        port = first.until("screen")["port"]
        first.quit()
    # A file size limit simulates a full disk.
    full = (require_program("prlimit"), "--fsize=1", "--")
    with Program("tests.support.processes.wrapper:enter", *full, READER, *options, "--screen", str(port)) as closed:
        place = closed.until("closed")
        assert "Use another reader" in place["reason"] and "not indicate corruption or data loss" in place["reason"]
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
