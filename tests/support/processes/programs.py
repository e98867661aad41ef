"""Run commands as real processes that print JSON lines. Tests wait for events, never for time to pass."""

import atexit
import json
import os
import platform
import queue
import secrets
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import cycle
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryFile, mkdtemp
from types import TracebackType
from typing import Any, Final, Self

from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE
from tests.support.processes import fork_client
from tests.support.processes.subcommand import launch_code

PORTS: Final = range(20_000, 32_000)
"""Below Linux's ephemeral port range."""
PORT_SHARES: Final = 16
WORKER: Final = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_OWN_PORTS: Final = PORTS[WORKER % PORT_SHARES :: PORT_SHARES]
_PORT_CYCLE: Final = cycle(secrets.SystemRandom().sample(_OWN_PORTS, len(_OWN_PORTS)))
"""Shuffled, so that two test runs on one machine seldom meet."""
PYTHON: Final = sys.executable
"""The real interpreter, also while `launchers.fork_modules` replaces `sys.executable`."""
type Line = dict[str, Any]
_fork_servers: dict[Path, tuple[str, subprocess.Popen[bytes]]] = {}
_starting_server = threading.Lock()


def parse_event(text: str) -> Line:
    """Parse a JSON line. Its time and level are checked and removed, so that tests can compare whole events."""
    line: Line = json.loads(text)
    if "level" in line:
        assert line.pop("level") in {"info", "warning", "error"}
        assert datetime.fromisoformat(line.pop("time")).tzinfo is UTC
    return line


def next_line(lines: queue.Queue[str], deadline: float) -> str:
    """Return a program's next line. Raise `queue.Empty` once `time.monotonic` passes `deadline`, even amid output."""
    if (remaining_s := deadline - time.monotonic()) <= 0:
        raise queue.Empty
    return lines.get(timeout=remaining_s)


class Forked:
    """A subset of `subprocess.Popen` for a child of the fork server, :mod:`tests.support.processes.fork_server`."""

    def __init__(self, command: str, arguments: Sequence[str], streams: Sequence[int], tree: Path = TREE) -> None:
        self.pid, self._status = fork_client.fork(
            fork_server_address(tree),
            streams,
            command=command,
            argv=["-c", *arguments],
            environment=_environment(tree),
            directory=str(Path.cwd() if tree == TREE else tree),
        )
        self.returncode: int | None = None

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None:
            if not select.select([self._status], [], [], timeout)[0]:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0)
            self.returncode = int(self._status.readline())
            self._status.close()
        return self.returncode

    def poll(self) -> int | None:
        with suppress(subprocess.TimeoutExpired):
            return self.wait(0)
        return None

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            fork_client.send_signal(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def _environment(tree: Path) -> dict[str, str]:
    """Return the environment for a program of `tree`. Another version finds only `tests` in this one."""
    return dict(os.environ) if tree == TREE else {**os.environ, "PYTHONPATH": f"{tree}{os.pathsep}{TREE}"}


def fork_server_address(tree: Path = TREE) -> str:
    """Return the socket of this worker's fork server for a version, starting the server if need be."""
    tree = tree.resolve()
    with _starting_server:
        if tree not in _fork_servers:
            _fork_servers[tree] = _start_fork_server(tree)
    return _fork_servers[tree][0]


def _start_fork_server(tree: Path) -> tuple[str, subprocess.Popen[bytes]]:
    directory = mkdtemp(prefix="tapmesh-fork-")
    address, (lifeline, ours) = f"{directory}/socket", os.pipe()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as requests:
        requests.bind(address)
        inherited = (requests.fileno(), lifeline)
        command = [PYTHON, "-m", "tests.support.processes.fork_server", *map(str, inherited)]
        server = subprocess.Popen(
            command, cwd=tree, env=_environment(tree), stdin=subprocess.DEVNULL, pass_fds=inherited
        )
    os.close(lifeline)
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    atexit.register(server.wait, DEADLINE_S)
    atexit.register(os.close, ours)
    return address, server


def forked_cpu_s() -> float:
    """Return the CPU time of the fork servers, and of their children that have exited."""
    statistics = (Path(f"/proc/{server.pid}/stat").read_bytes() for _, server in _fork_servers.values())
    ticks = sum(int(field) for line in statistics for field in line.rpartition(b")")[2].split()[11:15])
    return ticks / os.sysconf("SC_CLK_TCK") if ticks else 0.0  # Windows has neither forks nor sysconf.


def _start(
    command: str, arguments: Sequence[str], streams: Sequence[int], tree: Path = TREE
) -> Forked | subprocess.Popen[bytes]:
    """Start a command (``"reader.cli:reader"``); `streams` are descriptors for its standard input, output and error.

    `tree` has the source of another version.
    """
    if platform.system() == "Linux":
        return Forked(command, arguments, streams, tree)
    # A shell's background jobs inherit an ignored SIGINT.
    restore_sigint = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
    code = f"{restore_sigint}; {launch_code(command)}"
    environment = _environment(tree)
    stdin, stdout, stderr = streams
    return subprocess.Popen(
        [PYTHON, "-c", code, *arguments], stdin=stdin, stdout=stdout, stderr=stderr, env=environment, cwd=tree
    )


class Program:
    """A running command, such as ``"reader.cli:reader"``. Leaving the `with` block kills it."""

    def __init__(self, command: str, *arguments: str | Path, tree: Path = TREE) -> None:
        theirs_in, ours_in = os.pipe()
        ours_out, theirs_out = os.pipe()
        # Nothing reads standard error during a wait, so a pipe would fill up and block the program.
        self.stderr = NamedTemporaryFile("r", encoding="utf-8")  # noqa: SIM115 - `kill` closes it
        theirs = (theirs_in, theirs_out, os.open(self.stderr.name, os.O_WRONLY | os.O_APPEND))
        self.process = _start(command, [str(argument) for argument in arguments], theirs, tree)
        for descriptor in theirs:
            os.close(descriptor)
        self.stdin = os.fdopen(ours_in, "w", buffering=1, encoding="utf-8")
        self.stdout = os.fdopen(ours_out, encoding="utf-8")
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
        """Return the next of these events. Fail with the program's output if it exits first."""
        return self.until_within(DEADLINE_S, *events)

    def until_within(self, seconds: float, *events: str) -> Line:
        """Like `until`, but raise `queue.Empty` after `seconds` in all. A long job gets a multiple of `DEADLINE_S`."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                text = next_line(self._lines, deadline)
            except queue.Empty as silence:
                silence.add_note(f"waiting for {events}; the last events were {self.seen[-8:]}")
                raise
            if not text:
                code = self.wait()  # Only then is its standard error complete.
                raise AssertionError(f"ended before {events}, with code {code}: {self.seen} {self.stderr.read()}")
            line = parse_event(text)
            self.seen.append(line)
            if line["event"] in events:
                return line

    def skip_unread(self) -> None:
        """Move the events that have already arrived to `seen`, so that `until` returns only later ones."""
        for _ in range(self._lines.qsize()):
            if text := self._lines.get():
                self.seen.append(parse_event(text))
            else:
                self._lines.put(text)  # `until` reports the exit.

    def type(self, text: str) -> None:
        """Write a line to standard input."""
        self.stdin.write(f"{text}\n")

    def request(self, text: str, *events: str) -> Line:
        """Type a line, and return the next of these events."""
        self.type(text)
        return self.until(*events)

    def first(self, event: str) -> Line:
        """Return the first event of this kind, waiting for it unless it has been read already."""
        return next((line for line in self.seen if line["event"] == event), None) or self.until(event)

    def quit(self) -> None:
        """Type `quit`, and assert a clean exit."""
        self.type("quit")
        assert self.wait() == 0, self.stderr.read()

    def wait(self) -> int:
        """Wait for the program to exit, and return its exit code."""
        return self.process.wait(timeout=DEADLINE_S)

    def kill(self) -> None:
        """Send SIGKILL and close its streams."""
        self.process.kill()
        self.process.wait(timeout=DEADLINE_S)
        self._reading.join()
        for stream in (self.stdin, self.stdout, self.stderr):
            stream.close()

    def _read(self) -> None:
        for line in self.stdout:
            self._lines.put(line)
        self._lines.put("")


def run(command: str, *arguments: str | Path, tree: Path = TREE) -> subprocess.CompletedProcess[str]:
    """Run a command to completion."""
    words = [str(argument) for argument in arguments]
    with (
        Path(os.devnull).open(encoding="utf-8") as stdin,
        TemporaryFile("w+", encoding="utf-8") as stdout,
        TemporaryFile("w+", encoding="utf-8") as stderr,
    ):
        process = _start(command, words, [file.fileno() for file in (stdin, stdout, stderr)], tree)
        try:
            code = process.wait(DEADLINE_S)
        finally:
            process.kill()
        stdout.seek(0)
        stderr.seek(0)
        return subprocess.CompletedProcess(words, code, stdout.read(), stderr.read())


def run_ok(command: str, *arguments: str | Path, tree: Path = TREE) -> str:
    """Run a command, assert that it succeeds, and return its standard output."""
    result = run(command, *arguments, tree=tree)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def eventually(condition: Callable[[], object]) -> None:
    """Repeat a check until it holds. Back off, so that the awaited programs get the CPU."""
    started = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - started
        assert waited_s < DEADLINE_S, "the condition did not come to hold"
        time.sleep(min(waited_s / 4, 0.5))


def unwrap(text: str) -> str:
    """Undo line wrapping, so that a message can be searched for a phrase."""
    return " ".join(text.split())


def _free_port(kind: socket.SocketKind) -> int:
    """Return an unused loopback port.

    The port stays free until it is bound: it is not ephemeral, each pytest worker has its own share, and no port is
    offered again before the rest of that share. A reader's port is bound only while a wristband is presented.
    """
    while True:
        port = next(_PORT_CYCLE)
        with socket.socket(socket.AF_INET, kind) as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


def free_udp_port() -> int:
    return _free_port(socket.SOCK_DGRAM)


def free_tcp_ports(count: int) -> list[int]:
    return [_free_port(socket.SOCK_STREAM) for _ in range(count)]
