"""HAProxy with deploy/haproxy/haproxy.cfg, and name resolution for its venues."""

import os
import secrets
import socket
import sys
from contextlib import contextmanager

from gateway.cli import gateway
from mesh.cli import main
from tests.support.processes.daemons import Daemon
from tests.support.processes.programs import free_tcp_ports
from tests.support.processes.subcommand import run_subcommand
from tests.support.settlement.cluster import DEPLOY, HOST, poll

CONFIGURATION = DEPLOY / "haproxy" / "haproxy.cfg"
BACKENDS = {"riverside": (7451, 9451), "harbour": (7452, 9452), "meadow": (7453, 9453)}
"""The `listen` and `metrics` ports of each venue in the configuration."""
DOMAIN = ".localhost"
GATEWAY_WITH_NAMES = "tests.support.network.load_balancer:gateway_with_names"
VENUE_WITH_NAMES = "tests.support.network.load_balancer:venue_with_names"
_system_getaddrinfo = socket.getaddrinfo


def getaddrinfo(host, *arguments, **options):
    """Resolve names under `.localhost` to loopback, which not every C library does."""
    name = host.decode() if isinstance(host, bytes) else host or ""
    return _system_getaddrinfo(HOST if name.endswith(DOMAIN) else host, *arguments, **options)


def gateway_with_names():
    socket.getaddrinfo = getaddrinfo
    run_subcommand(gateway)


def venue_with_names():
    socket.getaddrinfo = getaddrinfo
    main(["venue", *sys.argv[1:]])


class LoadBalancer:
    """The addresses of one HAProxy. The settlement machines get random loopback addresses, so their ports are free."""

    def __init__(self):
        network = f"127.{1 + secrets.randbelow(250)}.{secrets.randbelow(256)}"
        self.machines = (f"{network}.1", f"{network}.2")
        (self.port,) = free_tcp_ports(1)

    def url(self, venue):
        return f"https://{venue}{DOMAIN}:{self.port}"

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex((HOST, self.port)) == 0


@contextmanager
def haproxy(require_program, directory):
    balancer = LoadBalancer()
    environment = dict(zip(("SETTLEMENT_A", "SETTLEMENT_B"), balancer.machines, strict=True))
    environment["SETTLEMENT_LISTEN"] = f"{HOST}:{balancer.port}"
    if os.geteuid() != 0:
        environment["UNPRIVILEGED"] = "1"
    # -dW: warnings are fatal.
    command = [require_program("haproxy"), "-db", "-dW", "-f", CONFIGURATION]
    with Daemon(command, directory / "haproxy.log", environment, as_root=True):
        poll(balancer.is_listening)
        yield balancer
