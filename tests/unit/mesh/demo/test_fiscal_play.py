"""The fiscal demo's journal checks, exit code and option validation."""

import json
import random
from pathlib import Path

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.demo.fiscal_acts import BURNT_BAR, FiscalDemo
from mesh.demo.fiscal_event import DEVICES, REGISTERS
from mesh.demo.fiscal_play import compare
from mesh.demo.launcher import Launcher
from mesh.demo.processes import ChildProcess, OutputLine
from mesh.demo.stage import DemoResult, Stage

SALES = [(1, 650, "cash"), (2, 500, "voucher"), (3, -450, "cash")]


def finished_demo():
    """A day on which each register had a deposit, a voucher, a partial refund and a reprint."""
    day = FiscalDemo(Launcher(Path(), DEVICES, None), Stage(), random.Random(1))
    for name in REGISTERS:
        child = ChildProcess(name, None, lambda _child, _line: None)
        child.output = [
            OutputLine(0.0, {"event": "paid", "receipt": receipt, "amount_minor": minor, "tenders": [{"kind": kind}]})
            for receipt, minor, kind in SALES
        ]
        day.launcher.children[name] = child
        day.exempt.append((name, 1))
        day.refunds.append((name, 3, 1))
        day.copies.append((name, 1, 1))
    day.replicated, day.pending_at_kill = len(SALES), 2
    day.warned = day.reopened = set(REGISTERS) - {BURNT_BAR}
    return day


def journal():
    """Build the mock API's journal for that day."""
    plain = {"operation": "RECEIPT", "payments": [], "vat_codes": [], "is_replayed": True}
    records = [
        plain | {"number": "BAR-000001", "total": "6.50", "vat_codes": ["STANDARD", "NOT_SUBJECT"]},
        plain | {"number": "BAR-000002", "total": "5.00", "payments": ["VOUCHER"]},
        plain | {"operation": "CORRECTION", "number": "BAR-000003", "total": "-4.50", "refers_to": "BAR-000001"},
        plain | {"operation": "DUPLICATE", "copy": "1", "refers_to": "BAR-000001"},
    ]
    system = {"is_unbroken": True, "open_intentions": 0, "still_to_replay": 0, "rejected": []}
    return [{**system, "system": name, "records": [dict(record) for record in records]} for name in REGISTERS]


def failed_checks(systems):
    outcome = compare(finished_demo(), systems, {name: name for name in REGISTERS})
    assert outcome.figures["ok"] is all(outcome.checks.values())
    return sum(not passed for passed in outcome.checks.values())


def test_complete_journal_passes_every_check():
    assert failed_checks(journal()) == 0


@pytest.mark.parametrize(
    "corrupt",
    [
        pytest.param(lambda system: system["records"].pop(1), id="lost"),
        pytest.param(lambda system: system["records"].append(system["records"][0]), id="twice"),
        pytest.param(lambda system: system["records"].reverse(), id="order"),
        pytest.param(lambda system: system["records"][0].update(total="6.51"), id="amount"),
        pytest.param(lambda system: system["records"][0].update(vat_codes=["STANDARD"]), id="taxed deposit"),
        pytest.param(lambda system: system["records"][1].update(payments=["CASH"]), id="voucher as cash"),
        pytest.param(lambda system: system["records"][2].update(operation="RECEIPT"), id="unlinked refund"),
        pytest.param(lambda system: system["records"][2].update(refers_to="BAR-000002"), id="wrong original"),
        pytest.param(lambda system: system["records"].pop(), id="copy lost"),
        pytest.param(lambda system: system["records"].append(system["records"][3]), id="copy twice"),
        pytest.param(lambda system: system.update(rejected=[{}]), id="rejected"),
        pytest.param(lambda system: system.update(is_unbroken=False), id="chain"),
        pytest.param(lambda system: system.update(still_to_replay=1), id="unfinished"),
    ],
)
def test_each_journal_fault_fails_a_check(corrupt):
    systems = journal()
    corrupt(systems[0])
    assert failed_checks(systems) > 0


@pytest.mark.parametrize(("passed", "code"), [(True, 0), (False, 1)])
def test_exit_code_reflects_the_checks(monkeypatch, code, *, passed):
    async def play(_seed, _stage):
        return DemoResult({"ok": passed}, {"all is there": True, "in order": passed}, [])

    monkeypatch.setattr("mesh.demo.cli.play_day", play)
    result = CliRunner().invoke(main, ["demo", "--fiscal", "--json"])
    assert (result.exit_code, json.loads(result.stdout)) == (code, {"ok": passed})
    assert ("these checks failed: in order" in result.stderr) is not passed


@pytest.mark.parametrize("other", ["--phone", "--no-courier"])
def test_clone_demo_options_are_rejected(other):
    result = CliRunner().invoke(main, ["demo", "--fiscal", other])
    assert result.exit_code == 2 and "--fiscal cannot be combined" in result.output
