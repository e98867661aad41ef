"""Exchanges with an activated chip through nfcpy, without what its driver does again before each of them.

For every exchange nfcpy's driver of the PN531, PN532 and PN533 reads three registers, writes them back, and sets the
time limit: four commands over USB or a serial line where one is enough, and a tap of a chip with pages has ten
exchanges. Here the first exchange of an activation goes through nfcpy as it is; those after it with the same time limit
go straight to the command that does the work. Other drivers are used as they are.
`tests/unit/reader/chips/test_nfc_hardware.py`
counts.
"""

from __future__ import annotations

import errno
from typing import Any, Final

import nfc.clf
import nfc.clf.pn53x

HOST_S: Final = 0.1
"""What nfcpy adds to a chip's time limit for the way between computer and device."""
LONGEST_LIMIT: Final = 15
_NO_ANSWER: Final = 0x01


class ChipChannel:
    """One activation of one chip; the same exceptions as `ContactlessFrontend.exchange`."""

    def __init__(self, frontend: Any, *, is_type_2: bool) -> None:
        self._frontend = frontend
        self._is_type_2 = is_type_2
        self._configured_timeout_s: float | None = None

    def exchange(self, data: bytearray, timeout: float) -> Any:
        """Send a frame and return the chip's, both without CRC; `timeout` in seconds."""
        if timeout == self._configured_timeout_s:
            with self._frontend.lock:
                device = self._frontend.device
                if device is not None:
                    return self._exchange_directly(device, data, timeout)
        answer = self._frontend.exchange(data, timeout)
        if isinstance(self._frontend.device, nfc.clf.pn53x.Device):
            self._configured_timeout_s = timeout
        return answer

    def _exchange_directly(self, device: Any, data: bytearray, timeout: float) -> Any:
        """As the end of nfcpy's `pn53x.Device.send_cmd_recv_rsp`."""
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
    """How long the device waits for the chip: nfcpy rounds up to 100 us * 2**n, and gives it that limit.

    A host that stopped waiting before would take the late answer for that of its next command: an ACR122U cannot give a
    command up.
    """
    wanted_us = int(timeout * 1e6)
    return (100 << next((n for n in range(LONGEST_LIMIT) if wanted_us >> n <= 100), LONGEST_LIMIT)) / 1e6
