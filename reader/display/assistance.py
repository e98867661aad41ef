"""Texts with which a till helps a guest whose wristband is unusable: the account and the reissue options.

A cloned wristband is blocked, but its account remains. Only the owner can say which side of the double spend is
theirs, so the sides are numbered: `reissue 3f9a-77c2 not 2` disputes side 2 and moves the account to a new wristband.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _, join, sentences
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.statement import MissingWrite
from mesh.shell.system.output import Json
from reader.display import balance_text
from reader.wristbands.statement import AccountLine, MiniStatement

LINES_MAX: Final = 4
"""Purchases listed per side. The total covers all of them."""


def text(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """Return the console lines that follow the decline, or an empty string without a statement."""
    if not account.lines:
        return ""
    rows, wristband = [sentence(card, account, currency)], wristband_number(card)
    if account.sides:
        rows += [f"  {number}  {describe_side(side, currency)}" for number, side in enumerate(account.sides, 1)]
        rows.append("Type 'reissue not 1' to dispute number 1, and so on; or 'reissue' to dispute nothing.")
        rows.append(f"A manager can unblock this wristband instead: see 'tapmesh cases show {wristband}'.")
    else:
        rows += [f"  {describe_side([line], currency)}" for line in account.lines]
        rows += [f"{label}: type 'reissue'." for label, _command in offers(card, account, currency)]
        rows.append(f"A manager can credit someone else's purchases: see 'tapmesh cases history {wristband}'.")
    return "".join(f"\n       {line}" for line in rows)


def sentence(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """Summarise the account for a panel."""
    if not account.lines:
        return ""
    number, balance = wristband_number(card), currency.format(max(0, account.account_minor))
    question = _("Which purchases does the guest not recognise?")
    if account.is_clone:
        question = _("This wristband was copied. Which purchases does the guest not recognise?")
    has = _("Wristband {number}: account balance {balance}.").format(number=number, balance=balance)
    spent = _("According to the wristband, {amount} of that has been spent.").format(
        amount=currency.format(account.withheld_minor)
    )
    return sentences(has, spent if account.withheld_minor else "", question if account.sides else "")


def offers(card: bytes, account: MiniStatement, currency: Currency) -> tuple[tuple[str, str], ...]:
    """Return the reissue options as pairs of label and command."""
    dispute = _("Dispute {amount} at {devices}")
    labels = [
        dispute.format(amount=currency.format(_total_spent(side)), devices=_device_names(side))
        for side in account.sides
    ]
    move = _("No dispute: move {amount} to a new wristband") if labels else _("Move {amount} to a new wristband")
    labels.append(move.format(amount=currency.format(account.movable_minor)))
    return tuple(zip(labels, _commands(card, account), strict=False))


def _commands(card: bytes, account: MiniStatement) -> list[str]:
    reissue = f"reissue {wristband_number(card)}"
    disputes = [f"{reissue} not {number}" for number in range(1, len(account.sides) + 1)]
    return [*disputes, reissue] if account.movable_minor > 0 else disputes


def fields(card: bytes, account: MiniStatement) -> dict[str, Json]:
    """Return the account and the reissue commands as JSON fields."""
    if not account.lines:
        return {}
    return {
        **balance_text.fields(card, account),
        "account_minor": account.account_minor,
        "sides": [balance_text.fields(card, MiniStatement(lines=side))["lines"] for side in account.sides],
        "offers": _commands(card, account),
    }


def choice_text(number: str, sides: Sequence[Sequence[AccountLine]], currency: Currency, *, is_clone: bool) -> str:
    """Explain how to dispute a side, or return an empty string if there is no double spend."""
    if not sides:
        return ""
    purchases = join(
        "; ", (join(": ", (str(index), describe_side(side, currency))) for index, side in enumerate(sides, 1))
    )
    text = _("It was copied. To dispute one of these, type 'reissue {number} not' and its number: {purchases}").vary(
        on_page="Wristband {number} was copied ({purchases}). To dispute purchases, cancel and tap that wristband"
    )
    if not is_clone:
        text = _("To dispute one of these, type 'reissue {number} not' and its number: {purchases}").vary(
            on_page="Wristband {number} was also used elsewhere ({purchases}). A manager can dispute that"
        )
    return text.format(number=number, purchases=purchases)


def describe_side(side: Sequence[AccountLine], currency: Currency) -> str:
    purchases = [
        _("{amount} at {device}").format(amount=_amount(line, currency), device=line.device_name)
        for line in side[:LINES_MAX]
    ]
    if len(side) > LINES_MAX:
        purchases.append(
            _("{count} more, {amount} in total").format(
                count=len(side) - LINES_MAX, amount=currency.format(_total_spent(side))
            )
        )
    return join(", ", purchases)


def missing_text(missing: Iterable[MissingWrite], writer_name: Callable[[bytes], str], currency: Currency) -> str:
    """Describe writes whose entries are untrusted or have not arrived, or return an empty string if there are none."""
    entries: dict[bool, list[str]] = {False: [], True: []}
    for write in missing:
        entries[write.is_untrusted].append(_describe_write(write, writer_name(write.record), currency))
    absent = _(
        "Not synced yet: {entries}. Repeat the command after they sync to move the rest. If that device is lost, a "
        "manager can credit a top-up or a disputed purchase: see 'tapmesh cases history'"
    ).vary(
        on_page="Not synced yet: {entries}. After they sync, replace the wristband again to move the rest. If that "
        "device is lost, ask a manager"
    )
    untrusted = _(
        "Recorded by a revoked or untrusted device: {entries}. If the guest made such a top-up, or did not make such a "
        "purchase, a manager can credit it: see 'tapmesh cases history'"
    ).vary(on_page="Recorded by a revoked or untrusted device: {entries}. If the guest disagrees, ask a manager")
    texts = ((absent, entries[False]), (untrusted, entries[True]))
    return join(". ", (text.format(entries=join("; ", listed)) for text, listed in texts if listed))


def _describe_write(write: MissingWrite, writer: str, currency: Currency) -> str:
    spent, credited = write.said.spent_minor, write.said.credited_minor
    if spent is None or credited is None:
        return _("taps of unknown amount, the last at {writer}").format(writer=writer)
    amount = currency.format(abs(credited - spent))
    if credited > spent:
        return _("top-up of {amount} at {writer} (not included)").format(amount=amount, writer=writer)
    return _("payment of {amount} at {writer} (deducted)").format(amount=amount, writer=writer)


def _total_spent(side: Sequence[AccountLine]) -> int:
    return max(0, -sum(line.change_minor for line in side))


def _device_names(side: Sequence[AccountLine]) -> str:
    return ", ".join(dict.fromkeys(line.device_name for line in side))


def _amount(line: AccountLine, currency: Currency) -> str:
    amount = currency.format(abs(line.change_minor))
    if line.operation in {Operation.SALE, None}:
        return amount
    return line.info.amount_text.format(amount=amount)
