"""Finding a join server by mDNS on loopback."""

import pytest
import trio
from zeroconf import ServiceInfo

from mesh.shell.join import discovery
from mesh.shell.net.discovery import request_service
from tests.support.deadline import DEADLINE_S

LOOPBACK = "127.0.0.1"


@pytest.mark.full
async def test_ipv4_address_is_requested_if_only_the_ipv6_response_arrived(monkeypatch, tmp_path):
    def lose_ipv4_response(zeroconf, name, service_type):
        if (info := request_service(zeroconf, name, service_type)) is None:
            return None
        zeroconf.cache.async_remove_records(zeroconf.cache.entries_with_name(info.server))
        return ServiceInfo(service_type, name, info.port, server=info.server, parsed_addresses=["fe80::1"])

    monkeypatch.setattr(discovery, "request_service", lose_ipv4_response)
    (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
    async with (
        listener,
        discovery.announce_server(bytes(tmp_path), [listener], LOOPBACK),
        discovery.discover_servers(LOOPBACK) as announced,
    ):
        with trio.fail_after(DEADLINE_S):
            async for endpoints in announced:
                if endpoints[0].port == listener.socket.getsockname()[1]:  # Other tests announce servers too.
                    break
    assert {endpoint.host for endpoint in endpoints} == {LOOPBACK, "fe80::1"}
