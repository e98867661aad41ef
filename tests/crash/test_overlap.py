"""What the tap loop does early, or leaves out, to shorten a tap: polling, first pages, the read-back and the result."""

from copy import replace
from unittest.mock import patch

import pytest
import trio

from mesh.bench.pn532 import ChipState, Transport
from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.chips import radio
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from reader.payments.handler import Pay
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Amber, Cancel, Green, TapNotice
from tests.crash.bar_lives import Bar, prepare_venue
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.support.hardware.radio import Memory, frontend

SALE = NewOrder(Operation.SALE, 100)


class Pn532:
    """Puts the real driver and the emulated board in the place of a life's antenna."""

    def __init__(self, bar, life, monkeypatch):
        self.board = Transport()
        driver = radio.Radio(frontend(self.board))
        self.lost_polls = 0
        monkeypatch.setattr(radio, "FIELD_OFF_S", 0)

        def poll(*, keep_field):
            bar.machine.spend_time(0.02)
            found = driver.poll(keep_field=keep_field) if not self.lost_polls else self._lose(driver, keep_field)
            return found and replace(found, began_us=bar.machine.surroundings.monotonic_us())

        life.counter.poll, life.counter.activate = poll, driver.activate

    def _lose(self, driver, keep_field):
        """Interference garbles a poll, and leaves the chip silent until its power is cut."""
        self.lost_polls -= 1
        chip, self.board.chip = self.board.chip, None
        assert driver.poll(keep_field=keep_field) is None
        self.board.chip, chip.state = chip, ChipState.HALTED if self.board.is_field_on else ChipState.IDLE


def greens(life):
    return sum(isinstance(screen, Green) for screen in life.counter.screens)


@pytest.mark.parametrize("chip", [Chip.NTAG213, Chip.NTAG424])
def test_wristband_that_rests_on_the_reader_never_pays_the_next_order(vfs, tmp_path, monkeypatch, chip):
    bar = Bar(vfs, tmp_path)
    band = Memory(prepare_venue(bar, chip).band.image)

    async def script(life):
        pn532 = Pn532(bar, life, monkeypatch)
        await life.types(SALE)
        pn532.board.chip = band.on_antenna()
        await trio.sleep(1)
        await life.types(SALE)
        pn532.lost_polls = 1
        await trio.sleep(3)  # Past the next reset of a field that is kept on.
        assert greens(life) == 1
        pn532.board.chip = None
        await trio.sleep(0.5)
        pn532.board.chip = band.on_antenna()
        await trio.sleep(1)
        assert greens(life) == 2

    assert bar.live(script)


async def enter(life, *commands):
    for command in commands:
        await life.types(command)
        await trio.sleep(1)


@pytest.mark.parametrize("meanwhile", ["refused void", "another wristband pays", "paid a part"])
def test_resting_wristband_does_not_pay_whatever_happens_meanwhile(vfs, tmp_path, meanwhile):
    bar = Bar(vfs, tmp_path)
    band = prepare_venue(bar, Chip.NTAG213).band

    async def pay(life):
        life.counter.present(band)
        if meanwhile == "paid a part":
            await enter(life, NewOrder(Operation.TOP_UP, 5000))
            life.counter.remove_wristband()
            await enter(life, NewOrder(Operation.SALE, 5100))
            life.counter.present(band)
            await trio.sleep(1)
            await enter(life, Pay(PaymentMethod.CASH))
        else:
            await enter(life, SALE)
        assert greens(life) == 1
        if meanwhile == "another wristband pays":
            life.counter.present(EmulatedWristband("other", blank_image(b"another1", Chip.NTAG213)))
            await enter(life, NewOrder(Operation.TOP_UP, 500))
            assert greens(life) == 2
        life.counter.present(band)
        await trio.sleep(1)
        before = band.image.memory
        await enter(life, SALE)
        if meanwhile == "refused void":
            await enter(life, Pay(PaymentMethod.CASH, 40), VoidLastSale())
            assert life.counter.screens[-1].notice is TapNotice.FINISH_FIRST
        assert band.image.memory == before
        life.counter.remove_wristband()
        await trio.sleep(1)
        assert isinstance(await life.holds(band), Green)

    assert bar.live(pay)


def test_intent_is_dropped_without_waiting_for_a_slow_page(vfs, tmp_path):
    """After a power cut, a remaining intent would make the guest's next identical order free."""
    bar = Bar(vfs, tmp_path)
    band = prepare_venue(bar, Chip.NTAG213).band

    async def script(life):
        life.terminal.until_painted = trio.sleep_forever
        await life.types(SALE)
        assert isinstance(await life.holds(band), Green)
        assert not await life.device.read_own(lambda store: list(store.intents()))

    assert bar.live(script)


@pytest.mark.parametrize("keeps_field", [True, False])
def test_empty_field_stays_on_only_while_an_order_is_armed(vfs, tmp_path, monkeypatch, keeps_field):
    bar = Bar(vfs, tmp_path)
    prepare_venue(bar, Chip.NTAG213)

    async def script(life):
        board, life.terminal.keeps_field = Pn532(bar, life, monkeypatch).board, keeps_field
        for command, is_on in ((Cancel(), False), (SALE, keeps_field), (Cancel(), False)):
            await life.types(command)
            await trio.sleep(0.2)
            assert board.is_field_on == is_on

    assert bar.live(script)


async def commands_before_the_intent(life, band, order=SALE, pull=None):
    """Pay, and return how many commands the chip had executed before the intent was on disk."""
    steps, commit = [], life.journal.commit
    await life.types(order)
    life.counter.after_command = lambda: steps.append("command")
    with patch.object(life.journal, "commit", lambda transaction: (commit(transaction), steps.append("durable"))):
        await life.holds(band, pull, after_bytes=6)
    return steps.index("durable")


def test_five_pages_precede_the_intent_except_on_a_first_tap_and_after_a_tear(vfs, tmp_path):
    bar = Bar(vfs, tmp_path)
    band = prepare_venue(bar, Chip.NTAG213).band
    bar.machine.beside_finishes_last, reading = 1, 3

    async def script(life):
        assert await commands_before_the_intent(life, band) == reading + 5
        assert await commands_before_the_intent(life, band) == reading + 5
        await commands_before_the_intent(life, band, pull=TearPoint.WRITING)
        await life.types(Cancel())
        assert await commands_before_the_intent(life, band) == reading
        blank = replace(band, image=blank_image(b"another1", Chip.NTAG213))
        assert await commands_before_the_intent(life, blank, NewOrder(Operation.TOP_UP, 500)) == reading - 1
        assert greens(life) == 4

    assert bar.live(script)


@pytest.mark.parametrize(("chip", "commands"), [(Chip.NTAG213, 10), (Chip.NTAG424, 5), (Chip.ISO_DEP, 4)])
@pytest.mark.parametrize("always", [False, True])
def test_only_a_confirmed_atomic_write_is_not_read_back(vfs, tmp_path, chip, commands, always):
    bar, sent = Bar(vfs, tmp_path), []
    band = prepare_venue(bar, chip).band

    async def script(life):
        life.terminal.always_reads_back, life.counter.after_command = always, lambda: sent.append(band.image.memory)
        await life.types(SALE)
        assert isinstance(await life.holds(band), Green)
        is_read_back = sent[-1] == sent[-2]
        assert is_read_back == (always or chip is not Chip.NTAG424)
        assert len(sent) == commands + (always and chip is Chip.NTAG424)

    assert bar.live(script)


@pytest.mark.parametrize("chip", [Chip.NTAG213, Chip.NTAG424])
def test_expected_result_is_the_real_one_and_is_not_shown_if_the_tap_is_torn(vfs, tmp_path, chip):
    bar, expected = Bar(vfs, tmp_path), []
    band = prepare_venue(bar, chip).band

    async def script(life):
        life.terminal.on_expected = expected.append
        await life.types(SALE)
        torn = await life.holds(band, TearPoint.READING_BACK)
        assert isinstance(torn, Amber) and torn.notice is TapNotice.HOLD_AGAIN and not greens(life)
        assert expected == [replace(await life.holds(band), ms=0.0)]

    assert bar.live(script)
