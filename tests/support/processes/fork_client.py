"""The client of :mod:`tests.support.processes.fork_server`. It needs only the standard library, and starts quickly.

As a script it stands in for a command, where a shell or the product starts one::

    python -IS fork_client.py SERVER PROGRAM_NAME COMMAND ARGUMENTS...

It forwards signals to the forked process, and exits as that does.
"""

import json
import os
import signal
import socket
import sys

PID_PIPE_VARIABLE = "TAPMESH_TEST_PID_PIPE"
"""Names a descriptor to which the script writes the id of the forked process."""
_FORWARDED = [one for one in signal.Signals if one.name in {"SIGHUP", "SIGINT", "SIGTERM"}]  # Windows lacks the first.


def fork(server, streams, **request):
    """Start a process in this thread's network namespace. Return its id and its status pipe."""
    status_read, status_write = os.pipe()
    namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
        connection.connect(server)
        socket.send_fds(connection, [json.dumps(request).encode()], [*streams, namespace, status_write])
    os.close(namespace)
    os.close(status_write)
    status = os.fdopen(status_read, encoding="ascii")
    return int(status.readline()), status


def send_signal(pid, number):
    """Signal a forked process, unless it has just exited."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return


def main(server, program_name, command, *arguments):
    pid_pipe, directory = os.environ.pop(PID_PIPE_VARIABLE, None), os.path.realpath(os.curdir)
    signal.pthread_sigmask(signal.SIG_BLOCK, _FORWARDED)
    argv = [program_name, *arguments]
    pid, status = fork(server, (0, 1, 2), command=command, argv=argv, environment=dict(os.environ), directory=directory)
    if pid_pipe:
        os.write(int(pid_pipe), b"%d" % pid)
    for forwarded in _FORWARDED:
        signal.signal(forwarded, lambda number, _: send_signal(pid, number))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
    if (code := int(status.readline())) < 0:
        if -code != signal.SIGKILL:
            signal.signal(-code, signal.SIG_DFL)
        signal.raise_signal(-code)
    os._exit(code)


if __name__ == "__main__":
    main(*sys.argv[1:])
