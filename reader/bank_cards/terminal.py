"""Client for a bank card terminal. The terminal itself decides whether to authorise offline.

The protocol has no idempotency key, so requests are sent at most once and a card is never charged twice:

1. A failure before the first byte is sent is DECLINED: no money can have moved.
2. After that, anything but an unambiguous response is UNKNOWN, because the guest may have paid. This covers a lost
   connection, a timeout, and a response that is malformed, inconsistent or for another amount.
3. UNKNOWN is never retried automatically. Staff resolve it from the terminal's display or printed slip.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

import trio

from mesh.core.currencies import NUMBERS
from mesh.core.currency import Currency
from mesh.errors import LocalError
from mesh.limits import CARD_TERMINAL_ANSWER_S_MAX, CARD_TERMINAL_DIAL_S_MAX, CARD_TERMINAL_PAUSE_S
from mesh.messages import _, join
from mesh.shell.net.network import Endpoint
from reader.bank_cards.caisse_ap import (
    BadCaisseMessage,
    MessageReader,
    PaymentRequest,
    PaymentStatus,
    Tag,
    encode_message,
)

_RECEIVE_BYTES: Final = 1024
_DECIMALS: Final = 2
"""The protocol counts in hundredths."""
_CARD_CHARS_MAX: Final = 19
_CARD_DIGITS_KEPT: Final = 4
"""Trailing digits of the card number to keep, however many the terminal sends."""
_AUTHORISATION: Final = re.compile(r"[0-9A-Za-z]{1,10}")
"""Shorter than any card number, so that a card number cannot leak through this field."""
_ECHOED_TAGS: Final = (Tag.ACTION, Tag.CURRENCY, Tag.TILL)
"""Request fields that an approval must repeat, in addition to the amount."""
_DECLINE_REASONS: Final = {
    "04": _("the card was refused"),
    "05": _("the terminal may not take this card"),
    "06": _("it was given up at the terminal"),
    "07": _("the terminal did not get to the end of it"),
    "08": _("nobody held a card or typed a PIN in time"),
    "09": _("the terminal did not understand this till"),
    "11": _("staff gave it up at the terminal"),
    "12": _("the terminal cannot do this"),
    "13": _("the terminal does not take this currency"),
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


class CardTerminal:
    """A networked card terminal. `till` is this register's number in the protocol, from 1 to 99."""

    def __init__(self, address: Endpoint, till: int = 1) -> None:
        self._address = address
        self._till = till

    async def charge(self, amount_minor: int, currency: Currency, *, is_refund: bool = False) -> TerminalResponse:
        """Charge or refund an amount and wait for the result, which can take minutes.

        Failures are returned, not raised. Cancellation does not reach the terminal, so treat it as UNKNOWN.
        """
        number = NUMBERS.get(currency.code)
        if number is None:
            return _declined(_("card terminals do not know the currency {code}").format(code=currency.code))
        if currency.exponent != _DECIMALS:
            return _declined(
                _("card terminals take amounts with two decimals, and {code} has {decimals}").format(
                    code=currency.code, decimals=currency.exponent
                )
            )
        try:
            request = PaymentRequest(amount_minor, number, self._till, is_refund).fields()
            with trio.fail_after(CARD_TERMINAL_DIAL_S_MAX):
                stream = await trio.open_tcp_stream(self._address.host, self._address.port)
        except LocalError as error:
            return _declined(str(error))
        except (OSError, ValueError, trio.TooSlowError):  # ValueError: invalid host name.
            return _declined(
                _("the card terminal at {address} does not answer: is it on, and on this network?").format(
                    address=self._address
                )
            )
        try:
            return await send_request(stream, request, currency)
        finally:
            # Shielded so that a late cancellation cannot discard a definite result.
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)


async def send_request(stream: trio.abc.Stream, request: Mapping[str, str], currency: Currency) -> TerminalResponse:
    """Send a request once and interpret the response. Leaves the stream open."""
    message = MessageReader()
    failure = _("the card terminal has not answered for {seconds} s").format(
        seconds=f"{CARD_TERMINAL_ANSWER_S_MAX:.0f}"
    )
    try:
        with trio.move_on_after(CARD_TERMINAL_ANSWER_S_MAX):
            await stream.send_all(encode_message(request))
            while data := await _receive_chunk(stream, message):
                message.feed(data)
            failure = _("the card terminal hung up before it had answered")
    except trio.BrokenResourceError:
        failure = _("the connection to the card terminal was lost")
    except BadCaisseMessage as error:
        return _unknown(_("the answer of the card terminal cannot be read ({error})").format(error=error))
    return _interpret_response(request, message.fields, currency) if message.may_be_complete else _unknown(failure)


async def _receive_chunk(stream: trio.abc.Stream, message: MessageReader) -> bytes:
    """Return the next bytes of the response, or b"" at its end."""
    with trio.move_on_after(CARD_TERMINAL_PAUSE_S if message.may_be_complete else math.inf):
        return bytes(await stream.receive_some(_RECEIVE_BYTES))
    return b""


def _interpret_response(
    request: Mapping[str, str], response: Mapping[str, str], currency: Currency
) -> TerminalResponse:
    requested_minor, amount_field = int(request[Tag.AMOUNT]), response.get(Tag.AMOUNT, "")
    amount = int(amount_field) if amount_field.isdecimal() else 0
    if amount not in {0, requested_minor}:
        return _unknown(
            _("the card terminal answered for another amount than {amount}").format(
                amount=currency.format(requested_minor)
            )
        )
    cause = response.get(Tag.CAUSE, "")
    match response[Tag.STATUS]:
        # After the cancel button is pressed, a terminal reports amount 0 and may echo nothing else.
        case PaymentStatus.NOT_DONE if cause not in _AUTHORISED:
            return _declined(_DECLINE_REASONS.get(cause, _("the terminal did not say why")))
        case PaymentStatus.DONE if (
            amount and cause not in _DECLINE_REASONS and all(response.get(tag) == request[tag] for tag in _ECHOED_TAGS)
        ):
            return TerminalResponse(TerminalOutcome.PAID, _masked_reference(response))
        case _:
            return _unknown(_("the answer of the card terminal is not clear"))


def _masked_reference(response: Mapping[str, str]) -> bytes:
    """Build :attr:`TerminalResponse.reference`, masking the card number even if the terminal did not."""
    card = re.sub(r"[^0-9]", "*", response.get(Tag.CARD, "").strip())[-_CARD_CHARS_MAX:]
    masked = "*" * (len(card) - _CARD_DIGITS_KEPT) + card[-_CARD_DIGITS_KEPT:]
    authorisation = response.get(Tag.AUTHORISATION, "").strip()
    return f"{masked} {authorisation if _AUTHORISATION.fullmatch(authorisation) else ''}".encode("ascii")


def _declined(reason: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.DECLINED, reason=reason)


def _unknown(reason: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.UNKNOWN, reason=join(": ", (reason, _("what does the terminal show?"))))
