"""Variants of messages for situations that the code which raises them does not know. The keys are message ids."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.messages import Message, _, substitute
from reader.orders.intent import Basket, Intent
from reader.orders.operations import TOP_UP_VOID, TOP_UPS
from reader.payments.abilities import Abilities
from reader.tap.events import Amber

_WITHOUT_CHARGE: Final[Mapping[str, Message]] = {
    "Nothing was charged.": _("Nothing was changed."),
    "Nothing was charged here.": _("Nothing was changed."),
    "{order} timed out. If the guest is still here, enter it again. Nothing was charged.": _(
        "{order} timed out. If the guest is still here, enter it again. Nothing was changed."
    ),
    "{order} cancelled. Nothing was charged.": _("{order} cancelled. Nothing was changed."),
    "{order} is not finished: tap the SAME wristband again, or cancel. It will not be charged twice.": _(
        "{order} is not finished: tap the SAME wristband again, or cancel. It will not count twice."
    ),
    "{order} was interrupted: tap the same wristband again, or cancel. It will not be charged twice.": _(
        "{order} was interrupted: tap the same wristband again, or cancel. It will not count twice."
    ),
    "Tap the SAME wristband again, or cancel. It will not be charged twice.": _(
        "Tap the SAME wristband again, or cancel. It will not count twice."
    ),
    "Please tap the same wristband again. You will not be charged twice.": _("Please tap your wristband again."),
    "Tap the first wristband again, or cancel: the {order} is not finished. Nothing was charged to this one.": _(
        "Tap the first wristband again, or cancel: the {order} is not finished. This one was not changed."
    ),
    "Nothing was charged to this wristband.": _("This wristband was not changed."),
    "An earlier, unfinished {order} has been cancelled. It was not charged.": _(
        "An earlier, unfinished {order} has been cancelled."
    ),
    "An earlier order was not charged.": _("Nothing was changed."),
    "{order}: tap the SAME wristband again in a moment. An online check is in progress. Nothing was charged.": _(
        "{order}: tap the SAME wristband again in a moment. An online check is in progress."
    ),
    "Your wristband is being checked. Nothing was charged.": _("One moment, please: your wristband is being checked."),
    "{order}: take another payment, or cancel. The online check timed out. Nothing was charged.": _(
        "{order}: cancel, and try again when the network is back. The online check timed out."
    ),
    "Nothing was charged. Please pay another way, or try another bar.": _(
        "Your wristband cannot be checked right now. Please come back later, or ask at the office."
    ),
    "enter a smaller amount: a wristband's limit is {amount}. Nothing was charged.": _(
        "enter a smaller amount: a wristband's limit is {amount}. Nothing was changed."
    ),
    "enter a smaller amount: the limit for this type of wristband is {amount}. Nothing was charged.": _(
        "enter a smaller amount: a wristband's limit is {amount}. Nothing was changed."
    ),
}
"""For voids, credits, payouts and transfers, for which the guest pays nothing."""
_FOR_VOID: Final[Mapping[str, Message]] = {
    "This payout needs an online check": _("This void needs an online check"),
    "Do not pay out. Try again later, or send the guest to the office.": _(
        "Try again later, or send the guest to the office."
    ),
    "Do not pay out. Send the guest to the office.": _("Send the guest to the office."),
    "Do not pay out. Send the guest to the office: this wristband's account has only {balance}.": _(
        "Send the guest to the office: this wristband's account has only {balance}."
    ),
    "Do not pay out. Send the guest to another till: this one has {remaining} left of its {cap} payout limit.": _(
        "Send the guest to the office: this till has {remaining} left of its {cap} limit for payouts and voids."
    ),
    "This till has reached its payout limit. Please go to another till.": _("Please ask at the office."),
    "{order}: do not pay out. Cancel, and try again when the network is back. The online check timed out.": _(
        "{order}: cancel, and try again when the network is back. The online check timed out."
    ),
}
"""For the void of a top-up, which is authorised as a payout."""
_FOR_TICKET: Final[Mapping[str, Message]] = {
    (
        "Tap the wristband again before you return any money: it may already have the {order}. You can serve other "
        "guests meanwhile."
    ): _("Tap the wristband again: it may already have the {order}. You can serve other guests meanwhile."),
    "Leave the money in the till. The {order} is recorded once the wristband shows it at a bar or till.": _(
        "The {order} is recorded once the wristband shows it at a bar or till."
    ),
    "MONEY KEPT": _("WRISTBAND KEPT"),
    "{order} cancelled. It will not be paid out, even if the wristband shows it.": _(
        "{order} cancelled. Destroy that wristband, then scan the ticket again."
    ),
    "An earlier, unfinished {order} has been cancelled. It was not charged.": _(
        "An earlier {order} did not reach this wristband. Scan that ticket again."
    ),
    "{order} was completed before the restart. Return any cash still owed, then {confirm}.": _(
        "{order} was completed before the restart. Do not repeat it. To continue, {confirm}."
    ),
}
"""For a ticket's credit, which involves no cash."""
_AT_A_TILL: Final[Mapping[str, Message]] = {
    "Send the guest to a till: the data on this wristband is damaged.": _(
        "Replace this wristband: its data is damaged."
    ),
    "Send the guest to a till: this wristband is from another event, or was overwritten.": _(
        "Replace this wristband: it is from another event, or was overwritten."
    ),
    "Tap again, or send the guest to a till: this wristband cannot be read.": _(
        "Tap again, or replace this wristband: it cannot be read."
    ),
    "Send the guest to a till, or let this reader sync: the wristband was used at an unknown device.": _(
        "Let this till sync, or replace the wristband: it was used at an unknown device."
    ),
    "Send the guest to a till, or let this reader sync.": _("Let this till sync, or replace the wristband."),
    "Do not serve. Send the guest to a till: this wristband is out of date and may be a copy.": _(
        "Do not serve. Replace this wristband: it is out of date and may be a copy."
    ),
    "Do not serve. Send the guest to a till: this wristband was copied.": _(
        "Do not serve. Replace this wristband: it was copied."
    ),
    "Do not serve. Send the guest to a till: this wristband is blocked because it was copied.": _(
        "Do not serve. Replace this wristband: it is blocked because it was copied."
    ),
    "Do not serve. Send the guest to a till: this wristband is blocked.": _(
        "Do not serve. Send the guest to the office: this wristband is blocked."
    ),
    "Do not serve. Send the guest to a till.": _("Do not serve. Send the guest to the office."),
    "Reduce the order, or send the guest to a till: this wristband's account has only {balance}.": _(
        "Reduce the order, or send the guest to the office: this wristband's account has only {balance}."
    ),
    "Cancel, and send the guest to a till. It is not known whether this order was charged.": _(
        "Cancel, and tap the wristband again to check its balance. It is not known whether this order was completed."
    ),
    "Cancel, and send the guest to a till. It is not known whether the {order} was charged.": _(
        "Cancel, and tap the wristband again to check its balance. It is not known whether the {order} was completed."
    ),
    "replace this wristband at a till: it is worn out. Nothing was charged.": _(
        "replace this wristband: it is worn out. Nothing was changed."
    ),
    "Please take your wristband to a till for help.": _("One moment, please."),
    "Please ask for help at a till.": _("One moment, please."),
    "ASK AT A TILL": _("CHECK WRISTBAND"),
    "This wristband has been replaced. Please ask at a till.": _("This wristband has been replaced."),
    "It shows {amount} too little: a till can sync the balance.": _("It shows {amount} too little: sync its balance."),
}
"""For a till, to which a bar would send the guest."""
_ON_PAGE: Final[Mapping[str, Message]] = {
    "It was copied. To dispute one of these, type 'reissue {number} not' and its number: {purchases}": _(
        "Wristband {number} was copied ({purchases}). To dispute purchases, cancel and tap that wristband"
    ),
    (
        "Not synced yet: {entries}. Repeat the command after they sync to move the rest. If that device is lost, "
        "a manager can credit a top-up or a disputed purchase: see 'tapmesh cases history'"
    ): _(
        "Not synced yet: {entries}. After they sync, replace the wristband again to move the rest. If that device"
        " is lost, ask a manager"
    ),
    (
        "Recorded by a revoked or untrusted device: {entries}. If the guest made such a top-up, or did not make "
        "such a purchase, a manager can credit it: see 'tapmesh cases history'"
    ): _("Recorded by a revoked or untrusted device: {entries}. If the guest disagrees, ask a manager"),
    "open the drawer before you take cash: enter the float, like 'float 100'": _(
        "open the drawer first: touch More, Cash drawer, Open drawer"
    ),
    "open the drawer first: enter the float, like 'float 100'. Nothing was changed": _(
        "open the drawer first: touch More, Cash drawer, Open drawer"
    ),
    "the drawer is already open: add cash with 'put in 20'. Nothing was changed": _(
        "the drawer is already open: to add cash, touch Cash in. Nothing was changed"
    ),
    (
        "the expected cash is too large to record: correct the wrong amount with 'put in' or 'take out'. Nothing "
        "was changed"
    ): _(
        "the expected cash is too large to record: correct the wrong amount with Cash in or Cash out. Nothing was"
        " changed"
    ),
    (
        "receipt {number} was issued twice, before and after this register was restored. Nothing was changed. "
        "Check the guest's receipt, and use 'take out' for cash or 'refund' at a till"
    ): _(
        "receipt {number} was issued twice, before and after this register was restored. Check the guest's "
        "receipt, and use Cash out, or Credit without receipt at a till. Nothing was changed"
    ),
    (
        "this register has lost records, and cannot tell whether receipt {number} was refunded. Nothing was "
        "changed. Let it sync. If the records are gone for good, use 'take out' for cash or 'refund' at a till"
    ): _(
        "let this register sync: it cannot tell whether receipt {number} was refunded. If its records are gone "
        "for good, use Cash out, or Credit without receipt at a till. Nothing was changed"
    ),
    (
        "no copy of wristband {number} has been detected, so there is nothing to dispute. 'reissue {number}' "
        "moves the remaining balance. A manager can credit purchases that the guest did not make: see 'tapmesh "
        "cases history {number}'. Nothing was changed"
    ): _(
        "no copy of wristband {number} has been detected. Replace it without a dispute, or ask a manager. Nothing"
        " was changed"
    ),
    (
        "a manager has decided not to reimburse these purchases: see 'tapmesh cases show {number}'. 'reissue "
        "{number}' moves the remaining balance. Nothing was changed"
    ): _(
        "a manager has decided not to reimburse these purchases. Replace wristband {number} without a dispute. "
        "Nothing was changed"
    ),
    (
        "the other purchases were already disputed at {device}. 'reissue {number}' moves the balance. If that "
        "dispute was a mistake, a manager can resolve the case: see 'tapmesh cases show {number}'. Nothing was "
        "changed"
    ): _(
        "the other purchases were already disputed at {device}. Replace wristband {number} without a dispute, or "
        "ask a manager. Nothing was changed"
    ),
    (
        "ask a manager: the balance of wristband {number} came from {origin}, which was replaced twice, at "
        "{tills}, so both replacements are blocked. See 'tapmesh cases show {origin}'. Once the other one is "
        "unblocked, 'reissue {origin}' moves what is left. Nothing was changed"
    ): _(
        "ask a manager: the balance of wristband {number} came from {origin}, which was replaced twice, at "
        "{tills}. Nothing was changed"
    ),
    "If that wristband is lost or was replaced, 'reissue {number}' at a till moves its balance.": _(
        "If wristband {number} is lost, a till can move its balance with Replace wristband."
    ),
    "no card terminal is set up here: set card_terminal in device.toml, or use --card-terminal": _(
        "no card terminal is set up here: ask a manager"
    ),
    "no NFC reader is set up here: start with --device": _("no NFC reader is set up here: ask a manager"),
    (
        "ask the guest for the access code, and type 'reissue {number} code' and the code. Without it, a manager "
        "can type 'reissue {number} override' and the manager's PIN. Nothing was changed"
    ): _("try again, and enter the access code of wristband {number}. Nothing was changed"),
}
"""For the page, where staff cannot type commands."""
_CHARGES: Final = frozenset({None, Operation.SALE, *TOP_UPS})


def in_context(text: str, tap: Basket | Intent | Amber | None, abilities: Abilities) -> str:
    """Adapt a text about a tap to its operation and to this register's roles."""
    if Role.TILL in abilities.roles:
        text = substitute(text, _AT_A_TILL)
    if tap is not None and (tap.is_ticket if isinstance(tap, Amber) else tap.credit is not None):
        text = for_ticket(text)
    elif tap is None or tap.operation in _CHARGES:
        return text
    return substitute(substitute(text, _FOR_VOID) if tap.info is TOP_UP_VOID else text, _WITHOUT_CHARGE)


def for_ticket(text: str) -> str:
    return substitute(text, _FOR_TICKET)


def on_page(text: str) -> str:
    return substitute(text, _ON_PAGE)
