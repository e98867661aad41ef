"""Run third-party servers so that no process outlives the test, even if pytest is killed. Linux only.

Each server runs under a supervisor: this file, run as a script. The supervisor adopts orphans, such as the PostgreSQL
that Patroni detaches, and kills all its descendants when its standard input closes.
"""

import ctypes
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


def unprivileged():
    """Return the `subprocess` options that run a program as `nobody` under root. PostgreSQL refuses root."""
    if os.geteuid() != 0:
        return {}
    import pwd  # noqa: PLC0415 - the suite must load on Windows

    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


class Daemon:
    """A running server and its child processes. Leaving the `with` block kills them."""

    def __init__(self, command, log, environment=None, *, as_root=False):
        """Start `command` with only the given environment, in the directory of the file `log`."""
        self.log = log
        user = {} if as_root else unprivileged()
        # Only the server drops its privileges: another user may be unable to run this Python.
        drop = ["setpriv", f"--reuid={user['user']}", f"--regid={user['group']}", "--clear-groups"] if user else []
        variables = {"PATH": "/usr/bin:/bin", "LANG": "C.UTF-8", "HOME": log.parent, **(environment or {})}
        with log.open("ab") as output:
            self._supervisor = subprocess.Popen(
                [sys.executable, "-I", "-S", __file__, *drop, *command],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                cwd=log.parent,
                env={name: str(value) for name, value in variables.items()},
                start_new_session=True,  # Ctrl-C must not end the supervisor before its descendants.
            )

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        self.kill()
        if error is not None:
            error.add_note(f"--- {self.log}\n{self.log.read_text(errors='replace')[-1500:]}")

    def send_signal(self, number):
        """Signal every process of the server."""
        _signal_descendants(self._supervisor.pid, number)

    def kill(self):
        """Kill every process of the server at once, as if its machine had lost power."""
        self._supervisor.stdin.close()
        self._supervisor.wait()


def _descendants(ancestor):
    children = {}
    for process in Path("/proc").iterdir():
        with suppress(OSError, ValueError):  # It has exited, or is not a process.
            parent = (process / "stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(process.name))
    found = children.get(ancestor, [])
    for pid in found:
        found.extend(children.get(pid, []))
    return found


def _signal_descendants(ancestor, number):
    pids = _descendants(ancestor)
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
    return pids


def _reap(*_):
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def _supervise(command):
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    signal.signal(signal.SIGCHLD, _reap)
    os.posix_spawnp(command[0], command, os.environ, file_actions=[(os.POSIX_SPAWN_OPEN, 0, os.devnull, 0, 0)])
    sys.stdin.read()
    _signal_descendants(os.getpid(), signal.SIGSTOP)  # No process may react to the death of another.
    while _signal_descendants(os.getpid(), signal.SIGKILL):
        _reap()


if __name__ == "__main__":
    _supervise(sys.argv[1:])
