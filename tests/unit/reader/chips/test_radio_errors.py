"""A radio error in any frame is not a verdict, and a chip that really refuses is still named."""

import random
from copy import replace
from functools import partial
from itertools import count, islice

import pytest

from mesh.bench.pn532 import EXCHANGE_US, Transport, present_chip
from mesh.bench.radio_errors import FrameError, memory_error, random_errors
from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import RECORD_BYTES
from reader.chips.emulator import ActiveChip
from reader.chips.image import blank_image
from reader.chips.ntag21x import GET_VERSION, NTAG213, PAGE_BYTES, PROT, WRITE
from reader.chips.ntag424_layout import Native
from reader.chips.radio import Radio
from reader.chips.refusals import REFUSALS_MAX
from reader.chips.timing import LAYOUTS, Chip
from reader.hardware_test.event import KEYS, TERMS
from reader.office import Outcome, Verdict, process_wristbands
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Green
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.provisioning import personalise_wristband, read_wristband, reset_wristband
from tests.support.hardware.noisy_till import PcscReader, Pn532Reader, open_noisy_till
from tests.support.hardware.pcsc import ACR1252U
from tests.support.hardware.radio import find, frontend

READERS = {
    "PN532": Pn532Reader,
    "ACR1252U": partial(PcscReader, model=ACR1252U),
    "ACR122U": partial(PcscReader, model="ACS ACR122U PICC Interface"),
}
WRISTBANDS = {chip.value: (chip, None) for chip in (*LAYOUTS, Chip.NTAG424)} | {"keyed": (Chip.NTAG424, KEYS)}
TOP_UP = NewOrder(Operation.TOP_UP, 20)
SALE = NewOrder(Operation.SALE, 4)


def blank(chip, number=0):
    return ActiveChip(blank_image(number.to_bytes(8, "little"), chip))


def wrong_attempts(band):
    return band.image.state.password_failures + sum(key.total_failures for key in band.image.state.keys)


async def visit(till, wristband, serials, errors, *, is_long):
    """Make each tap of a guest's visit with these errors. Return the number of exchanges of the longest."""
    chip, keys = WRISTBANDS[wristband]
    band, lengths = blank(chip, next(serials)), []

    async def pay(order, balance_minor):
        result = await till.tap(band, order, errors)
        assert isinstance(result, Green) and result.balance_minor == balance_minor, (errors, till.screens)
        assert band.image.is_keyed == bool(keys) and not wrong_attempts(band)
        lengths.append(till.exchanges)
        return result.intent

    till.venue.chip_keys = keys
    await pay(TOP_UP, 20)
    till.venue.chip_keys = keys and replace(keys, generation=2)
    await pay(SALE, 16)
    enquiry = await till.tap(band, None, errors)
    assert (enquiry.balance_minor, enquiry.seq, len(enquiry.account.lines)) == (16, 2, 2), errors
    if is_long:
        await pay(VoidLastSale(), 20)
        await pay(NewOrder(Operation.REFUND, 5), 25)
        last = await pay(TOP_UP, 45)
        band = blank(chip, next(serials))
        await pay(NewOrder(Operation.REISSUE, 45, last.written[:RECORD_BYTES]), 45)
        band = blank(chip, next(serials))
        await pay(NewOrder(Operation.ISSUE, 10), 10)
        await pay(NewOrder(Operation.PAYOUT, 0), 0)
    return max(lengths)


async def sweep(reader, wristband, *, is_long):
    serials = count()
    async with open_noisy_till(reader) as till:
        for position in range(await visit(till, wristband, serials, [], is_long=is_long)):
            for error in FrameError:
                await visit(till, wristband, serials, [None] * position + [error], is_long=is_long)


@pytest.mark.full
@pytest.mark.parametrize(
    ("reader", "wristband"), [*((reader, "ntag213") for reader in READERS), ("PN532", "ntag424"), ("PN532", "keyed")]
)
async def test_top_up_and_sale_complete_once_whichever_frame_fails(monkeypatch, reader, wristband):
    await sweep(READERS[reader](monkeypatch), wristband, is_long=False)


@pytest.mark.soak
@pytest.mark.parametrize("wristband", WRISTBANDS)
@pytest.mark.parametrize("reader", READERS)
async def test_every_operation_completes_once_whichever_frame_fails(monkeypatch, reader, wristband):
    await sweep(READERS[reader](monkeypatch), wristband, is_long=True)


@pytest.mark.full
@pytest.mark.parametrize("name", ["PN532", "ACR1252U"])
@pytest.mark.parametrize("error", FrameError)
def test_office_personalises_and_resets_whichever_frame_fails(monkeypatch, name, error):
    reader, band = READERS[name](monkeypatch), blank(Chip.NTAG424)

    def personalise(chip):
        personalise_wristband(chip, KEYS)
        return Outcome(Verdict.DONE, "")

    def reset(chip):
        read_wristband(chip, TERMS)
        reset_wristband(chip, KEYS)
        return Outcome(Verdict.DONE, "")

    for position in range(30):
        for job in (personalise, reset):
            reader.present(band, iter([None] * position + [error] + [None] * 99))
            verdicts = (outcome.verdict for outcome in process_wristbands(reader.antenna, job))
            assert Verdict.DONE is next(verdict for verdict in verdicts if verdict is not Verdict.INTERRUPTED)
            assert band.image.is_keyed == (job is personalise) and not wrong_attempts(band)
        assert band.image == blank(Chip.NTAG424).image


async def test_error_in_a_write_is_repaired_without_asking_for_another_tap(monkeypatch):
    async with open_noisy_till(Pn532Reader(monkeypatch)) as till:
        await till.tap(band := blank(Chip.NTAG213), TOP_UP)
        for error in FrameError:
            await till.tap(band, SALE, [None] * 6 + [error])
            assert [type(screen) for screen in till.screens] == [Green]


class Faulty(ActiveChip):
    """A chip that always refuses the commands that start with `prefix`."""

    def __init__(self, chip, prefix):
        super().__init__(blank_image(prefix.ljust(8), chip))
        self._prefix, self.refusals = prefix, 0

    def transceive(self, command):
        if not command.startswith(self._prefix):
            return super().transceive(command)
        self.refusals += 1
        return memory_error(command, is_type_2=self.image.chip in LAYOUTS)


@pytest.mark.parametrize("reader", READERS)
async def test_lasting_refusal_is_named_after_a_few_activations(monkeypatch, reader):
    async with open_noisy_till(READERS[reader](monkeypatch)) as till:
        counterfeit = Faulty(Chip.NTAG213, bytes([GET_VERSION]))
        assert "counterfeit" in await till.tap(counterfeit, TOP_UP)
        assert counterfeit.refusals == REFUSALS_MAX
        for worn in (Faulty(Chip.NTAG213, bytes([WRITE])), Faulty(Chip.NTAG424, Native.WRITE_DATA.apdu()[:2])):
            assert (await till.tap(worn, TOP_UP)).refusal.reason is DeclineReason.LOCKED
            assert REFUSALS_MAX <= worn.refusals <= 2 * REFUSALS_MAX


@pytest.mark.parametrize("reader", READERS)
async def test_foreign_wristband_loses_one_authentication_attempt_per_tap(monkeypatch, reader):
    async with open_noisy_till(READERS[reader](monkeypatch)) as till:
        for access, reason in ((7, "another event"), (PROT | 7, "locked")):
            config = bytes([4, 0, 0, 4, access, 5, 0, 0]) + b"them"
            band = ActiveChip(blank(Chip.NTAG213).image.programmed(NTAG213.config * PAGE_BYTES, config))
            assert reason in await till.tap(band) and wrong_attempts(band) == 1
        till.venue.chip_keys = replace(KEYS, masters=dict.fromkeys(KEYS.masters, b"another event's "))
        await till.tap(band := blank(Chip.NTAG424, 1), TOP_UP)
        till.venue.chip_keys = KEYS
        assert "another event" in await till.tap(band) and wrong_attempts(band) == 1


@pytest.mark.parametrize("kind", [Chip.NTAG213, Chip.NTAG424])
def test_lost_frame_costs_one_timeout_of_51_ms_in_the_model(kind):
    board = Transport(present_chip(blank(kind)))
    chip = find(Radio(frontend(board)))
    board.history.clear()
    board.radio_errors = iter([FrameError.LOST_COMMAND])
    chip.read_slots()
    assert sum(command.firmware_us - EXCHANGE_US for command in board.history) == 51_200


def test_error_rate_applies_to_commands_and_to_responses():
    errors = list(filter(None, islice(random_errors(0.01, random.Random(1)), 20_000)))
    assert set(errors) == set(FrameError) and 350 < len(errors) < 450
