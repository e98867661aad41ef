"""The `tapmesh doctor` check that a program can open its ports."""

import errno
import socket
from collections.abc import Callable, Iterator, Sequence
from itertools import combinations
from pathlib import Path
from typing import Final

from mesh.core.text import printable
from mesh.payments.doctor import processes
from mesh.payments.doctor.checks import Diagnosis, Severity
from mesh.payments.service.preflight import Port
from mesh.shell.net.listeners import is_missing_address
from mesh.shell.net.network import Endpoint
from mesh.shell.system.sockets import allow_rebinding

_NAME: Final = "ports"


def check_conflicts(ports: Sequence[Port]) -> Iterator[Diagnosis]:
    """Report settings that name the same port."""
    for one, other in combinations(ports, 2):
        a, b = one.address, other.address
        if a.port == b.port != 0 and (a.host == b.host or a.is_wildcard or b.is_wildcard):
            text = f"'{one.setting}' and '{other.setting}' both use port {a.port}"
            yield Diagnosis(_NAME, Severity.BAD, text, "give each its own port")


def check_port(port: Port, is_own: Callable[[list[str]], bool]) -> Iterator[Diagnosis]:
    """Report a port that cannot be opened. `is_own` tells whether a port's listeners include the program itself."""
    subject = f"{port.address} ('{port.setting}')"
    try:
        _try_binding(port.address)
    except UnicodeError:
        yield Diagnosis(_NAME, Severity.BAD, f"{subject} has an invalid host name", f"correct '{port.setting}'")
    except OSError as error:
        if is_missing_address(error):
            severity = Severity.REMARK if port.waits_for_address else Severity.BAD
            todo = f"connect the network, or correct '{port.setting}'"
            yield Diagnosis(_NAME, severity, f"{subject} is not an address of this machine", todo)
        elif error.errno != errno.EADDRINUSE:
            todo = f"choose another port for '{port.setting}', above 1023"
            yield Diagnosis(_NAME, Severity.BAD, f"{subject} cannot be opened: {error.strerror}", todo)
        elif not is_own(listeners := processes.listening_processes(port.address.port)):
            user = _describe_process(listeners[0]) if listeners else "another program"
            todo = f"stop that program, or choose another port for '{port.setting}'"
            yield Diagnosis(_NAME, Severity.BAD, f"{subject} is in use by {user}", todo)


def _try_binding(address: Endpoint) -> None:
    """Bind as trio does, but never listen: a program that starts at this moment can then still bind the port."""
    found = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    for family, kind, protocol, _, socket_address in found:
        try:
            probe = socket.socket(family, kind, protocol)
        except OSError:
            if len(found) == 1:
                raise
            continue  # The name also has an address of a family that this machine lacks.
        with probe:
            allow_rebinding(probe)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind(socket_address)


def _describe_process(process: str) -> str:
    """Name only the executable, because arguments may contain secrets."""
    words = processes.command_line(process)
    return f"process {process}" + (f" ({printable(Path(words[0].partition(' ')[0]).name)})" if words else "")
