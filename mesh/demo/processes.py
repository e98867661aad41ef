"""Run tapmesh commands as child processes and script them through standard input and their JSON-lines output."""

import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from mesh.demo.patience import move_on_patiently
from mesh.errors import TapmeshError
from mesh.payments.service.settings import (
    DIRECTORY_VARIABLE,
    MACHINE_FILE_VARIABLE,
    SETTING_SPECS,
    STATE_VARIABLE,
    VENUE_VARIABLE,
)
from mesh.shell.system.sleep import LEAVE_SLEEP_ALONE

WAIT_S_MAX: Final = 120.0
"""Timeout for every step of a demo on an idle computer. Load stretches it."""
STOP_S_MAX: Final = 10.0
_LINE_BYTES_MAX: Final = 1024 * 1024


class DemoFailed(TapmeshError):
    """A step or a final check of the demo failed."""


@asynccontextmanager
async def waiting_for(description: str, clues: Callable[[], list[str]] = list) -> AsyncIterator[None]:
    """Raise :class:`DemoFailed` if the block hangs, with the `description` of what it awaits, and any `clues`."""
    async with move_on_patiently(WAIT_S_MAX, description):
        yield
        return
    raise DemoFailed("; ".join([f"gave up waiting for {description}", *clues()]))


@dataclass(frozen=True, slots=True)
class OutputLine:
    """A parsed line of output and its arrival time, in seconds on trio's clock."""

    at: float
    fields: dict[str, Any]

    @property
    def event(self) -> str:
        return str(self.fields.get("event", ""))


LineMatcher = Callable[[OutputLine], bool]
Listener = Callable[["ChildProcess", OutputLine], None]


def event(*names: str, **fields: object) -> LineMatcher:
    """Return a matcher for events with one of these names, and with these field values."""
    return lambda line: line.event in names and all(line.fields.get(key) == value for key, value in fields.items())


@dataclass(slots=True)
class ChildProcess:
    """A running command. `output` collects its lines in order."""

    name: str
    process: trio.Process
    listener: Listener
    output: list[OutputLine] = field(default_factory=list)
    errors: bytearray = field(default_factory=bytearray)
    _changed: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)
    _ended: bool = False
    _was_stopped: bool = False

    async def read_output(self) -> None:
        assert self.process.stdout is not None and self.process.stderr is not None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._collect_stderr, self.process.stderr)
            rest = b""
            async for data in self.process.stdout:
                *lines, rest = (rest + data).split(b"\n")
                for line in lines:
                    self._record_line(line)
                if len(rest) > _LINE_BYTES_MAX:
                    raise DemoFailed(f"{self.name} printed an overlong line")
        self._ended = True
        self._changed.unpark_all()

    async def _collect_stderr(self, stream: trio.abc.ReceiveStream) -> None:
        async for data in stream:
            self.errors += data

    def _record_line(self, line: bytes) -> None:
        try:
            fields = json.loads(line)
        except ValueError:
            fields = {"event": "text", "text": line.decode("utf-8", "replace")}
        parsed = OutputLine(trio.current_time(), fields)
        self.output.append(parsed)
        self.listener(self, parsed)
        self._changed.unpark_all()

    @property
    def stderr(self) -> str:
        return self.errors.decode("utf-8", "replace").strip()

    def complaints(self, since: int = 0) -> list[str]:
        """Return its latest refusal at or after index `since`, and its error output."""
        refusals = [f"refused: {line.fields.get('reason')}" for line in self.output[since:] if line.event == "refused"]
        stderr = [f"stderr: {self.stderr}"] if self.stderr else []
        return refusals[-1:] + stderr

    async def expect(self, *names: str, to: str, since: int = 0, **fields: object) -> OutputLine:
        """Wait for the first such :func:`event` at or after index `since`, or raise :class:`DemoFailed`.

        `to` says in plain words what the program is expected to do, such as "start".
        """
        async with waiting_for(f"{self.name} to {to}", partial(self.complaints, since)):
            found = await self.wait_for(event(*names, **fields), since=since)
        if found is None:
            raise DemoFailed("; ".join([f"{self.name} stopped before it could {to}", *self.complaints(since)]))
        return found

    async def ask(self, command: str, *names: str, to: str) -> OutputLine:
        """Type a command, and wait for the next event with one of these names."""
        return await self.expect(*names, to=to, since=await self.send_line(command))

    async def wait_for(self, matches: LineMatcher, *, since: int = 0) -> OutputLine | None:
        """Wait for the first matching line at or after index `since`. Return None if the process exits first."""
        while True:
            found = next((line for line in self.output[since:] if matches(line)), None)
            if found is not None or self._ended:
                return found
            await self._changed.park()

    async def send_line(self, line: str) -> int:
        """Write a line to standard input. Returns the current output index, for use as `since`."""
        assert self.process.stdin is not None
        mark = len(self.output)
        await self.process.stdin.send_all(line.encode() + b"\n")
        return mark

    async def fail_on_exit(self) -> None:
        """Raise :class:`DemoFailed` if the process exits unasked, because the others would wait for it in vain."""
        await self.wait_for(lambda _: False)  # Its error output is complete only then.
        code = await self.process.wait()
        if not self._was_stopped:
            raise DemoFailed("; ".join([f"{self.name} stopped unexpectedly (exit code {code})", *self.complaints()]))

    async def stop(self) -> None:
        """Terminate the process, and kill it if it does not exit in time."""
        self._was_stopped = True
        if self.process.returncode is None:
            self.process.terminate()
            with trio.move_on_after(STOP_S_MAX):
                await self.process.wait()
            if self.process.returncode is None:
                await self.kill()

    async def kill(self) -> None:
        """Kill the process, to simulate a power cut."""
        self._was_stopped = True
        self.process.kill()
        await self.process.wait()


@dataclass(slots=True)
class ProcessGroup:
    """All child processes of one demo."""

    nursery: trio.Nursery
    listener: Listener
    running: list[ChildProcess] = field(default_factory=list)
    history: list[OutputLine] = field(default_factory=list)
    """The combined output of all processes, including those that have exited."""
    cwd: Path | None = None

    def _on_line(self, child: ChildProcess, line: OutputLine) -> None:
        self.history.append(line)
        self.listener(child, line)

    async def start(self, name: str, *arguments: str | Path, module: str = "mesh") -> ChildProcess:
        """Start `python -m module` with these arguments. `name` labels the process in the demo's output."""
        process = await trio.lowlevel.open_process(
            command_line(*arguments, module=module),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd=self.cwd,
            env=_environment(),
        )
        child = ChildProcess(name, process, self._on_line)
        self.running.append(child)
        self.nursery.start_soon(child.read_output)
        return child

    def discard_output(self) -> None:
        """Forget all output so far. Earlier values of `since` become invalid."""
        self.history.clear()
        for child in self.running:
            child.output.clear()
            child.errors.clear()

    async def stop_all(self) -> None:
        with trio.CancelScope(shield=True):
            async with trio.open_nursery() as nursery:
                for child in self.running:
                    nursery.start_soon(child.stop)
        self.running.clear()


@asynccontextmanager
async def open_processes(listener: Listener = lambda *_: None, cwd: Path | None = None) -> AsyncIterator[ProcessGroup]:
    """Yield a group whose processes and tasks are stopped after the block."""
    async with trio.open_nursery() as nursery:
        children = ProcessGroup(nursery, listener, cwd=cwd)
        try:
            yield children
        finally:
            await children.stop_all()
        nursery.cancel_scope.cancel()


def _environment() -> dict[str, str]:
    """Keep a demo on this machine, and apart from its real event: it inherits no settings and saves no default."""
    settings = {DIRECTORY_VARIABLE, VENUE_VARIABLE, *(spec.variable for spec in SETTING_SPECS)}
    inherited = {name: value for name, value in os.environ.items() if name not in settings}
    isolated = {"no_proxy": "*", MACHINE_FILE_VARIABLE: "/nonexistent/device.toml", STATE_VARIABLE: os.devnull}
    return inherited | isolated | LEAVE_SLEEP_ALONE


def command_line(*arguments: str | Path, module: str = "mesh") -> list[str]:
    return [sys.executable, "-m", module, *map(str, arguments)]


async def run(*arguments: str | Path, exit_code: int = 0) -> str:
    """Run a tapmesh command and return its output. Raises :class:`DemoFailed` unless it ends with `exit_code`."""
    command = " ".join(map(str, arguments[:2]))
    async with waiting_for(f"'tapmesh {command}' to finish"):
        result = await trio.run_process(
            command_line(*arguments), capture_stdout=True, capture_stderr=True, check=False, env=_environment()
        )
    if result.returncode != exit_code:
        stderr = result.stderr.decode("utf-8", "replace").strip()
        raise DemoFailed(f"'tapmesh {command}' exited with {result.returncode}, not {exit_code}. {stderr}".strip())
    return result.stdout.decode("utf-8", "replace")


async def run_json(*arguments: str | Path) -> Any:
    """Like :func:`run`, but add `--json` and parse the output."""
    return json.loads(await run(*arguments, "--json"))
