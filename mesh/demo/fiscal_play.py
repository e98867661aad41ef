"""Run the fiscal demo, then compare the API's journal with the registers' sales."""

from __future__ import annotations

import random
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import trio

from mesh.demo.event import format_money
from mesh.demo.fiscal_acts import API, BURNT_BAR, FiscalDemo
from mesh.demo.fiscal_event import REGISTERS, FiscalEvent
from mesh.demo.processes import ChildProcess, OutputLine, ProcessGroup
from mesh.demo.stage import Stage, open_stage

PANELS: Final = (*REGISTERS, "Courier", "Agent", API)
_COLOURS: Final = {"paid": "green", "fiscal": "yellow", "trouble": "red"}
SalesByRegister = Mapping[str, list[tuple[int, int]]]
"""(receipt number, amount) pairs in order of sale, by register name."""


@dataclass(frozen=True, slots=True)
class FiscalDemoResult:
    """The `--json` output (`figures`) and the result of each named check."""

    figures: dict[str, Any]
    checks: dict[str, bool]

    @property
    def last_line(self) -> str:
        sold, declared = self.figures["sold"], self.figures["declared"]
        equal = "=" if sold == declared else "IS NOT"
        return (
            f"sold {sold['sales']} for {format_money(sold['amount_minor'])} {equal} "
            f"journal {declared['sales']} for {format_money(declared['amount_minor'])}"
        )


async def play_day(seed: int, stage: Stage) -> FiscalDemoResult:
    """Run the demo in a temporary directory. Raises :class:`DemoFailed` if an act cannot complete."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-demo-") as scratch, open_stage(stage):
        event = FiscalEvent(Path(scratch), random.Random(seed))
        async with trio.open_nursery() as nursery:
            children = ProcessGroup(nursery, lambda child, line: _show(stage, child, line))
            demo = FiscalDemo(event, stage, children)
            try:
                for act in (
                    demo.before_doors,
                    demo.sell_online,
                    demo.lose_the_internet,
                    demo.burn,
                    demo.courier_comes,
                    demo.kill_the_agent,
                    demo.internet_is_back,
                ):
                    await act()
                    await trio.sleep(stage.pause_s)
                result = compare(demo, await demo.journal(), await demo.systems())
            finally:
                await children.stop_all()
            nursery.cancel_scope.cancel()
        return result


def compare(demo: FiscalDemo, journal: list[dict[str, Any]], systems: Mapping[str, str]) -> FiscalDemoResult:
    """Check the API's journal against the sales that the registers displayed."""
    sold = {name: demo.sold(name) for name in REGISTERS}
    declared = {systems[system["system"]]: _receipts(system["records"]) for system in journal}
    survivors = {name for name in REGISTERS if name != BURNT_BAR}
    checks = {
        "every sale is in the server's journal, and none is there twice": _sorted(declared) == _sorted(sold),
        "the sales of each register are there in the order in which it made them": declared == sold,
        "every chain of signatures is unbroken, by the server's own check": all(
            system["is_unbroken"] for system in journal
        ),
        "nothing is left open or still to be replayed": not any(
            system["open_intentions"] or system["still_to_replay"] for system in journal
        ),
        f"the sales of {BURNT_BAR} are there, although its board burnt": declared.get(BURNT_BAR) == sold[BURNT_BAR]
        and demo.replicated == len(sold[BURNT_BAR]),
        "the agent was killed while sales were still to be replayed": demo.pending_at_kill > 0,
        "the other registers asked for a courier in time, and never stopped selling": demo.warned
        == demo.reopened
        == survivors,
    }
    figures = {
        "sold": _sum(sold),
        "declared": _sum(declared),
        "registers": {name: {"sold": len(sold[name]), "declared": len(declared.get(name, []))} for name in REGISTERS},
        "replayed": sum(
            row["is_replayed"] and row["operation"] == "RECEIPT" for system in journal for row in system["records"]
        ),
        "saved_from_burnt_board": demo.undeclared,
        "to_come_when_agent_was_killed": demo.pending_at_kill,
        "checks": checks,
        "ok": all(checks.values()),
    }
    return FiscalDemoResult(figures, checks)


def _receipts(records: list[dict[str, Any]]) -> list[tuple[int, int]]:
    """Return (receipt number, amount) per sale. The receipt number is the document number's suffix."""
    return [
        (int(record["number"].rpartition("-")[2]), int(Decimal(record["total"]) * 100))
        for record in records
        if record["operation"] == "RECEIPT"
    ]


def _sorted(sales: SalesByRegister) -> dict[str, list[tuple[int, int]]]:
    return {name: sorted(receipts) for name, receipts in sales.items()}


def _sum(sales: SalesByRegister) -> dict[str, int]:
    amounts = [minor for receipts in sales.values() for _, minor in receipts]
    return {"sales": len(amounts), "amount_minor": sum(amounts)}


def _show(stage: Stage, child: ChildProcess, line: OutputLine) -> None:
    """Show a process's event in its panel, skipping repeated reminders."""
    text = _panel_line(line) if child.name in PANELS else None
    is_reminder = line.event == "fiscal" and any(earlier.fields == line.fields for earlier in child.output[:-1])
    if text is not None and not is_reminder:
        stage.screen(child.name, text, _COLOURS.get(line.event, "cyan"))


def _panel_line(line: OutputLine) -> str | None:
    fields = line.fields
    match line.event:
        case "paid":
            return f"receipt {fields['receipt']}: {format_money(fields['amount_minor'])} in cash"
        case "fiscal":
            return str(fields["text"]).partition(". ")[0]
        case "trouble":
            return str(fields["text"])
        case "declared":
            backlog = f", {fields['waiting']} to go" if fields["waiting"] else ""
            return f"{fields['register']}, receipt {fields['receipt']}: in the journal{backlog}"
        case "clock":
            return f"it is {fields['now'].replace('T', ' ')[:16]} UTC"
        case "walked":
            return f"in the {fields['zone']}, carrying {fields['entries']} entries"
        case _:
            return None
