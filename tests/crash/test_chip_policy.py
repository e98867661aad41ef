"""The real tap loop with keyed, locked and copied chips: what staff see, and what happens to the chip and the money."""

from copy import replace

import pytest
import trio

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.testing.disk import Disk
from reader.card import record_of
from reader.chips.emulator import ActiveChip
from reader.chips.hidden_state import FACTORY_STATE
from reader.chips.image import blank_image
from reader.chips.ntag21x import WRITE
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.ntag424_layout import FileSettings
from reader.chips.phone import erased
from reader.chips.profile import ChipLost
from reader.chips.timing import Chip
from reader.payments.handler import Pay
from reader.tap.commands import BankCardResult, NewOrder
from reader.tap.events import Balance, CardResultUnknown, Green, Red, TapNotice
from reader.tap.venue_views import VenueViews
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.provisioning import personalise_wristband
from tests.crash.bar_lives import START_MINOR, Bar, prepare_venue
from tests.crash.tap_cases import KEYS
from tests.simulators.shell.checkout import CheckoutHardware, EmulatedWristband, TearPoint

READER_KEYS = replace(KEYS, masters={1: KEYS.masters[1]})


class Till:
    """A till whose keys the test chooses. `unkeyed` was topped up before the event had any."""

    def __init__(self, vfs, directory, monkeypatch):
        self._bar, self.keys = Bar(vfs, directory), None
        self._bar.insert(Disk())
        self.unkeyed = prepare_venue(self._bar, Chip.NTAG424).band
        terms = VenueViews.terms
        monkeypatch.setattr(VenueViews, "terms", lambda views: replace(terms(views), chip_keys=self.keys))
        self.keys = KEYS

    def run(self, script):
        assert self._bar.live(script)


@pytest.fixture
def till(vfs, tmp_path, monkeypatch):
    return Till(vfs, tmp_path, monkeypatch)


def blank(serial=b"a blank ", chip=Chip.NTAG424):
    return EmulatedWristband("blank", blank_image(serial, chip))


async def tap(life, band, operation, amount_minor, about=b""):
    """Return the new balance, the reason for a decline, or any other screen."""
    await life.types(NewOrder(operation, amount_minor, about, is_overridden=operation is Operation.REISSUE))
    match screen := await life.holds(band):
        case Green():
            return record_of(screen.intent.written).balance
        case Red():
            return screen.refusal.reason
    return screen


@pytest.mark.proves("C10")
def test_first_top_up_keys_a_wristband_whose_copy_is_declined(till):
    async def script(life):
        band = blank()
        assert isinstance(await life.holds(band), Balance)
        assert await tap(life, band, Operation.SALE, 650) is DeclineReason.NO_BALANCE_YET
        assert band.image == blank().image, "only an approved tap personalises"
        assert await tap(life, band, Operation.TOP_UP, 2000) == 2000 and band.image.is_keyed
        copy = EmulatedWristband("copy", replace(band.image, state=FACTORY_STATE))
        assert await tap(life, copy, Operation.SALE, 650) is DeclineReason.OTHER_CHIP
        imitation = blank()
        assert await tap(life, imitation, Operation.TOP_UP, 100) is DeclineReason.OLDER_STATE
        assert imitation.image == blank().image, "the imitation is not given the wristband's keys"
        till.keys = replace(KEYS, generation=2, keys_new_wristbands=False)
        assert await tap(life, band, Operation.SALE, 650) == 1350 and band.image.state.generation == 2

    till.run(script)


def test_top_up_by_bank_card_that_the_tap_confirms_keys_the_wristband(till):
    async def script(life):
        band = blank()
        await life.types(NewOrder(Operation.TOP_UP, 2000))
        await life.types(Pay(PaymentMethod.CARD))
        life.commands.send_nowait(
            BankCardResult(CardResultUnknown(is_manual=True), life.terminal.machine.phase.request)
        )
        await trio.sleep(1)
        await life.holds(band)
        assert band.image.is_keyed and (await life.holds(band)).balance_minor == 2000

    till.run(script)


@pytest.mark.full
def test_first_top_up_torn_after_any_command_is_credited_once(till, monkeypatch):
    transceive, left = CheckoutHardware._transceive, [0]

    def tearing(hardware, *arguments):
        response, left[0] = transceive(hardware, *arguments), left[0] - 1
        if left[0] == 0:
            hardware.remove_wristband()
            raise ChipLost("pulled away")
        return response

    async def script(life):
        for commands in range(1, 24):
            band, left[0] = blank(bytes([commands]) * 8), commands
            assert await tap(life, band, Operation.TOP_UP, 700) != 700
            assert isinstance(await life.holds(band), Green)
            assert await tap(life, band, Operation.SALE, 200) == 500
            assert band.image.is_keyed and not any(key.total_failures for key in band.image.state.keys)

    monkeypatch.setattr(CheckoutHardware, "_transceive", tearing)
    till.run(script)


def test_wristbands_that_were_used_without_keys_stay_unkeyed(till):
    async def script(life):
        assert await tap(life, till.unkeyed, Operation.TOP_UP, 100) == START_MINOR + 100
        wiped = EmulatedWristband("erased", erased(till.unkeyed.image))
        assert await tap(life, wiped, Operation.TOP_UP, 100) is DeclineReason.OLDER_STATE
        till.keys, torn = None, blank()
        await life.types(NewOrder(Operation.TOP_UP, 500))
        await life.holds(torn, TearPoint.WRITING, after_bytes=5)
        till.keys = KEYS
        assert isinstance(await life.holds(torn), Green)
        assert not any(band.image.is_keyed for band in (till.unkeyed, wiped, torn))

    till.run(script)


def test_keyed_only_declines_unkeyed_chips_and_the_till_moves_their_balance(till):
    async def script(life):
        till.keys = replace(KEYS, keyed_only=True)
        for operation in (Operation.SALE, Operation.TOP_UP, Operation.PAYOUT):
            assert await tap(life, till.unkeyed, operation, 100) is DeclineReason.UNKEYED
        for chip in (Chip.NTAG213, Chip.ISO_DEP):
            assert await tap(life, blank(chip=chip), Operation.TOP_UP, 100) is DeclineReason.UNKEYED
        statement, band = (await life.holds(till.unkeyed)).account, blank()
        old = record_of(statement.signed_record).encode()
        assert await tap(life, band, Operation.REISSUE, statement.movable_minor, old) == START_MINOR
        assert await tap(life, band, Operation.SALE, 650) == START_MINOR - 650 and band.image.is_keyed

    till.run(script)


def test_till_with_a_readers_keys_tops_up_only_wristbands_personalised_in_bulk(till):
    async def script(life):
        till.keys, band = READER_KEYS, blank()
        assert await tap(life, band, Operation.TOP_UP, 2000) is DeclineReason.NOT_PERSONALISED
        chip = ActiveChip(band.image)
        assert personalise_wristband(Ntag424Chip(band.image.uid, chip.transceive), KEYS)
        band.image = chip.image
        assert await tap(life, band, Operation.TOP_UP, 2000) == 2000

    till.run(script)


def test_locked_chips_and_long_urls_are_declined_before_an_intent_is_stored(till):
    ntag213, ntag424 = blank_image(b"an NTAG ", Chip.NTAG213), blank().image
    cases = {
        ntag213.programmed(0x28 * 4, b"\xff\x0f"): "write-protected",
        ntag424.with_state(FACTORY_STATE.with_settings(2, FileSettings.decode(b"\x00\x00\xe0"))): "write-protected",
        ntag424.programmed(0, b"\x00\x4f" + b"u" * 79): "URL",
        ntag424.programmed(0, b"\x00\xc8" + b"u" * 200): "URL",
    }

    async def script(life):
        for till.keys in (None, KEYS):
            for image, explanation in cases.items():
                band = EmulatedWristband("unusable", image)
                await life.types(NewOrder(Operation.TOP_UP, 2000))
                assert explanation in (await life.holds(band)).refusal.staff
                assert band.image == image and not life.terminal.machine.open_intents

    till.run(script)


def test_chip_that_refuses_a_write_is_reported_once(till, monkeypatch):
    transceive = CheckoutHardware._transceive

    def worn_out(hardware, band, respond, command):
        return b"\x05" if command[0] == WRITE else transceive(hardware, band, respond, command)

    async def script(life):
        await life.types(NewOrder(Operation.TOP_UP, 2000))
        life.counter.present(blank(chip=Chip.NTAG213))
        await trio.sleep(5)
        _armed, unfinished, declined = life.counter.screens
        assert (unfinished.notice, declined.refusal.reason) == (TapNotice.HOLD_AGAIN, DeclineReason.LOCKED)
        assert not life.terminal.machine.open_intents

    monkeypatch.setattr(CheckoutHardware, "_transceive", worn_out)
    till.run(script)
