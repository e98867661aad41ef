"""Client for a bank card terminal. The terminal itself decides whether to authorise offline.

The protocol has no idempotency key, so requests are sent at most once and a card is never charged twice:

1. A failure before the first byte is sent is DECLINED: no money can have moved.
2. After that, anything but an unambiguous response is UNKNOWN, because the guest may have paid. This covers a lost
   connection, a timeout, a malformed response, and the ambiguous responses that :mod:`.outcome` lists.
3. UNKNOWN is never retried automatically. Staff resolve it from the terminal's display or printed slip.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.limits import CARD_TERMINAL_ANSWER_S_MAX, CARD_TERMINAL_DIAL_S_MAX, CARD_TERMINAL_PAUSE_S
from mesh.messages import _
from mesh.payments.formats.currencies import NUMBERS
from mesh.payments.formats.currency import Currency
from mesh.shell.net.network import Endpoint
from reader.bank_cards.caisse_ap import BadCaisseMessage, MessageReader, PaymentRequest, encode_message
from reader.bank_cards.outcome import TerminalOutcome, TerminalResponse, classify, declined, unknown

_RECEIVE_BYTES: Final = 1024
_DECIMALS: Final = 2
"""The protocol counts in hundredths."""
_STALL_S: Final = 5.0
"""Silence in the middle of a response, after which it is reported as unclear."""

type OnUnclear = Callable[[], Awaitable[None]]


class CardTerminal:
    """A networked card terminal."""

    def __init__(self, address: Endpoint) -> None:
        self._address = address

    async def charge(
        self, amount_minor: int, currency: Currency, *, is_refund: bool = False, on_unclear: OnUnclear | None = None
    ) -> TerminalResponse:
        """Charge or refund an amount and wait for the result, which can take minutes.

        Failures are returned, not raised. Cancellation does not reach the terminal, so treat it as UNKNOWN.

        An unclear response may or may not be followed by a final one. With `on_unclear`, each is reported through
        that callback and the wait continues. Without it, the first is returned as UNKNOWN.
        """
        number = NUMBERS.get(currency.code)
        if number is None:
            return declined(_("card terminals do not support the currency {code}").format(code=currency.code))
        if currency.exponent != _DECIMALS:
            return declined(
                _("card terminals take amounts with two decimals, and {code} has {decimals}").format(
                    code=currency.code, decimals=currency.exponent
                )
            )
        try:
            request = PaymentRequest(amount_minor, number, is_refund=is_refund).fields()
            with trio.fail_after(CARD_TERMINAL_DIAL_S_MAX):
                stream = await trio.open_tcp_stream(self._address.host, self._address.port)
        except LocalError as error:
            return declined(str(error))
        except OSError, ValueError, trio.TooSlowError:  # ValueError: invalid host name.
            return declined(
                _("the card terminal at {address} is not responding: check its power and network").format(
                    address=self._address
                )
            )
        try:
            return await send_request(stream, request, currency, on_unclear)
        finally:
            # Shielded so that a late cancellation cannot discard a definite result.
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)


async def send_request(
    stream: trio.abc.Stream, request: Mapping[str, str], currency: Currency, on_unclear: OnUnclear | None = None
) -> TerminalResponse:
    """Send a request once and classify the response, as in :meth:`CardTerminal.charge`. Leaves the stream open."""
    reader = MessageReader()
    with trio.move_on_after(CARD_TERMINAL_ANSWER_S_MAX):
        response = unknown(_("the card terminal disconnected without responding"))
        try:
            await stream.send_all(encode_message(request))
            while await _receive_response(stream, reader):
                if reader.may_be_complete:
                    response = classify(request, reader.messages, currency)
                if response.outcome is not TerminalOutcome.UNKNOWN or on_unclear is None:
                    break
                await on_unclear()
        except trio.BrokenResourceError:
            return unknown(_("the connection to the card terminal was lost"))
        except BadCaisseMessage as error:
            if on_unclear is not None:
                await on_unclear()
            return unknown(_("the card terminal's response is invalid ({error})").format(error=error))
        return response
    return unknown(
        _("the card terminal has not responded for {seconds} s").format(seconds=f"{CARD_TERMINAL_ANSWER_S_MAX:.0f}")
    )


async def _receive_response(stream: trio.abc.Stream, reader: MessageReader) -> bool:
    """Feed `reader` until the terminal pauses or disconnects. Return False if it disconnects without sending more."""
    has_received = False
    with trio.CancelScope() as pause, suppress(trio.BrokenResourceError):
        while data := await stream.receive_some(_RECEIVE_BYTES):
            has_received = True
            reader.feed(bytes(data))
            pause.deadline = trio.current_time() + (CARD_TERMINAL_PAUSE_S if reader.may_be_complete else _STALL_S)
    return has_received
