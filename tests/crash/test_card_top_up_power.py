"""Power cuts at every disk operation of a top-up by bank card. The card is charged once, and the money is not lost."""

from pathlib import Path
from typing import Final

import pytest
import trio

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.testing.disk import Disk, DiskVfs, Fate
from reader.chips.timing import Chip
from reader.payments.handler import Pay
from reader.tap.commands import NewOrder
from reader.tap.events import CardCharged, CardNotCharged, Green
from reader.tap.phases import ConfirmingCharge
from tests.crash.bar_lives import CARD_ID_KEY, START_MINOR, Bar, InitialState, Life, prepare_venue
from tests.simulators.shell.checkout import EmulatedWristband
from tests.simulators.shell.split_payments import POLL_S, SimCashier

AMOUNT_MINOR: Final = 1002
FATES: Final = tuple(Fate)


def play(bar: Bar, initial: InitialState, cut_at: int | None) -> int:
    """Top up across a power cut before operation `cut_at`. Return the number of disk operations until then."""
    band, staff = EmulatedWristband("the wristband", initial.band.image), SimCashier(CARD_ID_KEY)
    staff.drawer.cash_minor, terminal = START_MINOR, staff.card_terminal
    bar.screens.clear()

    async def top_up(life: Life) -> None:
        life.terminal.ask_card_terminal = lambda request: terminal.charge(request, life.commands.send_nowait)
        await trio.sleep(POLL_S)
        if isinstance(life.terminal.machine.phase, ConfirmingCharge):
            await life.types(CardCharged() if terminal.has_charged else CardNotCharged())
        if not terminal.has_charged:
            await life.types(NewOrder(Operation.TOP_UP, AMOUNT_MINOR))
            await life.types(Pay(PaymentMethod.CARD))
            await trio.sleep(POLL_S)
        await life.types(Pay(PaymentMethod.WRISTBAND))
        await life.holds(band)
        screens = staff.read_new_screens([*bar.screens, *life.counter.screens])
        assert any(isinstance(screen, Green) for screen in screens)
        assert await staff.reconcile(life.device) == []
        assert life.device.cards.account(staff.wristband_id_of(band)).balance_minor == START_MINOR + AMOUNT_MINOR

    bar.insert(Disk(initial.disk, seed=cut_at or 0, cut_at=cut_at))
    is_complete, operations = bar.live(top_up), bar.disk.operations
    if not is_complete and not staff.drawer.approved_taps:
        bar.disk.cut_power()
        bar.insert(Disk(bar.disk.after_power_cut(FATES[operations % len(FATES)]), seed=operations))
        assert bar.live(top_up)
    assert terminal.charged_minor == AMOUNT_MINOR and len(staff.drawer.approved_taps) == 1
    return operations


@pytest.mark.full
def test_power_cut_at_any_operation_neither_loses_nor_repeats_the_charge(vfs: DiskVfs, tmp_path: Path) -> None:
    bar = Bar(vfs, tmp_path)
    initial = prepare_venue(bar, Chip.ISO_DEP)
    for cut_at in range(1, play(bar, initial, None) + 1):
        play(bar, initial, cut_at)
