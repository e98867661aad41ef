"""Latency records of failed and delayed taps."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.latency_body import Measure
from mesh.payments.formats.offline_limits import DEFAULT_VELOCITY_TAPS
from mesh.testing.disk import DiskVfs
from reader.chips.timing import Chip
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Green, TapNotice
from reader.tap.latency_recorder import LatencyRecorder
from tests.crash.bar_lives import Bar, Life, prepare_venue
from tests.simulators.shell.checkout import TearPoint

WAIT_US = 2_000
ASKED = 5
"""View queries per tap: after the read, the intent, the write, the read-back and the commit."""


@pytest.mark.proves("S2.10")
def test_torn_tap_is_recorded_as_unfinished_with_its_stages(vfs: DiskVfs, tmp_path: Path) -> None:
    bar = Bar(vfs, tmp_path)
    evening = prepare_venue(bar, Chip.ISO_DEP)

    async def sells(life: Life) -> None:
        await life.types(NewOrder(Operation.SALE, 100))
        torn = await life.holds(evening.band, TearPoint.WRITING, after_bytes=7)
        assert isinstance(torn, Amber) and torn.notice is TapNotice.HOLD_AGAIN
        assert isinstance(await life.holds(evening.band), Green)
        first, second = life.terminal.recorder.take()
        assert first.tap_id == second.tap_id == torn.tap_id
        assert {Measure.READ, Measure.INTENT, Measure.DISK, Measure.UNFINISHED} < first.durations_us.keys()
        assert not {Measure.WRITE, Measure.COMMIT, Measure.TOTAL, Measure.OWN} & first.durations_us.keys()
        assert Measure.TOTAL in second.durations_us and Measure.UNFINISHED not in second.durations_us

    assert bar.live(sells)


@pytest.mark.proves("S2.10")
def test_tap_awaiting_an_online_check_is_recorded_as_unfinished(vfs: DiskVfs, tmp_path: Path) -> None:
    bar = Bar(vfs, tmp_path)
    bar.has_peers = True
    evening = prepare_venue(bar, Chip.ISO_DEP)

    async def sells(life: Life) -> None:
        for _ in range(DEFAULT_VELOCITY_TAPS):
            await life.types(NewOrder(Operation.SALE, 1))
            assert isinstance(await life.holds(evening.band), Green)
        life.terminal.recorder.take()
        await life.types(NewOrder(Operation.SALE, 1))
        asked = await life.holds(evening.band)
        assert isinstance(asked, Amber) and asked.notice is TapNotice.CHECK_NEEDED
        (tap,) = life.terminal.recorder.take()
        assert {Measure.VERIFY, Measure.RISK, Measure.UNFINISHED} < tap.durations_us.keys()
        assert not {Measure.DISK, Measure.TOTAL, Measure.REFUSED} & tap.durations_us.keys()

    assert bar.live(sells)


@pytest.mark.proves("S2.14")
def test_tap_records_its_wait_for_the_views(vfs: DiskVfs, tmp_path: Path) -> None:
    """Ingestion and acknowledgement verification hold the views' lock, which delays a tap."""
    bar, clock_us = Bar(vfs, tmp_path), [0]
    evening = prepare_venue(bar, Chip.ISO_DEP)

    class HeldByOthers(nullcontext[None]):
        def __enter__(self) -> None:
            clock_us[0] += WAIT_US

    async def sells(life: Life) -> None:
        await life.types(NewOrder(Operation.SALE, 100))
        life.terminal.recorder = LatencyRecorder(lambda: clock_us[0])
        life.device.views.changing = HeldByOthers()
        assert isinstance(await life.holds(evening.band), Green)
        (tap,) = life.terminal.recorder.take()
        assert tap.durations_us[Measure.VIEWS] == ASKED * WAIT_US

    assert bar.live(sells)
