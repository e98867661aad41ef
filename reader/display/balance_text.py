"""How the money of a wristband is put into words: its number, its last lines, and what a till can do about it. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.shell.system.output import Json
from mesh.views.wristbands.number import wristband_number
from reader.orders.operations import OPERATIONS, Handover
from reader.tap.events import TapNotice
from reader.wristbands.statement import AccountLine, MiniStatement

IN_CASH: Final[Mapping[Operation, str]] = {
    Operation.PAYOUT: ": hand this much out in cash",
    Operation.VOID: ": taken back, hand nothing out",
}
"""What a green light asks staff to do, where it is not to serve."""
_ASK_CASH: Final = (
    "{order} was written, and the wristband used since. Did the cash change hands? Say 'served' if it did, or "
    "'not-served'."
)
_DONE: Final = "{order} was DONE before the restart. It is not done again: say 'served' when you have seen this."
NOT_OF_A_SALE: Final[Mapping[tuple[TapNotice, Operation | None], str]] = {
    **{(TapNotice.ASK_SERVED, one): _ASK_CASH for one, row in OPERATIONS.items() if row.handover is Handover.CASH},
    **{
        (TapNotice.PAID_BEFORE_RESTART, one): _DONE
        for one, row in OPERATIONS.items()
        if row.handover is not Handover.GOODS
    },
    (
        TapNotice.CHECK_UNANSWERED,
        Operation.PAYOUT,
    ): "{order}: no answer from the venue's office. Pay nothing out: cancel, and "
    "try again when the network is back, or let the office call.",
    (
        TapNotice.PAID_BEFORE_RESTART,
        Operation.PAYOUT,
    ): "{order} was written before the restart: hand the cash out if that was not done, then say 'served'.",
}
"""Notices that say something else where no goods are handed out."""


def text(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """What follows the balance: the wristband's number, then a line for each change, newest first."""
    if not account.lines:
        return ""
    lines = [f"  (wristband {wristband_number(card)})", *(_line(line, currency) for line in account.lines)]
    if account.shortfall_minor:
        lacks = currency.format(account.shortfall_minor)
        lines.append(f"       The venue's ledger has {lacks} more than this wristband: a till types 'correct'.")
    return "\n".join(lines)


def sentence(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """What a screen says beside the table: whose money it is, and what is wrong with it."""
    if not account.lines:
        return ""
    said = f"Wristband {wristband_number(card)}"
    if account.shortfall_minor:
        lacks = currency.format(account.shortfall_minor)
        said += f". The venue's ledger has {lacks} more than it shows: a till corrects it."
    return said


def table(account: MiniStatement, currency: Currency) -> tuple[tuple[str, str, str, str], ...]:
    """The last lines for a screen, newest first: no time yet, where, how much, and what was left."""

    def digits(minor: int) -> str:
        return currency.format(minor).partition(" ")[2]

    return tuple(
        (
            "",
            line.device_name,
            f"{'−' if line.change_minor < 0 else '+'}{digits(abs(line.change_minor))}",
            digits(line.balance_minor),
        )
        for line in account.lines
    )


def fields(card: bytes, account: MiniStatement) -> dict[str, Json]:
    """The same for programs."""
    if not account.lines:
        return {}
    return {
        "wristband": wristband_number(card),
        "lacks_minor": account.shortfall_minor,
        "lines": [
            {
                "operation": None if line.operation is None else line.operation.name.lower(),
                "change_minor": line.change_minor,
                "at": line.device_name,
                "balance_minor": line.balance_minor,
                "log_id": line.log_id.hex() or None,
                "seq": line.seq or None,
            }
            for line in account.lines
        ],
    }


def _line(line: AccountLine, currency: Currency) -> str:
    sign = "-" if line.change_minor < 0 else "+"
    amount, left = currency.format(abs(line.change_minor)), currency.format(line.balance_minor)
    if line.operation is None:
        return f"       {sign} {amount} at {line.device_name}, left {left}; no other device has told of it yet"
    return f"       {sign} {amount} {OPERATIONS[line.operation].name} at {line.device_name}, left {left}"
