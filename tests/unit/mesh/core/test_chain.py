"""Batch and genesis validation, including tampered chains and size limits."""

from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh import limits
from mesh.core import chain
from mesh.core.codec import NotCanonical, TooLarge, encode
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
from tests.support.factory import LogWriter, Venue
from tests.vectors.make import altered, flipped, moved_boundary, payload_of, resigned

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER)
OTHER_BAR = VENUE.device("other bar", Role.READER)
KIND = 99


def log_of(count, *, number=0, body=b"body"):
    log = LogWriter(BAR, number=number)
    for _ in range(count - 1):
        log.append(KIND, body)
    return log


LOG = log_of(6)
E = LOG.entries


def verified(entries):
    batch = chain.validate_batch(LOG.log_id, chain.split_batch(len(entries), chain.encode_batch(entries)))
    chain.verify_tip(batch, BAR.public_key)
    return batch


@pytest.mark.proves("M2")
def test_every_contiguous_chunk_of_a_log_is_accepted():
    for first in range(6):
        for last in range(first, 6):
            batch = verified(E[first : last + 1])
            assert (batch.first_seq, batch.last_seq, batch.tip_id) == (first, last, LOG.ids[last])
            assert batch.prev == (LOG.ids[first - 1] if first else bytes(32))
            assert list(batch.ids) == LOG.ids[first : last + 1]


def test_parts_of_a_batch_say_where_they_are():
    batch = verified(E)
    front, tail = batch.front(4), batch.tail(2)
    assert (front.first_seq, front.last_seq, front.tip_id) == (0, 3, LOG.ids[3])
    assert (tail.first_seq, tail.last_seq, tail.prev) == (2, 5, LOG.ids[1])


@pytest.mark.proves("M2")
def test_only_the_order_in_which_they_were_signed_is_accepted():
    for order in permutations(range(1, 5)):
        if order == (1, 2, 3, 4):
            continue
        with pytest.raises(chain.SeqNotNext):
            verified([E[at] for at in order])


@pytest.mark.proves("M2")
def test_dropped_or_repeated_entry_is_detected():
    for dropped in range(1, 5):
        with pytest.raises(chain.SeqNotNext):
            verified(E[:dropped] + E[dropped + 1 :])
    with pytest.raises(chain.SeqNotNext):
        verified([*E[:3], E[2], *E[3:]])


@pytest.mark.proves("M2")
def test_replaced_entry_breaks_the_hash_chain():
    branch = LOG.fork(3)
    branch.append(KIND, b"other")
    with pytest.raises(chain.BrokenLink, match="seq 4"):
        verified([*E[:3], branch.entries[3], *E[4:]])


def test_entry_of_another_log_is_detected():
    other = log_of(6, number=1).entries
    for entries in ([*E[:3], other[3], *E[4:]], other, other[:1], [E[0], E[0]]):
        with pytest.raises(chain.WrongLog):
            verified(entries)


@pytest.mark.proves("S1.11")
def test_tip_that_its_author_did_not_sign_is_refused():
    for forged in (flipped(E[3], -1), flipped(E[3], -SIGNATURE_BYTES), resigned(OTHER_BAR, payload_of(E[3]))):
        with pytest.raises(BadSignature):
            verified([*E[:3], forged])


@pytest.mark.proves("S1.11")
def test_any_flipped_byte_is_detected():
    for at, entry in enumerate(E[:4]):
        for position in range(len(entry)):
            with pytest.raises(PeerError):
                verified([*E[:at], flipped(entry, position), *E[at + 1 : 4]])


@pytest.mark.proves("B2")
def test_first_bad_signature_is_found_below_a_valid_tip():
    log = log_of(3)
    log.append_forged(KIND, b"forged")
    log.append_forged(KIND, b"also forged")
    log.append(KIND, b"vouches")
    batch = chain.validate_batch(log.log_id, log.entries)
    chain.verify_tip(batch, BAR.public_key)
    assert chain.first_bad_signature(batch, BAR.public_key) == 3
    assert chain.first_bad_signature(batch.front(3), BAR.public_key) is None
    assert chain.first_bad_signature(batch.tail(5), BAR.public_key) is None
    assert chain.first_bad_signature(batch.tail(4), BAR.public_key) == 4


@pytest.mark.parametrize("amount", [1, 2, 7, 60])
def test_shifted_payload_boundary_is_detected(amount):
    """The concatenation is unchanged, which must not fool the bulk check."""
    one, other = payload_of(E[2]), payload_of(E[3])
    forward = [one[:-amount] + E[2][-SIGNATURE_BYTES:], one[-amount:] + other + E[3][-SIGNATURE_BYTES:]]
    back = [one + other[:amount] + E[2][-SIGNATURE_BYTES:], other[amount:] + E[3][-SIGNATURE_BYTES:]]
    for chunks in (forward, back, moved_boundary(E[2], E[3])):
        with pytest.raises(PeerError):
            chain.validate_batch(LOG.log_id, [*E[:2], *chunks])


@given(st.data())
def test_padding_one_entry_and_shortening_another_is_never_canonical(data):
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


@pytest.mark.parametrize("number", [0, 23, 24, 255, 256, 32_767, 65_535, 65_536, 2**32 - 1, 2**32, 2**53])
def test_only_the_shortest_head_of_each_field_is_accepted(number):
    seq, kind, body = max(1, min(number, 2**32 - 1)), min(number, 65_535), bytes(min(number, 32_768))
    values = [1, bytes(16), seq, bytes(32), number, kind, body]
    items = [encode(value) for value in values]
    assert chain.validate_batch(bytes(16), [b"\x87" + b"".join(items) + bytes(64)]).fields == [values]
    for index, value in enumerate(values):
        major, argument, content = (0x40, len(value), value) if isinstance(value, bytes) else (0, value, b"")
        heads = [bytes([major + 24 + n]) + argument.to_bytes(2**n) for n in range(4) if argument < 256 ** (2**n)]
        for item in {head + content for head in heads} - {items[index]}:
            with pytest.raises(NotCanonical):
                chain.validate_batch(
                    bytes(16), [b"\x87" + b"".join([*items[:index], item, *items[index + 1 :]]) + bytes(64)]
                )


def test_trailing_byte_is_detected():
    for at in reversed(range(len(E))):  # Only the length check can detect it in the last entry.
        with pytest.raises(NotCanonical):
            chain.validate_batch(LOG.log_id, [*E[:at], resigned(BAR, payload_of(E[at]) + b"\x00"), *E[at + 1 :]])


def test_empty_payload_is_rejected():
    for short in (b"", bytes(SIGNATURE_BYTES), bytes(3)):
        with pytest.raises(PeerError):
            chain.validate_batch(LOG.log_id, [short])


def test_batch_validates_entry_fields():
    with pytest.raises(UnknownVersion):
        chain.validate_batch(LOG.log_id, [altered(BAR, E[1], 0, 2)])
    with pytest.raises(BadField):
        chain.validate_batch(LOG.log_id, [altered(BAR, E[1], 6, "text")])


def test_one_entry_always_fits_a_batch():
    log = log_of(2, body=bytes(limits.ENTRY_BODY_BYTES_MAX))
    assert chain.split_batch(1, chain.encode_batch(log.entries[1:])) == log.entries[1:]


def test_encoded_batches_concatenate():
    assert chain.encode_batch(E[:2]) + chain.encode_batch(E[2:]) == chain.encode_batch(E)


def test_genesis_has_author_lane_and_earlier_heads():
    later = LogWriter(BAR, Lane.CONTROL, number=7, known=[LOG])
    genesis = chain.parse_genesis(later.entries[0], VENUE.root)
    assert (genesis.certificate, genesis.lane) == (BAR.certificate, Lane.CONTROL)
    assert [(head.log_id, head.seq, head.id) for head in genesis.known_heads] == [(LOG.log_id, 5, LOG.head_id)]
    assert entry_id(genesis.entry)[:16] == later.log_id == decode_entry(genesis.entry).log_id


@pytest.mark.proves("M7")
def test_log_of_another_venue_is_refused_at_its_genesis():
    stranger = LogWriter(Venue("Elsewhere").device("bar", Role.READER))
    with pytest.raises(PeerError, match="not signed by this venue's authority"):
        chain.parse_genesis(stranger.entries[0], VENUE.root)


HEAD = chain.KnownHead(b"l" * 16, 7, b"i" * 32)


def test_batch_caches_its_received_encoding():
    received = chain.encode_batch(LOG.entries[2:])
    batch = chain.validate_batch(LOG.log_id, chain.split_batch(4, received), received)
    assert batch.blob is received
    assert batch.received is received
    assert batch.tail(1).blob == chain.encode_batch(LOG.entries[3:])
    assert batch.front(2).blob == chain.encode_batch(LOG.entries[2:4])


def test_local_batch_is_encoded_on_demand():
    batch = chain.validate_batch(LOG.log_id, LOG.entries)
    assert batch.received is None
    assert batch.blob == b"".join(chain.encode_batch([entry]) for entry in LOG.entries)
    assert batch == chain.validate_batch(LOG.log_id, LOG.entries, batch.blob)
    assert batch != chain.validate_batch(LOG.log_id, LOG.entries[1:])


def test_packed_batch_fields():
    blob = chain.encode_batch(LOG.entries[2:5])
    expected = chain.PackedBatch(LOG.log_id, 2, 4, LOG.ids[1], LOG.ids[4], blob)
    assert chain.validate_batch(LOG.log_id, LOG.entries[2:5]).packed() == expected
    assert chain.validate_batch(LOG.log_id, LOG.entries[2:5], blob).packed() == expected
    first = chain.validate_batch(LOG.log_id, LOG.entries[:1]).packed()
    assert first == chain.PackedBatch(LOG.log_id, 0, 0, NO_PREV, LOG.ids[0], chain.encode_batch(LOG.entries[:1]))


def test_fields_of_a_batch_are_those_that_were_signed():
    batch = chain.validate_batch(LOG.log_id, LOG.entries[1:3])
    assert batch.log_id == LOG.log_id
    assert [tuple(fields) for fields in batch.fields] == [
        (1, LOG.log_id, seq, LOG.ids[seq - 1], batch.fields[0][4] + 1000 * at, 99, b"body")
        for at, seq in enumerate((1, 2))
    ]
    assert (list(batch.entries), list(batch.ids)) == (LOG.entries[1:3], LOG.ids[1:3])


@pytest.mark.parametrize("count", [1, 2, limits.BATCH_ENTRIES_MAX])
def test_entry_count_must_match(count):
    entries = [bytes([number % 251]) for number in range(count)]
    assert chain.split_batch(count, chain.encode_batch(entries)) == entries
    for wrong in (count - 1, count + 1):
        with pytest.raises(PeerError):
            chain.split_batch(wrong, chain.encode_batch(entries))


def test_batch_size_limits():
    def of_length(length, count):
        rest = b"".join(chain.encode_batch([b""]) for _ in range(count - 1))
        for payload in range(length - len(rest), 0, -1):
            if len(chain.encode_batch([bytes(payload)])) + len(rest) == length:
                return chain.encode_batch([bytes(payload)]) + rest
        raise AssertionError("no run has this length")

    for count, limit in ((1, limits.ENTRY_BYTES_MAX + 8), (2, limits.BATCH_BYTES_MAX), (3, limits.BATCH_BYTES_MAX)):
        assert len(chain.split_batch(count, of_length(limit, count))) == count
        with pytest.raises(TooLarge, match=str(limit + 1)):
            chain.split_batch(count, of_length(limit + 1, count))


def test_entry_count_is_checked_before_decoding():
    for count in (0, -1, limits.BATCH_ENTRIES_MAX + 1):
        with pytest.raises(BadField):
            chain.split_batch(count, b"\xff")


def test_only_byte_strings_in_their_shortest_form_are_a_batch():
    for blob in (encode("text"), encode(7), encode([b"x"]), b"\x58\x01x", b"\x5f\x41x\xff", b"", b"\x41x\x00"):
        with pytest.raises(NotCanonical):
            chain.split_batch(1, blob)


def genesis(body, *, seq=0, prev=NO_PREV, kind=Kind.GENESIS, log_id=b""):
    return sign_entry(BAR.sign_raw, log_id=log_id, seq=seq, prev=prev, time_ms=1, kind=int(kind), body=body)


def body_of(*, der=BAR.certificate.der, nonce=b"n" * 16, lane=0, heads=()):
    return encode([der, nonce, lane, heads])


@pytest.mark.parametrize("lane", list(Lane))
def test_genesis_round_trips(lane):
    heads = [
        HEAD,
        chain.KnownHead(b"m" * 16, 0, b"j" * 32),
        chain.KnownHead(b"n" * 16, limits.ENTRY_SEQ_MAX, b"k" * 32),
    ]
    entry = genesis(chain.encode_genesis(BAR.certificate.der, b"n" * 16, lane, heads))
    found = chain.parse_genesis(entry, VENUE.root)
    assert found.certificate == BAR.certificate
    assert (found.nonce, found.lane, found.known_heads, found.entry) == (b"n" * 16, lane, tuple(heads), entry)


def test_genesis_keeps_the_newest_heads():
    heads = [chain.KnownHead(b"l" * 16, number, b"i" * 32) for number in range(limits.KNOWN_HEADS_MAX + 2)]
    for count in (1, limits.KNOWN_HEADS_MAX, limits.KNOWN_HEADS_MAX + 2):
        entry = genesis(chain.encode_genesis(BAR.certificate.der, b"n" * 16, Lane.MONEY, heads[:count]))
        assert chain.parse_genesis(entry, VENUE.root).known_heads == tuple(heads[:count][-limits.KNOWN_HEADS_MAX :])


def test_known_heads_limit():
    position = [HEAD.log_id, HEAD.seq, HEAD.id]
    full = genesis(body_of(heads=[position] * limits.KNOWN_HEADS_MAX))
    assert chain.parse_genesis(full, VENUE.root).known_heads == (HEAD,) * limits.KNOWN_HEADS_MAX
    with pytest.raises(chain.BadGenesis, match="at most"):
        chain.parse_genesis(genesis(body_of(heads=[position] * (limits.KNOWN_HEADS_MAX + 1))), VENUE.root)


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
        body_of(heads=[[b"l" * 16, limits.ENTRY_SEQ_MAX + 1, b"i" * 32]]),
        body_of(heads=[[b"l" * 16, "7", b"i" * 32]]),
        body_of(heads=[[b"l" * 16, 7]]),
        encode([BAR.certificate.der, b"n" * 16, 0]),
        encode([BAR.certificate.der, b"n" * 16, 0, [], None]),
    ],
)
def test_genesis_with_a_wrong_shape_is_refused(body):
    with pytest.raises(chain.BadGenesis):
        chain.parse_genesis(genesis(body), VENUE.root)


def test_genesis_needs_seq_zero_and_its_kind():
    good = body_of()
    chain.parse_genesis(genesis(good), VENUE.root)
    for entry in (
        genesis(good, seq=1, prev=b"p" * 32, log_id=b"l" * 16),
        genesis(good, seq=1, log_id=b"l" * 16),
        genesis(good, kind=99),
    ):
        with pytest.raises(chain.BadGenesis):
            chain.parse_genesis(entry, VENUE.root)


def test_non_minimal_array_header_is_refused():
    log = LogWriter(BAR)
    payload = decode_entry(log.append(Kind.ABORT, b"x")).data[:-64]
    longer = b"\x98\x07" + payload[1:]
    with pytest.raises(NotCanonical):
        chain.validate_batch(log.log_id, [longer + BAR.sign_raw(SIGNATURE_DOMAIN + longer)])
