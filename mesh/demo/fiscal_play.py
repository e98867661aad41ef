"""All of `tapmesh demo --fiscal`: play the day, then compare what the API's journal has with what registers sold."""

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
"""Of each register its receipts with their amounts, in order."""


@dataclass(frozen=True, slots=True)
class FiscalDemoResult:
    """`figures` is what `--json` prints; `checks` says of each promise whether it held."""

    figures: dict[str, Any]
    checks: dict[str, bool]

    @property
    def last_line(self) -> str:
        """The one sentence at the end."""
        sold, declared = self.figures["sold"], self.figures["declared"]
        equal = "=" if sold == declared else "IS NOT"
        return (
            f"sold {sold['sales']} for {format_money(sold['amount_minor'])} {equal} "
            f"journal {declared['sales']} for {format_money(declared['amount_minor'])}"
        )


async def play_day(seed: int, stage: Stage) -> FiscalDemoResult:
    """Play the day once; raises :class:`DemoFailed` where an act cannot go on."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-demo-") as scratch, open_stage(stage):
        event = FiscalEvent(Path(scratch), random.Random(seed))  # a story that can be told again, no secret
        async with trio.open_nursery() as nursery:
            children = ProcessGroup(nursery, lambda child, said: _show(stage, child, said))
            day = FiscalDemo(event, stage, children)
            try:
                for act in (
                    day.before_doors,
                    day.sell_online,
                    day.lose_the_internet,
                    day.burn,
                    day.courier_comes,
                    day.kill_the_agent,
                    day.internet_is_back,
                ):
                    await act()
                    await trio.sleep(stage.pause_s)
                outcome = compare(day, await day.journal(), await day.systems())
            finally:
                await children.stop_all()
            nursery.cancel_scope.cancel()
        return outcome


def compare(day: FiscalDemo, journal: list[dict[str, Any]], systems: Mapping[str, str]) -> FiscalDemoResult:
    """What stands in the API's journal, beside what was on the registers' screens."""
    sold = {name: day.sold(name) for name in REGISTERS}
    declared = {systems[one["system"]]: _receipts(one["records"]) for one in journal}
    left = {name for name in REGISTERS if name != BURNT_BAR}
    checks = {
        "every sale is in the server's journal, and none is there twice": _sorted(declared) == _sorted(sold),
        "the sales of each register are there in the order in which it made them": declared == sold,
        "every chain of signatures is unbroken, by the server's own check": all(one["is_unbroken"] for one in journal),
        "nothing is left open or still to be replayed": not any(
            one["open_intentions"] or one["still_to_replay"] for one in journal
        ),
        f"the sales of {BURNT_BAR} are there, although its board burnt": declared.get(BURNT_BAR) == sold[BURNT_BAR]
        and day.replicated == len(sold[BURNT_BAR]),
        "the agent was killed while sales were still to be replayed": day.pending_at_kill > 0,
        "the other registers asked for a courier in time, and never stopped selling": day.warned
        == day.reopened
        == left,
    }
    figures = {
        "sold": _sum(sold),
        "declared": _sum(declared),
        "registers": {name: {"sold": len(sold[name]), "declared": len(declared.get(name, []))} for name in REGISTERS},
        "replayed": sum(
            one["is_replayed"] and one["operation"] == "RECEIPT" for system in journal for one in system["records"]
        ),
        "saved_from_burnt_board": day.undeclared,
        "to_come_when_agent_was_killed": day.pending_at_kill,
        "checks": checks,
        "ok": all(checks.values()),
    }
    return FiscalDemoResult(figures, checks)


def _receipts(records: list[dict[str, Any]]) -> list[tuple[int, int]]:
    """Receipt numbers stand at the end of document numbers."""
    return [
        (int(one["number"].rpartition("-")[2]), int(Decimal(one["total"]) * 100))
        for one in records
        if one["operation"] == "RECEIPT"
    ]


def _sorted(sales: SalesByRegister) -> dict[str, list[tuple[int, int]]]:
    return {name: sorted(one) for name, one in sales.items()}


def _sum(sales: SalesByRegister) -> dict[str, int]:
    amounts = [minor for one in sales.values() for _, minor in one]
    return {"sales": len(amounts), "amount_minor": sum(amounts)}


def _show(stage: Stage, child: ChildProcess, said: OutputLine) -> None:
    """Put what a program says into its panel."""
    text = _panel_line(said) if child.name in PANELS else None
    is_reminder = said.event == "fiscal" and any(one.fields == said.fields for one in child.output[:-1])
    if text is not None and not is_reminder:
        stage.screen(child.name, text, _COLOURS.get(said.event, "cyan"))


def _panel_line(said: OutputLine) -> str | None:
    fields = said.fields
    match said.event:
        case "paid":
            return f"receipt {fields['receipt']}: {format_money(fields['amount_minor'])} in cash"
        case "fiscal":
            return str(fields["text"]).partition(". ")[0]
        case "trouble":
            return str(fields["text"])
        case "declared":
            waits = f", {fields['waiting']} to go" if fields["waiting"] else ""
            return f"{fields['register']}, receipt {fields['receipt']}: in the journal{waits}"
        case "clock":
            return f"it is {fields['now'].replace('T', ' ')[:16]} UTC"
        case "walked":
            return f"in the {fields['zone']}, carrying {fields['entries']} entries"
        case _:
            return None
