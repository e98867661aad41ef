"""Run the fiscal demo, then compare the API's journal with the registers' sales."""

from collections.abc import Mapping
from decimal import Decimal
from functools import partial
from random import Random
from typing import Any, Final

from mesh.demo.event import format_money
from mesh.demo.fiscal_acts import API, BURNT_BAR, SURVIVORS, FiscalDemo, is_unfinished
from mesh.demo.fiscal_event import DEVICES, REGISTERS
from mesh.demo.launcher import open_launcher
from mesh.demo.processes import ChildProcess, OutputLine
from mesh.demo.stage import DemoResult, Stage

PANELS: Final = (*REGISTERS, "Courier", "Agent", API)
_COLOURS: Final = {"paid": "green", "fiscal": "yellow", "trouble": "red"}
_RECEIPTS: Final = ("RECEIPT", "CORRECTION")
"""Operations that declare a sale or a partial refund."""
_EXEMPT: Final = "NOT_SUBJECT"
SalesByRegister = Mapping[str, list[tuple[int, int]]]
"""(receipt number, amount) pairs in order of sale, by register name."""


async def play_day(seed: int, stage: Stage) -> DemoResult:
    """Run the demo. Raises `DemoFailed` if an act cannot complete."""
    async with open_launcher(DEVICES, partial(_show, stage)) as launcher:
        demo = FiscalDemo(launcher, stage, Random(seed))
        await stage.play(demo.before_doors, demo.sell_online)
        await stage.play(demo.lose_the_internet, demo.burn, demo.courier_comes)
        await stage.play(demo.lose_the_agent, demo.internet_is_back)
        return compare(demo, await demo.journal(), await demo.systems())


def compare(demo: FiscalDemo, journal: list[dict[str, Any]], systems: Mapping[str, str]) -> DemoResult:
    """Check the API's journal against the sales that the registers displayed."""
    sold = {name: demo.sold(name) for name in REGISTERS}
    records = {systems[system["system"]]: system["records"] for system in journal}
    declared = {name: _receipts(rows) for name, rows in records.items()}
    is_burnt_bar_saved = declared.get(BURNT_BAR) == sold[BURNT_BAR] and demo.replicated == len(sold[BURNT_BAR])
    checks = {
        "every sale is in the server's journal, and none is there twice": _sorted(declared) == _sorted(sold),
        "the sales of each register are there in the order in which it made them": declared == sold,
        "every chain of signatures is unbroken, by the server's own check": all(
            system["is_unbroken"] for system in journal
        ),
        "nothing is left open or still to be replayed": not any(map(is_unfinished, journal)),
        "no record was rejected": not any(system["rejected"] for system in journal),
        **_check_contents(demo, records),
        f"the sales of {BURNT_BAR} are there, although its board burnt": is_burnt_bar_saved,
        "the agent was killed while sales were still to be replayed": demo.pending_at_kill > 0,
        "the other registers asked for a courier in time, and never stopped selling": demo.warned
        == demo.reopened
        == set(SURVIVORS),
    }
    figures = {
        "sold": _sum(sold),
        "declared": _sum(declared),
        "registers": {name: {"sold": len(sold[name]), "declared": len(declared.get(name, []))} for name in REGISTERS},
        "replayed": sum(
            row["is_replayed"] and row["operation"] in _RECEIPTS for system in journal for row in system["records"]
        ),
        "saved_from_burnt_board": demo.undeclared,
        "to_come_when_agent_was_killed": demo.pending_at_kill,
        "refunds": len(demo.refunds),
        "copies": len(demo.copies),
        "checks": checks,
        "ok": all(checks.values()),
    }
    verdicts = [f"{'passed' if passed else 'FAILED'}  {name}" for name, passed in checks.items()]
    return DemoResult(figures, checks, [*verdicts, _last_line(_sum(sold), _sum(declared))])


def _last_line(sold: dict[str, int], declared: dict[str, int]) -> str:
    equal = "=" if sold == declared else "IS NOT"
    return (
        f"registers: {sold['sales']} receipts for {format_money(sold['amount_minor'])} {equal} "
        f"journal: {declared['sales']} receipts for {format_money(declared['amount_minor'])}"
    )


def _check_contents(demo: FiscalDemo, records: Mapping[str, list[dict[str, Any]]]) -> dict[str, bool]:
    """Check that deposits, tips, vouchers, refunds and reprints were declared as such."""
    rows = [(name, row) for name in REGISTERS for row in records.get(name, [])]
    exempt = {(name, _number(row["number"])) for name, row in rows if _EXEMPT in row["vat_codes"]}
    vouchers = [(name, _number(row["number"])) for name, row in rows if "VOUCHER" in row["payments"]]
    paid_by_voucher = [
        (name, sale["receipt"])
        for name in REGISTERS
        for sale in demo.paid(name)
        if any(tender["kind"] == "voucher" for tender in sale["tenders"])
    ]
    refunds = [
        (name, _number(row["number"]), _number(row["refers_to"]))
        for name, row in rows
        if row["operation"] == "CORRECTION"
    ]
    copies = [
        (name, _number(row["refers_to"]), int(row["copy"])) for name, row in rows if row["operation"] == "DUPLICATE"
    ]
    return {
        "cup deposits and the tip are declared as exempt from VAT": exempt >= set(demo.exempt),
        "the voucher is declared as a payment by voucher": vouchers == paid_by_voucher,
        "each partial refund is a correction of its original receipt": sorted(refunds) == sorted(demo.refunds),
        "the reprint is declared once, as a numbered duplicate": copies == demo.copies,
    }


def _receipts(records: list[dict[str, Any]]) -> list[tuple[int, int]]:
    """Return (receipt number, amount) for each sale and partial refund."""
    receipts = (record for record in records if record["operation"] in _RECEIPTS)
    return [(_number(record["number"]), int(Decimal(record["total"]) * 100)) for record in receipts]


def _number(document_number: str) -> int:
    """Return the receipt number, which is the document number's suffix."""
    return int(document_number.rpartition("-")[2])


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
            methods = " and ".join(tender["kind"] for tender in fields["tenders"])
            return f"receipt {fields['receipt']}: {format_money(fields['amount_minor'])}, {methods}"
        case "fiscal":
            return str(fields["text"]).partition(". ")[0]
        case "trouble":
            return str(fields["text"])
        case "declared":
            backlog = f", {fields['waiting']} waiting" if fields["waiting"] else ""
            document = "copy of receipt" if fields.get("copy") else "receipt"
            return f"{fields['register']}, {document} {fields['receipt']}: in the journal{backlog}"
        case "clock":
            return f"clock set to {fields['now'].replace('T', ' ')[:16]} UTC"
        case "walked":
            return f"in the {fields['zone']}, carrying {fields['entries']} entries"
        case _:
            return None
