"""Frame exchange that skips nfcpy's redundant setup on PN531, PN532 and PN533 readers.

Before every exchange, nfcpy's driver reads three registers, writes them back and sets the timeout. That makes four
USB or serial commands instead of one, and an NTAG21x tap has ten exchanges. :class:`ChipChannel` sends only the first
exchange through nfcpy; later ones with the same timeout call the chipset directly. Other drivers are unaffected.
:class:`Pn532Channel` also skips the first exchange's setup, and the commands that nfcpy adds to a poll.
"""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import nfc.clf
import nfc.clf.pn53x

HOST_S: Final = 0.1
"""The margin that nfcpy adds to a chip timeout for the link between host and reader, in seconds."""
LONGEST_LIMIT: Final = 15
POLLS_PER_FIELD: Final = 75
"""About a second. A chip whose selection failed halfway may stay silent until the field is reset."""
_NO_ANSWER: Final = 0x01
_TYPE_A_106: Final = 0x00
_TYPE_A_106_WITHOUT_CRC: Final = 0x00
_PROTOCOL_BITS: Final = 0x60
"""The bits of a select acknowledge that announce ISO-DEP and NFC-DEP."""
_TIMINGS: Final = 0x02
_ATR_LIMIT_DEFAULT: Final = 0x0B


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
                    return _exchange_directly(device, data, timeout, is_type_2=self._is_type_2)
        response = self._frontend.exchange(data, timeout)
        if isinstance(self._frontend.device, nfc.clf.pn53x.Device):
            self._configured_timeout_s = timeout
        return response


class Pn532Channel:
    """Polls and exchanges on a PN532, for as long as it is open. Raises the same exceptions as nfcpy's frontend.

    A poll leaves the board set to the chip's bit rate and framing, and the timeout of InCommunicateThru is a setting
    of the firmware (NXP, UM0701-02, RFConfiguration item 2). So neither is repeated for each activation.
    """

    def __init__(self, frontend: Any) -> None:
        self._frontend = frontend
        self._is_type_2 = False
        self._empty_polls = 0
        self._limit_index: int | None = None

    def sense(self, *, keep_field: bool = False) -> Any:
        """Return the Type A target in the field, or None. After a target, reset the field before the next call.

        An empty field is switched off, or with `keep_field` only once in :data:`POLLS_PER_FIELD`.
        """
        with self._device() as device:
            response = device.chipset.in_list_passive_target(1, _TYPE_A_106, b"")
            self._empty_polls = (self._empty_polls + 1) % POLLS_PER_FIELD if keep_field and response is None else 0
            if response is None:
                if not self._empty_polls:
                    device.mute()
                return None
            self._is_type_2 = not response[2] & _PROTOCOL_BITS
            if self._is_type_2:  # The board would report the 4-bit ACK as a CRC error, so nfcpy checks the CRC.
                device.chipset.write_register("CIU_RxMode", _TYPE_A_106_WITHOUT_CRC)
            return nfc.clf.RemoteTarget("106A", sens_res=response[1::-1], sel_res=response[2:3], sdd_res=response[4:])

    def exchange(self, data: bytearray, timeout: float) -> Any:
        """Like :meth:`ChipChannel.exchange`, with the chip that :meth:`sense` found last."""
        with self._device() as device:
            if (index := _limit_exponent(timeout) + 1) != self._limit_index:
                self._limit_index = None  # Unknown if the command fails.
                device.chipset.rf_configuration(_TIMINGS, bytes([0, _ATR_LIMIT_DEFAULT, index]))
                self._limit_index = index
            return _exchange_directly(device, data, timeout, is_type_2=self._is_type_2)

    @contextmanager
    def _device(self) -> Iterator[Any]:
        with self._frontend.lock:
            if self._frontend.device is None:
                raise OSError(errno.ENODEV, "the NFC reader is closed")
            yield self._frontend.device


def _exchange_directly(device: Any, data: bytearray, timeout: float, *, is_type_2: bool) -> Any:
    """Perform only the final step of nfcpy's `pn53x.Device.send_cmd_recv_rsp`."""
    send = device._tt2_send_cmd_recv_rsp if is_type_2 else device.chipset.in_communicate_thru  # noqa: SLF001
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
    return (100 << _limit_exponent(timeout)) / 1e6


def _limit_exponent(timeout: float) -> int:
    timeout_us = int(timeout * 1e6)
    return next((n for n in range(LONGEST_LIMIT) if timeout_us >> n <= 100), LONGEST_LIMIT)
