"""What joining says about an office that announces itself but cannot be reached."""

import socket
from contextlib import asynccontextmanager

import pytest
import trio

from mesh.core.join_code import JoinCode
from mesh.payments.join.client import NoOffice, join_venue
from mesh.shell.net.network import Endpoint


@pytest.mark.parametrize("is_announced", [True, False])
async def test_firewall_is_named_only_if_the_office_was_found(tmp_path, monkeypatch, autojump_clock, is_announced):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        office = Endpoint(*closed.getsockname())

        @asynccontextmanager
        async def discover_servers(interface):
            send, receive = trio.open_memory_channel(1)
            send.send_nowait([office] if is_announced else [])
            yield receive

        monkeypatch.setattr("mesh.shell.join.client.discover_servers", discover_servers)
        with pytest.raises(NoOffice) as failure:
            await join_venue(JoinCode(bytes(8), bytes(7)), tmp_path, at=None, interface=None, report=lambda line: None)
    message = str(failure.value)
    assert (f"found at {office}" in message and "firewall" in message) == is_announced
    assert ("blocks discovery" in message) != is_announced
