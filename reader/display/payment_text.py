"""How an order that something else than one wristband pays is put into words. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from mesh.core.currency import Currency
from mesh.entries.sale import PaymentMethod
from mesh.shell.system.output import Json
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.tap.events import Amber, OrderSettled, TapNotice

BY: Final[Mapping[PaymentMethod, str]] = {
    PaymentMethod.WRISTBAND: "by wristband",
    PaymentMethod.CARD: "by card",
    PaymentMethod.CASH: "in cash",
    PaymentMethod.VOUCHER: "by voucher",
    PaymentMethod.GIVEN: "as a gift",
}
NOTICES: Final[Mapping[TapNotice, str]] = {
    TapNotice.STILL_TO_PAY: "{left} still to {pay}{paid}: hold another wristband to the reader, or say what else pays it: "
    "cash, card, a voucher. 'cancel' gives back what was paid.",
    TapNotice.FINISH_FIRST: "One order is not over: {left} still to {pay}{paid}. Have it paid, or cancel it; then ring up "
    "the next one.",
    TapNotice.NOTHING_TO_PAY: "There is no order to pay. Nothing was charged.",
    TapNotice.ONLY_CASH: "{left} was paid in cash, and goes back in cash: take it from the drawer and type 'cash'.",
    TapNotice.ONLY_CARD: "{left} was paid by card, and goes back on the card: type 'card'.",
    TapNotice.ONLY_VOUCHER: "{left} was paid by voucher: give it back, and type 'voucher'. Then it is good again.",
    TapNotice.ONLY_WRISTBAND: "{left} was paid by wristband, and goes back on that wristband: hold it to the reader.",
    TapNotice.AT_TERMINAL: "{left} by card: the card terminal has the word. The next order waits until it answers; "
    "'cancel' stops waiting.",
    TapNotice.ASK_TERMINAL: "{left} by card: it is not known here whether the card was charged. Look at the card "
    "terminal, and type 'charged' or 'not-charged'. It is not asked again.",
    TapNotice.CARD_NOT_CHARGED: "{left} by card: the card was not charged{why}. Take another payment, or cancel.",
    TapNotice.SOLD_BEFORE_RESTART: "{left} was PAID before the restart{paid}: do not take the money again. Serve it if "
    "that was not done, then type 'served'.",
    TapNotice.CHARGED_AFTER_ALL: "The card terminal says that it DID charge the last card. If the guest paid in another "
    "way too, give the money back on the terminal.",
    TapNotice.VOUCHER_DIGITS: "A voucher has 20 digits, and {note} were typed: type them again. {left} still to pay.",
    TapNotice.NO_VOUCHER: "No voucher of this event has this number: type it again, or have it paid in another way. "
    "{left} still to pay.",
    TapNotice.VOUCHER_UNCHECKED: "This device cannot check vouchers yet: let it meet another one. {left} still to pay.",
    TapNotice.VOUCHER_USED: "This voucher was used before: {note}. It pays nothing more. {left} still to pay.",
    TapNotice.VOUCHER_PAYS_ALREADY: "This voucher pays for this order already. {left} still to pay.",
    TapNotice.VOUCHER_WORTH_MORE: "The voucher is worth {note}, and {left} is to be paid: nothing is given back for the "
    "rest. Type 'voucher' to take it all the same, or have it paid in another way.",
    TapNotice.TOO_MANY_PARTS: "The order is paid in too many parts: one more has to pay all that is left, {left}.",
    TapNotice.PART_CREDITED: "The order is cancelled. What the wristband paid is its owner's again in the venue's "
    "ledger; it shows that once a till typed 'correct'.{hand_back}",
}

VOUCHER_BACK: Final = " Give the voucher back."
"""Where an order is cancelled."""


def notice_text(notice: Amber, currency: Currency) -> str:
    """What staff is told, for the notices above."""
    rung = notice.order
    parts = "" if rung is None else payments_text(rung.payments, currency)
    gives = rung is not None and rung.total_minor < 0
    return NOTICES[notice.notice].format(
        left=currency.format(notice.amount_minor),
        pay="give back" if gives else "pay",
        paid=f", {parts}" if parts else "",
        why=f": {notice.note}" if notice.note else "",
        note=notice.note or "?",
        hand_back=hand_back(rung, currency),
    )


def payments_text(parts: Iterable[OrderPayment], currency: Currency) -> str:
    """What was paid already, or given back.

    >>> parts_text([Part(TenderKind.CASH, 500), Part(TenderKind.WRISTBAND, 800)], Currency("EUR", 2))
    'EUR 5.00 in cash, EUR 8.00 by wristband'
    """
    return ", ".join(f"{currency.format(abs(part.amount_minor))} {BY[part.kind]}" for part in parts)


def hand_back(rung: CheckoutOrder | None, currency: Currency) -> str:
    """What staff gives back by hand where an order is cancelled; empty where there is nothing."""
    parts = () if rung is None else rung.payments
    paid = [part for part in parts if part.kind not in {PaymentMethod.WRISTBAND, PaymentMethod.VOUCHER}]
    has_voucher = any(part.kind is PaymentMethod.VOUCHER for part in parts)
    return (f" Give back {payments_text(paid, currency)}." if paid else "") + (VOUCHER_BACK if has_voucher else "")


def settled_line(screen: OrderSettled, currency: Currency) -> str:
    """One line for staff."""
    rung = screen.order
    total, said = currency.format(abs(rung.total_minor)), rung.summary or "sale"
    how = (
        payments_text(rung.payments, currency)
        if len(rung.payments) > 1
        else "".join(BY[part.kind] for part in rung.payments)
    )
    if rung.total_minor < 0:
        return f"GREEN  {said}: {total} given back {how}".rstrip()
    change = f"; change {currency.format(screen.change_minor)}" if screen.change_minor else ""
    return f"GREEN  {said} for {total}{', ' if how else ''}{how}{change}"


def settled_fields(screen: OrderSettled) -> dict[str, Json]:
    """The same for programs."""
    rung = screen.order
    return {
        "receipt": screen.receipt,
        "amount_minor": rung.total_minor,
        "change_minor": screen.change_minor,
        "tenders": [{"kind": part.kind.name.lower(), "amount_minor": part.amount_minor} for part in rung.payments],
    }
