"""A wristband's mini statement, formatted for the console, for a panel and as JSON."""

from mesh.core.kinds import Operation
from mesh.messages import _, join
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.system.output import Json
from reader.wristbands.statement import AccountLine, MiniStatement


def text(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """Return the console lines after the balance: the wristband's number, then its changes, newest first."""
    if not account.lines:
        return ""
    lines = [f"  (wristband {wristband_number(card)})", *(_line(line, currency) for line in account.lines)]
    if account.shortfall_minor:
        shortfall = currency.format(account.shortfall_minor)
        lines.append(f"       This wristband shows {shortfall} too little: type 'correct' at a till to sync it.")
    if account.deducted_minor:
        lines.append(f"       {_deduction(account, currency)}")
    if account.crew_allowance_minor:
        lines.append(f"       {_allowance(account, currency)}.")
    return "\n".join(lines)


def sentence(card: bytes, account: MiniStatement, currency: Currency) -> str:
    """Return the panel's caption: the wristband's number and any shortfall."""
    if not account.lines:
        return ""
    caption: str = _("Wristband {number}").format(number=wristband_number(card))
    if account.crew_allowance_minor:
        caption = join(". ", (caption, _allowance(account, currency)))
    if account.deducted_minor:
        return join(". ", (caption, _deduction(account, currency)))
    if not account.shortfall_minor:
        return caption
    shortfall = _("It shows {amount} too little: a till can sync the balance.").vary(
        at_till="It shows {amount} too little: sync its balance."
    )
    return join(". ", (caption, shortfall.format(amount=currency.format(account.shortfall_minor))))


def _allowance(account: MiniStatement, currency: Currency) -> str:
    return _("Includes a crew allowance of {amount}").format(amount=currency.format(account.crew_allowance_minor))


def _deduction(account: MiniStatement, currency: Currency) -> str:
    return _("{amount} was deducted or cancelled.").format(amount=currency.format(account.deducted_minor))


def table(account: MiniStatement, currency: Currency) -> tuple[tuple[str, str, str, str], ...]:
    """Return the rows of `Panel.table`. :mod:`reader.screen.dates` fills in the times later."""

    def digits(minor: int) -> str:
        return currency.format(minor).partition(" ")[2]

    def signed(minor: int) -> str:
        return ("−" if minor < 0 else "+") + digits(abs(minor))

    return tuple(
        ("", line.device_name, signed(line.change_minor), digits(line.balance_minor)) for line in account.lines
    )


def fields(card: bytes, account: MiniStatement) -> dict[str, Json]:
    """Return the statement as JSON fields."""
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
        return f"       {sign} {amount} at {line.device_name}, balance {left} (not synced)"
    # Only the till's log can tell the two apart, and a tap does not wait for the disk.
    name = "credit or returned deposit" if line.operation is Operation.REFUND else line.info.name
    return f"       {sign} {amount} {name} at {line.device_name}, balance {left}"
