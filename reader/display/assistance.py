"""How a till helps a guest whose wristband is not accepted: what is left, what was paid, and what staff can do. Pure.

A wristband that was copied is held, and its account is still there. Only its owner can say which side of the double
spend is his; each side has a number, and `reissue 3f9a-77c2 not 2` moves his money to a new wristband.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from mesh.core.currency import Currency
from mesh.core.kinds import Operation
from mesh.shell.system.output import Json
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.statement import MissingWrite
from reader.display import balance_text
from reader.orders.operations import OPERATIONS
from reader.wristbands.statement import AccountLine, MiniStatement

LINES_MAX: Final = 4
"""Purchases named of each side; the sum is of all."""


def text(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """What follows the refusal, line by line; empty where nothing is known."""
    if not account.lines:
        return ""
    said = [sentence(card, account, currency)]
    if account.sides:
        said += [f"  {at}  {describe_side(side, currency)}" for at, side in enumerate(account.sides, 1)]
        said.append("Type 'reissue not 1' if he did not pay 1, and so on; or 'reissue' if he paid all of it.")
    else:
        said += [f"  {describe_side([line], currency)}" for line in account.lines]
        said += [f"Type 'reissue' for {label}." for label, _ in offers(card, account, currency)]
    return "".join(f"\n       {line}" for line in said)


def sentence(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """The same in one go, for a screen with buttons."""
    if not account.lines:
        return ""
    left = currency.format(max(0, account.account_minor))
    said = f"Wristband {wristband_number(card)} has {left} in its account."
    if account.sides:
        said += " It was copied, and both were used. Ask the guest what he did not pay."
    return said


def offers(card: bytes, account: MiniStatement, currency: Currency) -> tuple[tuple[str, str], ...]:
    """What staff can do now: a few words for each, and the command."""
    said = [f"Not his: {currency.format(_total_spent(side))} at {_device_names(side)}" for side in account.sides]
    said.append(f"{'All his: ' if said else ''}{currency.format(account.account_minor)} onto a new wristband")
    return tuple(zip(said, _commands(card, account), strict=False))


def _commands(card: bytes, account: MiniStatement) -> list[str]:
    reissue = f"reissue {wristband_number(card)}"
    named = [f"{reissue} not {number}" for number, _ in enumerate(account.sides, 1)]
    return [*named, reissue] if account.account_minor > 0 else named


def fields(card: bytes, account: MiniStatement) -> dict[str, Json]:
    """The same for programs."""
    if not account.lines:
        return {}
    return {
        **balance_text.fields(card, account),
        "account_minor": account.account_minor,
        "sides": [balance_text.fields(card, MiniStatement(lines=side))["lines"] for side in account.sides],
        "offers": _commands(card, account),
    }


def choice_text(number: str, sides: Sequence[Sequence[AccountLine]], currency: Currency) -> str:
    """What staff may type instead where nobody has said yet which side is the guest's; empty without a double spend."""
    if not sides:
        return ""
    named = "; ".join(f"{at}: {describe_side(side, currency)}" for at, side in enumerate(sides, 1))
    return f"It was copied. If the guest did not pay one of these, type 'reissue {number} not' and its number: {named}"


def describe_side(side: Sequence[AccountLine], currency: Currency) -> str:
    """What was paid on one side of a double spend."""
    named = [f"{_amount(line, currency)} at {line.device_name}" for line in side[:LINES_MAX]]
    if len(side) > LINES_MAX:
        named.append(f"{len(side) - LINES_MAX} more, {currency.format(_total_spent(side))} in all")
    return ", ".join(named)


def missing_text(missing: Iterable[MissingWrite], writer_name: Callable[[bytes], str], currency: Currency) -> str:
    """Whose entries have not come, and what the wristband said about them; empty where none is missing."""
    said = []
    for one in missing:
        spent, credited, writer = one.said.spent_minor, one.said.credited_minor, writer_name(one.record)
        if spent is None or credited is None:
            said.append(f"taps of unknown amount, the last at {writer}")
        elif credited > spent:
            said.append(f"{currency.format(credited - spent)} put on at {writer}, not counted")
        else:
            said.append(f"{currency.format(spent - credited)} paid at {writer}, taken off")
    if not said:
        return ""
    return (
        f"Entries that have not come here: {'; '.join(said)}. When they come, the same command moves the rest. If that "
        f"device is lost, a manager decides"
    )


def _total_spent(side: Sequence[AccountLine]) -> int:
    return max(0, -sum(line.change_minor for line in side))


def _device_names(side: Sequence[AccountLine]) -> str:
    return ", ".join(dict.fromkeys(line.device_name for line in side))


def _amount(line: AccountLine, currency: Currency) -> str:
    amount = currency.format(abs(line.change_minor))
    if line.operation in {Operation.SALE, None}:
        return amount
    assert line.operation is not None
    return f"{OPERATIONS[line.operation].name} of {amount}"
