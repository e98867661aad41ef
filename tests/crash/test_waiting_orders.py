"""Queued orders in virtual time: which wristband pays them, and when they expire."""

from pathlib import Path

import trio

from mesh.core.kinds import Operation
from mesh.testing.disk import DiskVfs
from reader.chips.timing import Chip
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Balance, Green, TapNotice
from reader.tap.machine import ORDER_TIMEOUT_S
from tests.crash.bar_lives import ANSWER_S, START_MINOR, Bar, Life, prepare_venue
from tests.support.register.checkout import greens, notices

LYING_S = 3.0


def test_wristband_that_has_paid_leaves_the_reader_before_it_pays_the_next_order(vfs: DiskVfs, tmp_path: Path) -> None:
    bar = Bar(vfs, tmp_path)
    evening = prepare_venue(bar, Chip.ISO_DEP)

    async def sells(life: Life) -> None:
        seen = life.counter.screens
        life.counter.present(evening.band)
        assert isinstance(await life.counter.wait_for_verdict(0, ANSWER_S), Balance)
        for order, paid in (
            (NewOrder(Operation.SALE, 200), 1),
            (NewOrder(Operation.SALE, 150), 1),
            (NewOrder(Operation.SALE, 100), 1),
        ):
            await life.types(order)
            await trio.sleep(LYING_S)
            assert len(greens(seen)) == paid, "it lay there before, and pays one order"
        assert notices(seen).count(TapNotice.TAKE_AWAY) == 2, "staff is told so, once for each order"
        life.counter.remove_wristband()
        await trio.sleep(LYING_S)
        last = await life.holds(evening.band)
        assert isinstance(last, Green) and last.balance_minor == START_MINOR - 200 - 100

        life.counter.present(evening.band)
        await trio.sleep(LYING_S)
        await life.types(VoidLastSale())
        await trio.sleep(LYING_S)
        assert len(greens(seen)) == 3, "what is for this wristband only may go on at once"

    assert bar.live(sells)


def test_order_whose_guest_is_gone_leaves_the_screen_by_itself(vfs: DiskVfs, tmp_path: Path) -> None:
    bar = Bar(vfs, tmp_path)
    evening = prepare_venue(bar, Chip.ISO_DEP)

    async def sells(life: Life) -> None:
        await life.types(NewOrder(Operation.SALE, 900))
        await trio.sleep(ORDER_TIMEOUT_S + 1)
        assert notices(life.counter.screens) == [TapNotice.ARMED, TapNotice.WAITED_TOO_LONG]
        assert isinstance(await life.holds(evening.band), Balance)

    assert bar.live(sells)
