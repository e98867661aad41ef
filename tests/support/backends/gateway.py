"""Starts a gateway process that delivers to a backend, and waits for its queue."""

from pathlib import Path

from tests.support.backends.example_receiver import Bar
from tests.support.processes.commands import GATEWAY
from tests.support.processes.nodes import LOOPBACK
from tests.support.processes.programs import Program, eventually, run_ok


def secret_of(device: Path) -> str:
    return run_ok(GATEWAY, "secret", "--dir", device).strip()


def gateway(bar: Bar, *upstreams: str, peer: str | None = None) -> Program:
    named = [word for upstream in upstreams for word in ("--upstream", upstream)]
    named += [] if peer is None else ["--peer", peer]
    options = ("--dir", bar.directory, "--zone", "north", "--no-mdns", "--json", *LOOPBACK)
    return Program(GATEWAY, "run", *options, *named)


def until_delivered(program: Program) -> int:
    """Wait for the queue to drain, and return the number of taps delivered."""
    start = len(program.seen)
    program.until("told")
    eventually(lambda: program.request("status", "status")["remaining"] == 0)
    deliveries = [line for line in program.seen[start:] if line["event"] == "told"]
    # A delivery is stored before it is reported, so the status can overtake the last report.
    while deliveries[-1]["remaining"]:
        deliveries.append(program.until("told"))
    return sum(line["taps"] for line in deliveries)
