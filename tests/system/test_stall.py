"""Run the code blocks of docs/tutorials/stall.md, and test a stall's errors and merged reports.

A block's info string gives its type: `sh` runs to completion, `sh running` is the register, `typed` is its input,
`stop` is Ctrl-C, and `sh elsewhere` runs on another machine. The test supplies a free port and a directory for
/media/stick, and types the recovery key.
"""

import csv
import json
import os
import re
import select
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final
from urllib.request import urlopen

import pytest

from gateway.office.recovery_key import PART_CHARS
from tests.support.backups import KEY_PATTERN
from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE
from tests.support.processes.commands import READER, STALL
from tests.support.processes.deployment import create_office, enrol
from tests.support.processes.manual import Terminal
from tests.support.processes.nodes import LOOPBACK, stop, until_in_sync
from tests.support.processes.programs import Program, run, run_ok, unwrap
from tests.support.wording import Prompt

PAGE: Final = TREE / "docs/tutorials/stall.md"
REPORT: Final = "mesh.commands.report:report"
_FENCE: Final = re.compile(r"^```(?P<words>\S[^\n]*)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
_ANSWERS: Final = {"float": Prompt.OPENING_FLOAT, "order": "take the payment", "cash": "GREEN", "count": "DIFFERENCE"}
"""The expected response to each typed order."""


def listening(pid: int) -> list[str]:
    """Return a process's listening addresses, in the hexadecimal notation of /proc."""
    links = [str(path.readlink()) for path in Path(f"/proc/{pid}/fd").iterdir() if path.is_symlink()]
    found = []
    for name in ("tcp", "tcp6", "udp", "udp6"):
        for line in Path(f"/proc/{pid}/net/{name}").read_text(encoding="ascii").splitlines()[1:]:
            _, local, _, state, *_ = fields = line.split()
            if f"socket:[{fields[9]}]" in links and (state == "0A" or name.startswith("udp")):
                found.append(local)
    return found


class StallMachine:
    """The seller's machine: a directory, a browser, and the register once it runs."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.printed: list[str] = []
        self.register: Terminal | None = None
        for name in ("bin", "stick", "here", "elsewhere"):
            (directory / name).mkdir()
        code = "from mesh.cli import main; main(prog_name='tapmesh')"
        self._script("tapmesh", f'exec {sys.executable} -c "{code}" "$@"')
        self._script("browser", f'echo "$1" > {directory}/browsed')
        os.mkfifo(directory / "browsed")
        self._browsed = os.open(directory / "browsed", os.O_RDWR)
        (directory / "machine.toml").write_text('screen = "0"\n', encoding="utf-8")
        self.environment = {
            **os.environ,
            "PATH": f"{directory}/bin:{os.environ['PATH']}",
            "PYTHONPATH": str(TREE),
            "HOME": str(directory),
            "TAPMESH_SETTINGS": str(directory / "machine.toml"),
            "BROWSER": f"{directory}/bin/browser %s",
        }

    def _script(self, name: str, text: str) -> None:
        path = self.directory / "bin" / name
        path.write_text(f"#!/bin/sh\n{text}\n", encoding="utf-8")
        path.chmod(0o755)

    def execute(self, words: str, text: str) -> None:
        text = text.replace("/media/stick", str(self.directory / "stick"))
        match words.split():
            case ["sh", "running"]:
                command = ["bash", "-c", f"exec {text}"]
                self.register = Terminal(command, self.directory / "here", self.environment)
                self.register.until("Ctrl-C only stops")
                assert len(listening(self.register.process.pid)) == 1, "nothing but the page"
                self._browse()
            case ["sh", *where]:
                self._run(text, self.directory / (where[0] if where else "here"))
            case ["typed"]:
                assert self.register is not None
                for line in text.splitlines():
                    self.register.type(line)
                    self.register.until(_ANSWERS[line.split()[0]])
            case ["stop"]:
                assert self.register is not None
                assert self.register.interrupt() == 0
                self.register.close()
                self.printed += self.register.seen
            case _:
                raise AssertionError(words)

    def _browse(self) -> None:
        """Follow the redirect file given to the browser, which keeps the key out of the process list."""
        assert select.select([self._browsed], [], [], DEADLINE_S)[0], "the browser was not started"
        opened = os.read(self._browsed, 4096).decode().strip()
        assert opened.startswith(self.directory.as_uri()) and "#" not in opened
        with urlopen(opened) as launched:
            address = re.search(r"http://127[^#]+", launched.read().decode())
        assert address is not None
        with urlopen(address[0]) as page:
            assert page.status == 200

    def close(self) -> None:
        os.close(self._browsed)
        if self.register is not None:
            self.register.close()

    def _run(self, script: str, where: Path) -> None:
        key = "".join(KEY_PATTERN.findall("".join(self.printed))[:1])
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script.replace("--confirm END", f"--confirm {key[-PART_CHARS:]}")],
            input=key,
            check=False,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            cwd=where,
            env=self.environment,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        self.printed.append(done.stdout)


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[StallMachine]:
    made = StallMachine(tmp_path)
    yield made
    made.close()


@pytest.mark.proves("S3.1", "S3.3", "S3.12")
@pytest.mark.journey
def test_a_stall_sells_as_the_page_says(machine: StallMachine) -> None:
    for match in _FENCE.finditer(PAGE.read_text(encoding="utf-8")):
        machine.execute(match["words"], match["text"])
    printed = "".join(machine.printed)
    assert "change EUR 9.00" in printed
    assert re.search(r"DIFFERENCE +0\.00", printed)
    assert "Crêpe sugar: EUR 3.80, was EUR 3.50" in printed and "removed: Cider 25 cl" in printed
    assert "Restored the stall" in printed and "Cider 25 cl" in printed.partition("Restored the stall")[2]
    with (machine.directory / "here" / "takings.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = list(csv.DictReader(file))
    assert {(row["product"], row["number"], row["amount"], row["VAT"], row["paid by"]) for row in rows} == {
        ("Crêpe sugar", "2", "7.00", "0.64", "cash"),
        ("Cider 25 cl", "1", "4.00", "0.67", "cash"),
    }


# -- What can go wrong -------------------------------------------------------------------------------------------------

PRICES: Final = "product,price,vat\nBeer,6.50,20\n=1+1,2.00,10\n"


@pytest.fixture(scope="module")
def stall(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A closed stall, created by repeating a command that first failed on a busy port."""
    directory = tmp_path_factory.mktemp("market") / "stall"
    prices = directory.with_name("prices.csv")
    prices.write_text(PRICES, encoding="utf-8")
    first = ("open", directory, "--name", "Marie", "--prices", prices, "--json", "--no-browser")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        refused = run(STALL, *first, "--screen", str(taken.getsockname()[1]))
    assert refused.returncode == 2 and "is in use by another program" in refused.stderr
    with Program(STALL, *first, "--screen", "0") as register:
        register.until("screen")
        again = run(STALL, "open", directory, "--json")
        assert again.returncode == 2 and "is already running" in again.stderr and "screen.html" in again.stderr
        stop([register])
    return directory


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("open", "new"), "To create one, give its name"),
        (("open", "new", "--name", " "), "invalid stall name"),
        (("open", "new", "--name", "x" * 65), "invalid stall name"),
        (("open", "new", "--name", "Marie", "--currency", "ERU"), "Did you mean EUR?"),
        (("open", "new", "--name", "Marie", "--prices", "wrong.csv"), "line 2: 'dear' is not an amount of EUR"),
        (("open", "new", "--name", "Marie", "--prices", "none.csv"), "the price list cannot be read"),
        (("open", "else", "--name", "Marie"), "is not a stall"),
        (("open", "no/where", "--name", "Marie"), "No such file or directory"),
        (("open", "stall", "--name", "Ben"), "is called 'Marie' and cannot be renamed"),
        (("open", "stall", "--currency", "CHF"), "sells in EUR"),
        (("prices", "wrong.csv", "stall"), "line 2: 'dear' is not an amount of EUR"),
        (("prices", "prices.csv", "new"), "there is no stall in"),
    ],
)
@pytest.mark.full
def test_invalid_arguments_are_reported_and_change_nothing(
    stall: Path, monkeypatch: pytest.MonkeyPatch, arguments: tuple[str, ...], message: str
) -> None:
    monkeypatch.chdir(stall.parent)
    Path("wrong.csv").write_text("product,price\nBeer,dear\n", encoding="utf-8")
    Path("else").mkdir(exist_ok=True)
    before = sorted(stall.parent.iterdir())
    done = run(STALL, *arguments)
    assert done.returncode == 2
    assert message in unwrap(done.stderr)
    assert sorted(stall.parent.iterdir()) == before


@pytest.mark.full
def test_full_disk_leaves_no_partial_stall(tmp_path: Path, require_program: Callable[[str], str]) -> None:
    # A file size limit simulates a full disk.
    full = (require_program("prlimit"), "--fsize=20000", "--")
    done = run("tests.support.processes.wrapper:enter", *full, STALL, "open", tmp_path / "stall", "--name", "Marie")
    assert done.returncode == 4
    assert "writing to the disk failed" in unwrap(done.stderr)
    assert list(tmp_path.iterdir()) == []


# -- Reports -----------------------------------------------------------------------------------------------------------


def reported(directory: Path, *options: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in run_ok(REPORT, directory, "--json", *options).splitlines()]


@pytest.mark.proves("S3.12", "S3.14")
@pytest.mark.full
def test_a_register_reports_the_same_offline_and_where_its_log_was_merged(tmp_path: Path) -> None:
    office = create_office(tmp_path / "office")
    bars = [enrol(office, name, "reader") for name in ("Bar A", "Bar B")]
    sells = ("run", "--device", "none", "--json", "--no-mdns", *LOOPBACK)
    with Program(READER, *sells, "--dir", bars[0]) as first:
        port = first.until("ready")["port"]
        for line, event in (
            ("float 50", "drawer"),
            *(("sale 6.50", "amber"), ("cash 10", "paid")),
            *(("count 56.50", "report"), ("float 20", "drawer")),
            *(("sale 3", "amber"), ("cash", "paid")),
        ):
            first.type(line)
            first.until(event)
        alone = reported(bars[0])
        with Program(READER, *sells, "--dir", bars[1], "--peer", f"127.0.0.1:{port}") as second:
            until_in_sync(second, "Bar A")
            stop([second])
        stop([first])
    merged = reported(bars[1], "--of", "bar a")
    for day in merged:  # Bar B has only stopped, so its copy also waits for its own close.
        day["waiting_for"] = [one for one in day["waiting_for"] if one["device"] != "Bar B"]
    assert merged == alone
    assert [(one["z"], one["sold_minor"], one["ties_out"]) for one in merged] == [(1, 650, True), (None, 300, True)]
    assert reported(bars[1]) == []
