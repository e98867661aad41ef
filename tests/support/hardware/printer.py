"""A fake ESC/POS printer on trio, with the status bytes of its faults."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final

import trio

from reader.register.printer_status import COVER_OPEN, FAULTY, JAMMED, NO_PAPER, OFFLINE, OVERHEATED

LOOPBACK: Final = "127.0.0.1"
STATUS_REQUEST: Final = re.compile(rb"\x10\x04([\x01-\x04])")
READY: Final = {1: 0x16, 2: 0x12, 3: 0x12, 4: 0x12}
"""Responses by the `n` of DLE EOT. Bit 2 of the first is the drawer's sensor, which is no fault."""
STOPPED: Final = READY | {1: 0x1A}
FAULTS: Final = {
    "no paper": (STOPPED | {2: 0x32, 4: 0x7E}, NO_PAPER),
    "stopped by the near-end sensor": (STOPPED | {2: 0x32, 4: 0x1E}, NO_PAPER),
    "cover open": (STOPPED | {2: 0x16}, COVER_OPEN),
    "cover open but online": (READY | {2: 0x16}, COVER_OPEN),
    "offline": (STOPPED, OFFLINE),
    "mechanism": (STOPPED | {2: 0x52, 3: 0x16}, JAMMED),
    "cutter": (STOPPED | {2: 0x52, 3: 0x1A}, JAMMED),
    "unrecoverable": (STOPPED | {2: 0x52, 3: 0x32}, FAULTY),
    "hot": (STOPPED | {2: 0x52, 3: 0x52}, OVERHEATED),
    "error without a cause": (STOPPED | {2: 0x52}, FAULTY),
}
Behaviour = Callable[[trio.SocketStream], Awaitable[None]]


@asynccontextmanager
async def listening(handler: Behaviour) -> AsyncIterator[str]:
    """Serve connections with `handler`, and yield the address."""
    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
        nursery.start_soon(trio.serve_listeners, handler, [listener])
        yield f"{LOOPBACK}:{listener.socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


class FakePrinter:
    """A fake printer that answers status requests and records its jobs.

    `after_job` replaces `status` once a job arrives. `noise` precedes every response, and `greeting` every connection.
    """

    def __init__(
        self,
        status: Mapping[int, int] = READY,
        after_job: Mapping[int, int] | None = None,
        noise: bytes = b"",
        greeting: bytes = b"",
    ) -> None:
        self.status, self._after_job, self._noise, self._greeting = status, after_job, noise, greeting
        self.requests: list[int] = []
        self._sheets, self._tray = trio.open_memory_channel[bytes](8)
        self.busy = trio.Lock()

    async def __call__(self, stream: trio.abc.Stream) -> None:
        self.busy.acquire_nowait()
        await stream.send_all(self._greeting)
        sheet = bytearray()
        async for part in stream:
            sheet += STATUS_REQUEST.sub(b"", part)
            if sheet and self._after_job is not None:
                self.status = self._after_job
            for (request,) in STATUS_REQUEST.findall(part):
                self.requests.append(request)
                if request in self.status:
                    await stream.send_all(self._noise + bytes([self.status[request]]))
        self.busy.release()
        await self._sheets.send(bytes(sheet))

    async def sheet(self) -> bytes:
        """Return the next printed job."""
        return await self._tray.receive()


async def never_reads(stream: trio.SocketStream) -> None:
    await trio.sleep_forever()
