"""The addresses at which a server can be reached."""

import socket
from contextlib import AsyncExitStack

import trio

from mesh.shell.net.listeners import open_dual_stack_listeners
from tests.support.prerequisites import unless_system


def has_ipv6_loopback():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


async def test_server_on_all_interfaces_accepts_ipv4_and_ipv6_on_one_port():
    unless_system(has=has_ipv6_loopback(), lacking="IPv6 is disabled")
    async with AsyncExitStack() as stack:
        listeners = await open_dual_stack_listeners("0.0.0.0", 0, None)
        for listener in listeners:
            stack.push_async_exit(listener)
        assert {listener.socket.family for listener in listeners} == {socket.AF_INET, socket.AF_INET6}
        port = listeners[0].socket.getsockname()[1]
        for host in ("127.0.0.1", "::1"):
            async with await trio.open_tcp_stream(host, port) as stream:
                assert stream.socket.getpeername()[:2] == (host, port)
