"""A whole reader as a process: orders by standard input, wristbands over NFC, its store on disk; and kill -9."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from mesh.core.kinds import Kind
from mesh.shell.storage.read_only import inspect_directory
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.programs import Line, Program, free_udp_port, run
from tests.system.wristbands import until_gone

READER, WRISTBAND, VENUE = "reader.cli:reader", "reader.cli_wristband:wristband", "mesh.commands.venue:venue"
LATENCY = "mesh.commands.latency:latency"
TELLING_IMPORTS = "tests.telling_imports:reader"


STAGES = ["sense", "read", "verify", "risk", "seal", "intent", "write", "read_back", "commit"]
NUMBERS = count(1)
"""A venue's devices have names of their own."""


class Bar:
    """One enrolled device at one port, and whatever is running there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = free_udp_port()
        self.running: list[Program] = []

    def reader(self, *options: str, command: str = READER) -> Program:
        device = f"udp:127.0.0.1:{self.port}"
        alone = ("--no-mdns", "--listen", "127.0.0.1:0", "--json")
        program = Program(command, "run", "--dir", self.directory, "--device", device, *alone, *options)
        self.running.append(program)
        program.until("ready")
        return program

    def wristband(self, image: Path, *options: str) -> Program:
        program = Program(WRISTBAND, "run", "--port", str(self.port), "--image", image, "--json", *options)
        self.running.append(program)
        program.until("ready")
        return program

    def held_again(self, reader: Program, image: Path, *options: str) -> Program:
        """A wristband that has paid leaves the reader once before it pays again."""
        self.running[-1].kill()
        until_gone(reader)
        return self.wristband(image, *options)


@pytest.fixture(scope="module")
def venue(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("venue") / "event"
    made = run(VENUE, "init", directory, "--name", "Test", "--zone", "north", "--per-tap-cap", "50")
    assert made.returncode == 0, made.stderr
    return directory


@pytest.fixture
def bar(venue: Path, tmp_path: Path) -> Iterator[Bar]:
    device = tmp_path / "bar"
    roles = ("--role", "reader", "--role", "till")
    enrolled = run(VENUE, "enrol", f"Bar {next(NUMBERS)}", *roles, "--venue", venue, "--device", device)
    assert enrolled.returncode == 0, enrolled.stderr
    made = Bar(device)
    yield made
    for program in made.running:
        program.kill()


@pytest.fixture
def band(tmp_path: Path) -> Path:
    return tmp_path / "band"


def outcome(reader: Program) -> Line:
    return reader.until("green", "red")


@pytest.mark.proves("S1.1", "S2.2", "S2.10")
def test_a_top_up_and_a_sale_go_green_without_any_network(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    reader.type("topup 20.00")
    bar.wristband(band)
    assert outcome(reader)["balance_minor"] == 2000
    bar.held_again(reader, band)
    reader.type("sale 6.50")
    green = outcome(reader)
    assert (green["event"], green["amount_minor"], green["balance_minor"]) == ("green", 650, 1350)
    assert list(green["stages_ms"]) == [
        "sense",
        "read",
        "verify",
        "risk",
        "seal",
        "intent",
        "write",
        "read_back",
        "commit",
    ]
    reader.type("quit")
    assert reader.wait() == 0


@pytest.mark.proves("S2.11", "S2.12", "B9")
@pytest.mark.full
def test_a_stopped_reader_has_told_how_fast_its_taps_were(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    assert "No taps were measured" in run(LATENCY, bar.directory).stdout
    reader.type("topup 20.00")
    bar.wristband(band)
    outcome(reader)
    for amount, event in (("6.50", "green"), ("30", "red"), ("6.50", "green")):
        bar.held_again(reader, band)
        reader.type(f"sale {amount}")
        assert outcome(reader)["event"] == event
    reader.type("quit")
    assert reader.wait() == 0
    report = json.loads(run(LATENCY, bar.directory, "--json").stdout)
    (told,) = report["readers"]
    assert (report["taps"], told["taps"]) == (3, 3)
    assert [key.removesuffix("_ms") for key in report["venue"]][: len(STAGES) + 1] == [*STAGES, "painted"]
    assert 0 < report["venue"]["own_ms"]["p50"] < report["venue"]["total_ms"]["p50"]
    for_people = run(LATENCY, bar.directory).stdout
    assert told["name"] in for_people and "whole tap" in for_people
    assert ("What made the slowest taps slow" in for_people) is bool(report["tail"])
    alone = run(LATENCY, bar.directory, "--reader", told["name"])
    assert alone.stdout.startswith(told["name"]) and "read back" in alone.stdout
    assert json.loads(run(LATENCY, bar.directory, "--reader", told["name"], "--json").stdout) == {
        **told,
        "tail": report["tail"],
    }
    nobody = run(LATENCY, bar.directory, "--reader", "Bar Z")
    assert nobody.returncode == 2 and told["name"] in " ".join(nobody.stderr.split())


@pytest.mark.proves("S2.6", "S2.7")
def test_a_reader_is_looked_through_before_doors_and_no_money_moves(bar: Bar) -> None:
    antenna = ("--device", f"udp:127.0.0.1:{bar.port}")
    warm = run(READER, "warm", "--dir", bar.directory, *antenna, "--json")
    assert warm.returncode == 0, warm.stderr
    said = json.loads(warm.stdout)
    assert [step["name"] for step in said["steps"]] == ["views", "store", "antenna", "dry taps"]
    assert said["obstacle"] is None
    look = inspect_directory(bar.directory)
    kinds = {seen.entry.kind for log in look.logs() for seen in look.entries(log) if seen.entry is not None}
    assert Kind.TAP not in kinds and Kind.ABORT not in kinds
    with closing(BatchStore(bar.directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as own:
        assert own.intents() == []


@pytest.mark.proves("S2.7")
@pytest.mark.full
def test_in_a_tap_nothing_is_imported(bar: Bar, band: Path) -> None:
    """Not in the first either: all that a tap needs was loaded before the reader said READY."""
    reader = bar.reader(command=TELLING_IMPORTS)
    before_doors = len(reader.seen)
    assert "imported" in {line["event"] for line in reader.seen}
    bar.wristband(band)
    for order, event in (("topup 20", "green"), ("sale 6.50", "green"), ("sale 30", "red"), ("void", "green")):
        bar.held_again(reader, band)
        reader.type(order)
        assert outcome(reader)["event"] == event
    assert [line["module"] for line in reader.seen[before_doors:] if line["event"] == "imported"] == []


@pytest.mark.full
def test_declines_and_what_was_mistyped_move_no_money(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    bar.wristband(band)
    for typed, said in (("sale 1.2.3", "refused"), ("sale 0", "refused"), ("sail 5", "refused"), ("cancel", "amber")):
        reader.type(typed)
        reader.until(said)
    reader.type("sale 6.50")
    assert outcome(reader)["reason"] == "no_balance_yet"
    reader.type("topup 60")
    assert outcome(reader)["balance_minor"] == 6000
    bar.held_again(reader, band)
    reader.type("sale 50.01")
    assert outcome(reader)["reason"] == "over_cap"


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.full
def test_killed_while_the_wristband_programs_the_restarted_reader_finishes_the_tap_once(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    reader.type("topup 20.00")
    bar.wristband(band)
    outcome(reader)
    slow = bar.held_again(reader, band, "--block-ms", "100")
    reader.type("sale 6.50")
    slow.until("programming")
    reader.kill()
    again = bar.reader()
    assert again.until("amber", "green")["notice"] == "unfinished_at_start"
    green = outcome(again)
    assert (green["event"], green["amount_minor"], green["balance_minor"]) == ("green", 650, 1350)
    bar.running.append(slow)
    bar.held_again(again, band)
    again.type("sale 1.00")
    assert outcome(again)["balance_minor"] == 1250


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize("programmed", [0, 42, 100])
def test_a_torn_wristband_held_again_is_charged_once(bar: Bar, band: Path, programmed: int) -> None:
    reader = bar.reader()
    reader.type("topup 20.00")
    bar.wristband(band)
    outcome(reader)
    torn = bar.held_again(reader, band, "--tear-after", str(programmed))
    reader.type("sale 6.50")
    assert torn.wait() == 0
    while reader.until("amber")["notice"] != "hold_again":
        pass
    bar.wristband(band)
    assert outcome(reader)["balance_minor"] == 1350


@pytest.mark.proves("S1.18")
@pytest.mark.full
def test_a_rolled_back_wristband_is_declined_naming_where_it_was_spent(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    reader.type("topup 20.00")
    bar.wristband(band)
    outcome(reader)
    whole = bar.held_again(reader, band)
    reader.type("sale 6.50")
    outcome(reader)
    whole.kill()
    until_gone(reader)
    assert run(WRISTBAND, "rollback", band, "--to", "1").returncode == 0
    bar.wristband(band)
    reader.type("sale 6.50")
    red = outcome(reader)
    assert red["reason"] == "older_state" and "EUR 6.50 at Bar " in red["staff"] and len(red["taps"]) == 1


def test_reader_says_what_it_holds_and_who_is_linked_when_asked(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    reader.type("status")
    before = reader.until("status")
    reader.type("topup 20.00")
    bar.wristband(band)
    outcome(reader)
    reader.type("status")
    after = reader.until("status")
    assert after["entries"] > before["entries"]
    assert after["links"] == []


@pytest.mark.full
def test_one_device_runs_once(bar: Bar) -> None:
    bar.reader()
    other = run(READER, "run", "--dir", bar.directory, "--device", "udp:127.0.0.1:1", "--no-mdns")
    assert other.returncode == 2 and "Error:" in other.stderr


@pytest.mark.full
def test_a_reader_without_a_device_or_an_enrolment_says_what_to_do(bar: Bar, tmp_path: Path) -> None:
    missing = run(READER, "run", "--dir", bar.directory, "--device", "usb:ffff:ffff")
    assert missing.returncode == 2 and "no NFC reader" in missing.stderr
    stranger = run(READER, "run", "--dir", tmp_path / "nobody", "--device", "udp:127.0.0.1:1")
    assert stranger.returncode == 2 and "enrol" in stranger.stderr


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.full
def test_small_wristband_is_paid_with_torn_and_rolled_back_like_any_other(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    reader.type("topup 20.00")
    bar.wristband(band, "--chip", "ntag215")
    assert outcome(reader)["balance_minor"] == 2000
    bar.held_again(reader, band)
    reader.type("sale 6.50")
    assert outcome(reader)["balance_minor"] == 1350
    torn = bar.held_again(reader, band, "--tear-after", "10")
    reader.type("sale 1.00")
    assert torn.wait() == 0
    while reader.until("amber")["notice"] != "hold_again":
        pass
    whole = bar.wristband(band)
    assert outcome(reader)["balance_minor"] == 1250
    whole.kill()
    other = bar.wristband(band.with_name("other"), "--chip", "iso-dep")
    reader.type("topup 5.00")
    assert outcome(reader)["balance_minor"] == 500, "the other kind, at the same antenna"
    other.kill()
    assert run(WRISTBAND, "rollback", band, "--to", "1").returncode == 0
    bar.wristband(band)
    reader.type("sale 1.00")
    red = outcome(reader)
    assert red["reason"] == "older_state" and "EUR 6.50 at Bar " in red["staff"]
