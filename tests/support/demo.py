"""Runs the demo as a terminal would, and checks its proofs with the independent verifiers."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile

from tests.support.deadline import DEADLINE_S
from tests.support.processes.programs import eventually

CHECKER = Path(__file__).parents[2] / "tools/audit/double_spend/run.py"


def check_case(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(CHECKER), *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=5 * DEADLINE_S, check=False)


def check_case_in_javascript(node, proof, root):
    command = [node, CHECKER.with_name("verify.mjs"), proof, root]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)


def running_commands(group):
    """Return a process group's command lines by /proc directory. A process that is not reaped yet has none."""
    commands = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(ProcessLookupError, FileNotFoundError):
            if os.getpgid(int(process.name)) == group and (line := (process / "cmdline").read_text()):
                commands[process] = line.split("\0")
    return commands


def listening_hosts(group):
    """Return the local addresses of a process group's TCP and UDP sockets. IPv6 ones stay in hexadecimal."""
    files = set()
    for process in running_commands(group):
        for descriptor in process.glob("fd/*"):
            with suppress(FileNotFoundError):
                files.add(str(descriptor.readlink()))
    tables = [table for name in ("tcp", "tcp6", "udp", "udp6") if (table := Path("/proc/net", name)).exists()]
    rows = [row.split() for table in tables for row in table.read_text().splitlines()[1:]]
    hosts = {row[1].partition(":")[0] for row in rows if f"socket:[{row[9]}]" in files}
    return {socket.inet_ntoa(bytes.fromhex(host)[::-1]) if len(host) == 8 else host for host in hosts}


@contextmanager
def interrupted_demo(*python_arguments, **environment):
    """Yield a demo's process, then press Ctrl-C. It must exit quietly, and leave no process behind."""
    command, options = [sys.executable, *python_arguments], {"env": os.environ | environment, "start_new_session": True}
    with (
        TemporaryFile("w+", encoding="utf-8") as stderr,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, **options) as demo,
    ):
        try:
            yield demo
            assert any("office" in words for words in running_commands(demo.pid).values())
        finally:
            os.killpg(demo.pid, signal.SIGINT)
            demo.communicate(timeout=2 * DEADLINE_S)
            stderr.seek(0)
            sys.stderr.write(errors := stderr.read())
    assert (errors, demo.returncode) == ("", 0)
    assert not [words for words in running_commands(demo.pid).values() if words[0] == sys.executable]
    # Importing nfcpy runs the C compiler to find a library, and an interrupted compiler may outlive its parent.
    eventually(lambda: not running_commands(demo.pid))
