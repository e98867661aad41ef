"""Keyed NTAG 424 DNA against the emulator: personalisation, rotation and reset, torn at every command."""

import random
from copy import replace
from itertools import count

import pytest

from mesh.core.kinds import Operation
from reader.chips.emulator import ActiveChip
from reader.chips.hidden_state import StoredKey
from reader.chips.image import blank_image
from reader.chips.iso_dep import SELECT_NDEF, SELECT_TYPE_4, IsoDepChip
from reader.chips.ntag424 import Ntag424Chip, chip_key
from reader.chips.ntag424_layout import Native, data_header
from reader.chips.ntag424_link import Ntag424Link
from reader.chips.profile import ChipLost, ChipObstacle, ChipRefused
from reader.chips.timing import Chip, is_atomic_write, tap_commands, whole_tap
from reader.wristbands.provisioning import personalise_wristband, reset_wristband
from tests.support.hardware.chips import CARD, KEYS, Band

BLANK = blank_image(b"serial 1", Chip.NTAG424)
OTHER_EVENT = replace(KEYS, event=b"2025", masters=dict.fromkeys(range(5), b"another event's."))


def reader_keys(*held, active):
    return replace(KEYS, masters={number: KEYS.masters[number] for number in held}, generation=active)


@pytest.fixture
def band():
    band = Band(BLANK)
    top_up(band)
    return band


def top_up(band):
    band.tap(Operation.TOP_UP, 2000, personalises=True)


def sell(band):
    band.tap(Operation.SALE, 650)


def reset(band):
    chip = band.activate()
    chip.select()
    return reset_wristband(chip, band.keys)


def failures(image):
    return sum(key.total_failures for key in image.state.keys)


def tears(image, action, keys=KEYS):
    """Yield the wristband as `action` leaves it when torn before, and after, each of its commands."""
    for frames in count():
        band = Band(image, keys=keys, frames_left=frames)
        try:
            action(band)
        except ChipLost:
            assert failures(band.image) == 0
            yield Band(band.image, keys=keys)
        else:
            return


def shapes(commands):
    return [(command[:2], len(command)) for command in commands]


def test_taps_send_exactly_the_commands_of_the_timing_model(band):
    for options, action, length in (({"is_first": True}, None, 22), ({}, sell, 6), ({"rotates": True}, sell, 9)):
        band.keys = replace(KEYS, generation=2) if "rotates" in options else KEYS
        if action:
            action(band)
        assert shapes(band.sent) == shapes(sent for _, sent in tap_commands(Chip.NTAG424, is_keyed=True, **options))
        assert len(band.sent) == length and all(is_atomic_write(Chip.NTAG424, sent) for sent in band.sent)
    assert band.balance() == 700


def test_modelled_sale_leaves_the_reader_time_within_120_ms():
    assert sum(time.total_us for time in whole_tap(Chip.NTAG424, is_keyed=True).values()) < 110_000


def test_every_chip_and_every_key_number_has_its_own_key(band):
    other = Band(blank_image(b"another1", Chip.NTAG424))
    top_up(other)
    values = {key.value for image in (band.image, other.image) for key in image.state.keys}
    assert len(values | {bytes(16), *KEYS.masters.values()}) == 16


@pytest.mark.proves("C10")
def test_first_top_up_recovers_from_a_tear_at_any_command(band):
    torn_bands = list(tears(BLANK, top_up))
    assert len(torn_bands) == 2 * 22
    for torn in torn_bands:
        if torn.balance() == 0:
            top_up(torn)
        assert (torn.image.state, torn.image.memory) == (band.image.state, band.image.memory)


@pytest.mark.full
def test_first_top_up_recovers_from_any_two_tears(band):
    for image in {torn.image for torn in tears(BLANK, top_up) if torn.balance() == 0}:
        for torn in tears(image, top_up):
            if torn.balance() == 0:
                top_up(torn)
            assert (torn.image.state, torn.image.memory) == (band.image.state, band.image.memory)


@pytest.mark.proves("C10")
@pytest.mark.parametrize("active", [2, 4])
def test_rotation_recovers_from_a_tear_at_any_command(band, active):
    torn_bands = list(tears(band.image, sell, reader_keys(*range(1, active + 1), active=active)))
    assert len(torn_bands) == 2 * 9
    for torn in torn_bands:
        before = torn.balance()
        sell(torn)
        assert before in {2000, 1350} and torn.balance() == before - 650
        assert (torn.image.state.generation, failures(torn.image)) == (active, 0)


def test_reset_recovers_from_a_tear_at_any_command_and_never_shows_an_older_balance(band):
    band.tap(Operation.PAYOUT, 2000)
    for torn in tears(band.image, reset):
        assert torn.balance() == 0
        reset(torn)
        assert torn.image == BLANK
    assert (reset(band), reset(band)) == (True, False) and band.read()[0].is_factory_fresh()
    band.keys = OTHER_EVENT
    top_up(band)
    assert band.balance() == 2000


def test_reset_undoes_any_torn_personalisation():
    for image in {torn.image for torn in tears(BLANK, top_up)}:
        torn = Band(image)
        assert reset(torn) == (image != BLANK) and torn.image == BLANK


@pytest.mark.parametrize(
    ("start", "held", "active", "end"),
    [(1, (1, 2), 1, 1), (1, (1,), 2, 1), (1, (1, 2), 3, 2), (2, (1, 2), 1, 2), (3, (1, 2, 3, 4), 4, 4)],
)
def test_wristband_moves_forward_to_the_newest_active_generation_that_the_reader_has(start, held, active, end):
    band = Band(BLANK, keys=replace(KEYS, generation=start))
    top_up(band)
    band.keys = reader_keys(*held, active=active)
    sell(band)
    assert (band.image.state.generation, band.balance()) == (end, 1350)


def test_stolen_key_stops_working_on_a_rotated_wristband(band):
    band.keys = reader_keys(1, 2, active=2)
    sell(band)
    band.keys = reader_keys(1, active=1)
    with pytest.raises(ChipRefused, match="let this one sync"):
        sell(band)
    assert failures(band.image) == 0
    chip = ActiveChip(band.image)
    chip.transceive(SELECT_TYPE_4)
    link = Ntag424Link(chip.transceive)
    link.authenticate(1, chip_key(KEYS, band.image.uid, 1))
    with pytest.raises(ChipRefused, match="91ae"):
        link.write(70, bytes(93))


def test_imitation_made_with_a_stolen_key_fails_after_rotation(band):
    imitation = Band(band.image.with_state(band.image.state.with_key(2, StoredKey())))
    assert imitation.balance() == 2000
    imitation.keys = reader_keys(1, 2, active=2)
    with pytest.raises(ChipRefused, match="a copy"):
        sell(imitation)


def test_phone_cannot_read_write_or_unlock(band):
    commands = {
        bytes.fromhex("00b0004610"): "6982",
        bytes.fromhex("00d600460100"): "6982",
        Native.READ_DATA.apdu(data_header(70, 93)): "91ae",
        Native.WRITE_DATA.apdu(data_header(70, 1) + b"\x00"): "91ae",
        Native.CHANGE_FILE_SETTINGS.apdu(bytes.fromhex("0200e0ee")): "91ae",
        Native.CHANGE_KEY.apdu(bytes(18)): "91ae",
    }
    for command, status in commands.items():
        chip = ActiveChip(band.image)
        assert [chip.transceive(sent).hex() for sent in (SELECT_TYPE_4, SELECT_NDEF, command)][-1] == status
        assert chip.image == band.image


def test_driver_without_keys_declines_before_any_write(band):
    chip = IsoDepChip(band.image.uid, ActiveChip(band.image).transceive)
    chip.select()
    with pytest.raises(ChipRefused, match="6982"):
        chip.read_slots()


def test_contents_copied_to_an_unkeyed_chip_are_recognised(band):
    assert Band(replace(BLANK, memory=band.image.memory)).read()[0].obstacle is ChipObstacle.COPIED


def test_replayed_tap_is_refused(band):
    chip, responses = ActiveChip(band.image), []

    def record(command):
        responses.append(chip.transceive(command))
        return responses[-1]

    def read(transceive):
        driver = Ntag424Chip(band.image.uid, transceive)
        driver.select()
        driver.enter(replace(CARD, chip_keys=KEYS))
        return driver.read_slots()

    assert any(read(record)[0])
    with pytest.raises(ChipRefused, match="a copy"):
        read(lambda command: responses.pop(0))


def test_keys_of_another_event_are_never_tried(band):
    for image in {torn.image for torn in tears(BLANK, top_up)} - {BLANK}:
        foreign = Band(image, keys=OTHER_EVENT)
        for action in (reset, lambda band: personalise_wristband(band.activate(), OTHER_EVENT)):
            with pytest.raises(ChipRefused, match="keys of another event"):
                action(foreign)
            assert foreign.image == image and Native.AUTHENTICATE not in [sent[1] for sent in foreign.sent]


@pytest.mark.parametrize("keys", [None, replace(OTHER_EVENT, masters={2: bytes(16)})])
def test_reader_without_the_key_does_not_wait_for_that_of_another_event(band, keys):
    for event, advice in ((KEYS.event, "let this one sync"), (OTHER_EVENT.event, "another event")):
        (chip := band.activate()).select()
        with pytest.raises(ChipRefused, match=advice):
            chip.enter(replace(CARD, event=event, chip_keys=keys))


def test_bulk_personalisation_is_idempotent_and_leaves_the_top_up_to_a_till_with_a_readers_keys():
    band = Band(BLANK.programmed(60, b"left by an old URL"))
    assert [personalise_wristband(band.activate(), KEYS) for _ in range(2)] == [True, False]
    assert band.image.memory == bytes(256)
    band.keys = reader_keys(1, active=1)
    top_up(band)
    assert band.balance() == 2000


def test_bulk_personalisation_refuses_a_wristband_in_use_and_other_chips():
    used = Band(BLANK)
    used.tap(Operation.TOP_UP, 2000)
    for band, keys, message in (
        (used, KEYS, "in use without keys"),
        (Band(blank_image(chip=Chip.NTAG213)), KEYS, "does not support keys"),
        (Band(BLANK), reader_keys(1, active=1), "does not have all"),
    ):
        before = band.image
        with pytest.raises(ChipRefused, match=message):
            personalise_wristband(band.activate(), keys)
        assert band.image == before


def with_failures(band, total, consecutive):
    key = replace(band.image.state.keys[1], total_failures=total, consecutive_failures=consecutive)
    band.image = band.image.with_state(band.image.state.with_key(1, key))


def guess(band):
    chip = ActiveChip(band.image)
    commands = (SELECT_TYPE_4, Native.AUTHENTICATE.apdu(b"\x01\x00"), Native.CONTINUE.apdu(bytes(32)))
    statuses = [chip.transceive(command)[-2:].hex() for command in commands]
    band.image = chip.image
    return statuses[1]


def test_fifty_failures_delay_authentication_but_the_wristband_still_pays(band):
    assert [guess(band) for _ in range(51)] == ["91af"] * 50 + ["91ad"]
    guess(band)
    sell(band)
    assert failures(band.image) == 51 - 10 and guess(band) == "91af"


def test_thousand_failures_block_the_key(band):
    with_failures(band, 999, 0)
    guess(band)
    with pytest.raises(ChipRefused, match="too many wrong keys"):
        sell(band)


@pytest.mark.parametrize(("length", "is_programmed"), [(104, False), (105, True)])
def test_wrong_mac_ends_the_session_and_only_a_chained_write_is_programmed(band, length, is_programmed):
    chip = ActiveChip(band.image)
    chip.transceive(SELECT_TYPE_4)
    link = Ntag424Link(chip.transceive)
    link.authenticate(1, chip_key(KEYS, band.image.uid, 1))
    assert chip.transceive(Native.WRITE_DATA.apdu(data_header(70, length) + bytes(length + 8))).hex() == "911e"
    assert (chip.image != band.image) == is_programmed
    with pytest.raises(ChipRefused, match="91ae"):
        link.read(70, 93)


def test_corrupted_commands_and_responses_never_crash_or_change_a_balance_silently(band):
    rng = random.Random(1)
    for _ in range(200):
        chip, position = ActiveChip(band.image), iter(count(-rng.randrange(2 * 8)))

        def corrupt(frame, position=position):
            if next(position):
                return frame
            at = rng.randrange(len(frame))
            return frame[:at] + rng.choice([b"", bytes([frame[at] ^ 1 << rng.randrange(8)]) + frame[at + 1 :]])

        driver = Ntag424Chip(band.image.uid, lambda command, chip=chip: corrupt(chip.transceive(corrupt(command))))
        try:
            driver.select()
            driver.enter(replace(CARD, chip_keys=replace(KEYS, generation=2)))
            slots = driver.read_slots()
        except ChipRefused:
            continue
        assert slots[0][13:] == band.image.memory[70:163]


@pytest.mark.parametrize("length", [1, 4, 40])
def test_chip_that_claims_to_be_keyed_needs_the_uid_of_an_ntag_424_dna(band, length):
    chip = Ntag424Chip(bytes(length), ActiveChip(band.image).transceive)
    assert chip.select().serial == b"" and not chip.supports_keys
