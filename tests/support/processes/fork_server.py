"""A fork server that starts commands with their modules already imported. Linux only.

The tests start hundreds of programs, and imports cost each half a second of CPU time. Every pytest worker therefore has
one server per version, which forks children with their own arguments, environment, directory and standard streams.
:mod:`tests.support.processes.programs` is the client::

    request     = JSON [module, name, arguments, environment, directory]
    descriptors = stdin, stdout, stderr, status pipe
    status pipe = one line with the process id, then one with the exit code
"""

from __future__ import annotations

import gc
import json
import math
import os
import signal
import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path

_REQUEST_BYTES_MAX = 1 << 20
_DEFERRED_IMPORTS = {
    "gateway.cli": ("gateway.own_ledger", "gateway.upstreams.http_client"),
    "mesh.cli": ("mesh.commands.settings",),
    "reader.cli": ("reader.program.run",),
}
"""Slow imports that a module's commands make only when they run."""
DISK_SPEED_LIMITS = (
    ("mesh.shell.doctor.device", "FSYNC_MS_GOOD"),
    ("mesh.shell.service.heartbeats", "SLOW_WRITE_S"),
    ("reader.program.disk_check", "WRITE_MS_MAX"),
)
"""Lifted in the children, since a busy machine slows even a write to memory. Tests of these limits simulate a disk."""


@cache
def _import_subcommand(name: str) -> None:
    for point in entry_points(group="tapmesh.commands", name=name):
        point.load()


@cache
def _import_deferred(module: str) -> None:
    for name in _DEFERRED_IMPORTS[module]:
        if Path(*name.split(".")).with_suffix(".py").exists():  # Releases have other modules.
            import_module(name)


def _lift_disk_speed_limits() -> None:
    for module, limit in DISK_SPEED_LIMITS:
        if module in sys.modules:
            setattr(sys.modules[module], limit, math.inf)


def serve(requests: socket.socket) -> Callable[[], object]:
    """Fork for each request until the socket closes. Only the children return, with the command to run."""
    status_pipes: dict[int, int] = {}

    def report_exits(*_: object) -> None:
        while status_pipes:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:  # A nested call of this handler has reaped the last child.
                return
            if not pid:
                return
            status_pipe = status_pipes.pop(pid, None)
            if status_pipe is None:
                continue  # A subprocess that a library started on import.
            with suppress(BrokenPipeError):  # The client has closed the pipe.
                os.write(status_pipe, b"%d\n" % os.waitstatus_to_exitcode(status))
            os.close(status_pipe)

    signal.signal(signal.SIGCHLD, report_exits)
    while True:
        request, descriptors, *_ = socket.recv_fds(requests, _REQUEST_BYTES_MAX, 4)
        if not request:
            sys.exit()
        module, name, arguments, environment, directory = json.loads(request)
        command: Callable[[], object] = getattr(import_module(module), name)
        if module == "mesh.cli" and arguments:
            _import_subcommand(arguments[0])
        for loaded in sorted(_DEFERRED_IMPORTS.keys() & sys.modules.keys()):
            _import_deferred(loaded)
        gc.freeze()  # Otherwise each child copies these objects' pages when it collects garbage.
        *streams, status_pipe = descriptors
        # Defer SIGCHLD until the child's status pipe is registered.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
        pid = os.fork()
        if not pid:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})
            requests.close()
            for target, stream in enumerate(streams):
                os.dup2(stream, target)
            for descriptor in (*descriptors, *status_pipes.values()):
                os.close(descriptor)
            os.chdir(directory)
            os.environ.clear()
            os.environ.update(environment)
            time.tzset()
            sys.argv = ["-c", *arguments]
            return command
        os.write(status_pipe, b"%d\n" % pid)
        status_pipes[pid] = status_pipe
        for stream in streams:
            os.close(stream)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})


if __name__ == "__main__":
    _run = serve(socket.socket(fileno=int(sys.argv[1])))
    # A shell's background jobs inherit an ignored SIGINT.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.modules["__main__"].__package__ = None  # As for `python -c`: usage texts name the program by it.
    _lift_disk_speed_limits()
    _run()
