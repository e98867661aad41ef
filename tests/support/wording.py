"""The product's words that several test modules must match, so that rewording one takes a single edit here.

Prefer a route, a field name, a state, a result code or an amount to any of these. A message that only one module checks
stays in that module.
"""

from enum import StrEnum


class _Words(StrEnum):
    # Failure reports and the scripts for a browser quote the words, not the member's name.
    __repr__ = str.__repr__


class Headline(_Words):
    """The large word on a register's panel."""

    READY = "READY"
    TO_PAY = "TO PAY"
    STILL_TO_PAY = "STILL TO PAY"
    TAP_AGAIN = "TAP AGAIN"
    CARD_CHARGED = "CARD CHARGED?"
    PAID = "PAID"
    DECLINED = "DECLINED"
    TOPPED_UP = "TOPPED UP"
    REFUND = "REFUND"
    REFUNDED = "REFUNDED"
    CREDITED = "CREDITED"
    BALANCE = "BALANCE"
    BALANCE_TRANSFER = "BALANCE TRANSFER"
    NIGHT_CLOSED = "NIGHT CLOSED"


class Prompt(_Words):
    """What a register asks of the staff or the guest."""

    ENTER_PIN = "Enter your PIN"
    OPENING_FLOAT = "Opening float"
    TAP_WRISTBAND = "Tap your wristband"
    SERVE = "Serve {items}."
    DO_NOT_SERVE = "Do not serve"


class ShiftNotice(_Words):
    """What a register says about its shift and its night."""

    SIGNED_IN = "{name} is signed in."
    NOBODY_SIGNED_IN = "nobody is signed in here"
    NIGHT_CLOSED = "Night {night} is closed"


class Button(_Words):
    """The labels on a register's page."""

    PAY = "Pay"
    CASH = "Cash"
    CARD = "Card"
    CANCEL = "Cancel"
    MORE = "More"
    BACK = "Back"
    TOP_UP = "Top up"
    SIGN_IN = "Sign in"
    CASH_DRAWER = "Cash drawer"
    COUNT_AND_CLOSE = "Count and close"
    END_SHIFT = "End shift"
    VOID_LAST_SALE = "Void last sale"
    WRISTBANDS = "Wristbands"


class Effect(_Words):
    """The sentence with which a message says what became of the money or the data."""

    NOTHING_CHARGED = "Nothing was charged"
    NOTHING_CHANGED = "Nothing was changed"
    NOTHING_SIGNED = "Nothing was signed"
    NOT_PUBLISHED = "Not published yet"


class Figure(_Words):
    """The label beside an amount in the office and in reports."""

    SALES = "Sales, deposits and tips"
    OWED_TO_GUESTS = "Owed to guests"
    IN_LEDGER = "in the ledger"
    ON_WRISTBANDS = "on wristbands"


class ClaimStatus(_Words):
    """What the guest page says about a refund."""

    RECEIVED = "Claim received"
    SENT = "Transfer sent"


class Courier(_Words):
    """The headline of the courier's page."""

    GO_TO = "GO TO"
    GO_TO_ANY_GATEWAY = "GO TO A GATEWAY"
    ARRIVED = "ARRIVED"
    NOTHING_TO_CARRY = "Nothing to carry"


class NightVerdict(_Words):
    """Templates for the verdict of the night report, which also heads the dashboard."""

    OPEN = "{count} of {total} registers are open"
    ACCOUNTED_FOR = "{count} of {total} registers are accounted for"
    COMPLETE = "Night {night} is complete"
    COMPLETE_IN_CLOSING = "Night {night}: complete"
