"""Warnings and closure of a register whose sales have not reached the fiscal API."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.health import Fault
from mesh.payments.formats.fiscal_mark import FiscalState, sign_mark
from mesh.payments.running.device import Device, open_device
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_text import LINE_CHARS, format_status
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.config.automerge_document import FiscalCountry as Country
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.register import fiscal_deadline
from reader.register.fiscal_deadline import UNSENT_FILE, FiscalDeadline
from tests.support.factory import EnrolledDevice, Venue
from tests.support.fiscal.acknowledgements import mark_about
from tests.support.fiscal.company import FIELDS
from tests.support.wording import Effect

HOUR = 3_600_000


@dataclass
class Bar:
    """A register whose machine has clocks that tests move."""

    directory: Path
    venue: Venue = field(default_factory=Venue)
    start: str = "first"
    on_ms: int = HOUR
    day_ms: int = 1_783_159_200_000
    receipt: int = 7
    author: EnrolledDevice = field(init=False)

    def __post_init__(self) -> None:
        # It writes its own venue document, which only a manager may.
        self.author = self.venue.device("bar A", Role.READER, Role.MANAGER)
        self.author.write_directory(self.directory)

    def later(self, hours: float) -> None:
        self.on_ms += round(hours * HOUR)
        self.day_ms += round(hours * HOUR)

    @asynccontextmanager
    async def open(self) -> AsyncIterator[tuple[Device, FiscalDeadline]]:
        surroundings = replace(
            SYSTEM_RUNTIME, since_start=lambda: (self.start, self.on_ms), unix_ms=lambda: self.day_ms
        )
        async with open_device(self.directory, surroundings=surroundings) as device:
            if device.venue.document() is None:
                log_id = await device.open_lane(Lane.CONTROL)
                body = make_initial_change(log_id, replace(FIELDS, fiscal=Country.FR))
                await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, body)
            fiscal = FiscalDeadline(device, lambda: self.receipt)
            await fiscal.open()
            device.fiscal = fiscal.status
            yield device, fiscal

    async def acknowledge(self, device: Device, receipt: int, state: FiscalState = FiscalState.LIVE) -> None:
        settlement = self.venue.device("books", Role.SETTLEMENT)
        mark = replace(mark_about(self.author), receipt=receipt, state=state)
        await device.append(
            Lane.CONTROL, Kind.FISCAL_MARK, sign_mark(settlement.sign, mark, settlement.certificate.der)
        )


async def last_line(device: Device) -> str:
    lines = format_status(await StatusReporter(device).report())
    assert max(map(len, lines)) <= LINE_CHARS
    return lines[-1]


@pytest.mark.parametrize(
    ("hours", "status", "at_sale", "closed"),
    [
        (0, "Tax reporting: 0 h behind", False, False),
        (17.9, "Tax reporting: 17 h behind", False, False),
        (18, "Tax reporting: 18 h behind; RECONNECT OR SEND A COURIER BY ", False, False),
        (22, "Tax reporting: 22 h behind; RECONNECT OR SEND A COURIER BY ", True, False),
        (24, "Tax reporting: OVERDUE, SALES STOPPED", False, True),
    ],
)
async def test_warnings_escalate_with_age(tmp_path, hours, status, *, at_sale: bool, closed: bool):
    bar = Bar(tmp_path / "bar")
    async with bar.open() as (device, fiscal):
        assert await last_line(device) == "Tax reporting: up to date"
        bar.receipt += 1
        assert fiscal.obstacle() is None
        bar.later(hours)
        assert (await last_line(device)).startswith(status)
        assert (fiscal.warning_at_sale() is not None, fiscal.obstacle() is not None) == (at_sale, closed)
        assert bool(fiscal.courier_by()) is (18 <= hours < 24), "what the page says on top, also during a sale"
        deadline = Fault("fiscal_deadline", bar.day_ms + round((24 - hours) * HOUR))
        assert list(fiscal.faults()) == ([Fault("fiscal_expired")] if closed else [deadline] if hours >= 18 else [])
        await bar.acknowledge(device, bar.receipt)
        assert (fiscal.warning_at_sale(), fiscal.obstacle(), list(fiscal.faults())) == (None, None, [])


async def test_stopped_submission_warns_but_does_not_block_sales(tmp_path):
    bar = Bar(tmp_path / "bar")
    async with bar.open() as (device, fiscal):
        await bar.acknowledge(device, bar.receipt, FiscalState.STOPPED)
        warning = fiscal.warning_at_sale()
        assert warning is not None and warning.text.startswith("Tell the office now") and fiscal.obstacle() is None
        assert "Tax reporting: STOPPED" in await last_line(device)
        assert list(fiscal.faults()) == [Fault("fiscal_stopped")]


async def test_staff_can_reopen_a_register_closed_by_a_wrong_clock(tmp_path):
    bar = Bar(tmp_path / "bar")
    async with bar.open():
        bar.receipt += 1  # The power goes before anybody has written down when this was.
    bar.start, bar.on_ms, bar.day_ms = "second", 60_000, bar.day_ms + 300 * HOUR
    async with bar.open() as (_, fiscal):
        assert "type: clock was wrong" in (fiscal.obstacle() or "")
        assert "You can sell" in fiscal.clock_was_wrong().text
        assert fiscal.obstacle() is None
        assert Effect.NOTHING_CHANGED in fiscal.clock_was_wrong().text
        bar.later(24)
        assert "clock was wrong" not in (fiscal.obstacle() or "clock was wrong")


@asynccontextmanager
async def tracking(fiscal, monkeypatch):
    """Run the deadline's task. Yield the texts that it shows, and a function that waits for a whole round of it."""
    shown, rounds, save = [], trio.lowlevel.ParkingLot(), fiscal._save

    async def save_and_wake(unsent):
        await save(unsent)
        rounds.unpark_all()

    async def next_round():
        for _ in range(2):
            await rounds.park()

    monkeypatch.setattr(fiscal, "_save", save_and_wake)
    monkeypatch.setattr(fiscal_deadline, "POLL_S", 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fiscal.run, lambda reply: shown.append(reply.text))
        await next_round()
        yield shown, next_round
        nursery.cancel_scope.cancel()


async def test_clock_that_was_set_forward_just_before_a_reboot_is_no_downtime(tmp_path, monkeypatch):
    bar = Bar(tmp_path / "bar")
    async with bar.open() as (_, fiscal), tracking(fiscal, monkeypatch) as (_, next_round):
        bar.receipt += 1
        bar.day_ms += 72 * HOUR
        await next_round()
    bar.start, bar.on_ms, bar.day_ms = "second", 60_000, bar.day_ms + 90_000
    async with bar.open() as (_, fiscal):
        assert fiscal.obstacle() is None and fiscal.status()["unsent_s"] == 90


async def test_only_an_acknowledgement_is_announced_as_sent(tmp_path, monkeypatch):
    bar = Bar(tmp_path / "bar")
    async with bar.open():
        bar.receipt += 1
    bar.start, bar.on_ms, bar.day_ms = "second", 60_000, bar.day_ms + 300 * HOUR
    async with bar.open() as (device, fiscal), tracking(fiscal, monkeypatch) as (shown, next_round):
        fiscal.clock_was_wrong()
        await next_round()
        bar.later(19)
        await next_round()
        await bar.acknowledge(device, bar.receipt)
        await next_round()
        assert ["have reached the tax service" in text for text in shown] == [False, False, True]


async def test_non_fiscal_venue_keeps_no_state_and_takes_orders(tmp_path):
    bar = Bar(tmp_path / "bar")
    async with bar.open() as (device, fiscal):
        bar.receipt += 1
        fiscal.obstacle()
        bar.later(30)
        assert fiscal.obstacle() is not None and (bar.directory / UNSENT_FILE).exists()
        log_id = await device.open_lane(Lane.CONTROL)
        body = make_change(device.venue.changes(), log_id, ConfigEdit(fiscal="none"))
        await device.append(Lane.CONTROL, Kind.VENUE_CHANGE, body)
        await fiscal.open()
        assert fiscal.obstacle() is None and not (bar.directory / UNSENT_FILE).exists()
        assert "fiscal" not in await StatusReporter(device).report()
        (bar.directory / UNSENT_FILE).write_bytes(b"of a time when the venue said so")
    async with bar.open():
        assert not (bar.directory / UNSENT_FILE).exists()
