"""Our commands as real processes that speak JSON lines; tests wait for what they say, never for time to pass."""

from __future__ import annotations

import json
import os
import platform
import queue
import secrets
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryFile
from types import TracebackType
from typing import Any, Final, Self, TypeAlias

TREE: Final = Path(__file__).resolve().parents[1]
PATIENCE_S: Final = 60
"""Only a program that hangs is stopped by this; nothing is concluded from how long anything takes."""
PORTS: Final = range(20_000, 32_000)
"""Below what Linux hands out by itself."""
PORT_SHARES: Final = 16
WORKER: Final = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
Line: TypeAlias = dict[str, Any]


class Forked:
    """What tests need of `subprocess.Popen`, for a command that :mod:`tests.prepared` started."""

    def __init__(self, command: str, arguments: Sequence[str], streams: Sequence[int]) -> None:
        module, name = command.split(":")
        request = json.dumps([module, name, arguments, dict(os.environ), str(Path.cwd())]).encode()
        told, word = os.pipe()
        requests, _ = _prepared()
        socket.send_fds(requests, [request], [*streams, word])
        os.close(word)
        self._word = os.fdopen(told, encoding="ascii")
        self.pid = int(self._word.readline())
        self.returncode: int | None = None

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None:
            if not select.select([self._word], [], [], timeout)[0]:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0)
            self.returncode = int(self._word.readline())
            self._word.close()
        return self.returncode

    def poll(self) -> int | None:
        with suppress(subprocess.TimeoutExpired):
            return self.wait(0)
        return None

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


@cache
def _prepared() -> tuple[socket.socket, subprocess.Popen[bytes]]:
    """This worker's process that starts others, and the way to it. It ends when that is closed."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, "-m", "tests.prepared", str(theirs.fileno())]
        return ours, subprocess.Popen(command, cwd=TREE, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()])


def _start(
    command: str, arguments: Sequence[str], streams: Sequence[int], tree: Path = TREE
) -> Forked | subprocess.Popen[bytes]:
    """Start a command (``"reader.cli:reader"``); `streams` are descriptors for its standard input, output and error.

    `tree` has the source of another version.
    """
    if platform.system() == "Linux" and tree == TREE:
        return Forked(command, arguments, streams)
    module, name = command.split(":")
    # What a shell runs in the background, and all that it starts, would ignore an interrupt.
    heed = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
    code = f"{heed}; from {module} import {name}; {name}()"
    environment = {**os.environ, "PYTHONPATH": str(tree)}
    stdin, stdout, stderr = streams
    return subprocess.Popen(
        [sys.executable, "-c", code, *arguments], stdin=stdin, stdout=stdout, stderr=stderr, env=environment, cwd=tree
    )


class Program:
    """One command (``"reader.cli:reader"`` and its arguments), from start to the end of the `with` block."""

    def __init__(self, command: str, *arguments: str | Path, tree: Path = TREE) -> None:
        theirs_in, ours_in = os.pipe()
        ours_out, theirs_out = os.pipe()
        ours_errors, theirs_errors = os.pipe()
        theirs = (theirs_in, theirs_out, theirs_errors)
        self.process = _start(command, [str(argument) for argument in arguments], theirs, tree)
        for descriptor in theirs:
            os.close(descriptor)
        self.stdin = os.fdopen(ours_in, "w", buffering=1, encoding="utf-8")
        self.stdout = os.fdopen(ours_out, encoding="utf-8")
        self.stderr = os.fdopen(ours_errors, encoding="utf-8")
        self.seen: list[Line] = []
        self._lines: queue.Queue[str] = queue.Queue()
        self._reading = threading.Thread(target=self._read, daemon=True)
        self._reading.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.kill()

    def until(self, *events: str) -> Line:
        """The next line whose `event` is one of these; fails with all that was said if the program ends first."""
        return self.until_within(PATIENCE_S, *events)

    def until_within(self, seconds: float, *events: str) -> Line:
        """The same for what is promised to come soon: fails with `queue.Empty` once nothing was said for that long."""
        while True:
            try:
                text = self._lines.get(timeout=seconds)
            except queue.Empty as silence:
                silence.add_note(f"waiting for {events}; the last events were {self.seen[-8:]}")
                raise
            if not text:
                raise AssertionError(f"ended before {events}: {self.seen} {self.stderr.read()}")
            line: Line = json.loads(text)
            self.seen.append(line)
            if line["event"] in events:
                return line

    def type(self, text: str) -> None:
        """One line on its standard input."""
        self.stdin.write(f"{text}\n")

    def wait(self) -> int:
        """Its exit code, once it has ended by itself."""
        return self.process.wait(timeout=PATIENCE_S)

    def kill(self) -> None:
        """``kill -9``, and everything of it cleared away."""
        self.process.kill()
        self.process.wait(timeout=PATIENCE_S)
        self._reading.join()
        for pipe in (self.stdin, self.stdout, self.stderr):
            pipe.close()

    def _read(self) -> None:
        for line in self.stdout:
            self._lines.put(line)
        self._lines.put("")


def run(command: str, *arguments: str | Path, tree: Path = TREE) -> subprocess.CompletedProcess[str]:
    """One command to its end."""
    words = [str(argument) for argument in arguments]
    with (
        Path(os.devnull).open(encoding="utf-8") as nothing,
        TemporaryFile("w+", encoding="utf-8") as said,
        TemporaryFile("w+", encoding="utf-8") as complained,
    ):
        process = _start(command, words, [file.fileno() for file in (nothing, said, complained)], tree)
        try:
            code = process.wait(PATIENCE_S)
        finally:
            process.kill()
        said.seek(0)
        complained.seek(0)
        return subprocess.CompletedProcess(words, code, said.read(), complained.read())


def free_udp_port() -> int:
    """A port of 127.0.0.1 that nobody has, and that nobody gets between this look and the program that will bind it.

    The kernel gives none of these to whoever asks for any port, and each of pytest's workers draws from its own share.
    """
    while True:
        port = secrets.choice(PORTS[WORKER % PORT_SHARES :: PORT_SHARES])
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
