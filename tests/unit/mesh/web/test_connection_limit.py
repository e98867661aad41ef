"""A full server answers every request that it has begun, and slow or silent clients cannot block it."""

import pytest
import trio
import trio.testing

from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import Response
from mesh.web.server import serve_client

CAPACITY = 3
GET = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 20000\r\n\r\n"


def refuse(status, reason):
    return Response(status, "text/plain", b"")


class Server:
    def __init__(self, nursery):
        self.nursery, self.limit, self.gate = nursery, ConnectionLimit(CAPACITY), trio.Event()

    async def handle(self, request):
        if request.path == "/wait":
            await self.gate.wait()
        return Response(200, "text/plain", b"")

    async def serve(self, stream):
        await serve_client(stream, self.handle, refuse, body_bytes_max=20_000, limit=self.limit)

    async def connect(self, data=b""):
        client, served = trio.testing.lockstep_stream_pair()
        self.nursery.start_soon(self.serve, served)
        await client.send_all(data)
        await trio.testing.wait_all_tasks_blocked()
        return client


@pytest.fixture
def server(nursery):
    return Server(nursery)


async def status(client):
    """Return the response's status, or None if the connection was closed."""
    data = await client.receive_some()
    return int(data.split()[1]) if data else None


async def test_rush_is_answered_and_the_excess_is_told_to_retry(server, autojump_clock):
    clients = [await server.connect(GET.replace(b"/ ", b"/wait ")) for _ in range(2 * CAPACITY)]
    await trio.sleep(20)
    for _ in range(5 * CAPACITY):
        refusal = await (await server.connect(GET)).receive_some()
        assert refusal.startswith(b"HTTP/1.1 503") and b"retry-after: 1" in refusal
    server.gate.set()
    assert [await status(client) for client in clients] == [200] * len(clients)
    assert await status(await server.connect(GET)) == 200


async def test_silent_connections_evict_only_idle_ones(server, autojump_clock):
    begun, kept_alive = await server.connect(GET[:10]), await server.connect(GET)
    assert await status(kept_alive) == 200
    await trio.sleep(20)
    silent = [await server.connect() for _ in range(5 * CAPACITY)]
    assert {await status(client) for client in [kept_alive, *silent[:-CAPACITY]]} == {None}
    assert trio.current_time() == 20
    await begun.send_all(GET[10:])
    assert await status(begun) == 200


async def test_uploads_that_progress_are_not_evicted(server, autojump_clock):
    uploads = [await server.connect(POST) for _ in range(CAPACITY)]
    for _ in range(20):
        await trio.sleep(1)
        assert await status(await server.connect(POST)) == 503
        assert await status(await server.connect(GET)) == 200
        for upload in uploads:
            await upload.send_all(bytes(1000))
    assert [await status(upload) for upload in uploads] == [200] * CAPACITY


@pytest.mark.parametrize(("start", "drip"), [(GET[:-4], b"x"), (POST, b"x"), (GET, b"")], ids=["head", "body", "read"])
async def test_slow_clients_make_room(server, autojump_clock, start, drip):
    slow = [await server.connect(start) for _ in range(CAPACITY)]
    assert await status(await server.connect(GET)) == 200
    for _ in range(4):
        await trio.sleep(1)
        for client in slow:
            await client.send_all(drip)
    upload = await server.connect(POST)
    await upload.send_all(bytes(20_000))
    assert await status(upload) == 200
