"""A virtual LAN of network namespaces and bridges, isolated from the machine's own network.

::

    with lan() as place:
        bar = place.host("bar A", "hall")          # a namespace with one interface, plugged into the switch "hall"
        program = bar.program(NODE, "run", ...)    # runs there and has no other network
        place.plug(bar, "yard")                    # its cable is in another switch now
        place.cut(bar)                             # its cable is pulled out

Nothing leaks, even after a crash: namespaces are anonymous, the process that keeps one alive exits when its standard
input closes, and programs are killed when the test's process exits.
"""

import json
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any, Final

from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE
from tests.support.processes.fork_server import set_namespace
from tests.support.processes.programs import Program, fork_server_address

NEEDED: Final = ("ip", "tc", "unshare", "nsenter", "setpriv")
INTERFACE: Final = "eth0"
_DROP_ALL: Final = f"""
table inet partition {{
    chain input {{ type filter hook input priority 0; iifname "{INTERFACE}" drop; }}
    chain output {{ type filter hook output priority 0; oifname "{INTERFACE}" drop; }}
}}
"""


class Namespace:
    """An anonymous network namespace."""

    def __init__(self) -> None:
        unshare = ["unshare", "--net", "--", "sh", "-c", "echo ready; exec cat"]
        self._holder = subprocess.Popen(unshare, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        assert self._holder.stdout is not None
        if self._holder.stdout.readline() != b"ready\n":
            _, complaint = self._holder.communicate(timeout=DEADLINE_S)
            raise PermissionError(complaint.decode().strip())

    @property
    def pid(self) -> int:
        return self._holder.pid

    @property
    def inside(self) -> tuple[str, ...]:
        """A prefix that runs a command in this namespace, and kills it when its parent exits."""
        return ("nsenter", f"--net=/proc/{self.pid}/ns/net", "setpriv", "--pdeathsig", "KILL")

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Move this thread into the namespace. Sockets, processes and threads that the block creates stay there."""
        with Path("/proc/thread-self/ns/net").open("rb") as home, Path(f"/proc/{self.pid}/ns/net").open("rb") as target:
            set_namespace(target.fileno())
            try:
                yield
            finally:
                set_namespace(home.fileno())

    def ip(self, *batch: str) -> None:
        """Run a batch of `ip` subcommands."""
        self._ip("-batch", "-", stdin="\n".join(batch))

    def interface(self, *arguments: str) -> dict[str, Any]:
        """Return the output of an `ip -json` query for one interface."""
        (shown,) = json.loads(self._ip("-json", *arguments))
        assert isinstance(shown, dict)
        return shown

    def _ip(self, *arguments: str, stdin: str = "") -> str:
        command = [*self.inside, "ip", *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
        assert done.returncode == 0, f"{arguments} {stdin}: {done.stderr}"
        return done.stdout

    def close(self) -> None:
        self._holder.kill()
        self._holder.communicate(timeout=DEADLINE_S)


@dataclass(frozen=True)
class Host:
    """A machine on the local network."""

    name: str
    number: int
    namespace: Namespace

    @property
    def port(self) -> str:
        """The switch's end of its cable."""
        return f"port{self.number}"

    @property
    def address(self) -> str:
        """The initial IPv4 address."""
        return f"10.88.0.{self.number}"

    def program(self, command: str, *arguments: str | Path, tree: Path = TREE) -> Program:
        """Start a command on this host."""
        fork_server_address(tree)  # A server that started inside would keep the namespace alive.
        with self.namespace.entered():
            return Program(command, *arguments, tree=tree)

    @contextmanager
    def partitioned(self) -> Iterator[None]:
        """Silently drop all of the host's packets during the block, with nftables. Its link stays up."""
        nft = [*self.namespace.inside, "nft", "--file", "-"]
        subprocess.run(nft, input=_DROP_ALL, text=True, check=True, timeout=DEADLINE_S)
        try:
            yield
        finally:
            subprocess.run(nft, input="delete table inet partition\n", text=True, check=True, timeout=DEADLINE_S)

    def block_mdns(self) -> None:
        """Drop incoming mDNS. Unlike :meth:`Lan.block_multicast`, this leaves IPv6 neighbour discovery working."""
        rules = "table inet mdns {\n chain input { type filter hook input priority 0; udp dport 5353 drop; }\n}\n"
        nft = [*self.namespace.inside, "nft", "--file", "-"]
        subprocess.run(nft, input=rules, text=True, check=True, timeout=DEADLINE_S)

    def take_address(self, address: str) -> None:
        """Replace the IPv4 address, as a new DHCP lease would."""
        self.lose_address()
        self.namespace.ip(f"address add {address}/16 dev {INTERFACE}")

    def lose_address(self) -> None:
        """Remove the IPv4 address, as an expired DHCP lease would."""
        self.namespace.ip(f"address flush dev {INTERFACE} scope global")

    def lose_ipv6(self) -> None:
        self.namespace.ip(f"address flush dev {INTERFACE} scope link")

    def addresses(self) -> set[str]:
        shown = self.namespace.interface("-4", "address", "show", "dev", INTERFACE)
        return {address["local"] for address in shown["addr_info"]}

    def bytes_moved(self) -> dict[str, int]:
        """Return the interface's byte counters, which include all headers."""
        counters = self.namespace.interface("-statistics", "link", "show", "dev", INTERFACE)["stats64"]
        return {"sent": counters["tx"]["bytes"], "received": counters["rx"]["bytes"]}


@dataclass
class Lan:
    """Switches that are not joined to each other, and the hosts plugged into them."""

    core: Namespace
    switches: set[str] = field(default_factory=set)
    hosts: list[Host] = field(default_factory=list)

    def host(self, name: str, switch: str) -> Host:
        """Add a host with an address in 10.88.0.0/16 and no default route."""
        host = Host(name, len(self.hosts) + 1, Namespace())
        self.hosts.append(host)
        host.namespace.ip("link set lo up")
        self._add_interface(host, switch)
        return host

    def _add_interface(self, host: Host, switch: str) -> None:
        self.core.ip(f"link add {host.port} type veth peer name {INTERFACE} netns {host.namespace.pid}")
        host.namespace.ip(
            f"address add {host.address}/16 dev {INTERFACE}",
            # Assign the link-local address by hand, to skip a second of duplicate address detection.
            f"link set {INTERFACE} addrgenmode none",
            f"address add fe80::{host.number}/64 dev {INTERFACE} nodad",
            f"link set {INTERFACE} up",
        )
        self.plug(host, switch)

    def replace_interface(self, host: Host, switch: str) -> None:
        """Replace the host's interface with a new one that has the same address."""
        self.core.ip(f"link delete {host.port}")
        self._add_interface(host, switch)

    def plug(self, host: Host, switch: str) -> None:
        """Move the host to this switch."""
        if switch not in self.switches:
            # Without IGMP snooping, the bridge floods multicast to every port.
            self.core.ip(f"link add {switch} type bridge mcast_snooping 0 stp_state 0", f"link set {switch} up")
            self.switches.add(switch)
        self.core.ip(f"link set {host.port} master {switch} up")

    def cut(self, host: Host) -> None:
        """Unplug the host: both ends lose carrier."""
        self.core.ip(f"link set {host.port} down")

    def isolate(self, host: Host) -> None:
        """Client isolation: the host reaches only hosts that are not isolated."""
        self.core.ip(f"link set {host.port} type bridge_slave isolated on")

    def throttle(self, host: Host, kbit_s: int) -> None:
        """Limit the rate towards a host, behind a queue of 16 kB."""
        for sender in self.hosts:
            sender.namespace.ip(f"link set {INTERFACE} gso_max_segs 1")
        command = f"tc qdisc add dev {host.port} root tbf rate {kbit_s}kbit burst 3000 limit 16000"
        subprocess.run([*self.core.inside, *command.split()], check=True, timeout=DEADLINE_S)

    def block_multicast(self, host: Host) -> None:
        """Drop multicast towards the host only, as some access points do for sleeping clients."""
        self.core.ip(f"link set {host.port} type bridge_slave mcast_flood off")

    def close(self) -> None:
        for namespace in (*(host.namespace for host in self.hosts), self.core):
            namespace.close()


@contextmanager
def lan() -> Iterator[Lan]:
    """Yield an empty LAN. The caller must stop its programs before leaving the block."""
    network = Lan(Namespace())
    try:
        yield network
    finally:
        network.close()


@cache
def unavailable_reason() -> str:
    """Return why this machine cannot create a LAN, or an empty string if it can."""
    missing = [program for program in NEEDED if shutil.which(program) is None]
    if missing:
        return f"this machine has no {' and no '.join(missing)} (.ci/run names the packages)"
    try:
        with lan() as place:
            place.host("probe", "switch")
    except (PermissionError, AssertionError) as error:
        return f"this user may not make network namespaces with bridges (root may): {error}"
    return ""


def may_make_namespaces(ip: str) -> bool:
    name = f"tapmesh-{secrets.token_hex(3)}"
    made = subprocess.run([ip, "netns", "add", name], check=False, capture_output=True).returncode == 0
    subprocess.run([ip, "netns", "delete", name], check=False, capture_output=True)
    return made
