"""Executables through which shells, the demo and the benchmarks start their programs on the fork server."""

import os
import platform
import shlex
import signal
import sys
from functools import partial

import trio
from trio.lowlevel import open_process

from tests.support.paths import TREE
from tests.support.processes import fork_client
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import PYTHON, fork_server_address


def _write_script(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n", encoding="utf-8")
    path.chmod(0o755)


def _client(*arguments, tree=TREE):
    return [PYTHON, "-IS", fork_client.__file__, fork_server_address(tree), *arguments]


def install_command(directory):
    """Create `bin/tapmesh`, which runs this source tree."""
    if platform.system() == "Linux":
        command = _client("tapmesh", TAPMESH)
    else:
        command = [PYTHON, "-c", "from mesh.cli import main; main(prog_name='tapmesh')"]
    _write_script(directory / "bin" / "tapmesh", f'exec {shlex.join(command)} "$@"')


def fork_modules(monkeypatch, directory):
    """Fork every `python -m MODULE` that this process starts from now on."""
    if platform.system() != "Linux":
        return
    python = directory / "python"
    _write_script(python, f'[ "$1" = -m ] || exec {shlex.quote(PYTHON)} "$@"\nexec {shlex.join(_client())} "$@"')
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setattr(trio.lowlevel, "open_process", _open_process)


async def _open_process(command, **options):
    """Let the caller measure and kill the forked process, rather than its client."""
    if command[:2] != [sys.executable, "-m"]:
        return await open_process(command, **options)
    command = _client(*command[1:], tree=options.get("cwd") or TREE)  # `-m` prefers the source in that directory.
    ours, theirs = os.pipe()
    async with trio.lowlevel.FdStream(ours) as pid_pipe:
        options["env"] = {**options.get("env", os.environ), fork_client.PID_PIPE_VARIABLE: str(theirs)}
        try:
            process = await open_process(command, pass_fds=[theirs], **options)
        finally:
            os.close(theirs)
        with trio.CancelScope(shield=True):
            return _ForkedProcess(process, int(await pid_pipe.receive_some()))


class _ForkedProcess:
    """A client's `trio.Process`, with the id of the process that it stands in for."""

    def __init__(self, client, pid):
        self._client, self.pid = client, pid
        self.send_signal = partial(fork_client.send_signal, pid)
        self.kill = partial(self.send_signal, signal.SIGKILL)

    def __getattr__(self, name):
        return getattr(self._client, name)
