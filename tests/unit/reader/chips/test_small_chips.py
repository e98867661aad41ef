"""Packed 24-byte records on NTAG21x chips: encoding, MACs, torn writes, capacity and validation of their taps."""

from copy import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Operation, Role
from mesh.limits import ALLOWANCE_TAPS_MAX
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES, PACKED_SLOT_BYTES, derive_chip_password, expand, pack
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.tap_validation import TapRejection, ValidTap, author_of, read_tap
from mesh.payments.entries.wristband_record import (
    PACKED_AMOUNT_MINOR_MAX,
    PACKED_PERIOD_MAX,
    PACKED_SEQ_MAX,
    PACKED_TAPS_MAX,
    PACKED_VERSION,
    RECORD_BYTES,
    BadWristbandRecord,
    WristbandRecord,
    decode_record,
    key_id,
)
from mesh.payments.formats.offline_limits import ConfiguredLimits
from reader import card
from reader.tap.events import TapNotice
from reader.wristbands.authorisation import DeclineReason
from tests.support.factory import NO_DOCUMENT, Venue, Wristband
from tests.support.register.checkout import EUR, MAC_KEY, Chip, Counter, World, greens, notices, reds
from tests.support.wording import Effect

VENUE = Venue("Small chips")
BAR = VENUE.device("bar", Role.READER, Role.TILL)
CARD, EVENT = b"\x11" * 8, b"\x22" * 4
EMPTY = bytes(PACKED_SLOT_BYTES)
PAGE_BYTES = 4


def after(current: WristbandRecord | None, amount: int) -> WristbandRecord:
    operation = Operation.TOP_UP if amount > 0 else Operation.SALE
    return card.next_record(
        current,
        operation,
        abs(amount),
        card=CARD,
        event=EVENT,
        reader=key_id(BAR.public_key),
        currency=EUR,
        version=PACKED_VERSION,
    )


def no_keys(key: bytes) -> list[bytes]:
    return []


def on_chip(record: WristbandRecord) -> bytes:
    return pack(card.seal(record, BAR, MAC_KEY))


def read(*slots: bytes) -> object:
    first, second = (expand(slot, CARD, EVENT) for slot in slots)
    return card.read_card((first, second), no_keys, MAC_KEY)


FIRST = after(None, 2000)
SECOND = after(FIRST, -650)
THIRD = after(SECOND, -200)

records = st.builds(
    lambda seq, taps, **fields: WristbandRecord(
        CARD, EVENT, seq, allowance_seq=max(0, seq - taps), version=PACKED_VERSION, **fields
    ),
    seq=st.integers(0, PACKED_SEQ_MAX),
    taps=st.integers(0, PACKED_TAPS_MAX),
    balance=st.integers(0, PACKED_AMOUNT_MINOR_MAX),
    offline_spent=st.integers(0, PACKED_AMOUNT_MINOR_MAX),
    period=st.integers(0, PACKED_PERIOD_MAX),
    reader=st.binary(min_size=2, max_size=2).map(lambda start: start + bytes(2)),
    parent=st.binary(min_size=4, max_size=4).map(lambda start: start + bytes(4)),
)


# -- The bytes ---------------------------------------------------------------------------------------------------------


@given(records)
def test_record_round_trips(record):
    sealed = card.seal(record, BAR, MAC_KEY)
    slot = pack(sealed)
    assert len(slot) == 24 and expand(slot, CARD, EVENT) == sealed
    assert decode_record(sealed[:RECORD_BYTES]) == record
    assert card.open_slot(sealed, no_keys, MAC_KEY).state is card.SlotState.VALID
    card.check_capacity(record, EUR)


@given(st.binary(max_size=40) | st.binary(min_size=24, max_size=24).map(lambda data: bytes([0x80]) + data[1:]))
def test_arbitrary_slot_bytes_never_raise(slot):
    sealed = expand(slot, CARD, EVENT)
    assert len(sealed) == MAC_RECORD_BYTES
    if len(slot) == PACKED_SLOT_BYTES and slot[0] >> 6 == 0b10:
        assert pack(sealed) == slot
    card.read_card((sealed, sealed), no_keys, MAC_KEY)
    card.read_card((sealed, expand(on_chip(FIRST), CARD, EVENT)), no_keys, MAC_KEY)


@given(st.binary(min_size=23, max_size=23))
def test_no_bytes_make_a_valid_slot_without_the_key(rest):
    assert card.open_slot(expand(b"\x80" + rest, CARD, EVENT), no_keys, MAC_KEY).state is not card.SlotState.VALID


@given(st.integers(0, PACKED_SLOT_BYTES * 8 - 1))
def test_one_flipped_bit_breaks_a_mac(bit):
    slot = bytearray(on_chip(SECOND))
    slot[bit // 8] ^= 1 << bit % 8
    assert card.open_slot(expand(bytes(slot), CARD, EVENT), no_keys, MAC_KEY).state is card.SlotState.BROKEN


def test_mac_is_bound_to_chip_event_and_key():
    slot = on_chip(SECOND)
    for card_id, event, key in ((b"x" * 8, EVENT, MAC_KEY), (CARD, b"x" * 4, MAC_KEY), (CARD, EVENT, b"x" * 16)):
        assert card.open_slot(expand(slot, card_id, event), no_keys, key).state is card.SlotState.BROKEN
    assert card.open_slot(expand(slot, CARD, EVENT), no_keys).state is card.SlotState.UNKNOWN_WRITER, (
        "the key is missing"
    )


def test_password_differs_per_wristband():
    secret, answer = derive_chip_password(MAC_KEY, CARD)
    assert (len(secret), len(answer)) == (4, 2)
    assert derive_chip_password(MAC_KEY, b"x" * 8)[0] != secret != derive_chip_password(b"x" * 16, CARD)[0]


# -- The two slots -----------------------------------------------------------------------------------------------------


def test_child_record_is_current_in_either_slot():
    sealed = card.seal(SECOND, BAR, MAC_KEY)
    assert read(on_chip(FIRST), on_chip(SECOND)) == card.ValidWristband(SECOND, sealed, idle=0, previous=FIRST)
    assert read(on_chip(SECOND), on_chip(FIRST)) == card.ValidWristband(SECOND, sealed, idle=1, previous=FIRST)
    assert read(EMPTY, EMPTY) == card.BlankWristband(0, version=PACKED_VERSION)
    assert read(on_chip(FIRST), on_chip(THIRD)) == card.InconsistentWristband((FIRST, THIRD))
    assert read(b"\xd1" * 24, b"\xd1" * 24) == card.UnreadableWristband(None, PACKED_VERSION)


@pytest.mark.proves("S1.17", "B5")
@given(
    before=st.sampled_from(["blank", "older", "torn"]),
    whole_pages=st.integers(0, 5),
    torn_page=st.binary(min_size=PAGE_BYTES, max_size=PAGE_BYTES) | st.integers(0, 3),
)
def test_torn_page_with_any_contents_leaves_the_old_or_new_record(before, whole_pages, torn_page):
    old = {"blank": EMPTY, "older": on_chip(FIRST), "torn": on_chip(FIRST)[:10] + bytes(14)}[before]
    new = on_chip(THIRD)
    at = whole_pages * PAGE_BYTES
    if isinstance(torn_page, int):
        torn_page = new[at : at + torn_page] + old[at + torn_page : at + PAGE_BYTES]
    torn = new[:at] + torn_page + old[at + PAGE_BYTES :]
    view = read(torn, on_chip(SECOND))
    assert isinstance(view, card.ValidWristband) and not view.is_torn
    assert (view.record, view.idle) == ((THIRD, 1) if torn == new else (SECOND, 0))


@given(st.integers(0, 23), st.binary(min_size=PAGE_BYTES, max_size=PAGE_BYTES))
def test_first_write_torn_at_any_byte_leaves_a_blank_card(count, garbage):
    new, at = on_chip(FIRST), count // PAGE_BYTES * PAGE_BYTES
    for torn in (new[:count] + EMPTY[count:], new[:at] + garbage + EMPTY[at + PAGE_BYTES :]):
        view = read(torn, EMPTY)
        assert view == card.BlankWristband(0, version=PACKED_VERSION) or torn == new


# -- Capacity ------- --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "error", "message"),
    [
        ({"balance": PACKED_AMOUNT_MINOR_MAX + 1}, card.BalanceTooHigh, r"is EUR 167,?772\.15"),
        ({"offline_spent": PACKED_AMOUNT_MINOR_MAX + 1}, card.BalanceTooHigh, Effect.NOTHING_CHARGED),
        ({"seq": PACKED_SEQ_MAX + 1, "allowance_seq": PACKED_SEQ_MAX}, card.CardWornOut, "replace this wristband"),
        ({"seq": PACKED_TAPS_MAX + 2, "allowance_seq": 1}, card.AllowanceUsedUp, "255 payments"),
        ({"period": PACKED_PERIOD_MAX + 1}, card.AllowanceUsedUp, Effect.NOTHING_CHARGED),
    ],
)
def test_field_overflow_is_rejected_before_writing(change, error, message):
    record = replace(FIRST, **change)  # type: ignore[arg-type]
    with pytest.raises(error, match=message):
        card.check_capacity(record, EUR)
    card.check_capacity(replace(record, version=1), EUR)
    with pytest.raises(BadWristbandRecord):
        decode_record(record.encode())


def test_balance_that_only_a_large_chip_holds_is_declined_at_the_counter():
    world = World()
    bar, chip = world.counter("bar"), world.chip(PACKED_AMOUNT_MINOR_MAX, is_small=True)
    bar.ring(Operation.TOP_UP, 1)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.BALANCE_TOO_HIGH


def test_offline_tap_counter_overflow_is_declined():
    world = World()
    bar, chip = world.counter("bar"), world.chip(2000, is_small=True)
    assert world.terms is not None
    without_limit = ConfiguredLimits(offline_taps_max=ALLOWANCE_TAPS_MAX, velocity_taps_max=ALLOWANCE_TAPS_MAX)
    world.terms = replace(world.terms, stated=without_limit)
    for _ in range(PACKED_TAPS_MAX):
        bar.sale(1)
        assert greens(bar.hold(chip))
    bar.sale(1)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.ALLOWANCE_USED_UP
    assert balance(bar, chip) == 2000 - PACKED_TAPS_MAX


# -- A tap -------------------------------------------------------------------------------------------------------------


def balance(bar: Counter, chip: Chip) -> int:
    view = bar.presented(chip).view
    assert isinstance(view, card.ValidWristband)
    return view.record.balance


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize("count", range(PACKED_SLOT_BYTES + 1))
def test_tap_torn_at_any_byte_and_held_again_is_charged_once(count):
    world = World()
    bar, chip = world.counter("bar"), world.chip(2000, is_small=True)
    bar.sale(650)
    assert notices(bar.hold(chip, torn_after=count)) == [TapNotice.HOLD_AGAIN]
    assert greens(bar.hold(chip))[0].balance_minor == 1350
    assert balance(bar, chip) == 1350 == world.view.account(chip.card).balance_minor


@pytest.mark.proves("S1.18", "M4")
def test_outdated_clone_is_declined():
    world = World()
    chip = world.chip(2000, is_small=True)
    clone = chip.clone()
    alone = world.counter("bar A", view=None)
    alone.sale(650)
    assert greens(alone.hold(chip))
    alone.sale(100)
    assert reds(alone.hold(clone))[0].refusal.reason is DeclineReason.OLDER_STATE


def test_wristband_that_a_phone_wrote_over_is_declined_and_named():
    world = World()
    bar, chip = world.counter("bar"), world.chip(2000, is_small=True)
    chip.slots = [expand(b"\xd1\x01\x14U\x04" + b"v" * 19, chip.card, world.event)] * 2
    bar.sale(650)
    refusal = reds(bar.hold(chip))[0].refusal
    assert refusal.reason is DeclineReason.OVERWRITTEN and "was overwritten" in refusal.staff


# -- Validation of tap entries ----------- -----------------------------------------------------------------------------


def validate(body: TapBody) -> ValidTap | TapRejection:
    return read_tap(body.encode(), author_of(BAR.certificate), entry_id=bytes(32), log=0, seq=1)


def test_tap_with_a_packed_record_is_valid():
    band = Wristband(VENUE, 1, mac_key=MAC_KEY)
    issued = band.propose(BAR, Operation.ISSUE, 2000)
    band.sealed = issued.written
    sold = band.propose(BAR, Operation.SALE, 650)
    one, other = validate(issued), validate(sold)
    assert isinstance(one, ValidTap) and isinstance(other, ValidTap)
    assert other.fact.consumed == one.fact.written
    assert other.fact.author == key_id(BAR.public_key), "the log says who it was; the record has two bytes of it"


def test_unpackable_record_or_version_change_is_invalid():
    band, large = Wristband(VENUE, 1, mac_key=MAC_KEY), Wristband(VENUE, 1)
    band.sealed = band.propose(BAR, Operation.ISSUE, 2000).written
    large.sealed = large.propose(BAR, Operation.ISSUE, 2000).written
    sold = band.propose(BAR, Operation.SALE, 650)

    def written(**change: object) -> TapBody:
        record = replace(decode_record(sold.written[:RECORD_BYTES]), **change)  # type: ignore[arg-type]
        return replace(sold, written=record.encode() + bytes(8))

    full = key_id(BAR.public_key)
    for forged in (
        written(reader=full),
        written(parent=sold.written[34:38] + b"rest"),
        written(allowance_seq=3),
        written(version=3),
        replace(sold, witness=large.sealed),
        replace(large.propose(BAR, Operation.SALE, 650), witness=band.sealed),
    ):
        assert validate(forged) is TapRejection.MALFORMED
    assert validate(written(version=1)) is TapRejection.FOREIGN_RECORD, "a full record names its writer in full"
    assert validate(written(reader=b"x" + full[1:2] + bytes(2))) is TapRejection.FOREIGN_RECORD
    assert validate(written(parent=b"else" + bytes(4))) is TapRejection.NOT_A_CHILD
    assert sold.document == NO_DOCUMENT
