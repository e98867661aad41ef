"""`tapmesh device history`: report the recovered and the missing transactions of a device that lost its disk.

:mod:`mesh.payments.views.monitoring.lost_devices` defines the categories.
"""

import json
from collections.abc import Callable, Sequence
from pathlib import Path

import click

from mesh.commands.inspection import raise_if_damaged
from mesh.commands.options import EXISTING_DIRECTORY, json_option
from mesh.commands.output import echo, echo_lines
from mesh.core.text import format_count
from mesh.payments.entries.definition import DisplayValue as Field
from mesh.payments.formatting.labels import format_time, money_format, total_label
from mesh.payments.running.lost_disk import LostDeviceHistory, recover_history
from mesh.payments.views.monitoring.lost_devices import (
    OperationTotal,
    RecoveredLog,
    RecoveryReport,
    UnverifiedRecord,
    WitnessedGap,
)
from mesh.payments.views.wristbands.number import wristband_number


@click.command("history")
@click.option(
    "--dir",
    "directory",
    type=EXISTING_DIRECTORY,
    required=True,
    help="Directory of the device to query: the replacement, or any other device of the venue.",
)
@click.option("--of", "name", help="Name of the device that lost its disk [default: the queried device's name].")
@json_option
def history_command(directory: Path, name: str | None, as_json: bool) -> None:
    """Show the recoverable history of a device that lost its disk.

    Lists the log entries recovered from other devices, the lost taps that could be reconstructed from wristbands, and
    the number of entries that are still missing. Read-only; safe while the device is running.

    \b
    Examples:
      tapmesh device history --dir /var/lib/tapmesh/bar-b
      tapmesh device history --dir ./event/manager --of "Bar B"
    """
    history = recover_history(directory, name)
    if as_json:
        echo(json.dumps(_history_fields(history)))
    else:
        echo_lines(history_lines(history))
    raise_if_damaged(history.problems)


def history_lines(history: LostDeviceHistory) -> list[str]:
    """Format the report. Amounts are in minor units if the venue configuration is unavailable."""
    recovery, money = history.recovered, money_format(history.currency)
    lines = []
    for device in recovery.devices:
        revoked = ", REVOKED" if device.serial in recovery.revoked else ""
        lines.append(f"{device.name!r}, fingerprint {device.fingerprint}{revoked}")
        lines += [f"  {_log_line(log, money)}" for log in recovery.logs if log.serial == device.serial]
    lines.append(f"Recovered: {_sums_text(recovery.held, money)}")
    if recovery.not_counted:
        lines.append(f"  of which not charged to wristbands: {_sums_text(recovery.not_counted, money)}")
    lines += _gap_lines("Reconstructed from wristbands", recovery.shown, history)
    lines += _gap_lines("Reconstructed as totals, which may include taps at other devices", recovery.together, history)
    lines += _gap_lines("Aborted by the device, to be credited to the guest", recovery.given_up, history)
    lines += _gap_lines("Taps at an unknown device, possibly this one", recovery.perhaps, history)
    if recovery.hearsay:
        lines.append(
            "Wristband records that name this device, without a valid signature: "
            f"{_unproven_text(recovery.hearsay, money)}"
        )
    return lines + _unknown_lines(recovery, money)


def _log_line(log: RecoveredLog, money: Callable[[int], str]) -> str:
    lane = "(lane unknown)" if log.lane is None else log.lane.name.lower()
    text = f"log {log.log_id.hex()} {lane}: {log.entries} of {log.known_entries} known entries"
    if log.first_time_ms is not None and log.last_time_ms is not None:
        first, last = (format_time(ms, "%Y-%m-%d %H:%M UTC") for ms in (log.first_time_ms, log.last_time_ms))
        text += f", {first} to {last} (device clock)"
    if not log.missing:
        return text
    sales = "amount unknown" if log.missing_sales_minor is None else f"sales of {money(log.missing_sales_minor)}"
    return f"{text}; {log.missing} MISSING, {sales}"


def _gap_lines(title: str, witnessed_gaps: Sequence[WitnessedGap], history: LostDeviceHistory) -> list[str]:
    if not witnessed_gaps:
        return []
    money = money_format(history.currency)
    lines = [f"{title}: {_total_text(witnessed_gaps, money)}"]
    for witnessed in witnessed_gaps:
        gap, entry, number = witnessed.gap, witnessed.shown_in, wristband_number(witnessed.card)
        seqs = f"{gap.first_seq}" if gap.writes == 1 else f"{gap.first_seq} to {gap.last_seq}"
        tap = f"{history.names[entry.log_id]!r} {entry.log_id.hex()[:8]}:{entry.seq}"
        lines.append(f"  wristband {number}, tap {seqs}: {_gap_text(witnessed, money)}, read by {tap}")
    return lines


def _gap_text(witnessed: WitnessedGap, money: Callable[[int], str]) -> str:
    if witnessed.gap.spent_minor is None or witnessed.gap.credited_minor is None:
        return "UNKNOWN AMOUNT, the wristband's records are inconsistent"
    parts = [("spent", witnessed.gap.spent_minor), ("credited", witnessed.gap.credited_minor)]
    return ", ".join(f"{what} {money(minor)}" for what, minor in parts if minor) or money(0)


def _unproven_text(records: Sequence[UnverifiedRecord], money: Callable[[int], str]) -> str:
    claimed = [record.said for record in records if record.said is not None]
    spent = sum(gap.spent_minor or 0 for gap in claimed)
    tail = f". Those from chips without signatures ({len(claimed)}) show {money(spent)} spent"
    return f"{len(records)}, excluded from the totals{tail if claimed else ''}"


def _total_text(witnessed_gaps: Sequence[WitnessedGap], money: Callable[[int], str]) -> str:
    spent = sum(witnessed.gap.spent_minor or 0 for witnessed in witnessed_gaps)
    credited = sum(witnessed.gap.credited_minor or 0 for witnessed in witnessed_gaps)
    unclear = sum(witnessed.gap.spent_minor is None for witnessed in witnessed_gaps)
    tail = f", and {unclear} of unknown amount" if unclear else ""
    writes = sum(witnessed.gap.writes for witnessed in witnessed_gaps)
    return f"{format_count(writes, 'tap')}, spent {money(spent)}, credited {money(credited)}{tail}"


def _unknown_lines(recovery: RecoveryReport, money: Callable[[int], str]) -> list[str]:
    missing = sum(log.missing for log in recovery.logs)
    lines = [
        f"Entries known to be missing: {missing}"
        + (". They may include the taps recovered from wristbands." if missing else "")
    ]
    if recovery.revoked and (recovery.shown or recovery.together):
        lines.append(
            "The device is revoked: anyone with its disk could forge these records. Ask the bar before posting them."
        )
    if recovery.shown or recovery.together:
        lines.append("Balances and the ledger include only signed entries, not taps recovered from wristbands alone.")
    if recovery.unseen_sales_minor_max is None:
        bound = "There is no upper limit, because the device could top up wristbands"
    else:
        bound = f"Such sales total at most {money(recovery.unseen_sales_minor_max)}, the sum of all last known balances"
        bound += ", plus any deposits that it returned"
    lines.append("If the device's disk is still readable, 'tapmesh device load' recovers its entries.")
    lines.append(f"Otherwise, unsynced taps CANNOT BE RECOVERED unless the wristband is used again. {bound}.")
    return lines


def _sums_text(sums: Sequence[OperationTotal], money: Callable[[int], str]) -> str:
    texts = [f"{total.taps} x {total_label(total.operation)} ({money(total.amount_minor)})" for total in sums]
    return ", ".join(texts) or "no taps"


# -- JSON output -------------------------------------------------------------------------------------------------------


def _history_fields(history: LostDeviceHistory) -> dict[str, Field]:
    recovery = history.recovered
    return {
        "name": history.name,
        "devices": [
            {"fingerprint": device.fingerprint, "name": device.name, "revoked": device.serial in recovery.revoked}
            for device in recovery.devices
        ],
        "logs": [_log_fields(log) for log in recovery.logs],
        "held": _sum_fields(recovery.held),
        "not_counted": _sum_fields(recovery.not_counted),
        "shown": [_gap_fields(item) for item in recovery.shown],
        "together": [_gap_fields(item) for item in recovery.together],
        "perhaps": [_gap_fields(item) for item in recovery.perhaps],
        "given_up": [_gap_fields(item) for item in recovery.given_up],
        "hearsay": [
            {
                "card": item.card.hex(),
                "log": item.shown_in.log_id.hex(),
                "seq": item.shown_in.seq,
                "spent_minor": None if item.said is None else item.said.spent_minor,
            }
            for item in recovery.hearsay
        ],
        "missing_entries": sum(log.missing for log in recovery.logs),
        "unseen_sales_minor_max": recovery.unseen_sales_minor_max,
        "problems": list(history.problems),
    }


def _log_fields(log: RecoveredLog) -> dict[str, Field]:
    return {
        "log": log.log_id.hex(),
        "lane": None if log.lane is None else log.lane.name,
        "entries": log.entries,
        "known_entries": log.known_entries,
        "first_time_ms": log.first_time_ms,
        "last_time_ms": log.last_time_ms,
        "missing_sales_minor": log.missing_sales_minor,
    }


def _sum_fields(sums: Sequence[OperationTotal]) -> dict[str, Field]:
    return {total.operation.name: {"taps": total.taps, "amount_minor": total.amount_minor} for total in sums}


def _gap_fields(witnessed: WitnessedGap) -> dict[str, Field]:
    return {
        "card": witnessed.card.hex(),
        "first_write": witnessed.gap.first_seq,
        "last_write": witnessed.gap.last_seq,
        "spent_minor": witnessed.gap.spent_minor,
        "credited_minor": witnessed.gap.credited_minor,
        "log": witnessed.shown_in.log_id.hex(),
        "seq": witnessed.shown_in.seq,
    }
