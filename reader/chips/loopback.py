"""Loopback-only variants of nfcpy's `udp:` device, which connects readers to emulated wristbands.

nfcpy 1.0.4 listens on 0.0.0.0 and leaves the reader's socket unbound, so anyone on the network could impersonate
either side. These classes bind both to 127.0.0.1. They also differ from nfcpy as follows:

* The wristband keeps its socket between activations. nfcpy rebinds it and loses polls (docs/adr/0010-nfcpy.md).
* A poll times out after :data:`POLL_S` instead of one second, so a new wristband is detected promptly.
* The reader discards late responses to earlier frames before it sends.
* Any port works. nfcpy fails on ports that have a name in the services database.
* A poll during an exchange resets the wristband, as a loss of reader power would.
* A timeout is reported only once the emulator has caught up or exited. Unlike a real chip, it can be descheduled.
"""

import math
import select
import socket
import time
from contextlib import suppress
from typing import Any, Final

import nfc.clf
import nfc.clf.udp

from mesh.shell.system.sockets import ignore_closed_ports

LOOPBACK: Final = "127.0.0.1"
POLL_S: Final = 0.05
"""Poll timeout in seconds."""
STALL_S_MAX: Final = 5.0
"""Seconds to wait past a deadline for an emulator that has neither caught up nor exited."""
PING: Final = "PING"
"""A frame type that the emulator echoes. It takes the place of the bit rate, so plain nfcpy ignores it."""
FRAME_BYTES_MAX: Final = 1024
SENS_REQ: Final = b"\x26"
WUPA_REQ: Final = b"\x52"

type _Frame = tuple[str, bytearray, tuple[str, int]]


class LoopbackReader(nfc.clf.udp.Device):  # type: ignore[misc]  # nfcpy ships no types
    """The reader's side: polls the wristband's port from an ephemeral loopback port."""

    socket: socket.socket | None

    def __init__(self, port: int) -> None:
        self._wait_s_max = math.inf
        _init_device(self, port)

    def sense_tta(self, target: Any) -> Any:
        self._wait_s_max = POLL_S
        try:
            return super().sense_tta(target)
        except ValueError, IndexError:
            return None  # The response is not an nfcpy frame.
        finally:
            self._wait_s_max = math.inf

    def _send_data(self, brty: str, data: bytes, addr: tuple[str, int]) -> None:
        while self.socket is not None and self._has_frame():
            self.socket.recv(FRAME_BYTES_MAX)
        super()._send_data(brty, data, addr)

    def _create_socket(self) -> None:
        fresh = self.socket is None
        super()._create_socket()
        if fresh and self.socket is not None:
            ignore_closed_ports(self.socket)
            self.socket.bind((LOOPBACK, 0))

    def _recv_data(self, timeout: float, *brty_list: str) -> _Frame:
        try:
            frame: _Frame = super()._recv_data(min(timeout, self._wait_s_max), *brty_list)
        except nfc.clf.TimeoutError:
            self._wait_for_emulator()
            if not self._has_frame():
                raise
            frame = super()._recv_data(STALL_S_MAX, *brty_list)
        return frame

    def _has_frame(self) -> bool:
        return self.socket is not None and bool(select.select([self.socket], [], [], 0)[0])

    def _wait_for_emulator(self) -> None:
        """Block until the emulator has responded, has handled every earlier frame, or has closed its port."""
        deadline = time.monotonic() + STALL_S_MAX
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, suppress(ConnectionError):
            probe.connect(self.addr)  # A connected socket also becomes readable when the port is closed.
            while time.monotonic() < deadline and not self._has_frame():
                probe.send(f"{PING} 00".encode())
                if select.select([probe], [], [], POLL_S)[0]:
                    return


class LoopbackWristband(nfc.clf.udp.Device):  # type: ignore[misc]  # nfcpy ships no types
    """The wristband's side: stays bound to its loopback port until closed."""

    socket: socket.socket | None

    def __init__(self, port: int) -> None:
        self._bound = False
        self._activated = False
        self._poll: _Frame | None = None
        _init_device(self, port)
        self._bind_socket(time.time())

    def close(self) -> None:
        if self.socket is not None:
            self.socket.close()
            self.socket = None

    def mute(self) -> None:
        """A wristband has no field to switch off, and keeps its socket."""
        self._activated = False

    def listen_tta(self, target: Any, timeout: float) -> Any:
        found = super().listen_tta(target, timeout)
        self._activated = found is not None
        return found

    def _bind_socket(self, time_to_return: float) -> bool:
        del time_to_return
        if not self._bound:
            assert self.socket is not None
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
            ignore_closed_ports(self.socket)
            self.socket.bind((LOOPBACK, self.addr[1]))
            self._bound = True
        return True

    def _recv_data(self, timeout: float | None, *brty_list: str) -> _Frame:
        if self._poll is not None and not self._activated:
            frame, self._poll = self._poll, None
            return frame
        try:
            received: _Frame = super()._recv_data(timeout, PING, *brty_list)
            while received[0] == PING:
                self._send_data(*received)
                received = super()._recv_data(timeout, PING, *brty_list)
        except ValueError as error:
            raise nfc.clf.TransmissionError("not a frame") from error
        if self._activated and bytes(received[1]) in {SENS_REQ, WUPA_REQ}:
            self._poll = received
            raise nfc.clf.BrokenLinkError("polled again")
        return received


def _init_device(device: Any, port: int) -> None:
    """Initialise the device like nfcpy's constructor, but without its host and service lookup."""
    device.addr = (LOOPBACK, port)
    device._path = f"{LOOPBACK}:{port}"  # noqa: SLF001 - as the base class does
    device.socket = None
    device._create_socket()  # noqa: SLF001 - as the base class does
