"""A simulated ESC/POS printer on loopback, for the fiscal demo."""

import re
from contextlib import suppress
from typing import Final

import trio

from mesh.demo.event import LOOPBACK
from mesh.demo.processes import waiting_for
from mesh.demo.relay import listen

_STATUS_REQUEST: Final = re.compile(rb"\x10\x04[\x01-\x04]")
_READY: Final = b"\x12"
_CUT: Final = b"\x1dVB\x00"


class DemoPrinter:
    """A printer that is always ready, and counts the receipts that it cuts."""

    def __init__(self) -> None:
        self.address = ""
        self._cuts = trio.Semaphore(0)

    async def start(self, nursery: trio.Nursery) -> None:
        self.address = f"{LOOPBACK}:{await listen(nursery, self._serve)}"

    async def take_receipt(self) -> None:
        """Wait for the next receipt, or raise `DemoFailed`."""
        async with waiting_for("the printer to receive a receipt"):
            await self._cuts.acquire()

    async def _serve(self, stream: trio.SocketStream) -> None:
        job = b""
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                had_cut, job = _CUT in job, job + data
                if _CUT in job and not had_cut:
                    self._cuts.release()
                await stream.send_all(_READY * len(_STATUS_REQUEST.findall(data)))
