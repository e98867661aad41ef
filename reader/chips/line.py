"""Frame exchange that skips nfcpy's redundant setup on PN531, PN532 and PN533 readers.

Before every exchange, nfcpy's driver reads three registers, writes them back and sets the timeout. That makes four
USB or serial commands instead of one, and an NTAG21x tap has ten exchanges. Here only the first exchange goes through
nfcpy; later ones with the same timeout call the chipset directly. Other drivers are unaffected.
"""

from __future__ import annotations

import errno
from typing import Any, Final

import nfc.clf
import nfc.clf.pn53x

HOST_S: Final = 0.1
"""The margin that nfcpy adds to a chip timeout for the link between host and reader, in seconds."""
LONGEST_LIMIT: Final = 15
_NO_ANSWER: Final = 0x01


class ChipChannel:
    """The connection to a chip for one activation. Raises the same exceptions as `ContactlessFrontend.exchange`."""

    def __init__(self, frontend: Any, *, is_type_2: bool) -> None:
        self._frontend = frontend
        self._is_type_2 = is_type_2
        self._configured_timeout_s: float | None = None

    def exchange(self, data: bytearray, timeout: float) -> Any:
        """Send a frame and return the response, both without CRC. `timeout` is in seconds."""
        if timeout == self._configured_timeout_s:
            with self._frontend.lock:
                device = self._frontend.device
                if device is not None:
                    return self._exchange_directly(device, data, timeout)
        response = self._frontend.exchange(data, timeout)
        if isinstance(self._frontend.device, nfc.clf.pn53x.Device):
            self._configured_timeout_s = timeout
        return response

    def _exchange_directly(self, device: Any, data: bytearray, timeout: float) -> Any:
        """Perform only the final step of nfcpy's `pn53x.Device.send_cmd_recv_rsp`."""
        send = device._tt2_send_cmd_recv_rsp if self._is_type_2 else device.chipset.in_communicate_thru  # noqa: SLF001
        try:
            return send(data, device_limit_s(timeout) + HOST_S)
        except nfc.clf.pn53x.Chipset.Error as error:
            if error.errno == _NO_ANSWER:
                raise nfc.clf.TimeoutError("no answer") from error
            raise nfc.clf.TransmissionError(str(error)) from error
        except OSError as error:
            if error.errno == errno.ETIMEDOUT:
                raise nfc.clf.TimeoutError("no answer") from error
            raise


def device_limit_s(timeout: float) -> float:
    """Return the reader's effective timeout in seconds: nfcpy rounds `timeout` up to 100 us * 2**n.

    The host must wait at least this long. An ACR122U cannot abort a command, so a late response would be mistaken for
    the response to the next command.
    """
    timeout_us = int(timeout * 1e6)
    return (100 << next((n for n in range(LONGEST_LIMIT) if timeout_us >> n <= 100), LONGEST_LIMIT)) / 1e6
