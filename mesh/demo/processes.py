"""Our own commands as child processes that speak JSON lines: started, listened to, spoken to, and always stopped."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from mesh.errors import TapmeshError

WAIT_S_MAX: Final = 30.0
"""Longer than anything here takes, also on a busy machine; a demo that waits this long has failed."""
STOP_S_MAX: Final = 10.0
_LINE_BYTES_MAX: Final = 1024 * 1024


class DemoFailed(TapmeshError):
    """Something that the demo promises did not happen."""


@dataclass(frozen=True, slots=True)
class OutputLine:
    """One JSON line of a program, and when it was heard (seconds, monotonic)."""

    at: float
    fields: dict[str, Any]

    @property
    def event(self) -> str:
        return str(self.fields.get("event", ""))


LineMatcher = Callable[[OutputLine], bool]


def event(name: str, **fields: object) -> LineMatcher:
    """What to wait for: an event of this name with these fields."""
    return lambda said: said.event == name and all(said.fields.get(key) == value for key, value in fields.items())


@dataclass(slots=True)
class ChildProcess:
    """A running command of ours. `heard` keeps everything it said, in order."""

    name: str
    process: trio.Process
    listener: Callable[[ChildProcess, OutputLine], None]
    output: list[OutputLine] = field(default_factory=list)
    errors: bytearray = field(default_factory=bytearray)
    _changed: trio.Event = field(default_factory=trio.Event)
    _ended: bool = False

    async def read_output(self) -> None:
        """Take in what the program says until it ends."""
        assert self.process.stdout is not None and self.process.stderr is not None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._collect_stderr, self.process.stderr)
            rest = b""
            async for data in self.process.stdout:
                *lines, rest = (rest + data).split(b"\n")
                for line in lines:
                    self._record_line(line)
                if len(rest) > _LINE_BYTES_MAX:
                    raise DemoFailed(f"{self.name} says a line without end")
        self._ended = True
        self._wake()

    async def _collect_stderr(self, stream: trio.abc.ReceiveStream) -> None:
        async for data in stream:
            self.errors += data

    def _record_line(self, line: bytes) -> None:
        try:
            fields = json.loads(line)
        except ValueError:
            fields = {"event": "text", "text": line.decode("utf-8", "replace")}
        said = OutputLine(trio.current_time(), fields)
        self.output.append(said)
        self.listener(self, said)
        self._wake()

    def _wake(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def expect(self, wanted: LineMatcher, what: str, *, since: int = 0) -> OutputLine:
        """The first wanted thing said from number `since` on, now or later; :class:`DemoFailed` if it never comes."""
        found = await self.wait_for(WAIT_S_MAX, wanted, since=since)
        if found is not None:
            return found
        complaint = self.errors.decode("utf-8", "replace").strip()
        raise DemoFailed(f"{self.name} never said that {what}" + (f"; it complained: {complaint}" if complaint else ""))

    async def wait_for(self, seconds: float, wanted: LineMatcher, *, since: int = 0) -> OutputLine | None:
        """The same, or None if it does not come in time."""
        with trio.move_on_after(seconds):
            while True:
                found = next((said for said in self.output[since:] if wanted(said)), None)
                if found is not None or self._ended:
                    return found
                await self._changed.wait()
        return None

    async def send_line(self, line: str) -> int:
        """Type a line at the program; returns how much it had said by then."""
        assert self.process.stdin is not None
        mark = len(self.output)
        await self.process.stdin.send_all(line.encode() + b"\n")
        return mark

    async def stop(self) -> None:
        """Ask it to end, and wait."""
        if self.process.returncode is None:
            self.process.terminate()
            with trio.move_on_after(STOP_S_MAX):
                await self.process.wait()
            if self.process.returncode is None:
                self.process.kill()
                await self.process.wait()

    async def kill(self) -> None:
        """As a power cut would: no goodbye, nothing flushed."""
        self.process.send_signal(signal.SIGKILL)
        await self.process.wait()


@dataclass(slots=True)
class ProcessGroup:
    """Every process of one demo; `stop_all` leaves none behind."""

    nursery: trio.Nursery
    listener: Callable[[ChildProcess, OutputLine], None]
    running: list[ChildProcess] = field(default_factory=list)
    history: list[OutputLine] = field(default_factory=list)
    """Everything that any of them said."""

    def _on_line(self, child: ChildProcess, said: OutputLine) -> None:
        self.history.append(said)
        self.listener(child, said)

    async def start(self, name: str, *arguments: str, module: str = "mesh") -> ChildProcess:
        """Start one of our commands, or another program of ours; `name` is what the demo calls it."""
        process = await trio.lowlevel.open_process(
            command_line(*arguments, module=module),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        child = ChildProcess(name, process, self._on_line)
        self.running.append(child)
        self.nursery.start_soon(child.read_output)
        return child

    async def stop_all(self) -> None:
        with trio.CancelScope(shield=True):
            async with trio.open_nursery() as nursery:
                for child in self.running:
                    nursery.start_soon(child.stop)
        self.running.clear()


def command_line(*arguments: str, module: str = "mesh") -> list[str]:
    """Our command by the interpreter that runs this, wherever it is installed."""
    return [sys.executable, "-m", module, *arguments]


async def run(*arguments: str) -> str:
    """Run one of our commands to its end; its output, or :class:`DemoFailed` with what it complained."""
    done = await trio.run_process(
        command_line(*arguments), capture_stdout=True, capture_stderr=True, check=False, env=dict(os.environ)
    )
    if done.returncode != 0:
        complaint = done.stderr.decode("utf-8", "replace").strip()
        raise DemoFailed(f"'tapmesh {' '.join(arguments[:2])}' failed: {complaint}")
    return done.stdout.decode("utf-8", "replace")
