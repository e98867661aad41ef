"""Instructions for settling an order, limited to what the register can do (:mod:`reader.payments.abilities`).

* A wristband is asked for only if the tap could succeed here. A register with an antenna says why it cannot.
* Cash with a closed drawer is named only if it is the only or the required way, or if money goes to the guest. The
  instruction then includes opening the drawer.
* Vouchers are never suggested, because a register cannot know whether the venue has issued any.
"""

from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.messages import _, capitalise, join_with_word, sentences, with_console_text, with_full_stop
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.currency import Currency
from reader.messages import type_or_touch
from reader.orders.intent import Basket
from reader.orders.operations import PAYS_GUEST
from reader.payments.abilities import Abilities
from reader.payments.table import HANDLERS, HANDLERS_BY_COMMAND, offered_payments, takes_cards
from reader.payments.top_ups import is_cash_top_up
from reader.wristbands.order_checks import next_tap

OPEN_DRAWER: Final = with_console_text(
    _("The drawer is not open yet."), "Open the drawer first: enter the float, like 'float 100'."
)
CANCELLATION: Final = _("Lift and tap the wristband that paid. If it is gone, cancel again.")
"""A wristband that has just paid may still be on the reader, which ignores it until it has left."""
RECONNECT: Final = _("Reconnect the NFC reader, or cancel.")
"""The order stays armed, and a tap completes it once the reader is back."""
_CASH: Final = HANDLERS[PaymentMethod.CASH].command


def armed_prompt(order: str, operation: Operation, abilities: Abilities) -> str:
    """Return the instruction for an order that no wristband can settle here. `order` names it."""
    if operation not in PAYS_GUEST:
        text = _("{order}: take the payment and {choose}, or cancel.")
    else:
        text = _("{order}: refund the guest and {choose}, or cancel.")
    choose, drawer = _other_ways(operation, abilities)
    if not choose and abilities.is_antenna_lost:
        return sentences(with_full_stop(order), RECONNECT)
    text = text if choose else _("{order}: cancel, and send the guest to another register.")
    return sentences(text.format(order=order, choose=choose), cannot_charge(operation, abilities), drawer)


def rest_prompt(operation: Operation, abilities: Abilities) -> str:
    """Return the instruction for an amount whose method staff may choose, such as the rest of a split payment."""
    choose, drawer = _other_ways(operation, abilities)
    if abilities.can_tap(operation):
        if not choose or (drawer and operation not in PAYS_GUEST):
            return _("Tap a wristband.")
        text = _("Tap a wristband, or {choose}.")
    elif not choose:
        text = RECONNECT if abilities.is_antenna_lost else _("Cancel, and send the guest to another register.")
    elif operation not in PAYS_GUEST:
        text = _("Take the payment and {choose}.")
    else:
        text = _("Refund the guest and {choose}.")
    return sentences(text.format(choose=choose), drawer)


def over_limit(basket: Basket | None, abilities: Abilities) -> str:
    """Return the instruction for an amount that a limit keeps off wristbands, or an empty string."""
    if basket is None or not (obstacle := abilities.limit_obstacle(basket)):
        return ""
    if basket.order is not None and basket.operation in PAYS_GUEST and Role.TILL in abilities.roles:
        return _("Refund in cash: this is above the till's top-up limit.")
    return obstacle


def split_prompt(basket: Basket | None, currency: Currency, abilities: Abilities) -> str:
    """Say how an amount above the per-tap cap is split. Empty if one tap pays it."""
    if basket is None or not abilities.can_tap(basket.operation):
        return ""
    tap = next_tap(basket, abilities.terms)
    now, later = currency.format(tap.amount_minor), currency.format(tap.later_minor)
    text = _("Tap {count} times: {amount} now, {rest} after that.")
    return text.format(count=1 + tap.later_taps, amount=now, rest=later) if tap.later_minor else ""


def top_up_method(basket: Basket, abilities: Abilities) -> str:
    """Say that a tap records this top-up as paid in cash. Empty for any other basket."""
    if not is_cash_top_up(basket):
        return ""
    by_card = _("For a card, {choose} first.").format(choose=type_or_touch("type 'card'", _("Card")))
    return sentences(_("Take cash."), by_card if takes_cards(abilities) else "")


def method_prompt(instruction: str, method: PaymentMethod, amount: str, abilities: Abilities) -> str:
    """Return the `instruction` for a refund that is due to `method`, or the reason why that cannot be done now."""
    handler, abilities = HANDLERS[method], abilities.for_refund()
    obstacle = abilities.tap_obstacle(Operation.VOID) if handler.uses_antenna else handler.obstacle(abilities)
    if not obstacle:
        return instruction
    if handler.opens_drawer and abilities.takes_cash:
        return sentences(instruction, OPEN_DRAWER)
    text = _("{payment} cannot be refunded now.").format(payment=handler.amount_text.format(amount=amount))
    return sentences(text, capitalise(with_full_stop(obstacle)))


def cannot_charge(operation: Operation, abilities: Abilities) -> str:
    """Explain why a register that has an antenna does not ask for a wristband to pay. Empty if it does."""
    is_equipped = abilities.has_antenna or abilities.is_antenna_lost
    if operation is not Operation.SALE or not is_equipped or abilities.can_tap(operation):
        return ""
    return _("Wristbands cannot be charged here: {reason}.").format(reason=abilities.tap_obstacle(operation))


def drawer_hint(operation: Operation | None, abilities: Abilities) -> str:
    """Complete "take another payment" for a sale, if cash from a closed drawer is the only other way."""
    return (
        OPEN_DRAWER if operation is Operation.SALE and abilities.takes_cash and not offered_payments(abilities) else ""
    )


def _other_ways(operation: Operation, abilities: Abilities) -> tuple[str, str]:
    """Return how to choose a method other than a wristband, and the sentence about the drawer; each may be empty."""
    commands = offered_payments(abilities)
    needs_float = abilities.takes_cash and _CASH not in commands and (not commands or operation in PAYS_GUEST)
    if needs_float:
        commands = (_CASH, *commands)
    elif not commands:
        return "", ""
    typed = "type " + " or ".join(f"'{command}'" for command in commands)
    buttons = join_with_word(_("or"), (HANDLERS_BY_COMMAND[command].label for command in commands))
    return type_or_touch(typed, buttons), OPEN_DRAWER if needs_float else ""
