"""Avahi on a private message bus, as an independent mDNS client."""

import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from mesh.shell.net.discovery import SERVICE_TYPE
from tests.support.deadline import DEADLINE_S
from tests.support.network.lan import INTERFACE, Host

PROGRAMS: Final = ("dbus-daemon", "avahi-daemon", "avahi-browse", "unshare", "mount")
BUS: Final = """<busconfig>
<type>session</type><listen>unix:path={bus}</listen><auth>EXTERNAL</auth>
<policy context="default"><allow send_destination="*" eavesdrop="true"/></policy>
<policy context="default"><allow eavesdrop="true"/><allow own="*"/></policy>
</busconfig>
"""
AVAHI: Final = f"""[server]
use-ipv4=yes
use-ipv6=no
allow-interfaces={INTERFACE}
enable-dbus=yes
[wide-area]
enable-wide-area=no
[publish]
disable-publishing=yes
"""
_ESCAPE: Final = re.compile(rb"\\(\d{3}|.)")
# A mount namespace gives Avahi an empty /run. A PID namespace ensures that the daemonised bus exits with it.
START: Final = """
mount -t tmpfs tmpfs /run && mkdir /run/avahi-daemon
dbus-daemon --config-file={directory}/bus.conf --fork --nopidfile
exec avahi-daemon --file={directory}/avahi.conf --no-drop-root --no-chroot --no-rlimits --no-proc-title 2>&1
"""


@dataclass(frozen=True)
class ServiceInstance:
    """One service instance as `avahi-browse` resolved it; `texts` are the strings of its TXT record."""

    name: str
    host: str
    address: str
    port: int
    texts: tuple[str, ...]


@dataclass(frozen=True)
class Browser:
    """A wrapper for `avahi-browse`."""

    command: tuple[str, ...]

    def browse(self) -> dict[str, ServiceInstance]:
        """Return the current instances by name. Uncached ones take about a second to appear."""
        done = subprocess.run(self.command, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
        assert done.returncode == 0, done.stderr
        seen: dict[str, ServiceInstance] = {}
        for line in done.stdout.splitlines():
            # Semicolons in a name are escaped; in the texts, which are last, they are not.
            match line.split(";", maxsplit=9):
                case ["=", _, "IPv4", name, _, "local", host, address, port, texts]:
                    assert name not in seen, f"{name} is there twice"
                    seen[name] = ServiceInstance(name, host, address, int(port), _strings(texts))
                case ["-", _, "IPv4", name, *_]:
                    seen.pop(name, None)
                case ["+", *_]:
                    pass
                case fields:
                    raise AssertionError(f"avahi-browse said {fields}")
        return seen

    def until(self, condition: Callable[[dict[str, ServiceInstance]], bool]) -> dict[str, ServiceInstance]:
        """Browse repeatedly until the instances meet `condition`."""
        deadline = time.monotonic() + DEADLINE_S
        while not condition(seen := self.browse()):
            assert time.monotonic() < deadline, seen
        return seen


@contextmanager
def avahi(host: Host, directory: Path) -> Iterator[Browser]:
    directory.mkdir()
    bus = directory / "bus"
    (directory / "bus.conf").write_text(BUS.format(bus=bus), encoding="utf-8")
    (directory / "avahi.conf").write_text(AVAHI, encoding="utf-8")
    isolated = (
        "unshare",
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
        "--",
        "env",
        f"DBUS_SYSTEM_BUS_ADDRESS=unix:path={bus}",
    )
    with _running([*host.namespace.inside, *isolated, "sh", "-euc", START.format(directory=directory)]) as daemon:
        line = ""
        while "Server startup complete" not in line:
            line = daemon.get(timeout=DEADLINE_S)
            assert line, "avahi did not start"
        browse = ("avahi-browse", "--parsable", "--resolve", "--terminate", SERVICE_TYPE.removesuffix(".local."))
        yield Browser((*host.namespace.inside, "env", f"DBUS_SYSTEM_BUS_ADDRESS=unix:path={bus}", *browse))


@contextmanager
def _running(command: list[str]) -> Iterator[SimpleQueue[str]]:
    """Run a process during the block, and yield a queue of its lines. An empty string marks the end."""
    lines: SimpleQueue[str] = SimpleQueue()
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    output = process.stdout

    def read() -> None:
        for line in output:
            lines.put(line)
        lines.put("")

    reading = threading.Thread(target=read, daemon=True)
    reading.start()
    try:
        yield lines
    finally:
        process.kill()
        process.wait(timeout=DEADLINE_S)
        reading.join()
        output.close()


def _strings(texts: str) -> tuple[str, ...]:
    """Parse TXT strings, which Avahi prints quoted, in reverse order and with decimal escapes."""
    strings = re.findall(r'"((?:[^"\\]|\\.)*)"', texts)
    return tuple(_ESCAPE.sub(_byte, text.encode()).decode() for text in reversed(strings))


def _byte(escape: re.Match[bytes]) -> bytes:
    return bytes([int(escape[1])]) if len(escape[1]) == 3 else escape[1]
