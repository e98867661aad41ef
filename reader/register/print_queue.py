"""Background queue for receipts and cash drawer pulses. Printer errors are reported later and never delay a sale."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

import trio

from mesh.messages import _
from reader.payments.table import HANDLERS
from reader.register.escpos import encode_drawer_kick
from reader.register.printer import Printer
from reader.tap.events import OrderSettled, Screen

JOBS_MAX: Final = 8


class PrintQueue:
    """The job queue of one printer. As a `StaffDisplay`, it also opens the drawer after a cash payment."""

    def __init__(self, printer: Printer) -> None:
        self._printer = printer
        self.on_error: Callable[[str], None] = lambda problem: None
        """Callback that shows a printer problem to staff."""
        self._jobs, self._waiting = trio.open_memory_channel[bytes | None](JOBS_MAX)

    async def run(self) -> None:
        async for job in self._waiting:
            if job is None:
                # Errors are ignored: the drawer also opens with a key.
                await self._printer.print(encode_drawer_kick(), needs_paper=False)
            elif (problem := await self._printer.print(job)) is not None:
                self.on_error(problem)

    def print(self, receipt: bytes) -> None:
        """Queue a receipt. A failed job is not retried."""
        try:
            self._jobs.send_nowait(receipt)
        except trio.WouldBlock:
            self.on_error(_("The printer has too much to do: print the receipt again in a moment."))

    def open_drawer(self) -> None:
        """Queue a drawer pulse, unless the queue is full."""
        with suppress(trio.WouldBlock):
            self._jobs.send_nowait(None)

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, OrderSettled) and any(HANDLERS[paid.kind].opens_drawer for paid in screen.order.payments):
            self.open_drawer()

    def show_foreign_tag(self, reason: str) -> None:
        pass

    def show_rejection(self, reason: str) -> None:
        pass

    def show_reply(self, reply: object) -> None:
        pass
