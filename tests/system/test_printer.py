"""Receipt printer faults are reported, and never block the register."""

import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import pytest
import trio

from mesh.errors import LocalError
from mesh.messages import render
from reader.register import printer as driver
from reader.register.escpos import encode_drawer_kick
from reader.register.printer import DISCONNECTED, INTERRUPTED, TIMED_OUT, UNREACHABLE, Printer
from reader.register.printer_status import NO_PAPER, OFFLINE
from tests.support.hardware.printer import (
    FAULTS,
    LOOPBACK,
    READY,
    STATUS_REQUEST,
    STOPPED,
    Behaviour,
    FakePrinter,
    listening,
    never_reads,
)

PAPER_NEARLY_OUT: Final = READY | {4: 0x1E}
JOB: Final = b"\x1b@Receipt\r 7\n"
LONG_JOB: Final = JOB * 1_000_000
"""Larger than the socket buffers."""


@pytest.fixture(autouse=True)
def instant_printing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "_PRINTING_S", 0)


async def stops_reading(stream: trio.SocketStream) -> None:
    await answer_until_the_job(stream)
    await trio.sleep_forever()


async def goes_away_in_the_middle(stream: trio.SocketStream) -> None:
    await answer_until_the_job(stream)
    await stream.aclose()


async def answer_until_the_job(stream: trio.SocketStream) -> None:
    while request := STATUS_REQUEST.fullmatch(await stream.receive_some()):
        await stream.send_all(bytes([READY[ord(request[1])]]))


async def hangs_up(stream: trio.SocketStream) -> None:
    await stream.aclose()


@pytest.mark.parametrize(
    ("status", "job"),
    [(READY, JOB), (READY, LONG_JOB), (PAPER_NEARLY_OUT, JOB), ({4: 0x1E}, JOB)],
    ids=["short", "long", "little paper left", "reports only its paper"],
)
async def test_printer_takes_the_whole_receipt(status: Mapping[int, int], job: bytes) -> None:
    working = FakePrinter(status)
    async with listening(working) as where:
        assert await Printer(where).print(job) is None
        assert await working.sheet() == job


async def test_printer_without_status_is_asked_only_once() -> None:
    silent = FakePrinter({})
    async with listening(silent) as where:
        assert await Printer(where).print(JOB) is None
        assert (await silent.sheet(), silent.requests) == (JOB, [4])


@pytest.mark.parametrize("fault", FAULTS)
async def test_stopped_printer_gets_no_receipt_until_it_is_ready(fault: str) -> None:
    status, message = FAULTS[fault]
    stopped = FakePrinter(status)
    async with listening(stopped) as where:
        printer = Printer(where)
        failure = await printer.print(JOB)
        assert (failure, await stopped.sheet()) == (message, b"")
        stopped.status = READY
        assert (await printer.print(JOB), await stopped.sheet()) == (None, JOB)


async def test_job_is_built_only_for_a_printer_that_is_ready() -> None:
    fake, jobs = FakePrinter(STOPPED), [JOB]

    async def build() -> bytes:
        return jobs.pop()

    async with listening(fake) as where:
        assert (await Printer(where).print(build), await fake.sheet(), jobs) == (OFFLINE, b"", [JOB])
        fake.status = READY
        assert (await Printer(where).print(build), await fake.sheet()) == (None, JOB)


@pytest.mark.parametrize("fault", ["no paper", "cover open", "cutter"])
async def test_fault_during_the_job_is_a_failure_that_may_have_printed(fault: str) -> None:
    status, message = FAULTS[fault]
    async with listening(FakePrinter(after_job=status)) as where:
        failure = await Printer(where).print(JOB)
    assert failure.startswith("The receipt may be incomplete") and failure.endswith(message)
    assert render(failure, {INTERRUPTED.id: "Abbruch. {fault}", message.id: "Fehler."}) == "Abbruch. Fehler."


async def test_delivered_job_succeeds_without_a_final_status() -> None:
    async with listening(FakePrinter(after_job={})) as silent, listening(goes_away_in_the_middle) as disconnecting:
        assert await Printer(silent).print(JOB) is None
        assert await Printer(disconnecting).print(JOB) is None


@pytest.mark.parametrize(("status", "expected"), [(PAPER_NEARLY_OUT, None), FAULTS["cover open"]])
@pytest.mark.parametrize(
    "unsolicited",
    [{"noise": b"\x13\x11"}, {"noise": b"\x3c\x6c\x0f\x00"}, {"greeting": b"\x12"}, {"greeting": b"\x7e"}],
    ids=["XOFF and XON", "automatic status", "stale ready", "stale paper end"],
)
async def test_unsolicited_bytes_are_not_misread(unsolicited, status, expected) -> None:
    async with listening(FakePrinter(status, **unsolicited)) as where:
        assert await Printer(where).print(JOB) == expected


async def test_stopped_printer_still_gets_the_drawer_pulse() -> None:
    stopped = FakePrinter(FAULTS["cover open"][0])
    async with listening(stopped) as where:
        assert await Printer(where).print(encode_drawer_kick(), needs_paper=False) is None
        assert (await stopped.sheet(), stopped.requests) == (encode_drawer_kick(), [])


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
        failure = await printer.print(JOB)
        assert failure == TIMED_OUT


@pytest.mark.parametrize("behaves", [goes_away_in_the_middle, hangs_up])
async def test_printer_that_goes_away_is_named(behaves: Behaviour) -> None:
    async with listening(behaves) as where:
        failure = await Printer(where).print(LONG_JOB)
    assert failure == DISCONNECTED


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
    seen = bytearray()

    async def serve() -> None:
        async for part in paper:
            seen.extend(part)
            for (request,) in STATUS_REQUEST.findall(part):
                await paper.send_all(bytes([READY[request]]))

    async with trio.lowlevel.FdStream(printer) as paper, trio.lowlevel.FdStream(device), trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        assert await Printer(os.ttyname(device)).print(JOB) is None
        nursery.cancel_scope.cancel()
    assert STATUS_REQUEST.sub(b"", seen) == JOB


async def test_enospc_is_reported_as_no_paper() -> None:
    assert await Printer("/dev/full").print(JOB) == NO_PAPER


@pytest.mark.parametrize("where", ["", "printer", "printer:", ":9100", "printer:0", "printer:65536", "lp0:x"])
def test_invalid_printer_address_is_refused(where: str) -> None:
    with pytest.raises(LocalError, match="write it like"):
        Printer(where)
