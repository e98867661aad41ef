"""An emulated PN532 behind a pseudo-terminal, which responds no sooner than a real board on a real line would."""

import os
import select
import termios
import threading
import time
import tty
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.bench.pn532 import ACK, EXTENDED, PREAMBLE, Transport
from reader.chips.opening import FASTEST_BAUD, FIRST_BAUD, transfer_s

_UNPLUG_CHECK_S: Final = 0.05
_SET_SERIAL_BAUD_RATE: Final = b"\xd4\x10"
_RATES: Final = (9_600, 19_200, 38_400, 57_600, 115_200, 230_400, 460_800, 921_600)


class PtyBoard:
    """A board whose line is paced at `baud`. `path` exists while it is plugged in, like a udev symlink."""

    def __init__(self, path: Path, baud: int = FASTEST_BAUD) -> None:
        self.path, self.baud, self.board = path, baud, Transport(wait_until=_sleep_until)
        self.rate = FIRST_BAUD
        """The only baud rate that the board hears. It has a power supply of its own, so unplugging changes nothing."""
        self._thread: threading.Thread | None = None

    def plug_in(self) -> None:
        master, slave = os.openpty()
        tty.setraw(slave)
        self.path.symlink_to(os.ttyname(slave))
        self.board.is_unplugged = False
        self._thread = threading.Thread(target=self._serve, args=(master, slave), daemon=True)
        self._thread.start()

    def unplug(self) -> None:
        """May also be called while the chip handles a command, whose response is then lost."""
        self.board.is_unplugged = True
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join()

    def _serve(self, master: int, slave: int) -> None:
        received = b""
        with suppress(OSError):
            while not self.board.is_unplugged:
                if select.select([master], [], [], _UNPLUG_CHECK_S)[0]:
                    received += self._receive(master)
                while (start := received.find(PREAMBLE)) >= 0 and len(received) >= start + len(ACK):
                    frame = received[start:]
                    length = len(ACK) if frame.startswith(ACK) else frame[3] + 7
                    if frame[3:5] == EXTENDED:
                        length = int.from_bytes(frame[5:7]) + 10
                    if len(frame) < length:
                        break
                    received = frame[length:]
                    if not frame.startswith(ACK):
                        self._respond(master, frame[:length])
        self.path.unlink()
        os.close(master)
        os.close(slave)

    def _receive(self, master: int) -> bytes:
        return os.read(master, 4096)

    def _respond(self, master: int, frame: bytes) -> None:
        if termios.tcgetattr(master)[5] != getattr(termios, f"B{self.rate}"):
            return
        if frame[5:7] == _SET_SERIAL_BAUD_RATE:
            self.rate = _RATES[frame[7]]
        received_s = time.monotonic() + transfer_s(len(frame), self.baud)
        self._send(master, ACK, received_s)
        response = self.board.execute(frame, received_s + transfer_s(len(ACK), self.baud))
        self._send(master, response, self.board.history[-1].ended_s)

    def _send(self, master: int, frame: bytes, ready_s: float) -> None:
        _sleep_until(ready_s + transfer_s(len(frame), self.baud))
        if not self.board.is_unplugged:
            os.write(master, frame)


def _sleep_until(monotonic_s: float) -> None:
    time.sleep(max(0.0, monotonic_s - time.monotonic()))
