"""A full or slow disk, or too many open taps, makes the reader refuse new orders without losing data."""

from pathlib import Path
from typing import Final

import pytest
import trio

from mesh.core.kinds import Operation
from mesh.testing.disk import Disk, DiskVfs
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from reader.program.disk_check import FREE_BYTES_MIN, POLL_INTERVAL_S
from reader.tap.commands import NewOrder
from reader.tap.events import Green, Red
from reader.wristbands.authorisation import DeclineReason
from tests.crash.bar_lives import START_MINOR, Bar, InitialState, Life, prepare_venue
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.support.wording import Effect

WELL_S: Final = (0.001, 0.012)
SLOW_S: Final = (0.5, 0.5)
SALE_MINOR: Final = 650


@pytest.fixture
def bar(vfs: DiskVfs, tmp_path: Path) -> Bar:
    return Bar(vfs, tmp_path)


@pytest.fixture
def evening(bar: Bar) -> InitialState:
    made = prepare_venue(bar, Chip.ISO_DEP)
    bar.insert(Disk(made.disk))
    return made


async def refused(life: Life, band: EmulatedWristband) -> str:
    """Assert that a sale is refused without changing the wristband, and return the message for staff."""
    before = band.image
    await life.types(NewOrder(Operation.SALE, SALE_MINOR))
    screen = await life.holds(band)
    assert isinstance(screen, Red) and screen.refusal.reason is DeclineReason.CANNOT_SAVE
    assert band.image == before
    return screen.refusal.staff


async def sold(life: Life, band: EmulatedWristband) -> None:
    await life.types(NewOrder(Operation.SALE, SALE_MINOR))
    assert isinstance(await life.holds(band), Green)


@pytest.mark.proves("S1.17")
def test_full_storage_takes_no_order_until_there_is_room_again(bar: Bar, evening: InitialState) -> None:
    async def night(life: Life) -> None:
        await sold(life, evening.band)
        bar.machine.free_bytes = FREE_BYTES_MIN - 1
        await trio.sleep(2 * POLL_INTERVAL_S)
        said = await refused(life, evening.band)
        assert said.startswith("The disk is full") and "free some space" in said
        assert Effect.NOTHING_CHARGED in said and "another reader" in said
        bar.machine.free_bytes = FREE_BYTES_MIN
        await trio.sleep(2 * POLL_INTERVAL_S)
        await sold(life, evening.band)

    assert bar.live(night)


def test_tap_that_was_under_way_is_finished_on_full_storage(bar: Bar, evening: InitialState) -> None:
    async def night(life: Life) -> None:
        await life.types(NewOrder(Operation.SALE, SALE_MINOR))
        await life.holds(evening.band, TearPoint.WRITING, after_bytes=60)
        bar.machine.free_bytes = 0
        await trio.sleep(2 * POLL_INTERVAL_S)
        assert isinstance(await life.holds(evening.band), Green)

    assert bar.live(night)


@pytest.mark.proves("S1.17")
def test_storage_that_takes_half_a_second_takes_no_order_until_it_is_quick_again(
    bar: Bar, evening: InitialState
) -> None:
    async def night(life: Life) -> None:
        bar.machine.sync_s = SLOW_S
        await sold(life, evening.band)  # The sale that reveals the slow disk still completes.
        said = await refused(life, evening.band)
        assert "too slow" in said and Effect.NOTHING_CHARGED in said and "another reader" in said
        assert [fault.code for fault in life.device.faults.current()] == ["disk_slow"]
        bar.machine.sync_s = WELL_S
        await trio.sleep(3 * POLL_INTERVAL_S)
        assert life.device.faults.current() == ()
        await sold(life, evening.band)

    assert bar.live(night)


def test_storage_that_is_slow_from_the_start_takes_no_first_order(bar: Bar, evening: InitialState) -> None:
    bar.machine.sync_s = SLOW_S

    async def night(life: Life) -> None:
        await trio.sleep(2 * POLL_INTERVAL_S)
        await refused(life, evening.band)

    assert bar.live(night)


def test_one_slow_write_refuses_nobody(bar: Bar, evening: InitialState) -> None:
    async def night(life: Life) -> None:
        bar.machine.sync_s = SLOW_S
        await life.device.write_own(lambda store: store.drop_intent(b"none"))
        bar.machine.sync_s = WELL_S
        await sold(life, evening.band)

    assert bar.live(night)


def test_too_many_open_taps_refuse_the_next_order_without_exiting(
    bar: Bar, evening: InitialState, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("reader.tap.machine.OPEN_INTENTS_MAX", 1)
    other = EmulatedWristband("another guest's", blank_image(b"serial 2"))

    async def night(life: Life) -> None:
        await life.types(NewOrder(Operation.TOP_UP, START_MINOR))
        assert isinstance(await life.holds(other), Green)
        await life.types(NewOrder(Operation.SALE, SALE_MINOR))
        await life.holds(evening.band, TearPoint.WRITING, after_bytes=60)
        assert "unfinished payments" in await refused(life, other)
        await sold(life, evening.band)  # Resolves the open tap.
        await sold(life, other)

    assert bar.live(night)
