"""Ports for emulated wristbands stay free until they are used."""

import socket

import pytest

from mesh.demo import event
from mesh.demo.processes import DemoFailed


def test_a_reserved_port_can_be_bound_but_is_not_handed_out_again(monkeypatch):
    (port,) = event.free_udp_ports(1)
    assert port < 32768, "the kernel assigns ephemeral ports to other sockets"
    with socket.socket(type=socket.SOCK_DGRAM) as wristband:
        wristband.bind((event.LOOPBACK, port))
    monkeypatch.setattr(event, "_WRISTBAND_PORTS", range(port, port + 1))
    with pytest.raises(DemoFailed, match="too few ports"):
        event.free_udp_ports(1)
