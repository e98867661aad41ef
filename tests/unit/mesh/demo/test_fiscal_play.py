"""The fiscal demo's journal checks, exit code and option validation."""

import json
import random
from pathlib import Path

import pytest
from click.testing import CliRunner

from mesh.demo.cli import demo
from mesh.demo.fiscal_acts import BURNT_BAR, FiscalDemo
from mesh.demo.fiscal_event import REGISTERS, FiscalEvent
from mesh.demo.fiscal_play import FiscalDemoResult, compare
from mesh.demo.processes import ChildProcess, OutputLine
from mesh.demo.stage import SilentStage

SALES = 3


def finished_demo():
    """A day on which each register made three sales of EUR 6.50."""
    day = FiscalDemo(FiscalEvent(Path(), random.Random(1)), SilentStage(), None)
    for name in REGISTERS:
        child = ChildProcess(name, None, lambda _child, _line: None)
        fields = ({"event": "paid", "receipt": 1 + at, "amount_minor": 650} for at in range(SALES))
        child.output = [OutputLine(0.0, event) for event in fields]
        day.registers[name] = child
    day.replicated, day.pending_at_kill = SALES, 2
    day.warned = day.reopened = set(REGISTERS) - {BURNT_BAR}
    return day


def journal():
    """Build the mock API's journal for that day."""
    records = [
        {"operation": "RECEIPT", "number": f"BAR-AAAAAAAA-{1 + at:06}", "total": "6.50", "is_replayed": True}
        for at in range(SALES)
    ]
    system = {"is_unbroken": True, "open_intentions": 0, "still_to_replay": 0}
    return [{**system, "system": name, "records": list(records)} for name in REGISTERS]


def failed_checks(systems):
    outcome = compare(finished_demo(), systems, {name: name for name in REGISTERS})
    assert outcome.figures["ok"] is all(outcome.checks.values())
    return sum(not passed for passed in outcome.checks.values())


def test_complete_journal_passes_every_check():
    assert failed_checks(journal()) == 0


@pytest.mark.parametrize(
    "corrupt",
    [
        lambda system: system["records"].pop(),
        lambda system: system["records"].append(system["records"][0]),
        lambda system: system["records"].reverse(),
        lambda system: system["records"].insert(0, {**system["records"].pop(0), "total": "6.51"}),
        lambda system: system.update(is_unbroken=False),
        lambda system: system.update(still_to_replay=1),
    ],
    ids=["lost", "twice", "order", "amount", "chain", "unfinished"],
)
def test_each_journal_fault_fails_a_check(corrupt):
    systems = journal()
    corrupt(systems[0])
    assert failed_checks(systems) > 0


@pytest.mark.parametrize(("passed", "code"), [(True, 0), (False, 1)])
def test_exit_code_reflects_the_checks(monkeypatch, code, *, passed):
    async def play(_seed, _stage):
        return FiscalDemoResult({"ok": passed}, {"all is there": True, "in order": passed})

    monkeypatch.setattr("mesh.demo.cli.play_day", play)
    result = CliRunner().invoke(demo, ["--fiscal", "--json"])
    assert (result.exit_code, json.loads(result.stdout)) == (code, {"ok": passed})
    assert ("these checks failed: in order" in result.stderr) is not passed


@pytest.mark.parametrize("other", ["--phone", "--no-courier"])
def test_clone_demo_options_are_rejected(other):
    result = CliRunner().invoke(demo, ["--fiscal", other])
    assert result.exit_code == 2 and "--fiscal cannot be combined" in result.output
