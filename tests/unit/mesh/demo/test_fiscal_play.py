"""The fiscal demo's journal checks, exit code and option validation."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, cast

import pytest
import trio
from click.testing import CliRunner

from mesh.demo.cli import demo
from mesh.demo.fiscal_acts import BURNT_BAR, FiscalDemo
from mesh.demo.fiscal_event import REGISTERS, FiscalEvent
from mesh.demo.fiscal_play import FiscalDemoResult, compare
from mesh.demo.processes import ChildProcess, OutputLine, ProcessGroup
from mesh.demo.stage import SilentStage, Stage

SALES: Final = 3
Journal = list[dict[str, Any]]


def played() -> FiscalDemo:
    """A day on which each register made three sales of EUR 6.50."""
    day = FiscalDemo(FiscalEvent(Path(), random.Random(1)), SilentStage(), cast(ProcessGroup, None))
    for name in REGISTERS:
        child = ChildProcess(name, cast(trio.Process, None), lambda _child, _said: None)
        fields = ({"event": "paid", "receipt": 1 + at, "amount_minor": 650} for at in range(SALES))
        child.output = [OutputLine(0.0, one) for one in fields]
        day.registers[name] = child
    day.replicated, day.pending_at_kill = SALES, 2
    day.warned = day.reopened = set(REGISTERS) - {BURNT_BAR}
    return day


def journal() -> Journal:
    """Build the mock API's journal for that day."""
    records = [
        {"operation": "RECEIPT", "number": f"BAR-AAAAAAAA-{1 + at:06}", "total": "6.50", "is_replayed": True}
        for at in range(SALES)
    ]
    system = {"is_unbroken": True, "open_intentions": 0, "still_to_replay": 0}
    return [{**system, "system": name, "records": list(records)} for name in REGISTERS]


def failed(said: Journal) -> int:
    outcome = compare(played(), said, {name: name for name in REGISTERS})
    assert outcome.figures["ok"] is all(outcome.checks.values())
    return sum(not holds for holds in outcome.checks.values())


def test_complete_journal_passes_every_check() -> None:
    assert failed(journal()) == 0


@pytest.mark.parametrize(
    "spoil",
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
def test_each_journal_fault_fails_a_check(spoil: Callable[[dict[str, Any]], object]) -> None:
    said = journal()
    spoil(said[0])
    assert failed(said) > 0


@pytest.mark.parametrize(("holds", "code"), [(True, 0), (False, 1)])
def test_exit_code_says_whether_every_check_held(monkeypatch: pytest.MonkeyPatch, code: int, *, holds: bool) -> None:
    async def play(_seed: int, _stage: Stage) -> FiscalDemoResult:
        return FiscalDemoResult({"ok": holds}, {"all is there": True, "in order": holds})

    monkeypatch.setattr("mesh.demo.cli.play_day", play)
    done = CliRunner().invoke(demo, ["--fiscal", "--json"])
    assert (done.exit_code, json.loads(done.stdout)) == (code, {"ok": holds})
    assert ("these checks failed: in order" in done.stderr) is not holds


@pytest.mark.parametrize("other", ["--phone", "--no-courier"])
def test_clone_demo_options_are_rejected(other: str) -> None:
    done = CliRunner().invoke(demo, ["--fiscal", other])
    assert done.exit_code == 2 and "--fiscal cannot be combined" in done.output
