"""The rows of `help`, limited to the commands that this register accepts."""

from mesh.core.kinds import Operation
from reader.display.panel_parts import Choice, command_examples, order_choices
from reader.payments.abilities import Abilities
from reader.payments.table import HANDLERS_BY_COMMAND


def checkout_help(abilities: Abilities) -> list[str]:
    """Return the rows for common commands, occasional till commands, and the program's own."""
    usual, rare = command_examples(order_choices(abilities))
    if abilities.can_tap(Operation.PAYOUT):
        rare += ["void topup", "correct topup 20.00", "ticket CODE"]
    return _rows(
        [*usual, "cancel", "void", *(["code"] if abilities.has_antenna else [])],
        rare,
        ["status", "open", "close", "quit"],
    )


def register_help(abilities: Abilities, *, has_prices: bool, has_staff: bool, has_printer: bool) -> list[str]:
    """Return the rows for orders and payments, the drawer, and receipts. Cash is listed because `float` is."""
    choices, orders = order_choices(abilities) if has_prices else (), []
    if Choice.SALE in choices:
        orders = ["order 2 beer, 1 cup back", "same"]
    elif Choice.REFUND in choices:
        orders = ["order 3 cup back"]
    payments = [
        handler.example or handler.command
        for handler in HANDLERS_BY_COMMAND.values()
        if (handler.opens_drawer and abilities.takes_cash) or handler.can_settle(Operation.SALE, abilities)
    ]
    receipts = ["receipt", "receipt topup"] if abilities.can_tap(Operation.TOP_UP) else ["receipt"]
    drawer = ["float 100.00", "put in 20", "take out 50 safe", "report", "count 82.50"]
    if not abilities.takes_cash:
        drawer = drawer[2:] if abilities.has_open_drawer else ["report"]
    return _rows(
        [*orders, *payments],
        ["sign in 4711", "sign out", "approve 8264", *drawer] if has_staff else drawer,
        [*receipts, "back 412 fries", *(["print 412", "print report", "print z", "print z 3"] if has_printer else [])],
    )


def _rows(*rows: list[str]) -> list[str]:
    return [", ".join(row) for row in rows if row]
