"""ESC/POS real-time status (DLE EOT n), which even a stopped printer reports.

Each request is answered with one byte that does not identify its request, so requests must be sent one at a time.
"""

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from mesh.messages import Message, _

NO_PAPER: Final = _("The printer is out of paper: put in a new roll, then print the receipt again.")
COVER_OPEN: Final = _("The printer's cover is open: close it, then print the receipt again.")
JAMMED: Final = _("The printer is jammed: clear the paper from it, switch it off and on, then print the receipt again.")
OVERHEATED: Final = _("The printer has paused, usually because it is too hot: wait, then print the receipt again.")
FAULTY: Final = _("The printer reports an error: switch it off and on, then print the receipt again.")
OFFLINE: Final = _("The printer is offline: check its cover, paper and error light, then print the receipt again.")


class StatusRequest(IntEnum):
    """The `n` of DLE EOT, in the order of asking. Simple printers answer only the first few."""

    PAPER = 4
    PRINTER = 1
    OFFLINE_CAUSE = 2
    ERROR_CAUSE = 3

    def encode(self) -> bytes:
        return b"\x10\x04" + bytes([self])


type PrinterStatus = Mapping[StatusRequest, int]
"""The response to each request that the printer answered."""

_FAULTS: Final = (
    (StatusRequest.PAPER, 0b0110_0000, NO_PAPER),
    (StatusRequest.OFFLINE_CAUSE, 1 << 2, COVER_OPEN),
    (StatusRequest.OFFLINE_CAUSE, 1 << 5, NO_PAPER),
    (StatusRequest.ERROR_CAUSE, 1 << 2, JAMMED),  # Mechanism.
    (StatusRequest.ERROR_CAUSE, 1 << 3, JAMMED),  # Cutter.
    (StatusRequest.ERROR_CAUSE, 1 << 5, FAULTY),
    (StatusRequest.ERROR_CAUSE, 1 << 6, OVERHEATED),
    (StatusRequest.OFFLINE_CAUSE, 1 << 6, FAULTY),
    (StatusRequest.OFFLINE_CAUSE, 1 << 3, OFFLINE),  # The feed button is held.
    (StatusRequest.PRINTER, 1 << 3, OFFLINE),
)
"""Request, the bits that are all set in its response, and the message for staff. Specific causes come first."""


def find_response(received: bytes) -> int | None:
    """Return the last status response in `received`.

    A response has the bits 0xx1xx10, which excludes XON, XOFF and every byte of an Automatic Status Back message.
    """
    return next((byte for byte in reversed(received) if byte & 0b1001_0011 == 0b0001_0010), None)


def describe_fault(status: PrinterStatus) -> Message | None:
    """Return a message for staff if the printer cannot print."""
    return next((message for request, bits, message in _FAULTS if status.get(request, 0) & bits == bits), None)
