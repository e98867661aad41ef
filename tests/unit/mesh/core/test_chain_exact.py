"""Runs and geneses, field by field: what is kept of them, and what is exactly at a bound."""

from __future__ import annotations

from typing import Final

import pytest

from mesh.core import chain
from mesh.core.codec import NotCanonical, TooLarge, Value, encode
from mesh.core.entry import NO_PREV, BadField, sign_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    ENTRY_BYTES_MAX,
    ENTRY_SEQ_MAX,
    KNOWN_HEADS_MAX,
)
from tests.factory import LogWriter, Venue
from tests.one_node import written

VENUE: Final = Venue("Chain")
BAR: Final = VENUE.device("bar", Role.READER)
LOG: Final = written(BAR, 6)
HEAD: Final = chain.KnownHead(b"l" * 16, 7, b"i" * 32)


# -- Runs ----------------------------------------------------------------------------------------------------------


def test_run_keeps_the_bytes_that_it_was_split_from_and_its_parts_make_their_own() -> None:
    received = chain.encode_batch(LOG.entries[2:])
    run = chain.validate_batch(LOG.log_id, chain.split_batch(4, received), received)
    assert run.blob is received
    assert run.received is received
    assert run.tail(1).blob == chain.encode_batch(LOG.entries[3:])
    assert run.front(2).blob == chain.encode_batch(LOG.entries[2:4])


def test_run_that_was_not_received_is_encoded_when_its_bytes_are_asked_for() -> None:
    run = chain.validate_batch(LOG.log_id, LOG.entries)
    assert run.received is None
    assert run.blob == b"".join(chain.encode_batch([entry]) for entry in LOG.entries)
    assert run == chain.validate_batch(LOG.log_id, LOG.entries, run.blob)
    assert run != chain.validate_batch(LOG.log_id, LOG.entries[1:])


def test_run_packed_for_the_disk_says_its_place_and_has_its_bytes() -> None:
    blob = chain.encode_batch(LOG.entries[2:5])
    expected = chain.PackedBatch(LOG.log_id, 2, 4, LOG.ids[1], LOG.ids[4], blob)
    assert chain.validate_batch(LOG.log_id, LOG.entries[2:5]).packed() == expected
    assert chain.validate_batch(LOG.log_id, LOG.entries[2:5], blob).packed() == expected
    first = chain.validate_batch(LOG.log_id, LOG.entries[:1]).packed()
    assert first == chain.PackedBatch(LOG.log_id, 0, 0, NO_PREV, LOG.ids[0], chain.encode_batch(LOG.entries[:1]))


def test_fields_of_a_run_are_those_that_were_signed() -> None:
    run = chain.validate_batch(LOG.log_id, LOG.entries[1:3])
    assert run.log_id == LOG.log_id
    assert [tuple(fields) for fields in run.fields] == [
        (1, LOG.log_id, seq, LOG.ids[seq - 1], run.fields[0][4] + 1000 * at, 99, b"") for at, seq in enumerate((1, 2))
    ]
    assert (list(run.entries), list(run.ids)) == (LOG.entries[1:3], LOG.ids[1:3])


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
def test_run_of_as_many_entries_as_it_says_is_split(count: int) -> None:
    entries = [bytes([number % 251]) for number in range(count)]
    assert chain.split_batch(count, chain.encode_batch(entries)) == entries
    for wrong in (count - 1, count + 1):
        with pytest.raises(PeerError):
            chain.split_batch(wrong, chain.encode_batch(entries))


def test_bound_of_bytes_is_that_of_an_entry_for_one_and_that_of_a_run_for_more() -> None:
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


def test_run_that_says_it_has_none_or_too_many_is_refused_before_anything_is_read() -> None:
    for count in (0, -1, BATCH_ENTRIES_MAX + 1):
        with pytest.raises(BadField):
            chain.split_batch(count, b"\xff")


def test_only_byte_strings_in_their_shortest_form_are_a_run() -> None:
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
def test_genesis_of_another_shape_is_refused(body: bytes) -> None:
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
    log = LogWriter(BAR, Lane.CONTROL, number=3, known=[LOG])
    assert chain.parse_genesis(log.entries[0], VENUE.root).known_heads == (chain.KnownHead(LOG.log_id, 5, LOG.head_id),)
