"""Caisse-AP over IP, version 3: how a till asks a French card terminal for money. Pure.

A message is a row of fields, `CZ` first. Each is a tag of 2 characters, the length of the value in 3 digits, and the
value, all in ASCII. This asks for EUR 6.50, once the spaces are taken out::

    CZ0040300 CJ012012345678901 CA00201 CE003978 BF0010 CD0010 CB003650

Nothing frames a message and nothing in it says where it ends. So an answer is whole when both of these hold:

1. It ends with a whole field, and `AE` is among its fields: :attr:`MessageReader.may_be_complete`.
2. Nothing follows: the terminal has closed the connection, or has been silent for `CARD_TERMINAL_PAUSE_S`.

The first alone would end too early where a network cuts an answer between two fields. The second alone would take a
connection that was lost for an end. Where one is lost just between two fields, both hold and fields are missing: so a
payment counts only with everything that the terminal has to repeat of the request (`reader/bank_cards/terminal.py`).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.errors import LocalError, PeerError
from mesh.limits import AMOUNT_MINOR_MAX, CARD_TERMINAL_MESSAGE_BYTES_MAX, CARD_TERMINAL_TILLS_MAX

_TAG_BYTES: Final = 2
_HEADER_BYTES: Final = 5
"""Tag and length."""


class Tag(StrEnum):
    """The fields that we send or look at."""

    VERSION = "CZ"
    PROTOCOL = "CJ"
    TILL = "CA"
    AMOUNT = "CB"
    ACTION = "CD"
    CURRENCY = "CE"
    PART = "BF"
    """Whether the terminal may take a part of the amount."""
    STATUS = "AE"
    CAUSE = "AF"
    CARD = "AA"
    AUTHORISATION = "AC"


class PaymentStatus(StrEnum):
    """Values of `AE`."""

    DONE = "10"
    NOT_DONE = "01"
    UNDER_WAY = "11"


class BadCaisseMessage(PeerError):
    """What came is no message of Caisse-AP. The text names the cause, but no value: that may be a card number."""


@dataclass(frozen=True, slots=True)
class PaymentRequest:
    """Take an amount from a card, or give it back."""

    amount_minor: int
    """In hundredths of the currency."""
    currency: str
    """Its number in ISO 4217, three digits."""
    till: int = 1
    is_refund: bool = False

    def fields(self) -> dict[str, str]:
        """By their tags, in the order in which they are sent; `LocalError` where the protocol has no room for them."""
        if not 0 < self.amount_minor <= AMOUNT_MINOR_MAX:
            raise LocalError(f"a card terminal takes amounts from 0.01 to {AMOUNT_MINOR_MAX / 100:.2f}")
        if not 0 < self.till <= CARD_TERMINAL_TILLS_MAX:
            raise LocalError(f"the number of this till is {self.till}: set one from 1 to {CARD_TERMINAL_TILLS_MAX}")
        return {
            Tag.VERSION: "0300",
            Tag.PROTOCOL: "012345678901",  # Required, and without a meaning over IP.
            Tag.TILL: f"{self.till:02d}",
            Tag.CURRENCY: self.currency,
            Tag.PART: "0",
            Tag.ACTION: "1" if self.is_refund else "0",
            Tag.AMOUNT: f"{self.amount_minor:02d}",
        }


def encode_message(fields: Mapping[str, str]) -> bytes:
    """The message with these fields, in their order; the first has to be `CZ`."""
    return "".join(f"{tag}{len(value):03d}{value}" for tag, value in fields.items()).encode("ascii")


class MessageReader:
    """The fields of one message, from pieces as they arrive."""

    def __init__(self) -> None:
        self.fields: dict[str, str] = {}
        """Those that are complete, by their tags."""
        self._buffer = b""
        """Of the next field."""
        self._bytes = 0

    @property
    def may_be_complete(self) -> bool:
        """Whether an answer may end here; see this module's text for what else it takes."""
        return Tag.STATUS in self.fields and not self._buffer

    def feed(self, data: bytes) -> None:
        """Take the next piece, of any length. After a :class:`BadCaisseMessage` the rest means nothing."""
        self._bytes += len(data)
        if self._bytes > CARD_TERMINAL_MESSAGE_BYTES_MAX:
            raise BadCaisseMessage(f"it is longer than {CARD_TERMINAL_MESSAGE_BYTES_MAX} bytes")
        self._buffer += data
        while len(self._buffer) >= _HEADER_BYTES:
            tag, value_bytes = self._parse_header()
            end = _HEADER_BYTES + value_bytes
            if len(self._buffer) < end:
                return
            self.fields[tag] = _decode_ascii(self._buffer[_HEADER_BYTES:end], f"the value of {tag}")
            self._buffer = self._buffer[end:]

    def _parse_header(self) -> tuple[str, int]:
        """Tag and length of the field that begins here."""
        tag = _decode_ascii(self._buffer[:_TAG_BYTES], "a tag")
        length = self._buffer[_TAG_BYTES:_HEADER_BYTES]
        if not self.fields and tag != Tag.VERSION:
            raise BadCaisseMessage(f"it begins with {tag!r} and not with {Tag.VERSION}, so it is not Caisse-AP")
        if tag in self.fields:
            raise BadCaisseMessage(f"{tag} is there twice")
        if not length.isdigit():
            raise BadCaisseMessage(f"the length of {tag} is not a number")
        return tag, int(length)


def _decode_ascii(data: bytes, what: str) -> str:
    text = data.decode("ascii", "replace")
    if not (text.isascii() and text.isprintable()):
        raise BadCaisseMessage(f"{what} has characters that are not printable ASCII")
    return text
