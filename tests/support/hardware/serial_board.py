"""A fake pyserial port with a PN532 board attached.

The board ignores data at the wrong baud rate. It changes its rate on the host's ACK after SetSerialBaudRate.
"""

from __future__ import annotations

import os
import select
import threading
import time
import tty
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from tests.support.hardware.pn532 import ACK, Transport

PREAMBLE = b"\x00\x00\xff"
SET_SERIAL_BAUD_RATE = 0x10
IN_LIST_PASSIVE_TARGET = 0x4A
SEARCH_S = 0.05
"""The duration of a poll that finds no chip. With an instant response, an idle reader would occupy a core."""
SPEEDS = (9_600, 19_200, 38_400, 57_600, 115_200, 230_400, 460_800, 921_600, 1_288_000)


@dataclass
class SerialBoard:
    """The part of `serial.Serial` that nfcpy uses. `speed` is the board's baud rate, and `baudrate` the host's."""

    speed: int = 115_200
    baudrate: int = 115_200
    port: str = "/dev/ttyUSB0"
    timeout: float = 0.0
    is_open: bool = False
    board: Transport = field(default_factory=Transport)
    _next: int | None = None
    _to_host: bytes = b""

    def opened(self, port: str | None, baudrate: int, **options: object) -> SerialBoard:
        """Replace the `serial.Serial` constructor."""
        self.baudrate, self.is_open = baudrate, port is not None
        return self

    def write(self, data: bytes) -> None:
        frame, self._to_host = bytes(data)[bytes(data).index(PREAMBLE) :], b""
        if self.baudrate != self.speed:
            return
        if frame == ACK:
            self.speed, self._next = self._next or self.speed, None
            return
        if frame[6] == SET_SERIAL_BAUD_RATE:
            self._next = SPEEDS[frame[7]]
        self.board.write(frame)
        while self.board._answers:
            self._to_host += self.board.read(0)

    def read(self, count: int) -> bytes:
        """Return the buffered bytes immediately, instead of waiting for a timeout."""
        data, self._to_host = self._to_host[:count], self._to_host[count:]
        return data

    def close(self) -> None:
        self.is_open = False

    def __getattr__(self, name: str) -> Callable[[], None]:
        """Make `flush` and similar methods no-ops."""
        return lambda: None


class PtyBoard:
    """A PN532 board behind a real pseudo-terminal. `path` exists while it is plugged in, like a udev symlink."""

    def __init__(self, path):
        self.path, self.board, self._thread = path, Transport(), None

    def plug_in(self):
        master, slave = os.openpty()
        tty.setraw(slave)
        self.path.symlink_to(os.ttyname(slave))
        self.board.is_unplugged = False
        self._thread = threading.Thread(target=self._serve, args=(master, slave), daemon=True)
        self._thread.start()

    def unplug(self):
        """May also be called while the chip handles a command, whose response is then lost."""
        self.board.is_unplugged = True
        if self._thread not in {None, threading.current_thread()}:
            self._thread.join()

    def _serve(self, master, slave):
        received = b""
        with suppress(OSError):
            while not self.board.is_unplugged:
                if select.select([master], [], [], 0.05)[0]:
                    received += os.read(master, 4096)
                while (start := received.find(PREAMBLE)) >= 0 and len(received) >= start + len(ACK):
                    frame = received[start:]
                    length = len(ACK) if frame.startswith(ACK) else frame[3] + 7
                    if frame[3:5] == b"\xff\xff":
                        length = int.from_bytes(frame[5:7], "big") + 10
                    if len(frame) < length:
                        break
                    received = frame[length:]
                    self._respond(master, frame[:length])
        self.path.unlink()
        os.close(master)
        os.close(slave)

    def _respond(self, master, frame):
        self.board.write(frame)
        if frame[5:7] == bytes([0xD4, IN_LIST_PASSIVE_TARGET]) and self.board.chip is None:
            os.write(master, self.board.read(0))  # The ACK comes at once.
            time.sleep(SEARCH_S)
        response = b"".join(self.board.read(0) for _ in range(len(self.board._answers)))
        if not self.board.is_unplugged:
            os.write(master, response)
