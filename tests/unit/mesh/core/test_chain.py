"""Batch and genesis validation, including tampered chains and size limits."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core import chain
from mesh.core.chain import KnownHead, encode_genesis, parse_genesis, validate_batch
from mesh.core.codec import NotCanonical, TooLarge, Value, encode
from mesh.core.entry import (
    NO_PREV,
    SIGNATURE_BYTES,
    SIGNATURE_DOMAIN,
    BadField,
    BadSignature,
    UnknownVersion,
    decode_entry,
    entry_id,
    sign_entry,
)
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    ENTRY_BODY_BYTES_MAX,
    ENTRY_BYTES_MAX,
    ENTRY_SEQ_MAX,
    KNOWN_HEADS_MAX,
)
from tests.factory import LogWriter, Venue
from tests.one_node import written
from tests.vectors.make import altered, flipped, moved_boundary, payload_of, resigned

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER)
OTHER_BAR = VENUE.device("other bar", Role.READER)
KIND = 99


def log_of(count: int, *, number: int = 0, body: bytes = b"body") -> LogWriter:
    log = LogWriter(BAR, number=number)
    for _ in range(count - 1):
        log.append(KIND, body)
    return log


LOG = log_of(6)
E = LOG.entries


def taken(entries: Sequence[bytes]) -> chain.EntryBatch:
    run = chain.validate_batch(LOG.log_id, chain.split_batch(len(entries), chain.encode_batch(entries)))
    chain.verify_tip(run, BAR.public_key)
    return run


@pytest.mark.proves("M2")
def test_every_contiguous_chunk_of_a_log_is_accepted() -> None:
    for first in range(6):
        for last in range(first, 6):
            run = taken(E[first : last + 1])
            assert (run.first_seq, run.last_seq, run.tip_id) == (first, last, LOG.ids[last])
            assert run.prev == (LOG.ids[first - 1] if first else bytes(32))
            assert list(run.ids) == LOG.ids[first : last + 1]


def test_parts_of_a_batch_say_where_they_are() -> None:
    run = taken(E)
    front, tail = run.front(4), run.tail(2)
    assert (front.first_seq, front.last_seq, front.tip_id) == (0, 3, LOG.ids[3])
    assert (tail.first_seq, tail.last_seq, tail.prev) == (2, 5, LOG.ids[1])


@pytest.mark.proves("M2")
def test_only_the_order_in_which_they_were_signed_is_accepted() -> None:
    for order in permutations(range(1, 5)):
        if order == (1, 2, 3, 4):
            continue
        with pytest.raises(chain.SeqNotNext):
            taken([E[at] for at in order])


@pytest.mark.proves("M2")
def test_dropped_entry_shows() -> None:
    for dropped in range(1, 5):
        with pytest.raises(chain.SeqNotNext):
            taken(E[:dropped] + E[dropped + 1 :])


def test_entry_twice_shows() -> None:
    with pytest.raises(chain.SeqNotNext):
        taken([*E[:3], E[2], *E[3:]])


@pytest.mark.proves("M2")
def test_entry_exchanged_for_another_of_its_author_at_the_same_seq_breaks_the_link_after_it() -> None:
    branch = LOG.fork(3)
    branch.append(KIND, b"other")
    with pytest.raises(chain.BrokenLink, match="seq 4"):
        taken([*E[:3], branch.entries[3], *E[4:]])


def test_entry_of_another_log_of_the_same_device_shows() -> None:
    other = log_of(6, number=1)
    with pytest.raises(chain.WrongLog):
        taken([*E[:3], other.entries[3], *E[4:]])
    with pytest.raises(chain.WrongLog):
        chain.validate_batch(other.log_id, E)


def test_genesis_under_the_name_of_another_log_shows() -> None:
    with pytest.raises(chain.WrongLog):
        chain.validate_batch(bytes(16), E[:1])


def test_second_genesis_inside_a_batch_shows() -> None:
    with pytest.raises(chain.WrongLog):
        taken([E[0], E[0]])


@pytest.mark.proves("S1.11")
def test_tip_that_its_author_did_not_sign_is_refused() -> None:
    for forged in (flipped(E[3], -1), flipped(E[3], -SIGNATURE_BYTES), resigned(OTHER_BAR, payload_of(E[3]))):
        with pytest.raises(BadSignature):
            taken([*E[:3], forged])


@pytest.mark.proves("S1.11")
def test_any_bit_of_any_entry_that_is_changed_is_noticed() -> None:
    """Below the tip by the link that follows, in the tip by its signature; or it is no entry any more."""
    for at, entry in enumerate(E[:4]):
        for place in range(len(entry)):
            with pytest.raises(PeerError):
                taken([*E[:at], flipped(entry, place), *E[at + 1 : 4]])


@pytest.mark.proves("B2")
def test_bad_signature_below_one_that_vouches_for_it_is_found_and_named() -> None:
    log = log_of(3)
    log.append_forged(KIND, b"forged")
    log.append(KIND, b"vouches")
    run = chain.validate_batch(log.log_id, log.entries)
    chain.verify_tip(run, BAR.public_key)
    assert chain.first_bad_signature(run, BAR.public_key) == 3
    assert chain.first_bad_signature(run.front(3), BAR.public_key) is None
    assert chain.first_bad_signature(run.tail(4), BAR.public_key) is None
    assert chain.first_bad_signature(run.tail(2), BAR.public_key) == 3


@pytest.mark.parametrize("amount", [1, 2, 7, 60])
def test_bytes_moved_over_the_boundary_of_two_payloads_are_seen(amount: int) -> None:
    """In sum they encode the same; the check in bulk must not be satisfied by the sum."""
    one, other = payload_of(E[2]), payload_of(E[3])
    forward = [one[:-amount] + E[2][-SIGNATURE_BYTES:], one[-amount:] + other + E[3][-SIGNATURE_BYTES:]]
    back = [one + other[:amount] + E[2][-SIGNATURE_BYTES:], other[amount:] + E[3][-SIGNATURE_BYTES:]]
    for pieces in (forward, back, moved_boundary(E[2], E[3])):
        with pytest.raises(PeerError):
            chain.validate_batch(LOG.log_id, [*E[:2], *pieces])


@given(st.data())
def test_padding_one_entry_and_shortening_another_is_never_canonical(data: st.DataObject) -> None:
    """Longer by a non-minimal integer here, shorter by a byte there: the total length fits, the bytes do not."""
    at, shorter = data.draw(st.permutations(range(1, 5)))[:2]
    payload = payload_of(E[at])
    padded = payload[:1] + data.draw(st.sampled_from((b"\x18\x01", b"\x19\x00\x01"))) + payload[2:]
    entries = list(E[:5])
    entries[at] = resigned(BAR, padded)
    cut = payload_of(E[shorter])
    entries[shorter] = resigned(BAR, cut[: -(len(padded) - len(payload))])
    with pytest.raises(NotCanonical):
        chain.validate_batch(LOG.log_id, entries)


def test_trailing_byte_in_one_entry_of_a_batch_is_seen() -> None:
    for at in range(5):
        with pytest.raises(NotCanonical):
            chain.validate_batch(LOG.log_id, [*E[:at], resigned(BAR, payload_of(E[at]) + b"\x00"), *E[at + 1 :]])


def test_entry_without_a_payload_is_seen() -> None:
    for short in (b"", bytes(SIGNATURE_BYTES), bytes(3)):
        with pytest.raises(PeerError):
            chain.validate_batch(LOG.log_id, [short])


def test_fields_out_of_range_are_seen_in_a_batch_too() -> None:
    with pytest.raises(UnknownVersion):
        chain.validate_batch(LOG.log_id, [altered(BAR, E[1], 0, 2)])
    with pytest.raises(BadField):
        chain.validate_batch(LOG.log_id, [altered(BAR, E[1], 6, "text")])


def test_batch_is_bounded_in_entries_and_in_bytes() -> None:
    with pytest.raises(BadField):
        chain.split_batch(BATCH_ENTRIES_MAX + 1, chain.encode_batch([b""] * (BATCH_ENTRIES_MAX + 1)))
    with pytest.raises(BadField):
        chain.split_batch(0, b"")
    with pytest.raises(TooLarge):
        chain.split_batch(2, bytes(BATCH_BYTES_MAX + 1))
    assert (
        len(chain.split_batch(BATCH_ENTRIES_MAX, chain.encode_batch([b"x"] * BATCH_ENTRIES_MAX))) == BATCH_ENTRIES_MAX
    )


def test_one_entry_always_fits_a_batch() -> None:
    log = log_of(2, body=bytes(ENTRY_BODY_BYTES_MAX))
    assert chain.split_batch(1, chain.encode_batch(log.entries[1:])) == log.entries[1:]


def test_two_batches_that_follow_each_other_join_by_joining_their_bytes() -> None:
    assert chain.encode_batch(E[:2]) + chain.encode_batch(E[2:]) == chain.encode_batch(E)


# -- Genesis -------------------------------------------------------------------------------------------------------


def test_genesis_says_who_writes_in_which_lane_and_what_the_device_wrote_before() -> None:
    later = LogWriter(BAR, Lane.CONTROL, number=7, known=[LOG])
    genesis = chain.parse_genesis(later.entries[0], VENUE.root)
    assert (genesis.certificate, genesis.lane) == (BAR.certificate, Lane.CONTROL)
    assert [(head.log_id, head.seq, head.id) for head in genesis.known_heads] == [(LOG.log_id, 5, LOG.head_id)]
    assert entry_id(genesis.entry)[:16] == later.log_id == decode_entry(genesis.entry).log_id


@pytest.mark.proves("M7")
def test_log_of_another_venue_is_refused_at_its_genesis() -> None:
    stranger = LogWriter(Venue("Elsewhere").device("bar", Role.READER))
    with pytest.raises(PeerError, match="not signed by this venue"):
        chain.parse_genesis(stranger.entries[0], VENUE.root)


def test_entry_that_is_no_genesis_opens_no_log() -> None:
    with pytest.raises(chain.BadGenesis):
        chain.parse_genesis(E[1], VENUE.root)


def test_device_that_was_restarted_very_often_still_opens_a_log() -> None:
    one = LogWriter(BAR)
    log = LogWriter(BAR, number=1, known=[one] * (KNOWN_HEADS_MAX + 9))
    assert len(chain.parse_genesis(log.entries[0], VENUE.root).known_heads) == KNOWN_HEADS_MAX


FILLER_LOG: Final = written(BAR, 6)
HEAD: Final = chain.KnownHead(b"l" * 16, 7, b"i" * 32)


# -- Runs ----------------------------------------------------------------------------------------------------------


def test_batch_keeps_the_bytes_that_it_was_split_from_and_its_parts_make_their_own() -> None:
    received = chain.encode_batch(FILLER_LOG.entries[2:])
    run = chain.validate_batch(FILLER_LOG.log_id, chain.split_batch(4, received), received)
    assert run.blob is received
    assert run.received is received
    assert run.tail(1).blob == chain.encode_batch(FILLER_LOG.entries[3:])
    assert run.front(2).blob == chain.encode_batch(FILLER_LOG.entries[2:4])


def test_batch_that_was_not_received_is_encoded_when_its_bytes_are_asked_for() -> None:
    run = chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries)
    assert run.received is None
    assert run.blob == b"".join(chain.encode_batch([entry]) for entry in FILLER_LOG.entries)
    assert run == chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries, run.blob)
    assert run != chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries[1:])


def test_batch_packed_for_the_disk_says_its_place_and_has_its_bytes() -> None:
    blob = chain.encode_batch(FILLER_LOG.entries[2:5])
    expected = chain.PackedBatch(FILLER_LOG.log_id, 2, 4, FILLER_LOG.ids[1], FILLER_LOG.ids[4], blob)
    assert chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries[2:5]).packed() == expected
    assert chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries[2:5], blob).packed() == expected
    first = chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries[:1]).packed()
    assert first == chain.PackedBatch(
        FILLER_LOG.log_id, 0, 0, NO_PREV, FILLER_LOG.ids[0], chain.encode_batch(FILLER_LOG.entries[:1])
    )


def test_fields_of_a_batch_are_those_that_were_signed() -> None:
    run = chain.validate_batch(FILLER_LOG.log_id, FILLER_LOG.entries[1:3])
    assert run.log_id == FILLER_LOG.log_id
    assert [tuple(fields) for fields in run.fields] == [
        (1, FILLER_LOG.log_id, seq, FILLER_LOG.ids[seq - 1], run.fields[0][4] + 1000 * at, 99, b"")
        for at, seq in enumerate((1, 2))
    ]
    assert (list(run.entries), list(run.ids)) == (FILLER_LOG.entries[1:3], FILLER_LOG.ids[1:3])


def test_first_bad_signature_of_several_is_named_by_its_seq() -> None:
    log = written(BAR, 2, number=1)
    log.append_forged(99, b"one")
    log.append_forged(99, b"two")
    log.append(99, b"vouches")
    run = chain.validate_batch(log.log_id, log.entries[1:])
    assert chain.first_bad_signature(run, BAR.public_key) == 2
    assert chain.first_bad_signature(run.tail(2), BAR.public_key) == 3
    assert chain.first_bad_signature(run.tail(3), BAR.public_key) is None


@pytest.mark.parametrize("count", [1, 2, BATCH_ENTRIES_MAX])
def test_batch_of_as_many_entries_as_it_says_is_split(count: int) -> None:
    entries = [bytes([number % 251]) for number in range(count)]
    assert chain.split_batch(count, chain.encode_batch(entries)) == entries
    for wrong in (count - 1, count + 1):
        with pytest.raises(PeerError):
            chain.split_batch(wrong, chain.encode_batch(entries))


def test_bound_of_bytes_is_that_of_an_entry_for_one_and_that_of_a_batch_for_more() -> None:
    def of_length(length: int, count: int) -> bytes:
        rest = b"".join(chain.encode_batch([b""]) for _ in range(count - 1))
        for payload in range(length - len(rest), 0, -1):
            if len(chain.encode_batch([bytes(payload)])) + len(rest) == length:
                return chain.encode_batch([bytes(payload)]) + rest
        raise AssertionError("no run has this length")

    for count, most in ((1, ENTRY_BYTES_MAX + 8), (2, BATCH_BYTES_MAX), (3, BATCH_BYTES_MAX)):
        assert len(chain.split_batch(count, of_length(most, count))) == count
        with pytest.raises(TooLarge, match=str(most + 1)):
            chain.split_batch(count, of_length(most + 1, count))


def test_batch_that_says_it_has_none_or_too_many_is_refused_before_anything_is_read() -> None:
    for count in (0, -1, BATCH_ENTRIES_MAX + 1):
        with pytest.raises(BadField):
            chain.split_batch(count, b"\xff")


def test_only_byte_strings_in_their_shortest_form_are_a_batch() -> None:
    for blob in (encode("text"), encode(7), encode([b"x"]), b"\x58\x01x", b"\x5f\x41x\xff", b"", b"\x41x\x00"):
        with pytest.raises(NotCanonical):
            chain.split_batch(1, blob)


# -- Genesis -------------------------------------------------------------------------------------------------------


def genesis(
    body: bytes, *, seq: int = 0, prev: bytes = NO_PREV, kind: int = Kind.GENESIS, log_id: bytes = b""
) -> bytes:
    return sign_entry(BAR.sign_raw, log_id=log_id, seq=seq, prev=prev, time_ms=1, kind=int(kind), body=body)


def body_of(*, der: Value = BAR.certificate.der, nonce: Value = b"n" * 16, lane: Value = 0, heads: Value = ()) -> bytes:
    return encode([der, nonce, lane, heads])


@pytest.mark.parametrize("lane", list(Lane))
def test_genesis_says_everything_that_it_was_made_of(lane: Lane) -> None:
    heads = [HEAD, chain.KnownHead(b"m" * 16, 0, b"j" * 32)]
    entry = genesis(chain.encode_genesis(BAR.certificate.der, b"n" * 16, lane, heads))
    found = chain.parse_genesis(entry, VENUE.root)
    assert found.certificate == BAR.certificate
    assert (found.nonce, found.lane, found.known_heads, found.entry) == (b"n" * 16, lane, tuple(heads), entry)


def test_of_more_heads_than_a_genesis_names_it_names_the_last() -> None:
    heads = [chain.KnownHead(b"l" * 16, number, b"i" * 32) for number in range(KNOWN_HEADS_MAX + 2)]
    for count in (1, KNOWN_HEADS_MAX, KNOWN_HEADS_MAX + 2):
        entry = genesis(chain.encode_genesis(BAR.certificate.der, b"n" * 16, Lane.MONEY, heads[:count]))
        assert chain.parse_genesis(entry, VENUE.root).known_heads == tuple(heads[:count][-KNOWN_HEADS_MAX:])


def test_genesis_of_exactly_as_many_heads_as_its_bound_is_read_and_one_more_is_not() -> None:
    place: list[Value] = [HEAD.log_id, HEAD.seq, HEAD.id]
    full = genesis(body_of(heads=[place] * KNOWN_HEADS_MAX))
    assert chain.parse_genesis(full, VENUE.root).known_heads == (HEAD,) * KNOWN_HEADS_MAX
    with pytest.raises(chain.BadGenesis, match="at most"):
        chain.parse_genesis(genesis(body_of(heads=[place] * (KNOWN_HEADS_MAX + 1))), VENUE.root)


@pytest.mark.parametrize(
    "body",
    [
        body_of(der="text"),
        body_of(nonce=b"n" * 15),
        body_of(nonce=b"n" * 17),
        body_of(nonce="n" * 16),
        body_of(lane=True),
        body_of(lane=False),
        body_of(lane=len(Lane)),
        body_of(lane=-1),
        body_of(lane=b"\x00"),
        body_of(heads=None),
        body_of(heads=[None]),
        body_of(heads=[[b"l" * 15, 7, b"i" * 32]]),
        body_of(heads=[[b"l" * 17, 7, b"i" * 32]]),
        body_of(heads=[[b"l" * 16, 7, b"i" * 31]]),
        body_of(heads=[[b"l" * 16, 7, b"i" * 33]]),
        body_of(heads=[[b"l" * 16, -1, b"i" * 32]]),
        body_of(heads=[[b"l" * 16, ENTRY_SEQ_MAX + 1, b"i" * 32]]),
        body_of(heads=[[b"l" * 16, "7", b"i" * 32]]),
        body_of(heads=[[b"l" * 16, 7]]),
        encode([BAR.certificate.der, b"n" * 16, 0]),
        encode([BAR.certificate.der, b"n" * 16, 0, [], None]),
    ],
)
def test_genesis_with_a_wrong_shape_is_refused(body: bytes) -> None:
    with pytest.raises(chain.BadGenesis):
        chain.parse_genesis(genesis(body), VENUE.root)


@pytest.mark.parametrize("seq", [0, ENTRY_SEQ_MAX])
def test_earlier_head_may_be_at_the_first_and_at_the_last_seq_there_is(seq: int) -> None:
    head = chain.KnownHead(HEAD.log_id, seq, HEAD.id)
    entry = genesis(chain.encode_genesis(BAR.certificate.der, b"n" * 16, Lane.MONEY, [head]))
    assert chain.parse_genesis(entry, VENUE.root).known_heads == (head,)


def test_entry_that_stands_elsewhere_or_is_something_else_is_no_genesis() -> None:
    good = body_of()
    chain.parse_genesis(genesis(good), VENUE.root)
    for entry in (
        genesis(good, seq=1, prev=b"p" * 32, log_id=b"l" * 16),
        genesis(good, seq=1, log_id=b"l" * 16),
        genesis(good, kind=99),
    ):
        with pytest.raises(PeerError):
            chain.parse_genesis(entry, VENUE.root)


def test_log_says_its_place_after_its_genesis() -> None:
    log = LogWriter(BAR, Lane.CONTROL, number=3, known=[FILLER_LOG])
    assert chain.parse_genesis(log.entries[0], VENUE.root).known_heads == (
        chain.KnownHead(FILLER_LOG.log_id, 5, FILLER_LOG.head_id),
    )


def test_entry_of_a_batch_whose_array_head_is_not_its_shortest_is_refused() -> None:
    log = LogWriter(BAR)
    payload = decode_entry(log.append(Kind.ABORT, b"x")).data[:-64]
    longer = b"\x98\x07" + payload[1:]
    with pytest.raises(NotCanonical):
        validate_batch(log.log_id, [longer + BAR.sign_raw(SIGNATURE_DOMAIN + longer)])


def test_genesis_names_its_nonce_and_heads_up_to_the_last_seq_there_is() -> None:
    head = KnownHead(b"l" * 16, ENTRY_SEQ_MAX, b"i" * 32)
    log = LogWriter(BAR)
    body = encode_genesis(BAR.certificate.der, b"n" * 16, Lane.MONEY, [head])
    log.entries, log.ids, log.log_id = [], [], b""
    genesis = parse_genesis(log.append(Kind.GENESIS, body), VENUE.root)
    assert (genesis.nonce, genesis.known_heads) == (b"n" * 16, (head,))
