"""What goes to the receipt printer: receipts that a guest asks for, and the pulse that opens the cash drawer.

Staff never waits for it. What is wrong with the printer is said when it is known, and the next order goes on meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

import trio

from mesh.entries.sale import PaymentMethod
from reader.register.escpos import encode_drawer_kick
from reader.register.printer import Printer
from reader.tap.events import OrderSettled, Screen

JOBS_MAX: Final = 8


class PrintQueue:
    """One printer; it also looks on at the taps, and opens the drawer where cash changes hands."""

    def __init__(self, printer: Printer) -> None:
        self._printer = printer
        self.on_error: Callable[[str], None] = lambda said: None
        """Told what is wrong with the printer, in a sentence for staff."""
        self._jobs, self._waiting = trio.open_memory_channel[bytes | None](JOBS_MAX)

    async def run(self) -> None:
        """Until cancelled."""
        async for job in self._waiting:
            if job is None:
                await self._printer.print(encode_drawer_kick(), needs_paper=False)  # The drawer has a key, too.
            elif (said := await self._printer.print(job)) is not None:
                self.on_error(said)

    def print(self, receipt: bytes) -> None:
        """Soon; one that the printer does not take is not printed later by itself."""
        try:
            self._jobs.send_nowait(receipt)
        except trio.WouldBlock:
            self.on_error("The printer has too much to do: print the receipt again in a moment.")

    def open_drawer(self) -> None:
        """Soon, or it is about to be."""
        with suppress(trio.WouldBlock):
            self._jobs.send_nowait(None)

    def show(self, screen: Screen, stages_ms: Mapping[str, float]) -> None:
        if isinstance(screen, OrderSettled) and any(part.kind is PaymentMethod.CASH for part in screen.order.payments):
            self.open_drawer()

    def show_foreign_tag(self, reason: str) -> None:
        pass

    def show_rejection(self, reason: str) -> None:
        pass

    def show_reply(self, told: object) -> None:
        pass
