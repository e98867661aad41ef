"""Runs the commands of the manual on the machines of a virtual LAN."""

import os
import queue
import re
import secrets
import signal
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from gateway.office.recovery_key import PART_CHARS
from tests.support.backups import KEY_PATTERN
from tests.support.deadline import DEADLINE_S
from tests.support.manual_figures import read_section
from tests.support.paths import TREE
from tests.support.processes.programs import next_line
from tests.support.wording import Prompt, ShiftNotice

DOCS: Final = TREE / "docs"
POSTGRESQL_PAGE: Final = DOCS / "administration/postgresql.md"
"""It has its own machines, and tests/system/test_operating_postgresql.py runs it."""
ADDRESSES: Final = {"office": "192.0.2.10", "ledger": "192.0.2.20", "bar-a": "192.0.2.31", "bar-b": "192.0.2.32"}
NAMES: Final = {"ledger": "Laptop", "bar-a": "Bar A", "bar-b": "Bar B"}
NFC_PORT: Final = 54321
ANSWERS: Final = {
    "sign": "is signed in",
    "float": Prompt.OPENING_FLOAT,
    "order": "tap a wristband",
    "cash": "change EUR 7.25",
    "close": ShiftNotice.NIGHT_CLOSED.format(night=1),
    "count": f"DIFFERENCE{'0.00':>19}",
}
"""Expected responses to the orders that need no wristband."""
_FENCE: Final = re.compile(
    r"^```(?P<what>sh|typed|stop) (?P<words>[^\n]+)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL
)


@dataclass(frozen=True)
class Block:
    """One block of the page."""

    kind: str
    machines: tuple[str, ...]
    running: bool
    text: str


def read_sections(page: str, *headings: str) -> str:
    return "\n".join(read_section(page, heading) for heading in headings)


def blocks(text: str) -> list[Block]:
    found = []
    for match in _FENCE.finditer(text):
        *machines, last = match["words"].split()
        running = last == "running"
        found.append(Block(match["what"], tuple(machines if running else [*machines, last]), running, match["text"]))
    assert len(re.findall(r"^```\S", text, re.MULTILINE)) == len(found), "every block with an info string is run"
    return found


def plain_commands(text: str) -> list[str]:
    """Return the commands in the blocks without an info string, which a test of their own runs."""
    return [
        line for block in text.split("```")[1::2] for line in block.splitlines() if re.match("sudo |tapmesh ", line)
    ]


class Terminal:
    """A running command with line-based input and output."""

    def __init__(self, command: list[str], cwd: Path, environment: dict[str, str]) -> None:
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            bufsize=1,
            cwd=cwd,
            env=environment,
        )
        self.seen: list[str] = []
        self._lines: queue.Queue[str] = queue.Queue()
        self._reading = threading.Thread(target=self._read, daemon=True)
        self._reading.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self._lines.put(line)
        self._lines.put("")

    def until(self, *words: str) -> str:
        """Return the next line that contains one of these phrases."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            line = next_line(self._lines, deadline)
            self.seen.append(line)
            assert line, f"ended before it said {words}: {''.join(self.seen)}"
            if any(word in line for word in words):
                return line

    def type(self, line: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(f"{line}\n")
        self.process.stdin.flush()

    def interrupt(self) -> int:
        """Send SIGINT, and return the exit code."""
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(timeout=DEADLINE_S)

    def close(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait(timeout=DEADLINE_S)
        self._reading.join()
        for pipe in (self.process.stdin, self.process.stdout):
            assert pipe is not None
            pipe.close()


@dataclass
class Machines:
    """Machines on one switch, their directories, and what runs on them."""

    ip: str
    directory: Path
    run_id: str = field(default_factory=lambda: secrets.token_hex(3))
    terminals: dict[str, Terminal] = field(default_factory=dict)
    codes: dict[str, str] = field(default_factory=dict)
    """Join codes by device name."""
    printed: list[str] = field(default_factory=list)

    def namespace(self, machine: str) -> str:
        return f"tapmesh-{self.run_id}-{machine}"

    def run_ip(self, *arguments: str) -> None:
        done = subprocess.run([self.ip, *arguments], check=False, capture_output=True, text=True)
        assert done.returncode == 0, f"ip {' '.join(arguments)}: {done.stderr}"

    def build(self) -> None:
        switch = self.namespace("switch")
        self.run_ip("netns", "add", switch)
        self.run_ip("-n", switch, "link", "add", "switch", "type", "bridge")
        self.run_ip("-n", switch, "link", "set", "switch", "up")
        for number, (machine, address) in enumerate(ADDRESSES.items()):
            there, here = self.namespace(machine), f"port{number}"
            self.run_ip("netns", "add", there)
            self.run_ip(
                *f"link add tm{self.run_id}{number} netns {there} type veth peer name {here} netns {switch}".split()
            )
            self.run_ip("-n", switch, "link", "set", here, "master", "switch", "up")
            self.run_ip("-n", there, "address", "add", f"{address}/24", "dev", f"tm{self.run_id}{number}")
            self.run_ip("-n", there, "link", "set", f"tm{self.run_id}{number}", "up")
            self.run_ip("-n", there, "link", "set", "lo", "up")
            (self.directory / machine / "var").mkdir(parents=True)
        (self.directory / "stick").mkdir()

    def remove(self) -> None:
        for terminal in self.terminals.values():
            terminal.close()
        for machine in ("switch", *ADDRESSES):
            subprocess.run([self.ip, "netns", "delete", self.namespace(machine)], check=False, capture_output=True)

    def command(self, machine: str, script: str) -> list[str]:
        return [self.ip, "netns", "exec", self.namespace(machine), "bash", "-euo", "pipefail", "-c", script]

    def environment(self, machine: str) -> dict[str, str]:
        return {
            **os.environ,
            "PATH": f"{self.directory}/bin:{os.environ['PATH']}",
            "PYTHONPATH": str(TREE),
            "HOME": str(self.directory / machine),
            "TAPMESH_SETTINGS": str(self.directory / machine / "none.toml"),
            "TAPMESH_DEVICE": f"udp:127.0.0.1:{NFC_PORT}",
        }

    @property
    def recovery_key(self) -> str:
        """The key on the sheet, once a command has printed it."""
        return "".join(KEY_PATTERN.findall("".join(self.printed))[:1])

    def substitute(self, machine: str, text: str) -> str:
        """Substitute this run's directories, join code and recovery key."""
        home = self.directory / machine
        paths = {"/var/lib/tapmesh": home / "var", "/media/stick": self.directory / "stick"}
        text = re.sub("|".join(paths), lambda path: str(paths[path[0]]), text.replace("sudo -u tapmesh ", ""))
        text = text.replace("--confirm END", f"--confirm {self.recovery_key[-PART_CHARS:]}")
        return text.replace("tapmesh join CODE", f"tapmesh join {self.codes.get(NAMES.get(machine, ''), 'CODE')}")

    def execute(self, block: Block) -> None:
        match block.kind:
            case "sh" if block.running:
                for machine in block.machines:
                    self.start(machine, block.text)
            case "sh":
                for machine in block.machines:
                    self.run(machine, block.text)
            case "typed":
                self.type(block.machines[0], block.text.splitlines())
            case "stop":
                self.stop(*block.machines)
            case _:
                raise AssertionError(block.kind)

    def stop(self, *machines: str) -> None:
        ended = [self.terminals[machine].interrupt() for machine in machines]
        assert ended == [0] * len(ended), [self.terminals[machine].seen for machine in machines]
        for machine in machines:
            self.terminals.pop(machine).close()

    def run(self, machine: str, text: str) -> None:
        script = self.substitute(machine, text)
        done = subprocess.run(
            self.command(machine, script),
            check=False,
            input=self.recovery_key if "venue restore" in script else None,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            cwd=self.directory / machine,
            env=self.environment(machine),
        )
        assert done.returncode == 0, f"on {machine}: {script}\n{done.stdout}{done.stderr}"
        self.printed.append(done.stdout)
        found = re.findall(r"^((?:\w{5}-){4}\w{5})  (.+?)  ", done.stdout, re.MULTILINE)
        self.codes.update({name: code for code, name in found})

    def start(self, machine: str, text: str) -> None:
        command = self.command(machine, f"exec {self.substitute(machine, text)}")
        terminal = Terminal(command, self.directory / machine, self.environment(machine))
        self.terminals[machine] = terminal
        terminal.until("READY", "STANDBY")

    def type(self, machine: str, lines: list[str]) -> None:
        terminal = self.terminals[machine]
        for line in lines:
            if (answer := ANSWERS.get(line.split()[0])) is not None:
                terminal.type(line)
                terminal.until(answer)
            else:
                terminal.type(line)
                terminal.until("tap a wristband")
                self.hold_wristband(machine, terminal)

    def hold_wristband(self, machine: str, terminal: Terminal) -> None:
        script = f"exec tapmesh wristband run --port {NFC_PORT} --image band"
        band = Terminal(self.command(machine, script), self.directory / machine, self.environment(machine))
        try:
            assert "GREEN" in terminal.until("GREEN", "RED", "AMBER")
        finally:
            band.close()
