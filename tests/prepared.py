"""Starts our commands in processes that have everything imported already. Linux only.

The tests start hundreds of programs, and importing takes each of them half a second of computing. So every worker of
pytest has one process that imports what it is asked to run, and forks: what comes of that has its own arguments,
environment, directory and standard streams, and ends as any program does. :mod:`tests.programs` is the other end::

    request = JSON [module, name, arguments, environment, directory], and descriptors: input, output, errors, word
    word    = process id, and once it has ended its exit code, a line each
"""

from __future__ import annotations

import gc
import json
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

_REQUEST_BYTES_MAX = 1 << 20


@cache
def _import_subcommand(name: str) -> None:
    for point in entry_points(group="tapmesh.commands", name=name):
        point.load()


def serve(requests: socket.socket) -> Callable[[], object]:
    """Fork for each request until nobody can ask any more. Returns in the children, with what they are to do."""
    words: dict[int, int] = {}

    def tell_ends(*_: object) -> None:
        while words:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return
            word = words.pop(pid, None)
            if word is None:
                continue  # A library that is being imported asked a program of its own.
            with suppress(BrokenPipeError):  # Whoever started it does not want to know.
                os.write(word, b"%d\n" % os.waitstatus_to_exitcode(status))
            os.close(word)

    signal.signal(signal.SIGCHLD, tell_ends)
    while True:
        request, descriptors, *_ = socket.recv_fds(requests, _REQUEST_BYTES_MAX, 4)
        if not request:
            sys.exit()
        module, name, arguments, environment, directory = json.loads(request)
        command: Callable[[], object] = getattr(import_module(module), name)
        if module == "mesh.cli" and arguments:
            _import_subcommand(arguments[0])
        gc.freeze()  # Otherwise each child copies these objects' pages when it collects garbage.
        *streams, word = descriptors
        # An end must not be told before it is known whose it is.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
        pid = os.fork()
        if not pid:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})
            requests.close()
            for place, stream in enumerate(streams):
                os.dup2(stream, place)
            for descriptor in (*descriptors, *words.values()):
                os.close(descriptor)
            os.chdir(directory)
            os.environ.clear()
            os.environ.update(environment)
            time.tzset()
            sys.argv = ["-c", *arguments]
            return command
        os.write(word, b"%d\n" % pid)
        words[pid] = word
        for stream in streams:
            os.close(stream)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})


if __name__ == "__main__":
    _run = serve(socket.socket(fileno=int(sys.argv[1])))
    # What a shell runs in the background, and all that it starts, would ignore an interrupt.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.modules["__main__"].__package__ = None  # As for `python -c`: usage texts name the program by it.
    _run()
