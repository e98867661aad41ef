"""The two-slot rules, including torn writes, and construction of the next wristband record."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Operation, Role
from mesh.limits import AMOUNT_MINOR_MAX, CARD_SEQ_MAX
from mesh.payments.entries.wristband_record import RECORD_BYTES, SIGNED_RECORD_BYTES, WristbandRecord, key_id
from mesh.payments.formats.wristband_id import card_id
from reader import card
from tests.support.factory import EnrolledDevice, Venue
from tests.support.register.checkout import EUR
from tests.support.wording import Effect

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER, Role.TILL)
OTHER = VENUE.device("other bar", Role.READER, Role.TILL)
STRANGER = VENUE.device("not known here yet", Role.READER)
KEYS = {key_id(device.public_key): [device.public_key] for device in (BAR, OTHER)}
CARD, EVENT = b"\x11" * 8, b"\x22" * 4


def keys_by_id(key: bytes) -> list[bytes]:
    return KEYS.get(key, [])


def read(*slots: bytes) -> card.CardView:
    return card.read_card(slots, keys_by_id)


def after(current: WristbandRecord | None, amount: int, device: EnrolledDevice = BAR) -> WristbandRecord:
    operation = Operation.TOP_UP if amount > 0 else Operation.SALE
    return card.next_record(
        current, operation, abs(amount), card=CARD, event=EVENT, reader=key_id(device.public_key), currency=EUR
    )


def chain(*steps: tuple[int, EnrolledDevice]) -> list[tuple[WristbandRecord, bytes]]:
    """Records and their sealed bytes, one for each (amount, writer)."""
    history: list[tuple[WristbandRecord, bytes]] = []
    for amount, device in steps:
        record = after(history[-1][0] if history else None, amount, device)
        history.append((record, card.seal(record, device)))
    return history


def torn(old: bytes, new: bytes, count: int) -> bytes:
    return new[:count] + old[count:]


@pytest.mark.proves("S1.3", "S1.21")
def test_child_record_is_current_in_either_slot():
    (first, sealed_first), (second, sealed_second) = chain((2000, BAR), (-650, OTHER))
    for slots, idle in (((sealed_first, sealed_second), 0), ((sealed_second, sealed_first), 1)):
        assert read(*slots) == card.ValidWristband(second, sealed_second, idle=idle, previous=first)


@pytest.mark.parametrize("count", range(SIGNED_RECORD_BYTES))
@pytest.mark.parametrize("writer", [BAR, OTHER, STRANGER], ids=["same bar", "other bar", "unknown writer"])
@pytest.mark.proves("S1.17", "B5")
def test_a_write_torn_at_any_byte_never_shows_a_record_that_was_not_sealed(writer, count):
    (_, oldest), (second, sealed_second) = chain((2000, BAR), (-650, OTHER))
    new = card.seal(after(second, -200, writer), writer)
    view = read(torn(oldest, new, count), sealed_second)
    match view:
        case card.ValidWristband(record=record, sealed=sealed, idle=idle):
            assert (record, sealed, idle) == (second, sealed_second, 0)
        case card.UnreadableWristband(unproven=record):
            # Whoever lacks the writer's key cannot tell a torn record from a whole one, and must not spend the old one.
            assert writer is STRANGER and count > 33 and record == after(second, -200, writer)
        case _:
            pytest.fail(f"{view}")


@pytest.mark.parametrize("count", range(SIGNED_RECORD_BYTES))
def test_the_first_write_torn_at_any_byte_leaves_a_blank_card(count):
    [(_, new)] = chain((2000, BAR))
    assert read(torn(card.BLANK_SLOT, new, count), card.BLANK_SLOT) == card.BlankWristband(idle=0, is_torn=count > 0)


@pytest.mark.parametrize("count", range(SIGNED_RECORD_BYTES))
def test_the_second_write_torn_at_any_byte_leaves_the_first_record(count):
    (first, sealed_first), (_, new) = chain((2000, BAR), (-650, OTHER))
    assert read(sealed_first, torn(card.BLANK_SLOT, new, count)) == card.ValidWristband(
        first, sealed_first, idle=1, previous=None, is_torn=count > 0
    )


@given(
    steps=st.lists(st.tuples(st.integers(1, 500), st.sampled_from([BAR, OTHER])), min_size=1, max_size=6),
    data=st.data(),
)
def test_any_history_with_a_torn_end_shows_its_last_whole_record(steps, data):
    history = chain((100_000, BAR), *((-amount, device) for amount, device in steps))
    slots = [card.BLANK_SLOT, card.BLANK_SLOT]
    for number, (_, sealed) in enumerate(history[:-1]):
        slots[number % 2] = sealed
    count = data.draw(st.integers(0, SIGNED_RECORD_BYTES - 1))
    idle = (len(history) - 1) % 2
    slots[idle] = torn(slots[idle], history[-1][1], count)
    view = read(slots[0], slots[1])
    if slots[idle] == history[-1][1]:
        # The unwritten bytes already had the right values, so the write is complete.
        assert isinstance(view, card.ValidWristband) and (view.record, view.idle) == (history[-1][0], 1 - idle)
    else:
        assert isinstance(view, card.ValidWristband) and (view.record, view.idle) == (history[-2][0], idle)


def test_child_from_unknown_writer_does_not_fall_back_to_its_parent():
    (_, sealed_first), (second, sealed_second) = chain((2000, BAR), (-650, STRANGER))
    assert read(sealed_first, sealed_second) == card.UnreadableWristband(second)
    assert read(sealed_second, card.BLANK_SLOT) == card.UnreadableWristband(second)


def test_valid_child_of_unknown_writers_record_is_current():
    _, (second, sealed_second), (third, sealed_third) = chain((2000, BAR), (-650, STRANGER), (-100, BAR))
    assert read(sealed_third, sealed_second) == card.ValidWristband(third, sealed_third, idle=1, previous=second)


@pytest.mark.parametrize("pair", [(0, 2), (0, 0), (1, 3)])
def test_two_valid_records_that_are_not_parent_and_child_disagree(pair):
    history = chain((2000, BAR), (-650, OTHER), (-100, BAR), (-50, OTHER))
    (first, sealed_first), (second, sealed_second) = history[pair[0]], history[pair[1]]
    assert read(sealed_first, sealed_second) == card.InconsistentWristband((first, second))


def test_two_children_of_one_record_disagree():
    [(first, _)] = chain((2000, BAR))
    ours, theirs = after(first, -650, BAR), after(first, -100, OTHER)
    assert isinstance(read(card.seal(ours, BAR), card.seal(theirs, OTHER)), card.InconsistentWristband)


def test_two_broken_slots_are_unreadable():
    [(_, sealed)] = chain((2000, BAR))
    broken = sealed[:-1] + bytes([sealed[-1] ^ 1])
    assert read(broken, broken) == card.UnreadableWristband(None)
    assert read(b"\xff" * SIGNED_RECORD_BYTES, b"\xff" * SIGNED_RECORD_BYTES) == card.UnreadableWristband(None)


@given(st.binary(min_size=SIGNED_RECORD_BYTES, max_size=SIGNED_RECORD_BYTES))
def test_no_bytes_make_a_valid_slot_without_a_signature(data):
    assert card.open_slot(data, keys_by_id).state is not card.SlotState.VALID


@given(st.integers(0, SIGNED_RECORD_BYTES * 8 - 1))
def test_one_flipped_bit_breaks_a_seal(bit):
    [(_, sealed)] = chain((2000, BAR))
    flipped = bytearray(sealed)
    flipped[bit // 8] ^= 1 << bit % 8
    assert card.open_slot(bytes(flipped), keys_by_id).state in {card.SlotState.BROKEN, card.SlotState.UNKNOWN_WRITER}


def test_all_keys_with_a_colliding_id_are_tried():
    [(record, sealed)] = chain((2000, BAR))
    slot = card.open_slot(sealed, lambda key: [OTHER.public_key, BAR.public_key])
    assert (slot.state, slot.record) == (card.SlotState.VALID, record)


@pytest.mark.proves("S2.3")
def test_sale_updates_balance_seq_and_offline_spending():
    first = after(None, 2000)
    second = after(first, -650, OTHER)
    assert (first.seq, first.balance, first.offline_spent) == (1, 2000, 0)
    assert (second.seq, second.balance, second.offline_spent) == (2, 1350, 650)
    assert second.reader == key_id(OTHER.public_key)


def test_overdraft_error_states_balance_and_price():
    with pytest.raises(card.NotEnoughBalance, match=r"EUR 20\.00.*EUR 20\.01"):
        after(after(None, 2000), -2001)
    with pytest.raises(card.NotEnoughBalance, match=r"EUR 0\.00"):
        after(None, -1)


def test_amount_and_seq_overflow_is_rejected():
    full = after(None, AMOUNT_MINOR_MAX)
    with pytest.raises(card.BalanceTooHigh, match=Effect.NOTHING_CHARGED):
        after(full, 1)
    spent = after(full, -AMOUNT_MINOR_MAX)
    with pytest.raises(card.BalanceTooHigh, match=Effect.NOTHING_CHARGED):
        after(after(spent, 100), -1)
    worn = WristbandRecord(CARD, EVENT, CARD_SEQ_MAX, 100, 0, 1, 0, bytes(4), bytes(8))
    with pytest.raises(card.CardWornOut, match="replace this wristband"):
        after(worn, -1)


def test_a_card_id_depends_on_the_event_key_the_chip_and_the_applet():
    key, uid, serial = bytes(16), b"\x02" * 7, b"\x05" * 8
    ids = {
        card_id(key, uid, serial),
        card_id(b"\x01" * 16, uid, serial),
        card_id(key, uid[:-1], serial),
        card_id(key, uid, serial[:-1]),
        card_id(key, uid[:-1], uid[-1:] + serial),
    }
    assert len(ids) == 5 and all(len(one) == 8 for one in ids)
    assert RECORD_BYTES + 64 == SIGNED_RECORD_BYTES
