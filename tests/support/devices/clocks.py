"""A machine with a clock of its own, and the real clock service in front of it. The host's clock is never touched."""

import socketserver
import tempfile
from contextlib import ExitStack
from copy import replace
from pathlib import Path
from threading import Thread

from mesh.payments.running import clock
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from reader.cli import reader
from tests.support.processes.subcommand import run_subcommand

HOUR, DAY = 3_600_000, 86_400_000
_uptime = Runtime().since_start
_TRUE_BOOT_MS = 1_783_159_200_000 - _uptime()[1]


def true_ms():
    """Return the right time, which starts in July 2026."""
    return _TRUE_BOOT_MS + _uptime()[1]


class ClockMachine(ExitStack):
    """A board without a battery clock or, with `is_pc`, a computer that has one and no clock service."""

    def __init__(self, error_ms=0, *, is_pc=False, zone="Europe/London"):
        super().__init__()
        self.error_ms, self.steps, self.is_synchronised = error_ms, 0, False
        self.root = Path(self.enter_context(tempfile.TemporaryDirectory()))  # Short enough for a socket's path.
        self.runtime = replace(SYSTEM_RUNTIME, root=self.root, unix_ms=lambda: true_ms() + self.error_ms)
        (self.root / "etc").mkdir()
        (self.root / "etc/localtime").symlink_to(f"../usr/share/zoneinfo/{zone}")
        if not is_pc:
            self.write(clock.DEVICE_TREE, "Raspberry Pi 4 Model B")
            self._serve()

    def write(self, name, text=""):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def is_off_by(self, error_ms):
        return abs(self.error_ms - error_ms) < 60_000

    def _set(self, unix_ms):
        self.error_ms, self.steps = unix_ms - true_ms(), self.steps + 1

    def _serve(self):
        machine = self

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                response = clock.answer_request(
                    self.rfile.readline(), machine.runtime, machine.is_synchronised, machine._set
                )
                self.wfile.write(f"{response}\n".encode())

        (self.root / "run").mkdir()
        server = self.enter_context(socketserver.UnixStreamServer(str(self.root / clock.CLOCK_SOCKET), Handler))
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.callback(server.shutdown)


def slow_reader():
    """Run `tapmesh reader` on a board that is 100 days slow."""
    with ClockMachine(-100 * DAY) as board:
        for name in ("root", "unix_ms"):
            object.__setattr__(SYSTEM_RUNTIME, name, getattr(board.runtime, name))
        run_subcommand(reader)
