"""Power cuts at every disk operation of a three-part split payment.

No part is charged twice and the order is never lost. Simulated staff and guests act only on what the screen shows
(:mod:`tests.simulators.shell.split_payments`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pytest

from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.register.voucher_number import make_voucher_number
from mesh.testing.disk import Disk, DiskVfs, Fate
from reader.chips.timing import Chip
from reader.payments.handler import Pay
from reader.tap.events import Screen
from tests.crash.bar_lives import CARD_ID_KEY, CARD_MAC_KEY, START_MINOR, Bar, InitialState, Life, prepare_venue
from tests.simulators.shell.checkout import EmulatedWristband
from tests.simulators.shell.split_payments import (
    InstantCardTerminal,
    RunningCheckout,
    ScriptedOrder,
    ScriptedPayment,
    SimCashier,
)

AMOUNT_MINOR: Final = 1000
PART_MINOR: Final = 300
FATES: Final = tuple(Fate)
VOUCHER: Final = make_voucher_number(CARD_MAC_KEY, 200, 7)


@dataclass(frozen=True)
class Kind:
    """A sequence of three payments and its expected totals."""

    ways: Callable[[EmulatedWristband], Sequence[ScriptedPayment]]
    by_band_minor: int
    in_cash_minor: int
    goes_back: bool = False
    """True if staff void the sale afterwards."""
    is_silent: bool = False
    """True if the card terminal charges without responding."""


KINDS: Final = {
    "wristband, cash, card": Kind(lambda band: (band, Pay(PaymentMethod.CASH, 200), Pay(PaymentMethod.CARD)), 300, 200),
    "cash, wristband, silent card": Kind(
        lambda band: (Pay(PaymentMethod.CASH, 200), band, Pay(PaymentMethod.CARD)), 300, 200, is_silent=True
    ),
    "wristband, cash, wristband": Kind(lambda band: (band, Pay(PaymentMethod.CASH, 200), band), 800, 200),
    "wristband, cash, card, and back": Kind(
        lambda band: (band, Pay(PaymentMethod.CASH, 200), Pay(PaymentMethod.CARD)), 300, 200, goes_back=True
    ),
    "voucher, cash, wristband, and back": Kind(
        lambda band: (Pay(PaymentMethod.VOUCHER, reference=VOUCHER), Pay(PaymentMethod.CASH, 200), band),
        600,
        200,
        goes_back=True,
    ),
}


FIRST: Final = next(iter(KINDS))
"""Running every variant takes a minute."""


class SplitPaymentRun:
    """One order from entry to audit, with a power cut before disk operation `cut_at`."""

    def __init__(self, bar: Bar, evening: InitialState, kind: Kind) -> None:
        self.bar, self.evening, self.kind = bar, evening, kind
        self.band = EmulatedWristband("the wristband", evening.band.image)
        self.staff = SimCashier(CARD_ID_KEY, card_terminal=InstantCardTerminal(responds=lambda: not kind.is_silent))
        self.staff.drawer.cash_minor = START_MINOR  # The initial top-up.
        ways = kind.ways(self.band)
        self.todo = [ScriptedOrder(AMOUNT_MINOR, ways, PART_MINOR)]
        if kind.goes_back:
            self.todo.append(ScriptedOrder(AMOUNT_MINOR, ways, PART_MINOR, is_void=True))
        self.life: Life | None = None
        bar.screens.clear()

    def screens(self) -> list[Screen]:
        """The screens of all lives, including the running one."""
        return [*self.bar.screens, *(() if self.life is None else self.life.counter.screens)]

    async def staff_goes_on(self, life: Life) -> None:
        self.life = life
        place = RunningCheckout(life.terminal, life.counter, life.commands.send_nowait)
        for order in self.todo:
            if not order.is_over or order is self.todo[-1]:
                assert await order.complete(place, self.staff, self.screens), "it comes to an end"
        self.books = await self.staff.reconcile(life.device)
        (account,) = [life.device.cards.account(card) for card in life.device.cards.cards()]
        self.balance = account.balance_minor

    def lives(self, disk: Disk) -> bool:
        self.bar.insert(disk)
        came_through = self.bar.live(self.staff_goes_on)
        self.life = None
        return came_through

    def play(self, cut_at: int | None, fate: Fate, again_at: int | None = None) -> int:
        """Run the order to completion and return the number of disk operations in the first life."""
        came_through = self.lives(Disk(self.evening.disk, seed=cut_at or 0, cut_at=cut_at))
        operations = self.bar.disk.operations
        for cut in (again_at, None):
            if not came_through:
                self.bar.disk.cut_power()
                came_through = self.lives(Disk(self.bar.disk.after_power_cut(fate), seed=operations, cut_at=cut))
        assert came_through, "the register works again"
        by_band_minor = 0 if self.kind.goes_back else self.kind.by_band_minor
        assert self.books == [], "drawer, card terminal, receipts and log agree"
        assert self.balance == START_MINOR - by_band_minor, "the wristband paid its part once"
        assert all(order.is_over for order in self.todo), "the order is not lost"
        assert self.staff.cash_requested_minor == self.kind.in_cash_minor, "nobody is asked for cash twice"
        assert self.staff.drawer.on_counter_minor == 0, "what a guest put down counts"
        return operations


@pytest.mark.proves("S3.2", "S3.18")
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[] if name == FIRST else pytest.mark.soak) for name in KINDS]
)
@pytest.mark.full
def test_power_cut_at_any_operation_takes_no_part_twice_and_loses_none(vfs: DiskVfs, tmp_path: Path, name: str) -> None:
    bar = Bar(vfs, tmp_path)
    evening = prepare_venue(bar, Chip.ISO_DEP)
    operations = SplitPaymentRun(bar, evening, KINDS[name]).play(None, Fate.DROPPED)
    for cut in range(1, operations + 1):
        try:
            SplitPaymentRun(bar, evening, KINDS[name]).play(cut, FATES[cut % len(FATES)])
        except BaseException as error:
            error.add_note(f"cut before operation {cut} of {operations}, {FATES[cut % len(FATES)]}")
            raise
