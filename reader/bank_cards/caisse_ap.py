"""Sans-I/O codec for Caisse-AP over IP, version 3, the French protocol between cash registers and card terminals.

A message is a sequence of ASCII tag-length-value fields, starting with `CZ`. Tags have 2 characters and lengths have 3
digits. This message, without the spaces, requests EUR 6.50::

    CZ0040300 CJ012012345678901 CA00201 CE003978 BA0010 CD0010 CB003650

The protocol has no framing, so a response is considered complete when both conditions hold:

1. It ends on a field boundary and contains `AE` (:attr:`MessageReader.may_be_complete`).
2. The terminal has closed the connection or has been silent for `CARD_TERMINAL_PAUSE_S`.

The first alone would truncate a response that TCP splits between fields, and the second alone would accept a dropped
connection. A connection dropped exactly between fields satisfies both, so :mod:`.outcome` also requires an approval
to echo the request's fields.

Requests omit `BF` (partial approval), which newer Ingenico software is reported to mishandle.
"""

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
    VERSION = "CZ"
    PROTOCOL = "CJ"
    TILL = "CA"
    AMOUNT = "CB"
    ACTION = "CD"
    CURRENCY = "CE"
    RESPONSE_TIME = "BA"
    """0 asks for a response at the end of the transaction, and 1 for an immediate one."""
    STATUS = "AE"
    CAUSE = "AF"
    CARD = "AA"
    AUTHORISATION = "AC"
    APPLICATION = "CC"
    ENTRY_MODE = "CI"
    CARD_APPLICATION_ID = "AI"


class PaymentStatus(StrEnum):
    """Values of `AE`."""

    DONE = "10"
    NOT_DONE = "01"
    UNDER_WAY = "11"


class BadCaisseMessage(PeerError):
    """A malformed message. The error text never quotes a value, which could be a card number."""


@dataclass(frozen=True, slots=True)
class PaymentRequest:
    amount_minor: int
    """In hundredths of the currency."""
    currency: str
    """Three-digit ISO 4217 numeric code."""
    till: int = 1
    is_refund: bool = False

    def fields(self) -> dict[str, str]:
        """Return the fields by tag, in wire order. Raises `LocalError` if a value is out of range."""
        if not 0 < self.amount_minor <= AMOUNT_MINOR_MAX:
            raise LocalError(f"a card terminal accepts amounts from 0.01 to {AMOUNT_MINOR_MAX / 100:.2f}")
        if not 0 < self.till <= CARD_TERMINAL_TILLS_MAX:
            raise LocalError(f"invalid till number {self.till}: it must be from 1 to {CARD_TERMINAL_TILLS_MAX}")
        return {
            Tag.VERSION: "0300",
            Tag.PROTOCOL: "012345678901",  # Mandatory, but meaningless over IP.
            Tag.TILL: f"{self.till:02d}",
            Tag.CURRENCY: self.currency,
            Tag.RESPONSE_TIME: "0",
            Tag.ACTION: "1" if self.is_refund else "0",
            Tag.AMOUNT: f"{self.amount_minor:02d}",
        }


def encode_message(fields: Mapping[str, str]) -> bytes:
    """Encode the fields in order. The first must be `CZ`."""
    return "".join(f"{tag}{len(value):03d}{value}" for tag, value in fields.items()).encode("ascii")


class MessageReader:
    """Incremental parser for one connection. `messages` has the values parsed so far, by message and tag."""

    def __init__(self) -> None:
        self.messages: list[dict[str, str]] = [{}]
        self._buffer = b""
        self._received_bytes = 0

    @property
    def fields(self) -> dict[str, str]:
        """The fields of the latest message."""
        return self.messages[-1]

    @property
    def may_be_complete(self) -> bool:
        """True if a response could end here; see the module docstring."""
        return Tag.STATUS in self.fields and not self._buffer

    def feed(self, data: bytes) -> None:
        """Parse more bytes. The parser is unusable once it has raised :class:`BadCaisseMessage`."""
        self._received_bytes += len(data)
        if self._received_bytes > CARD_TERMINAL_MESSAGE_BYTES_MAX:
            raise BadCaisseMessage(f"it is longer than {CARD_TERMINAL_MESSAGE_BYTES_MAX} bytes")
        self._buffer += data
        while len(self._buffer) >= _HEADER_BYTES:
            tag, value_bytes = self._parse_header()
            end = _HEADER_BYTES + value_bytes
            if len(self._buffer) < end:
                return
            if tag == Tag.VERSION and self.fields:
                self.messages.append({})
            self.fields[tag] = _decode_ascii(self._buffer[_HEADER_BYTES:end], f"the value of {tag}")
            self._buffer = self._buffer[end:]

    def _parse_header(self) -> tuple[str, int]:
        tag = _decode_ascii(self._buffer[:_TAG_BYTES], "a tag")
        length = self._buffer[_TAG_BYTES:_HEADER_BYTES]
        if not self.fields and tag != Tag.VERSION:
            raise BadCaisseMessage(f"it begins with {tag!r} instead of {Tag.VERSION}, so it is not Caisse-AP")
        if tag in self.fields and tag != Tag.VERSION:
            raise BadCaisseMessage(f"{tag} occurs twice")
        if not length.isdigit():
            raise BadCaisseMessage(f"the length of {tag} is not a number")
        return tag, int(length)


def _decode_ascii(data: bytes, label: str) -> str:
    text = data.decode("ascii", "replace")
    if not (text.isascii() and text.isprintable()):
        raise BadCaisseMessage(f"{label} has characters that are not printable ASCII")
    return text
