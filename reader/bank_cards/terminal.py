"""Bank cards, by a card terminal that decides itself whether it may authorise offline.

**Money is never taken twice.** The protocol has no id by which a request could be sent again, so:

1. What fails before a byte of the request was sent is DECLINED: nothing can have happened.
2. From then on only a clear answer counts. Everything else is UNKNOWN, because the guest may have held the card: a lost
   connection, a silent terminal, and an answer that is broken, contradicts itself or names another amount.
3. UNKNOWN is never sent again from here. Only staff can tell: the terminal shows, and prints, what it did.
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
"""Of a card number, the last ones, however many the terminal shows."""
_AUTHORISATION: Final = re.compile(r"[0-9A-Za-z]{1,10}")
"""Shorter than any card number, so that none can stand in its place."""
_ECHOED_TAGS: Final = (Tag.ACTION, Tag.CURRENCY, Tag.TILL)
"""What the terminal repeats of the request when it is done, besides the amount."""
_DECLINE_REASONS: Final = {
    "04": "the card was refused",
    "05": "the terminal may not take this card",
    "06": "it was given up at the terminal",
    "07": "the terminal did not get to the end of it",
    "08": "nobody held a card or typed a PIN in time",
    "09": "the terminal did not understand this till",
    "11": "staff gave it up at the terminal",
    "12": "the terminal cannot do this",
    "13": "the terminal does not take this currency",
}
"""Values of `AF` with which nothing was done."""
_AUTHORISED: Final = frozenset({"01", "02", "03"})
"""Values of `AF` for what was authorised after all: by the bank, by telephone, or by force."""


class TerminalOutcome(Enum):
    """What became of the money."""

    PAID = "paid"
    DECLINED = "declined"
    """Nothing was taken or given back: another try is safe."""
    UNKNOWN = "unknown"
    """Staff has to say what the terminal shows before anything else is done about this amount."""


@dataclass(frozen=True, slots=True)
class TerminalResponse:
    """What came of one request."""

    outcome: TerminalOutcome
    reference: bytes = b""
    """Of PAID: masked card number, a space, authorisation number. ASCII; empty where the terminal left one out."""
    reason: str = ""
    """For staff. Of DECLINED it can stand behind "The card was not charged: "; of UNKNOWN it ends with a question."""


class CardTerminal:
    """The terminal at one address. `till` is the number of this till, from 1 to 99."""

    def __init__(self, address: Endpoint, till: int = 1) -> None:
        self._address = address
        self._till = till

    async def charge(self, amount_minor: int, currency: Currency, *, gives_back: bool = False) -> TerminalResponse:
        """Ask for an amount, or give it back, and wait until the terminal is done: for minutes, where a guest is slow.

        Raises nothing but cancellation. The terminal does not notice that one: treat a cancelled request as UNKNOWN.
        """
        number = NUMBERS.get(currency.code)
        if number is None:
            return _declined(f"card terminals do not know the currency {currency.code}")
        if currency.exponent != _DECIMALS:
            return _declined(
                f"card terminals take amounts with two decimals, and {currency.code} has {currency.exponent}"
            )
        try:
            asked = PaymentRequest(amount_minor, number, self._till, gives_back).fields()
            with trio.fail_after(CARD_TERMINAL_DIAL_S_MAX):
                stream = await trio.open_tcp_stream(self._address.host, self._address.port)
        except LocalError as error:
            return _declined(str(error))
        except (OSError, ValueError, trio.TooSlowError):  # ValueError: no host can have this name.
            return _declined(f"the card terminal at {self._address} does not answer: is it on, and on this network?")
        try:
            return await send_request(stream, asked, currency)
        finally:
            # Shielded: a cancellation that comes now must not take a clear answer away.
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)


async def send_request(stream: trio.abc.Stream, asked: Mapping[str, str], currency: Currency) -> TerminalResponse:
    """Send a request with these fields, once, and say what the answer means. The stream stays open."""
    message = MessageReader()
    trouble = f"the card terminal has not answered for {CARD_TERMINAL_ANSWER_S_MAX:.0f} s"
    try:
        with trio.move_on_after(CARD_TERMINAL_ANSWER_S_MAX):
            await stream.send_all(encode_message(asked))
            while data := await _receive_chunk(stream, message):
                message.feed(data)
            trouble = "the card terminal hung up before it had answered"
    except trio.BrokenResourceError:
        trouble = "the connection to the card terminal was lost"
    except BadCaisseMessage as error:
        return _unknown(f"the answer of the card terminal cannot be read ({error})")
    return _interpret_response(asked, message.fields, currency) if message.may_be_complete else _unknown(trouble)


async def _receive_chunk(stream: trio.abc.Stream, message: MessageReader) -> bytes:
    """The next bytes of an answer; none at its end."""
    with trio.move_on_after(CARD_TERMINAL_PAUSE_S if message.may_be_complete else math.inf):
        return bytes(await stream.receive_some(_RECEIVE_BYTES))
    return b""


def _interpret_response(asked: Mapping[str, str], said: Mapping[str, str], currency: Currency) -> TerminalResponse:
    """What a whole answer means for the money."""
    wanted, named = int(asked[Tag.AMOUNT]), said.get(Tag.AMOUNT, "")
    amount = int(named) if named.isdecimal() else 0
    if amount not in {0, wanted}:
        return _unknown(f"the card terminal answered for another amount than {currency.format(wanted)}")
    cause = said.get(Tag.CAUSE, "")
    match said[Tag.STATUS]:
        # Where somebody pressed the red button, a terminal says that the amount is 0, and may repeat nothing else.
        case PaymentStatus.NOT_DONE if cause not in _AUTHORISED:
            return _declined(_DECLINE_REASONS.get(cause, "the terminal did not say why"))
        case PaymentStatus.DONE if (
            amount and cause not in _DECLINE_REASONS and all(said.get(t) == asked[t] for t in _ECHOED_TAGS)
        ):
            return TerminalResponse(TerminalOutcome.PAID, _masked_reference(said))
        case _:
            return _unknown("the answer of the card terminal is not clear")


def _masked_reference(said: Mapping[str, str]) -> bytes:
    """For :attr:`TerminalResponse.reference`. A terminal that shows a whole card number is not believed: it is masked
    here."""
    card = re.sub(r"[^0-9]", "*", said.get(Tag.CARD, "").strip())[-_CARD_CHARS_MAX:]
    masked = "*" * (len(card) - _CARD_DIGITS_KEPT) + card[-_CARD_DIGITS_KEPT:]
    authorisation = said.get(Tag.AUTHORISATION, "").strip()
    return f"{masked} {authorisation if _AUTHORISATION.fullmatch(authorisation) else ''}".encode("ascii")


def _declined(why: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.DECLINED, reason=why)


def _unknown(why: str) -> TerminalResponse:
    return TerminalResponse(TerminalOutcome.UNKNOWN, reason=f"{why}: what does the terminal show?")
