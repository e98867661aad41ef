"""Start and observe nodes and couriers. They listen, dial and announce on 127.0.0.1 only."""

import json
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.running.device import open_device
from mesh.testing.virtual import authority as issued
from tests.support.factory import Venue
from tests.support.processes.commands import COURIER, LOG, NODE
from tests.support.processes.programs import Line, Program, run_ok

LOOPBACK: Final = ("--interface", "127.0.0.1")
NO_HEARTBEATS: Final = "--no-heartbeats"
"""For tests that count stored entries exactly. Heartbeats add entries as time passes."""
REPLICA_OPTIONS: Final = ("--json", NO_HEARTBEATS, *LOOPBACK)
APPENDER: Final = "tests.support.processes.appender:appender"
_WORKER_TOKEN: Final = secrets.token_hex(8)


def own_venue() -> Venue:
    """Return a venue unique to this pytest worker, since all workers and test runs share the loopback interface."""
    return Venue(f"{_WORKER_TOKEN}: no other run's neighbours")


class Enrolled:
    """A device on disk that no program has opened yet."""

    def __init__(self, venue: issued.VenueAuthority, directory: Path, name: str, *roles: Role) -> None:
        self.device: issued.EnrolledDevice = venue.device(name, *roles)
        self.directory = self.device.write_directory(directory / name.replace(" ", "-"))

    def append(self, *entries: tuple[Kind, bytes], lane: Lane = Lane.MONEY) -> None:
        """Append entries to a new log."""

        async def work() -> None:
            async with open_device(self.directory) as device:
                for kind, body in entries:
                    await device.append(lane, kind, body)

        trio.run(work)

    def node(self, *options: str, zone: str = "north") -> Program:
        return Program(NODE, "run", "--dir", self.directory, "--zone", zone, *REPLICA_OPTIONS, *options)

    def courier(self, *options: str, zone: str = "north") -> Program:
        return Program(COURIER, "run", "--dir", self.directory, "--zone", zone, *REPLICA_OPTIONS, *options)

    def appender(self, *options: str, zone: str = "north") -> Program:
        return Program(APPENDER, "--dir", self.directory, "--zone", zone, *REPLICA_OPTIONS, *options)

    def logs(self) -> dict[str, list[str]]:
        """Return each stored log's entries in hexadecimal, by log id."""
        listed = [json.loads(line) for line in _lines("ls", "--dir", str(self.directory), "--json")]
        return {log["log"]: _lines("show", log["log"], "--dir", str(self.directory), "--raw") for log in listed}


def aborts(count: int) -> list[tuple[Kind, bytes]]:
    """Return filler entries without dependencies: aborts of nonexistent taps."""
    return [(Kind.ABORT, AbortBody(index.to_bytes(16, "big"), bytes(32)).encode()) for index in range(count)]


def status(program: Program) -> Line:
    return program.request("status", "status")


def until_stored(program: Program, entries: int) -> Line:
    """Wait until the program stores exactly this many entries."""
    while True:
        line = program.until("held")
        assert line["entries"] <= entries
        if line["entries"] == entries:
            return line


def until_linked(program: Program, *peers: str) -> None:
    missing = set(peers) - {line["peer"] for line in program.seen if line["event"] == "met"}
    while missing:
        missing.discard(program.until("met")["peer"])


def until_in_sync(program: Program, peer: str) -> Line:
    while True:
        line = program.until("in_step")
        if line["peer"] == peer:
            return line


def until_note(program: Program, *words: str) -> str:
    """Wait for a `note` event that contains all of these phrases."""
    while True:
        text: str = program.until("note")["text"]
        if all(word in text for word in words):
            return text


def stop(programs: Sequence[Program]) -> None:
    """Send SIGTERM, and assert clean exits."""
    for program in programs:
        program.process.terminate()
    assert [program.wait() for program in programs] == [0] * len(programs)


def _lines(*arguments: str) -> list[str]:
    return run_ok(LOG, *arguments).splitlines()
