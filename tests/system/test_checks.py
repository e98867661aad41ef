"""A wristband past its offline limit, with the real programs: reader, gateway and settlement service over loopback."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.programs import Line, Program, free_udp_port, run
from tests.system.wristbands import until_gone

VENUE = "mesh.commands.venue:venue"
ALONE = ("--no-mdns", "--listen", "127.0.0.1:0", "--zone", "north", "--json")


@dataclass
class Night:
    """One bar that is also a till, one gateway, one settlement service; a wristband may spend 5.00 unheard of."""

    directory: Path
    stack: ExitStack
    nfc_port: int = field(default_factory=free_udp_port)

    def make(self) -> None:
        self._done("init", self.directory / "event", "--name", "Test", "--zone", "north", "--per-tap-cap", "50")
        self._done("limits", "--venue", self.directory / "event", "--ceiling", "5")
        for name, *roles in (("bar", "reader", "till"), ("gateway", "gateway"), ("settlement", "settlement")):
            granted = [part for role in roles for part in ("--role", role)]
            where = ("--venue", self.directory / "event", "--device", self.directory / name)
            self._done("enrol", name, *granted, *where)
        # What was enrolled after a device is in a starter, as before doors.
        starter = self.directory / "starter"
        self._done("starter", "--venue", self.directory / "event", "--out", starter)
        for name in ("bar", "gateway"):
            loaded = run("mesh.commands.device:device", "load", starter, "--dir", self.directory / name)
            assert loaded.returncode == 0, loaded.stderr

    def settlement(self) -> Program:
        where = ("--dir", self.directory / "settlement", "--listen", "127.0.0.1:0", "--json")
        return self._start("gateway.settlement.cli:settlement", *where)

    def gateway(self, settlement: Program) -> Program:
        upstream = ready(settlement)["address"]
        return self._start("gateway.cli:gateway", "--dir", self.directory / "gateway", "--upstream", upstream, *ALONE)

    def bar(self, *peers: Program) -> Program:
        peering = [part for peer in peers for part in ("--peer", f"127.0.0.1:{ready(peer)['port']}")]
        device = f"udp:127.0.0.1:{self.nfc_port}"
        return self._start("reader.cli:reader", "--dir", self.directory / "bar", "--device", device, *ALONE, *peering)

    def wristband(self) -> Program:
        image = ("--port", str(self.nfc_port), "--image", self.directory / "band", "--json")
        return self._start("reader.cli_wristband:wristband", *image)

    def held_again(self, bar: Program, band: Program) -> Program:
        """A wristband that has paid leaves the reader once before it pays again."""
        band.kill()
        until_gone(bar)
        return self.wristband()

    def _start(self, command: str, *arguments: str | Path) -> Program:
        program = self.stack.enter_context(Program(command, "run", *arguments))
        program.until("ready")
        return program

    @staticmethod
    def _done(*arguments: str | Path) -> None:
        done = run(VENUE, *arguments)
        assert done.returncode == 0, done.stderr


@pytest.fixture
def night(tmp_path: Path) -> Iterator[Night]:
    with ExitStack() as stack:
        night = Night(tmp_path, stack)
        night.make()
        yield night


def ready(program: Program) -> Line:
    """Where a program listens."""
    return next(line for line in program.seen if line["event"] == "ready")


def order(bar: Program, text: str) -> Line:
    bar.type(text)
    return outcome(bar)


def outcome(bar: Program) -> Line:
    """The next screen that ends an order, or that says something about a check."""
    while True:
        line = bar.until("green", "red", "amber")
        if line["event"] != "amber" or line["notice"].startswith("check"):
            return line


@pytest.mark.proves("S1.7")
@pytest.mark.full
def test_past_the_ceiling_the_service_is_asked_and_its_answer_lets_the_order_through(night: Night) -> None:
    settlement = night.settlement()
    gateway = night.gateway(settlement)
    bar = night.bar(gateway)
    bar.until("met")
    band = night.wristband()
    assert order(bar, "topup 20.00")["event"] == "green"
    band = night.held_again(bar, band)
    waiting = order(bar, "sale 6.50")
    assert (waiting["event"], waiting["notice"], waiting["amount_minor"]) == ("amber", "check_needed", 650)
    assert outcome(bar)["notice"] == "check_answered"
    green = outcome(bar)  # the wristband was left where it is
    assert (green["event"], green["balance_minor"], green["tap_id"]) == ("green", 1350, waiting["tap_id"])
    if not any(line["event"] == "checks" for line in gateway.seen):
        assert gateway.until("checks")["answers"] == 1

    gateway.kill()
    bar.until("parted")
    night.held_again(bar, band)
    red = order(bar, "sale 6.50")
    assert (red["event"], red["reason"]) == ("red", "check_unanswered")
    assert "cannot be reached now" in red["staff"] and "Nothing was charged" in red["staff"]


@pytest.mark.proves("S1.7")
@pytest.mark.full
def test_an_answer_that_came_while_the_reader_was_off_is_used_after_its_restart(night: Night) -> None:
    bar = night.bar()
    band = night.wristband()
    assert order(bar, "topup 20.00")["event"] == "green"
    night.held_again(bar, band)
    assert order(bar, "sale 6.50")["reason"] == "check_unanswered"
    bar.kill()
    gateway = night.gateway(night.settlement())
    bar = night.bar(gateway)
    while not any(line["event"] == "checks" for line in gateway.seen):
        gateway.until("checks")
    line = order(bar, "sale 6.50")
    while line["event"] == "amber":
        line = outcome(bar)
    assert (line["event"], line["balance_minor"]) == ("green", 1350)
