"""Background queue for receipts, reports and cash drawer pulses. Printer errors come later, and delay nothing."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.messages import _
from reader.payments.table import HANDLERS
from reader.register.escpos import encode_drawer_kick
from reader.register.printer import Printer
from reader.register.reply import RegisterReply
from reader.tap.events import OrderSettled, Screen

JOBS_MAX: Final = 8


@dataclass(frozen=True, slots=True)
class ReceiptJob:
    receipt: int
    copy: int
    """The expected copy number. It turns out lower if an earlier job for the same receipt fails."""
    issue: Callable[[], Awaitable[bytes]]
    """Records the print and returns the data to send. It is called only once the printer is ready."""


@dataclass(frozen=True, slots=True)
class ReportJob:
    """An X or Z report, or a top-up receipt. Unlike a sale's, its prints are neither recorded nor numbered."""

    data: bytes
    screen: str
    """The screen that asked for it."""
    describe_failure: Callable[[str], RegisterReply]
    """Turns the printer's problem into a reply that offers another attempt."""


class PrintQueue:
    """The job queue of one printer. It also opens the drawer after a cash payment."""

    def __init__(self, printer: Printer) -> None:
        self._printer = printer
        self.on_error: Callable[[str], None] = lambda problem: None
        """Callback that shows a printer problem to staff."""
        self.on_report_error: Callable[[RegisterReply, str], None] = lambda reply, screen: None
        """Callback that shows on a screen why a report was not printed."""
        self._jobs, self._waiting = trio.open_memory_channel[ReceiptJob | ReportJob | None](JOBS_MAX)
        self._unfinished: list[ReceiptJob] = []

    async def run(self) -> None:
        async for job in self._waiting:
            match job:
                case None:
                    # Errors are ignored: the drawer also opens with a key.
                    await self._printer.print(encode_drawer_kick(), needs_paper=False)
                case ReportJob():
                    if (problem := await self._printer.print(job.data)) is not None:
                        self.on_report_error(job.describe_failure(problem), job.screen)
                case ReceiptJob():
                    problem = await self._printer.print(job.issue)
                    self._unfinished.remove(job)
                    if problem is not None:
                        self.on_error(problem)

    def print(self, job: ReceiptJob | ReportJob) -> None:
        """Queue a job, or raise `LocalError` if the queue is full. A failed job is not retried."""
        try:
            self._jobs.send_nowait(job)
        except trio.WouldBlock:
            raise LocalError(_("The printer is busy: print the receipt again in a moment.")) from None
        if isinstance(job, ReceiptJob):
            self._unfinished.append(job)

    def next_copy(self, receipt: int) -> int:
        """Return the copy number that follows a receipt's unfinished jobs; 0 if it has none."""
        return max((job.copy + 1 for job in self._unfinished if job.receipt == receipt), default=0)

    def open_drawer(self) -> None:
        """Queue a drawer pulse, unless the queue is full."""
        with suppress(trio.WouldBlock):
            self._jobs.send_nowait(None)

    def on_screen(self, screen: Screen) -> None:
        if isinstance(screen, OrderSettled) and any(HANDLERS[paid.kind].opens_drawer for paid in screen.order.payments):
            self.open_drawer()
