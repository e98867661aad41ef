"""The gates of docs/library/cursors.md work as printed, in three processes, and members find each other."""

import os
import sqlite3
from contextlib import ExitStack, closing, suppress

import pytest
import trio

from mesh.core.kinds import Lane
from mesh.device.own_logs import EntryDraft
from mesh.node import Authority, Entry, open_node
from mesh.node.index import CHECKPOINT_FORMAT
from mesh.node.member import host_of
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile, CheckpointUnusable
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST, forge, run_script, save_programs
from tests.support.processes.programs import eventually, free_tcp_ports

pytestmark = pytest.mark.full


def has_checkpoint(directory):
    file = CheckpointFile(directory / CHECKPOINT_FILE, program=CHECKPOINT_FORMAT, read_only=True)
    with closing(file), suppress(CheckpointUnusable):  # It may be half created.
        return file.open()
    return False


async def fill_up_to_a_checkpoint(directory, port):
    """Write entries that no application sees, which is quicker than scanning as many tickets."""
    drafts = [EntryDraft(Lane.MONEY, 900, b"")] * 100
    with trio.fail_after(DEADLINE_S):
        async with open_node(directory / "office", host=HOST, peers=[(HOST, port)]) as office:
            for _ in range(SYSTEM_RUNTIME.checkpoint_entries // len(drafts)):
                await host_of(office).with_pen(lambda writer: writer.append_all(drafts))
            await office.wait_replicated()


def scans(directory):
    with closing(sqlite3.connect(directory / "tickets.db")) as db:
        return sorted(db.execute("SELECT ticket, gate FROM scan"))


async def fork_at(directory, port, ticket, gate):
    """Act as a thief with a gate's key, and sign another ticket in the place of `ticket`."""
    with trio.fail_after(DEADLINE_S):
        async with open_node(directory / "office", host=HOST, peers=[(HOST, port)]) as office:
            async for event in office.follow():
                if isinstance(event, Entry) and (event.body, event.author) == (ticket.encode(), gate):
                    await forge(office, directory / gate, event, b"FORGED")
                elif not isinstance(event, Entry):
                    break
            await office.append(1001, b"a kind that the gates ignore")
            await office.wait_replicated()


@pytest.mark.proves("C25")
@pytest.mark.journey
def test_gates_converge_through_a_partition_a_restart_a_fork_and_a_revocation(tmp_path):
    save_programs("docs/library/cursors.md", tmp_path)
    with run_script(tmp_path, "enrol.py") as enrol:
        assert enrol.process.wait() == 0
    north_port, south_port, west_port = free_tcp_ports(3)
    with ExitStack() as stack:

        def start(*arguments):
            gate = stack.enter_context(run_script(tmp_path, "gate.py", *arguments))
            gate.expect("Ready")
            return gate

        def scan(gate, ticket, answer="Admit {}"):
            gate.type(ticket)
            gate.expect(answer.format(ticket))

        north, south = start("north", north_port), start("south", south_port)
        scan(north, "T-1")
        scan(south, "T-1")
        scan(south, "T-1", "Refuse {}: used at south")
        west = start("west", west_port, north_port, south_port)
        first_alert = "ALERT: ticket 'T-1' was used at north and south"
        for gate in (north, south, west):
            gate.expect(first_alert)

        scan(north, "N-1")
        eventually(lambda: ("N-1", "north") in scans(tmp_path / "west"))
        trio.run(fill_up_to_a_checkpoint, tmp_path, west_port)
        eventually(lambda: has_checkpoint(tmp_path / "west"))

        # West is the only path between the others, so its crash also partitions them.
        west.process.kill()
        west.process.wait()
        checkpoint = (tmp_path / "west" / CHECKPOINT_FILE).open("rb")
        stack.enter_context(checkpoint)
        scan(north, "T-2")
        scan(south, "T-2")
        west = start("west", west_port, north_port, south_port)
        for gate in (north, south, west):
            gate.expect("ALERT: ticket 'T-2' was used at north and south")
        scan(west, "N-1", "Refuse {}: used at north")
        assert first_alert not in west.lines
        assert os.fstat(checkpoint.fileno()).st_nlink, "the checkpoint was discarded"

        trio.run(fork_at, tmp_path, west_port, "T-2", "south")
        for gate in (north, south, west):
            gate.expect("ALERT: the key of south was copied")
            gate.expect("Discarded 1 scans of south")

        with run_script(tmp_path, "revoke.py", "south", west_port) as revoke:
            assert revoke.process.wait() == 0, revoke.process.stdout.read()
        for gate in (north, west):
            gate.expect("south was revoked")
        south.type("T-3")
        scan(north, "T-4")
        expected = [(ticket, "north") for ticket in ("T-1", "T-2", "T-4", "N-1")] + [("T-1", "south")]
        for name in ("north", "west"):
            eventually(lambda name=name: scans(tmp_path / name) == sorted(expected))
        scan(west, "T-3")


async def test_members_discover_each_other(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in "ab":
        authority.enrol(tmp_path / name, name)
    async with (
        open_node(tmp_path / "a", host=HOST, discover=True) as a,
        open_node(tmp_path / "b", host=HOST, discover=True) as b,
    ):
        entry = await a.append(1000, b"found")
        with trio.fail_after(DEADLINE_S):
            assert await anext(b.follow()) == entry
