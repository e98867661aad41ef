"""Receipt printer faults are reported, and never block the register."""

from __future__ import annotations

import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import pytest
import trio

from mesh.errors import LocalError
from reader.register.printer import DISCONNECTED, NO_PAPER, TIMED_OUT, UNREACHABLE, Printer

LOOPBACK: Final = "127.0.0.1"
STATUS_REQUEST: Final = b"\x10\x04\x04"
PAPER: Final = b"\x12"
PAPER_NEARLY_OUT: Final = b"\x1e"
PAPER_OUT: Final = b"\x7e"
JOB: Final = b"\x1b@Receipt\r 7\n"
LONG_JOB: Final = JOB * 1_000_000
"""Larger than the socket buffers."""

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
    """A fake printer that reports its paper status and records its jobs."""

    def __init__(self, says: bytes = PAPER) -> None:
        self._says = says
        self._sheets, self._tray = trio.open_memory_channel[bytes](8)
        self.busy = trio.Lock()

    async def __call__(self, stream: trio.SocketStream) -> None:
        self.busy.acquire_nowait()
        assert await stream.receive_some(len(STATUS_REQUEST)) == STATUS_REQUEST
        if self._says:
            await stream.send_all(self._says)
        sheet = bytearray()
        async for part in stream:
            sheet += part
        self.busy.release()
        await self._sheets.send(bytes(sheet))

    async def sheet(self) -> bytes:
        """Return the next printed job."""
        return await self._tray.receive()


async def never_reads(stream: trio.SocketStream) -> None:
    await trio.sleep_forever()


async def stops_reading(stream: trio.SocketStream) -> None:
    await stream.receive_some(len(STATUS_REQUEST))
    await stream.send_all(PAPER)
    await trio.sleep_forever()


async def goes_away_in_the_middle(stream: trio.SocketStream) -> None:
    await stream.receive_some(len(STATUS_REQUEST))
    await stream.send_all(PAPER)
    await stream.receive_some(1)
    await stream.aclose()


async def hangs_up(stream: trio.SocketStream) -> None:
    await stream.aclose()


@pytest.mark.parametrize(
    ("says", "job"),
    [(PAPER, JOB), (PAPER, LONG_JOB), (PAPER_NEARLY_OUT, JOB), (b"", JOB)],
    ids=["short", "long", "little paper left", "a printer that never says how it is"],
)
async def test_printer_takes_the_whole_receipt(says: bytes, job: bytes) -> None:
    working = FakePrinter(says)
    async with listening(working) as where:
        assert await Printer(where).print(job) is None
        assert await working.sheet() == job


async def test_printer_without_paper_is_named_and_prints_nothing_later() -> None:
    empty = FakePrinter(PAPER_OUT)
    async with listening(empty) as where:
        assert await Printer(where).print(JOB) == NO_PAPER
        assert await empty.sheet() == b""


async def test_receipts_come_out_one_after_the_other() -> None:
    working = FakePrinter()
    jobs = {b"Receipt %d\n" % number for number in range(5)}
    async with listening(working) as where, trio.open_nursery() as nursery:
        printer = Printer(where)
        for job in jobs:
            nursery.start_soon(printer.print, job)
        assert {await working.sheet() for _ in jobs} == jobs


@pytest.mark.parametrize("behaves", [never_reads, stops_reading])
async def test_printer_that_hangs_holds_up_neither_this_receipt_nor_the_next(behaves: Behaviour) -> None:
    results: list[str | None] = []

    async def ask(printer: Printer) -> None:
        results.append(await printer.print(LONG_JOB))

    async with listening(behaves) as where:
        printer = Printer(where, patience_s=0.5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask, printer)
            nursery.start_soon(ask, printer)
    assert results == [TIMED_OUT, TIMED_OUT]


async def test_printer_that_stops_reporting_its_status_times_out() -> None:
    working = FakePrinter()
    behaviours = iter((working, never_reads))

    async def works_once(stream: trio.SocketStream) -> None:
        await next(behaviours)(stream)

    async with listening(works_once) as where:
        printer = Printer(where)
        assert await printer.print(JOB) is None
        printer.patience_s = 0.1
        assert await printer.print(JOB) == TIMED_OUT


@pytest.mark.parametrize("behaves", [goes_away_in_the_middle, hangs_up])
async def test_printer_that_goes_away_is_named(behaves: Behaviour) -> None:
    async with listening(behaves) as where:
        assert await Printer(where).print(LONG_JOB) == DISCONNECTED


async def test_printer_that_is_not_there_is_named(tmp_path: Path) -> None:
    with socket.socket() as nobody_listens:
        nobody_listens.bind((LOOPBACK, 0))
        assert await Printer(f"{LOOPBACK}:{nobody_listens.getsockname()[1]}").print(JOB) == UNREACHABLE
    assert await Printer(str(tmp_path / "lp0")).print(JOB) == UNREACHABLE


async def test_file_that_is_no_printer_is_left_alone(tmp_path: Path) -> None:
    prices = tmp_path / "prices.csv"
    prices.write_text("Beer,6.50")
    assert await Printer(str(prices)).print(JOB) == UNREACHABLE
    assert prices.read_text() == "Beer,6.50"


async def test_local_printer_receives_unmodified_bytes() -> None:
    printer, device = os.openpty()
    async with trio.lowlevel.FdStream(printer) as paper, trio.lowlevel.FdStream(device), trio.open_nursery() as nursery:
        results: list[str | None] = []

        async def ask() -> None:
            results.append(await Printer(os.ttyname(device)).print(JOB))

        nursery.start_soon(ask)
        seen = b""
        while not seen.endswith(JOB):
            seen += await paper.receive_some()
            if seen == STATUS_REQUEST:
                await paper.send_all(PAPER)
    assert (seen, results) == (STATUS_REQUEST + JOB, [None])


async def test_enospc_is_reported_as_no_paper() -> None:
    assert await Printer("/dev/full").print(JOB) == NO_PAPER


@pytest.mark.parametrize("where", ["", "printer", "printer:", ":9100", "printer:0", "printer:65536", "lp0:x"])
def test_invalid_printer_address_is_refused(where: str) -> None:
    with pytest.raises(LocalError, match="write it like"):
        Printer(where)
