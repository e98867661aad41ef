"""Run the clone demo: set up the venue, play the acts, then check the resulting databases."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import trio

from mesh.demo.acts import READERS, CloneDemo, read_ledger
from mesh.demo.event import DemoEvent, format_money, plan_event, set_up
from mesh.demo.figures import count_lost_entries, double_spends, export_proofs, read_reader_logs, read_replica_digest
from mesh.demo.keyed_acts import clone_fails, original_pays, phone_fails
from mesh.demo.processes import ChildProcess, DemoFailed, OutputLine, open_processes
from mesh.demo.stage import Stage, open_stage
from mesh.payments.views.wristbands.number import wristband_number

_COLOURS = {"green": "green", "red": "red", "amber": "yellow", "conflict": "red"}
_SERVICES = ("Courier", "Gateway", "Settlement", "Ledger")
PANELS = (*READERS, "Courier", "Gateway", "Settlement")


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The `--json` output (`figures`), the names of failed checks, and the double-spend proof if there is one."""

    figures: dict[str, Any]
    failed: list[str]
    proof: bytes | None
    root_pem: bytes


async def play_demo(
    seed: int, stage: Stage, *, with_courier: bool, phone_at: str | None = None, keyed: bool = False
) -> DemoResult:
    """Run the demo in a temporary directory. Raises :class:`DemoFailed` if an act cannot complete.

    With `phone_at`, a phone connects to that local address and replaces the courier. On loopback, a browser stands in.
    """
    async with _create_event(seed, stage, keyed=keyed) as event:
        async with open_processes(partial(show_line, stage)) as children:
            demo = CloneDemo(event, stage, children, with_courier, phone_at, keyed)
            await _run_acts(demo)
        return await _evaluate(demo)


@asynccontextmanager
async def _create_event(seed: int, stage: Stage, *, keyed: bool = False) -> AsyncIterator[DemoEvent]:
    """Create the venue in a temporary directory, which is deleted after the block."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-demo-") as scratch, open_stage(stage):
        event = plan_event(Path(scratch), seed)
        stage.act("0. The office creates the event")
        await set_up(event, keyed=keyed)
        stage.narrate("Each device generates its own keys and receives a certificate.")
        if keyed:
            stage.narrate("Keyed wristbands are on: the till writes the event's keys to each at its first top-up.")
        yield event


async def _run_acts(demo: CloneDemo) -> None:
    acts: list[Callable[[], Awaitable[None]]] = [
        demo.open_bars,
        demo.clone_spends,
        demo.third_bar,
        demo.kill_and_settle,
    ]
    if demo.keyed:
        acts[1:3] = (partial(act, demo) for act in (clone_fails, phone_fails, original_pays))
    elif demo.with_courier:
        acts.insert(2, demo.courier_walks if demo.phone_at is None else demo.phone_walks)
    for act in acts:
        await act()
        await trio.sleep(demo.stage.pause_s)


def show_line(stage: Stage, child: ChildProcess, line: OutputLine) -> None:
    """Show a process's event in its panel."""
    text = _other_line(line) if child.name in _SERVICES else _reader_line(line)
    if text is not None:
        stage.screen(child.name, text, _COLOURS.get(line.event, "cyan"))


def _reader_line(line: OutputLine) -> str | None:
    fields = line.fields
    match line.event:
        case "green":
            operation = fields["operation"].replace("_", "-")
            return f"GREEN {operation} {format_money(fields['amount_minor'])}  {fields['ms']:.0f} ms"
        case "red":
            return f"RED {fields['staff']}"
        case "conflict":
            taps = ", ".join(f"{tap['reader']} {format_money(tap['amount_minor'])}" for tap in fields["taps"])
            return f"DOUBLE SPEND {wristband_number(bytes.fromhex(fields['card']))}: {taps}"
        case "amber" if fields["notice"] != "armed":
            return f"... {fields['notice'].replace('_', ' ')}"
        case _:
            return None


def _other_line(line: OutputLine) -> str | None:
    """Format an event from the courier, the gateway or the settlement service."""
    fields = line.fields
    match line.event:
        case "carrying" | "walked":
            return f"in zone {fields['zone']}, carrying {fields['entries']} entries"
        case "in_step":
            return f"in sync with {fields['peer']}"
        case "forwarded":
            return f"forwarded {fields['sent']} entries, {fields['stored']} new"
        case "resent":
            return f"resent {fields['resent']} entries, {fields['changed']} posted twice"
        case "batch":
            return f"{fields['stored']} new entries, {fields['known']} duplicates"
        case _:
            return None


async def _evaluate(demo: CloneDemo) -> DemoResult:
    event, observed = demo.event, demo.observed
    logs, ledger = read_reader_logs(event), await read_ledger(event)
    replicas = [await read_replica_digest(event.readers[name].directory) for name in READERS]
    replicas.append(await read_replica_digest(event.gateway))
    proofs = export_proofs(event.readers["Bar A"].directory)
    before = observed.ledger_before_resend
    spends = double_spends(event, observed)
    figures: dict[str, Any] = {
        "taps": len(logs.taps),
        "greens_minor": logs.sales_minor,
        "double_spends": spends,
        "declined_after_proof": observed.declined_after_proof,
        "settled": {"entries": ledger["entries"], "amount_minor": ledger["sales_minor"]},
        "resent": observed.resent,
        "replayed_new": observed.changed,
        "lost": count_lost_entries(logs, ledger),
        "clone_cost_minor": ledger["at_risk_minor"] + ledger["lost_minor"],
    }
    checks = {
        "the approvals shown match the readers' logs": _approved_amounts(demo.children.history) == logs.taps_by_id(),
        "approved sales equal the ledger to the cent": ledger["sales_minor"] == logs.sales_minor and ledger["balanced"],
        "nothing is lost": figures["lost"] == 0,
        "sending everything again changes nothing": observed.resent > 0
        and observed.changed == 0
        and (ledger["taps"], ledger["sales_minor"]) == (before["taps"], before["sales_minor"]),
        "every device stores identical payment logs": all(replica.heads == replicas[0].heads for replica in replicas),
        "every device has the same balances": all(replica.accounts == replicas[0].accounts for replica in replicas),
        "nothing was quarantined": not ledger["set_aside"] and not ledger["contested"],
    }
    if demo.keyed:
        figures["declined_at_first_tap"] = not observed.clone_tap_green
        checks["the clone was declined at its first tap"] = not observed.clone_tap_green
        checks["the clone cost nothing"] = not spends and figures["clone_cost_minor"] == 0
    else:
        checks |= _courier_checks(figures, demo) if demo.with_courier else _control_checks(demo)
    failed = [name for name, passed in checks.items() if not passed]
    figures["ok"] = not failed
    proof = proofs[0] if demo.with_courier and len(proofs) == 1 else None
    return DemoResult(figures, failed, proof, event.root.read_bytes())


def _courier_checks(figures: dict[str, Any], demo: CloneDemo) -> dict[str, bool]:
    spends, clone_price = figures["double_spends"], demo.event.clone_price_minor
    return {
        "the double spend was detected at both bars": len(spends) == 1
        and set(spends[0]["surfaced_ms"]) == {"Bar A", "Bar C"},
        "the proof names both bars": len(spends) == 1 and sorted(spends[0]["readers"]) == ["Bar A", "Bar C"],
        "the third tap was declined": demo.observed.declined_after_proof,
        "the clone cost one tap": figures["clone_cost_minor"] == clone_price,
    }


def _control_checks(demo: CloneDemo) -> dict[str, bool]:
    return {
        "without a courier the third tap was approved": demo.observed.third_tap_green,
        "without a courier nothing was detected before the gateway": not demo.observed.detected_at,
    }


def _approved_amounts(output: list[OutputLine]) -> dict[str, int]:
    """Return displayed approvals by tap id, so that a tap shown twice counts as one charge."""
    return {line.fields["tap_id"]: line.fields["amount_minor"] for line in output if line.event == "green"}


def last_line(figures: dict[str, Any]) -> str:
    settled = figures["settled"]["amount_minor"]
    equal = "=" if figures["greens_minor"] == settled else "IS NOT"
    return (
        f"Approved sales {format_money(figures['greens_minor'])} {equal} ledger {format_money(settled)}. "
        f"{figures['resent']} entries resent, {figures['replayed_new']} posted twice. "
        f"The clone cost {format_money(figures['clone_cost_minor'])}."
    )


def raise_for_failures(result: DemoResult) -> None:
    if result.failed:
        raise DemoFailed("these checks failed: " + "; ".join(result.failed))
