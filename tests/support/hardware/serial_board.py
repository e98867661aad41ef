"""A fake pyserial port with a PN532 board attached.

The board ignores data at the wrong baud rate. It changes its rate on the host's ACK after SetSerialBaudRate.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from mesh.bench.pn532 import ACK, IN_LIST_PASSIVE_TARGET, PREAMBLE, Transport
from mesh.bench.serial_line import PtyBoard

__all__ = ["IN_LIST_PASSIVE_TARGET", "POWER_DOWN", "SPEEDS", "PtyBoard", "SerialBoard", "UsbAdapter"]

SET_SERIAL_BAUD_RATE = 0x10
POWER_DOWN = 0x16
WAKE_EDGES, WAKE_S = 5, 0.002
"""A sleeping PN532 wakes at the fifth rising edge, and hears nothing for up to 2 ms more (NXP, UM0701-02, 7.2.11)."""
SPEEDS = (9_600, 19_200, 38_400, 57_600, 115_200, 230_400, 460_800, 921_600, 1_288_000)


class UsbAdapter(PtyBoard):
    """A PN532 that its adapter powers. The port accepts every baud rate, but the line carries none above `fastest`.

    With 0, the board is wired or switched wrongly. `unheard` counts the requests that did not arrive.
    It is asleep when it gets power and after PowerDown, and wakes as slowly as its manual allows.
    """

    def __init__(self, path, fastest=921_600):
        super().__init__(path)
        self.fastest, self.unheard = fastest, 0
        self._edges, self._line_s, self._awake_s = 0, 0.0, 0.0

    def unplug(self):
        super().unplug()
        self.rate, self._edges = 115_200, 0

    def replug(self):
        self.unplug()
        self.plug_in()

    def _receive(self, master):
        """Return the bytes that arrive while the board is awake. They queue on the line, however late this runs."""
        data, heard = super()._receive(master), bytearray()
        self._line_s = max(self._line_s, time.monotonic())
        for byte in data:
            if self._edges >= WAKE_EDGES and self._line_s >= self._awake_s:
                heard.append(byte)
            self._line_s += 10 / SPEEDS[4]
            if self._edges < WAKE_EDGES:
                self._edges += f"1{byte:08b}0".count("10")  # With stop and start bit; the line sends from the right.
                self._awake_s = self._line_s + WAKE_S
        return bytes(heard)

    def _respond(self, master, frame):
        if self.rate > self.fastest:
            self.unheard += 1
        else:
            super()._respond(master, frame)
            if frame[6] == POWER_DOWN:
                self._edges = 0


@dataclass
class SerialBoard:
    """The part of `serial.Serial` that nfcpy uses. `speed` is the board's baud rate, and `baudrate` the host's."""

    speed: int = 115_200
    baudrate: int = 115_200
    port: str = "/dev/ttyUSB0"
    timeout: float = 0.0
    is_open: bool = False
    is_low_latency: bool = False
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
        while self.board.answers:
            self._to_host += self.board.read(0)

    def read(self, count: int) -> bytes:
        """Return the buffered bytes immediately, instead of waiting for a timeout."""
        data, self._to_host = self._to_host[:count], self._to_host[count:]
        return data

    def set_low_latency_mode(self, is_on: bool) -> None:
        self.is_low_latency = is_on

    def close(self) -> None:
        self.is_open = False

    def __getattr__(self, name: str) -> Callable[[], None]:
        """Make `flush` and similar methods no-ops."""
        return lambda: None
