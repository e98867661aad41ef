"""A fork server that starts commands with their modules already imported. Linux only.

The tests start thousands of programs, and imports cost each up to a second of CPU time. Every pytest worker therefore
has one server per version, which forks a child for each datagram from :mod:`tests.support.processes.fork_client`::

    request     = JSON {command, argv, environment, directory}; a command is MODULE:FUNCTION, or a MODULE to run
    descriptors = stdin, stdout, stderr, network namespace, status pipe
    status pipe = one line with the process id, then one with the exit code

A child is killed when its client closes the status pipe, and when the pytest worker exits.
"""

import atexit
import ctypes
import gc
import json
import math
import os
import runpy
import select
import signal
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path

from tests.support.processes import held_panels
from tests.support.processes.subcommand import run_subcommand

_REQUEST_BYTES_MAX = 1 << 20
_SUBCOMMAND_POSITIONS = {"mesh": 0, "mesh.cli": 0, "mesh.demo.shifted_clock": 1}
"""The modules that run `tapmesh`, and which of their arguments names the subcommand."""
_DEFERRED_IMPORTS = {
    "gateway.cli": ("gateway.own_ledger", "gateway.upstreams.http_client"),
    "gateway.settlement.opening": ("gateway.settlement.postgres.store",),
    "mesh.cli": ("mesh.commands.settings",),
    "mesh.commands.night": ("mesh.payments.service.night_archive",),
    "reader.cli": ("reader.program.run", "mesh.payments.courier.policy", "mesh.courier.exchange"),
    "reader.cli_stall": ("reader.program.run", "reader.program.stall_setup"),
    "reader.cli_wristband": ("reader.chips.emulator",),
}
"""Slow imports that a module's commands make only when they run."""
DISK_SPEED_LIMITS = (
    ("mesh.payments.doctor.device", "FSYNC_MS_GOOD"),
    ("mesh.payments.service.heartbeats", "SLOW_WRITE_S"),
    ("reader.program.disk_check", "WRITE_MS_MAX"),
)
"""Lifted in the children, since a busy machine slows even a write to memory. Tests of these limits simulate a disk."""


def set_namespace(descriptor: int) -> None:
    """Move this thread into a namespace."""
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, 0):
        raise OSError(ctypes.get_errno(), "setns failed")


@cache
def _subcommands():
    import_module("mesh.cli").main.list_commands(None)  # The group keeps its own list.
    return entry_points(group="tapmesh.commands")


@cache
def _import_deferred(module: str) -> None:
    for name in _DEFERRED_IMPORTS[module]:
        if Path(*name.split(".")).with_suffix(".py").exists():  # Releases have other modules.
            import_module(name)


def _load(command: str, arguments: list[str]) -> Callable[[], object]:
    """Import what a command needs, and return a function that runs it."""
    module, _, function = command.partition(":")
    imported = import_module(module)
    if module in _SUBCOMMAND_POSITIONS:
        for name in arguments[_SUBCOMMAND_POSITIONS[module] :][:1]:
            for point in _subcommands().select(name=name):
                point.load()
    for loaded in sorted(_DEFERRED_IMPORTS.keys() & sys.modules.keys()):
        _import_deferred(loaded)
    gc.freeze()  # Otherwise each child copies these objects' pages when it collects garbage.
    return partial(run_subcommand, getattr(imported, function)) if function else partial(_run_module, module)


def _run_module(module: str) -> None:
    if not hasattr(sys.modules[module], "__path__"):
        del sys.modules[module]  # Otherwise runpy warns.
    runpy.run_module(module, run_name="__main__", alter_sys=True)


def _report_exits(status_pipes: dict[int, int]) -> None:
    for status_pipe, pid in list(status_pipes.items()):
        exited, status = os.waitpid(pid, os.WNOHANG)
        if exited:
            _report(status_pipe, os.waitstatus_to_exitcode(status))
            os.close(status_pipe)
            del status_pipes[status_pipe]


def _report(status_pipe: int, number: int) -> None:
    with suppress(BrokenPipeError):
        os.write(status_pipe, b"%d\n" % number)


def _set_up_child(request, streams: list[int], namespace: int) -> None:
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell's background jobs inherit an ignored SIGINT.
    for target, stream in enumerate(streams):
        os.dup2(stream, target)
    if not os.path.samestat(os.fstat(namespace), Path("/proc/self/ns/net").stat()):
        set_namespace(namespace)
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    sys.argv = request["argv"]
    sys.modules["__main__"].__package__ = None  # As for `python -c`: usage texts name the program by it.
    for module, limit in DISK_SPEED_LIMITS:
        if module in sys.modules:
            setattr(sys.modules[module], limit, math.inf)
    held_panels.install()


def serve(requests: socket.socket, lifeline: int) -> Callable[[], object]:
    """Fork for each request until the pipe `lifeline` closes. Only the children return, with the command to run."""
    status_pipes: dict[int, int] = {}
    exits, wakeup = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(wakeup)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    while True:
        # The writing end of a pipe counts as readable once the other end is closed.
        ready, _, _ = select.select([requests, lifeline, exits, *status_pipes], [], [])
        for status_pipe, pid in status_pipes.items():
            if status_pipe in ready or lifeline in ready:
                os.kill(pid, signal.SIGKILL)
                os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        if lifeline in ready:
            os._exit(0)
        if exits in ready:
            os.read(exits, select.PIPE_BUF)
            _report_exits(status_pipes)
        if requests not in ready:
            continue
        data, (*streams, namespace, status_pipe), *_ = socket.recv_fds(requests, _REQUEST_BYTES_MAX, 5)
        request = json.loads(data)
        try:
            command = _load(request["command"], request["argv"][1:])
        except Exception:  # noqa: BLE001 - only this command fails, not every later test
            command = partial(sys.exit, traceback.format_exc())
        status_pipes[status_pipe] = pid = os.fork()
        if not pid:
            _set_up_child(request, streams, namespace)
            for descriptor in (requests.detach(), lifeline, exits, wakeup, *streams, namespace, *status_pipes):
                os.close(descriptor)
            return command
        for descriptor in (*streams, namespace):
            os.close(descriptor)
        _report(status_pipe, pid)


def _run(command: Callable[[], object]) -> None:
    """Run a command. After an ordinary exit, skip freeing the modules, which would copy most of the server's memory."""
    try:
        command()
    except SystemExit as end:
        others = set(threading.enumerate()) - {threading.current_thread()}
        if isinstance(end.code, int) and all(thread.daemon for thread in others):
            atexit._run_exitfuncs()
            with suppress(OSError, ValueError):  # Python reports it when it flushes again.
                sys.stdout.flush()
                sys.stderr.flush()
                os._exit(end.code)
        raise


if __name__ == "__main__":
    _run(serve(socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2])))
