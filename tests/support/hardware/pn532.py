"""A PN532 emulator for running nfcpy's real driver without hardware.

It implements the frames (section 6.2.1) and the host commands that the driver uses, following the PN532 user manual
(NXP, UM0701-02, rev. 2). A chip is modelled as a function from a frame to its response, without CRC.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field

import nfc.clf
import nfc.clf.pn532

ACK = bytes.fromhex("0000ff00ff00")
TYPE_2_SAK = 0x00


@dataclass
class OnAntenna:
    """A chip in the RF field. `answer` returns None for no response."""

    uid: bytes
    sak: int
    answer: Callable[[bytes], bytes | None]


@dataclass
class Transport:
    """A fake USB or serial transport. `commands` counts the host's commands by code."""

    TYPE = "USB"
    chip: OnAntenna | None = None
    commands: Counter[int] = field(default_factory=Counter)
    is_unplugged: bool = False
    _answers: deque[bytes] = field(default_factory=deque)

    def write(self, frame: bytes) -> None:
        if self.is_unplugged:
            raise OSError(19, "No such device")
        if bytes(frame) == ACK:
            return
        extended = bytes(frame[3:5]) == b"\xff\xff"
        data = bytes(frame[8 if extended else 5 : -2])
        self.commands[data[1]] += 1
        response = bytes([0xD5, data[1] + 1]) + self._answer(data[1], data[2:])
        head = b"\x00\x00\xff"
        if len(response) < 256:
            head += bytes([len(response), -len(response) & 0xFF])
        else:
            size = len(response).to_bytes(2, "big")
            head += b"\xff\xff" + size + bytes([-sum(size) & 0xFF])
        self._answers += [ACK, head + response + bytes([-sum(response) & 0xFF, 0])]

    def read(self, timeout: int) -> bytearray:
        return bytearray(self._answers.popleft())

    def close(self) -> None:
        self.is_unplugged = True

    def _answer(self, code: int, data: bytes) -> bytes:
        match code:
            case 0x00:  # Diagnose: communication line test
                return data
            case 0x02:  # GetFirmwareVersion
                return b"\x32\x01\x06\x07"
            case 0x06:  # ReadRegister
                return bytes([0x26]) * (len(data) // 2)
            case 0x4A:  # InListPassiveTarget
                chip = self.chip
                return b"\x00" if chip is None else b"\x01\x01\x00\x44" + bytes([chip.sak, len(chip.uid)]) + chip.uid
            case 0x42:  # InCommunicateThru
                return self._through(data)
            case 0x16:  # PowerDown
                return b"\x00"
            case _:
                return b""

    def _through(self, data: bytes) -> bytes:
        response = None if self.chip is None else self.chip.answer(data)
        if response is None:
            return b"\x01"
        # The driver disables hardware CRC checks for Type 2 chips, because they would discard the 4-bit ACK.
        with_crc = self.chip is not None and self.chip.sak == TYPE_2_SAK and len(response) > 1
        return b"\x00" + (bytes(nfc.clf.device.Device.add_crc_a(bytearray(response))) if with_crc else response)


def frontend(transport: Transport) -> nfc.clf.ContactlessFrontend:
    """Build the equivalent of `ContactlessFrontend("usb")` on this transport."""
    clf = nfc.clf.ContactlessFrontend()
    log = logging.getLogger("nfc.clf.pn532")
    clf.device = nfc.clf.pn532.Device(nfc.clf.pn532.Chipset(transport, log), log)
    return clf
