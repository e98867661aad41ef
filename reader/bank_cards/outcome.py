"""Classification of a card terminal's messages. The rules are the same for payments and refunds.

PAID
    Status 10 that echoes the amount, currency, action and till, shows that a card was read, and has no cause of a
    decline.
DECLINED
    Status 01, unless its cause means "authorised" or it echoes a value other than the request's.
UNKNOWN
    Everything else, including a missing or unrecognised status and a truncated message.

Status 11, and status 10 with no sign of a card, are *interim*: some terminals send them before the card is presented. A
later message then decides. All those signs are optional, though, so such a 10 may also be a completed payment. Alone,
an interim message is therefore UNKNOWN. So is any message that follows one that is not interim.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from mesh.messages import _, join
from mesh.payments.formats.currency import Currency
from reader.bank_cards.caisse_ap import PaymentStatus, Tag

type _Fields = Mapping[str, str]

_CARD_CHARS_MAX: Final = 19
_CARD_DIGITS_KEPT: Final = 4
"""Trailing digits of the card number to keep, however many the terminal sends."""
_AUTHORISATION: Final = re.compile(r"[0-9A-Za-z]{1,10}")
"""Shorter than any card number, so that a card number cannot leak through this field."""
_FILLER: Final = " 0#*"
"""A field that has only these characters has no value."""
_ECHOED_TAGS: Final = (Tag.ACTION, Tag.CURRENCY, Tag.TILL)
"""Request fields that an approval must repeat, in addition to the amount."""
_CARD_TAGS: Final = (Tag.CARD, Tag.AUTHORISATION, Tag.APPLICATION, Tag.ENTRY_MODE, Tag.CARD_APPLICATION_ID)
"""Fields that show that a card was read, because no request has them. An offline approval may lack the first two."""
_CAUSE_CHARS: Final = 2
"""Padding or the terminal's own detail may follow the code in `AF`."""
_DECLINE_REASONS: Final = {
    "04": _("the card was declined"),
    "05": _("this card is not accepted"),
    "06": _("it was cancelled on the terminal"),
    "07": _("the terminal could not complete it"),
    "08": _("the terminal timed out"),
    "09": _("the terminal did not understand the request"),
    "11": _("staff cancelled it on the terminal"),
    "12": _("the terminal does not support this"),
    "13": _("the terminal does not accept this currency"),
}
"""`AF` codes that mean no money moved."""
_AUTHORISED: Final = frozenset({"01", "02", "03"})
"""`AF` codes that mean authorised: by the bank, by telephone, or forced."""


class TerminalOutcome(Enum):
    PAID = "paid"
    DECLINED = "declined"
    """No money moved, so a retry is safe."""
    UNKNOWN = "unknown"
    """Staff must read the result off the terminal before this payment can proceed."""


@dataclass(frozen=True, slots=True)
class TerminalResponse:
    outcome: TerminalOutcome
    reference: bytes = b""
    """PAID only: masked card number, a space and the authorisation code, in ASCII. Either part may be empty."""
    reason: str = ""
    """Text for staff. For DECLINED it completes "The card was not charged: "; for UNKNOWN it ends in a question."""


def declined(reason: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.DECLINED, reason=reason)


def unknown(reason: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.UNKNOWN, reason=join(": ", (reason, _("what does the terminal show?"))))


def classify(request: _Fields, messages: Sequence[_Fields], currency: Currency) -> TerminalResponse:
    """Return the outcome of a request, given all complete messages that the terminal has sent in response."""
    # After the cancel button is pressed, a terminal reports amount 0 and may echo nothing else.
    if any(_amount(message) not in {"", _amount(request)} for message in messages):
        amount = currency.format(int(request[Tag.AMOUNT]))
        return unknown(_("the card terminal reported an amount other than {amount}").format(amount=amount))
    *earlier, last = messages
    is_consistent = all(message.get(tag, request[tag]) == request[tag] for message in messages for tag in _ECHOED_TAGS)
    if is_consistent and all(map(_is_interim, earlier)):
        status = last.get(Tag.STATUS)
        cause = last.get(Tag.CAUSE, "").lstrip()[:_CAUSE_CHARS]
        if status == PaymentStatus.NOT_DONE and cause not in _AUTHORISED:
            return declined(_DECLINE_REASONS.get(cause, _("the terminal gave no reason")))
        is_echoed = _amount(last) != "" and all(tag in last for tag in _ECHOED_TAGS)
        if status == PaymentStatus.DONE and is_echoed and not _is_interim(last) and cause not in _DECLINE_REASONS:
            return TerminalResponse(TerminalOutcome.PAID, _masked_reference(last))
    return unknown(_("the card terminal's response is unclear"))


def _is_interim(message: _Fields) -> bool:
    has_card = any(message.get(tag, "").strip(_FILLER) for tag in _CARD_TAGS)
    status = message.get(Tag.STATUS)
    return status == PaymentStatus.UNDER_WAY or (status == PaymentStatus.DONE and not has_card)


def _amount(message: _Fields) -> str:
    """Return the amount without padding, which is empty if it is missing or zero."""
    return message.get(Tag.AMOUNT, "").lstrip(" 0")


def _masked_reference(response: _Fields) -> bytes:
    """Build :attr:`TerminalResponse.reference`, masking the card number even if the terminal did not."""
    card = re.sub(r"[^0-9]", "*", response.get(Tag.CARD, "").strip())[-_CARD_CHARS_MAX:]
    masked = "*" * (len(card) - _CARD_DIGITS_KEPT) + card[-_CARD_DIGITS_KEPT:]
    authorisation = response.get(Tag.AUTHORISATION, "").strip()
    return f"{masked} {authorisation if _AUTHORISATION.fullmatch(authorisation) else ''}".encode("ascii")
