"""A gateway's public endpoint, and a phone that follows docs/spec/phone-uplink.md."""

import json
import os
from contextlib import asynccontextmanager
from types import SimpleNamespace

import trio

from gateway.phone_uplink.admission import PhoneAdmission
from gateway.phone_uplink.server import UplinkServer
from tests.support.network.http_clients import ask

EMPTY = {"phone": "00" * 8, "names": [], "summaries": [], "parcels": []}


class Public:
    def __init__(self, port, own_pass):
        self.port = port
        self.own_pass = own_pass

    async def request(self, method, path, body=b""):
        headers = {"host": "example.org", "content-length": str(len(body)), "authorization": f"Bearer {self.own_pass}"}
        return await ask(self.port, method, path, headers, body)

    async def wait(self, known_state):
        return json.loads((await self.request("POST", "/wait", known_state.encode()))[1])["state"]

    async def announce(self, offered_pass, body_bytes=1000):
        """Return the head of the response to a round whose body never comes."""
        head = f"Host: x\r\nAuthorization: Bearer {offered_pass}\r\nContent-Length: {body_bytes}"
        async with await trio.open_tcp_stream("127.0.0.1", self.port) as stream:
            await stream.send_all(f"POST /round HTTP/1.1\r\n{head}\r\n\r\n".encode())
            return (await stream.receive_some()).decode()


class Rounds:
    """`lines` is the device's summary, and `size_bytes` the size of all bodies so far."""

    def __init__(self, place):
        self.place = place
        self.lines = set()
        self.known = self.base = ""
        self.sent = set()
        self.size_bytes = 0

    async def run(self, other=None, parcels=(), **fields):
        head = EMPTY | {"known": self.known, "parcels": [[name, len(data)] for name, data in parcels], **fields}
        if other is not None:
            changes = "\n".join(other.lines ^ self.sent)
            head["summaries"] = [{"id": os.urandom(16).hex(), "zone": "", "base": self.base, "changes": changes}]
            self.base = head["summaries"][0]["id"]
            self.sent = other.lines
        body = b"".join([json.dumps(head).encode(), b"\n", *(data for _, data in parcels)])
        status, response = await self.place.request("POST", "/round", body)
        assert status == 200, response
        line, _, rest = response.partition(b"\n")
        result = json.loads(line)
        for parcel in result["parcels"]:
            parcel[1], rest = rest[: parcel[1]], rest[parcel[1] :]
        self.size_bytes += len(body) + len(response)
        summary = result["summary"]
        self.known = summary["id"]
        self.lines = (self.lines if summary["base"] else set()) ^ set(summary["changes"].split())
        return result


@asynccontextmanager
async def running_uplink(office, *, is_metered=False):
    """Run the office's devices "bar" and "gateway". The phone's rounds with them are `near` and `far`."""
    async with (
        office.running("bar", is_metered=is_metered) as bar,
        office.running("gateway") as gateway,
        trio.open_nursery() as nursery,
    ):
        gateway.device.uplinks.append(SimpleNamespace(reached=True))
        admission = PhoneAdmission(lambda: 0)
        server = UplinkServer(SimpleNamespace(device=gateway.device), admission)
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        await nursery.start(trio.serve_listeners, server.handle_connection, [listener])
        public = Public(listener.socket.getsockname()[1], (await bar.here())["uplink"]["pass"])
        yield SimpleNamespace(
            office=office,
            bar=bar,
            gateway=gateway,
            public=public,
            admission=admission,
            near=Rounds(bar),
            far=Rounds(public),
        )
        nursery.cancel_scope.cancel()


async def relay(event, **fields):
    up = await event.near.run(event.far, **fields)
    down = await event.far.run(event.near, up["parcels"], challenge=up["challenge"], **fields)
    await event.near.run(parcels=down["parcels"])
    return up, down
