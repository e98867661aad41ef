"""Run the clone demo: set up the venue, play the acts, then check the resulting databases."""

from functools import partial
from pathlib import Path
from typing import Any

from mesh.demo.acts import DEVICES, READERS, CloneDemo
from mesh.demo.event import format_money, root_certificate
from mesh.demo.figures import count_lost_entries, double_spends, export_proofs, read_reader_logs, read_replica_digest
from mesh.demo.keyed_acts import clone_fails, original_pays, phone_fails
from mesh.demo.launcher import open_launcher
from mesh.demo.processes import ChildProcess, OutputLine
from mesh.demo.stage import Act, DemoResult, Stage
from mesh.payments.views.wristbands.number import wristband_number

_COLOURS = {"green": "green", "red": "red", "amber": "yellow", "conflict": "red"}
_SERVICES = ("Courier", "Gateway", "Settlement", "Ledger")
PANELS = tuple(DEVICES)


async def play_demo(
    seed: int, stage: Stage, *, out: Path, with_courier: bool, phone_at: str | None, keyed: bool
) -> DemoResult:
    """Run the demo, and write its double-spend proof to `out`. Raises `DemoFailed` if an act cannot complete."""
    async with open_launcher(DEVICES, partial(show_line, stage)) as launcher:
        demo = CloneDemo(launcher, stage, seed, phone_at, keyed=keyed)
        story: list[Act] = [demo.clone_spends, demo.third_bar]
        if keyed:
            story = [partial(act, demo) for act in (clone_fails, phone_fails, original_pays)]
        elif with_courier:
            story.insert(1, demo.courier_walks if phone_at is None else demo.phone_walks)
        await stage.play(demo.set_up, demo.open_bars, *story, demo.kill_and_settle)
        await launcher.group.stop_all()
        figures, checks = await _evaluate(demo, with_courier=with_courier)
        notes = []
        if not with_courier:
            notes.append("Without a courier, the clone was detected only when the gateway connected.")
        elif len(proofs := export_proofs(launcher.directory("Bar A"))) == 1:
            (out / "case.cbor").write_bytes(proofs[0])
            (out / "venue.pem").write_bytes(root_certificate(launcher.site).read_bytes())
            notes.append(f"Proof of the double spend: {out / 'case.cbor'}, verifiable with {out / 'venue.pem'} alone.")
    return DemoResult(figures, checks, [*notes, _last_line(figures)])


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


async def _evaluate(demo: CloneDemo, *, with_courier: bool) -> tuple[dict[str, Any], dict[str, bool]]:
    """Return the figures for `--json`, and the result of each check."""
    launcher, observed = demo.launcher, demo.observed
    logs, ledger = read_reader_logs(launcher.site), await demo.read_ledger()
    replicas = [await read_replica_digest(launcher.directory(name)) for name in (*READERS, "Gateway")]
    before = observed.ledger_before_resend
    spends = double_spends(launcher.site, observed)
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
        "the approvals shown match the readers' logs": _approved_amounts(launcher.group.history) == logs.taps_by_id(),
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
        checks |= _courier_checks(figures, demo) if with_courier else _control_checks(demo)
    return figures | {"ok": all(checks.values())}, checks


def _courier_checks(figures: dict[str, Any], demo: CloneDemo) -> dict[str, bool]:
    spends, clone_price = figures["double_spends"], demo.clone_price_minor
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


def _last_line(figures: dict[str, Any]) -> str:
    settled = figures["settled"]["amount_minor"]
    equal = "=" if figures["greens_minor"] == settled else "IS NOT"
    return (
        f"Approved sales {format_money(figures['greens_minor'])} {equal} ledger {format_money(settled)}. "
        f"{figures['resent']} entries resent, {figures['replayed_new']} posted twice. "
        f"The clone cost {format_money(figures['clone_cost_minor'])}."
    )
