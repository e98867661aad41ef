"""The reader's antenna: find a wristband, activate it, hand out its chip profile. Everything here blocks.

nfcpy drives the hardware. What costs time in it is left out of the tap: `connect()`'s half-second poll and the probes
of `nfc.tag.activate()`. A poll is one `sense()`, and its answer (SAK, ISO/IEC 14443-3) says which profile speaks to the
chip: ISO-DEP after one RATS (ISO/IEC 14443-4), or Type 2 at once. The rest is raw exchange.
"""

from __future__ import annotations

import errno
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import nfc.clf
import nfc.tag
import nfc.tag.tt4

from reader.chips.iso_dep import IsoDepChip
from reader.chips.line import ChipChannel
from reader.chips.loopback import LoopbackReader
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.opening import DRIVER_ERRORS, open_frontend
from reader.chips.profile import Antenna, ChipLost, ChipProfile, ChipRefused, DetectedChip, NoReaderDevice

FIELD_OFF_S: Final = 0.02
"""Without a field for this long a chip forgets its activation; waited for between taps, never in one."""
RATS_TIMEOUT_S: Final = 0.1
COMMAND_S_MAX: Final = 10.0
"""One command, waiting-time extensions included: a chip that asks for more time for ever would hold the reader."""
RETRIES_MAX: Final = 1
"""How often a lost block is asked for again before the wristband counts as pulled away."""
FRAME_SIZES: Final = (16, 24, 32, 40, 48, 64, 96, 128, 256)
"""ISO/IEC 14443-4, table of FSCI."""
CARRIER_HZ: Final = 13.56e6
ISO_DEP_BIT: Final = 0x20
TYPE_2_SAK: Final = 0x00
TYPE_2_TIMEOUT_S: Final = 0.3
"""A page is programmed within 10 ms (NXP, NTAG213/215/216, rev. 3.2, 10.4); the rest is for USB and busy machines."""
RANDOM_UID: Final = 0x08
"""The first of four bytes that a chip makes up for each activation (ISO/IEC 14443-3, 6.5.4)."""
PAUSES_S: Final = (0.01, 0.1, 0.5)
"""Between the looks of a device that reports an error, until it counts as gone."""
LATE_FRAMES_MAX: Final = 8
UDP_PORT_DEFAULT: Final = 54321
NO_DEVICE: Final = "none"
"""Instead of a device's path, where no wristbands are taken."""
NO_RADIO_S: Final = 0.03
_UDP: Final = re.compile(r"udp(?::(?P<host>[^:]+))?(?::(?P<port>[0-9]{1,5}))?")


class Radio:
    """Implements :class:`reader.chips.profile.Antenna` over nfcpy."""

    def __init__(self, frontend: Any) -> None:
        self._frontend = frontend
        self._field_used = False

    def poll(self) -> DetectedChip | None:
        """Look for a wristband once; the field is off for a moment first, if it was in use.

        One damaged frame, or a device that is too hot for a moment, closes no bar: it is asked again.
        """
        for pause_s in PAUSES_S:
            try:
                return self._sense()
            except DRIVER_ERRORS as error:
                is_unplugged = isinstance(error, OSError) and error.errno == errno.ENODEV
                if is_unplugged or self._frontend.device is None:
                    raise NoReaderDevice(_device_lost_message(error)) from error
            self._drain_late_frames(pause_s)
        try:
            return self._sense()
        except DRIVER_ERRORS as error:
            raise NoReaderDevice(_device_lost_message(error)) from error

    def _drain_late_frames(self, pause_s: float) -> None:
        """Throw away what the device still answers to earlier commands, until it is silent for so long."""
        with suppress(*DRIVER_ERRORS):
            for _ in range(LATE_FRAMES_MAX):
                self._frontend.device.chipset.transport.read(int(pause_s * 1000))

    def _sense(self) -> DetectedChip | None:
        try:
            if self._field_used:
                self._frontend.device.mute()
                time.sleep(FIELD_OFF_S)
                self._field_used = False
            began_us = time.monotonic_ns() // 1000
            target = self._frontend.sense(nfc.clf.RemoteTarget("106A"))
        except nfc.clf.CommunicationError:
            return None
        if target is None or not target.sel_res:
            return None
        self._field_used = True
        return DetectedChip(_stable_uid(bytes(target.sdd_res)), target, began_us)

    def activate(self, found: DetectedChip) -> ChipProfile:
        """Open the chip of the last poll; raises :class:`ChipLost`, or :class:`ChipRefused` if its kind is not used."""
        kind = found.target.sel_res[0]
        if kind & ISO_DEP_BIT:
            return self._activate_iso_dep(found)
        if kind == TYPE_2_SAK:
            line = ChipChannel(self._frontend, is_type_2=True)
            return Ntag21xChip(
                found.uid, lambda command: self._exchange_type_2(line, command), lambda: self._is_present(found)
            )
        raise ChipRefused(f"this wristband cannot be used: its chip is of another kind (SAK {kind:02x})")

    def _is_present(self, found: DetectedChip) -> bool:
        again = self.poll()
        return again is not None and again.uid == found.uid

    def _activate_iso_dep(self, found: DetectedChip) -> IsoDepChip:
        with self._translate_errors():
            # 0x80: frames of up to 256 bytes are fine with us (FSDI 8), card number 0.
            answer = self._frontend.exchange(bytearray(b"\xe0\x80"), timeout=RATS_TIMEOUT_S)
        frame_bytes, wait_s = _parse_ats(bytes(answer or b""))
        patience = _DeadlineChannel(ChipChannel(self._frontend, is_type_2=False))
        link = nfc.tag.tt4.IsoDepInitiator(patience, min(frame_bytes, self._frontend.max_send_data_size), wait_s)
        link.n_retry_ack = link.n_retry_nak = RETRIES_MAX

        def transceive(command: bytes) -> bytes:
            patience.begin()
            with self._translate_errors():
                return bytes(link.exchange(bytearray(command)))

        return IsoDepChip(found.uid, transceive)

    def _exchange_type_2(self, line: ChipChannel, command: bytes) -> bytes:
        """One command; sent again if its answer came damaged, which does no harm with any that is used here."""
        for _ in range(1 + RETRIES_MAX):
            with self._translate_errors():
                try:
                    return bytes(line.exchange(bytearray(command), timeout=TYPE_2_TIMEOUT_S) or b"")
                except nfc.clf.TransmissionError:
                    continue
        raise ChipLost("the wristband is too far away")

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Around an exchange with a chip: tells a wristband that is gone from a device that is."""
        try:
            yield
        except (nfc.tag.TagCommandError, nfc.clf.CommunicationError) as error:
            raise ChipLost("the wristband was pulled away") from error
        except DRIVER_ERRORS as error:
            self.poll()  # raises `NoReaderDevice` unless the device still does what it is told
            raise ChipLost(f"the NFC reader reported an error ({error})") from error

    def close(self) -> None:
        """Switch the field off and let the device go; waits for an exchange under way, which has a time limit."""
        with suppress(*DRIVER_ERRORS):
            self._frontend.close()


class NoRadio:
    """Implements :class:`reader.chips.profile.Antenna` for a register that takes cash and cards only."""

    def poll(self) -> None:
        """There is no wristband. It takes a moment, so that whoever asks again and again costs nothing."""
        time.sleep(NO_RADIO_S)

    def activate(self, found: DetectedChip) -> ChipProfile:
        raise AssertionError("no wristband was found")

    def close(self) -> None:
        pass


class LazyRadio:
    """The device at a path, opened with the first look; implements :class:`reader.chips.profile.Antenna`.

    By then the program has the lock of its directory: a second one that is started beside a bar touches no antenna.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._radio: Antenna | None = None

    def poll(self) -> DetectedChip | None:
        if self._radio is None:
            self._radio = open_radio(self._path)
        return self._radio.poll()

    def activate(self, found: DetectedChip) -> ChipProfile:
        assert self._radio is not None, "a chip is found first"
        return self._radio.activate(found)

    def close(self) -> None:
        if self._radio is not None:
            self._radio.close()


class _DeadlineChannel:
    """What nfcpy's ISO-DEP link exchanges through: a frontend that ends a command after :data:`COMMAND_S_MAX`."""

    def __init__(self, line: ChipChannel) -> None:
        self._line = line
        self._until_s = 0.0

    def begin(self) -> None:
        self._until_s = time.monotonic() + COMMAND_S_MAX

    def exchange(self, data: bytearray, timeout: float) -> Any:
        left_s = self._until_s - time.monotonic()
        if left_s <= 0:
            raise nfc.clf.TimeoutError("the chip asks for time for ever")
        return self._line.exchange(data, min(timeout, left_s))


def open_radio(path: str) -> Antenna:
    """Open a device by nfcpy's path (``usb``, ``tty:USB0:pn532``), ``udp:127.0.0.1:PORT``, or ``none``.

    Raises :class:`NoReaderDevice`. Emulated wristbands are on this machine only, whatever the path says.
    """
    if path == NO_DEVICE:
        return NoRadio()
    if path.split(":", maxsplit=1)[0] != "udp":
        return Radio(open_frontend(path))
    frontend = nfc.clf.ContactlessFrontend()
    frontend.device = LoopbackReader(_udp_port(path))
    return Radio(frontend)


def _udp_port(path: str) -> int:
    match = _UDP.fullmatch(path)
    port = int(match["port"] or UDP_PORT_DEFAULT) if match else 0
    if match is None or match["host"] not in {None, "127.0.0.1", "localhost"} or not 0 < port < 65536:
        raise NoReaderDevice(f"'{path}' is not a device: emulated wristbands are at udp:127.0.0.1:PORT")
    return port


def _parse_ats(answer: bytes) -> tuple[int, float]:
    """Frame size in bytes and frame waiting time in seconds, from an answer to select (ISO/IEC 14443-4, 5.2)."""
    size, waiting = 2, 4  # what the standard says of a chip that does not say
    if len(answer) > 1:
        interface = iter(answer[2:])
        size = min(answer[1] & 0x0F, 8)
        if answer[1] & 0x10:
            next(interface, None)
        if answer[1] & 0x20:
            waiting = min(next(interface, 0x40) >> 4, 14)
    return FRAME_SIZES[size], 4096 / CARRIER_HZ * 2**waiting


def _stable_uid(uid: bytes) -> bytes:
    """The chip's own uid, or nothing where it makes one up each time: one wristband is one card."""
    return b"" if len(uid) == 4 and uid[0] == RANDOM_UID else uid


def _device_lost_message(error: Exception) -> str:
    return f"the NFC reader no longer answers ({error}): plug it in again and start anew; an open tap is resolved then"
