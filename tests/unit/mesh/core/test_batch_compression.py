"""A compressed batch expands to the signed bytes, within the limits of a batch, and its size reveals no secret."""

import tracemalloc
from compression import zstd
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.batch_compression import BadCompression, compress_batch, decompress_batch
from mesh.core.chain import encode_batch, parse_genesis
from mesh.core.codec import TooLarge, encode
from mesh.core.entry import entry_id, sign_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.errors import PeerError
from mesh.limits import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    ENTRY_BODY_BYTES_MAX,
    ENTRY_KIND_MAX,
    ENTRY_SEQ_MAX,
    TIME_MS_MAX,
)
from tests.support.factory import LogWriter, Venue
from tests.vectors.parcels import compressed_fields, zstd_frame

VENUE = Venue()
DEVICE = VENUE.device("office", Role.MANAGER)
LOG_ID = bytes(16)


def write_log(bodies, lane=Lane.MONEY, kind=Kind.SALE, **options):
    log = LogWriter(DEVICE, lane, **options)
    for body in bodies:
        log.append(kind, body)
    return log


def compress(log, entries):
    return compress_batch(parse_genesis(log.entries[0], VENUE.root), entries)


def with_contents(items, *, is_zstd=False):
    contents = zstd.compress(encode_batch(items)) if is_zstd else encode_batch(items)
    return encode([1, bytes(32), is_zstd, contents, bytes(64 * len(items))])


@given(
    lane=st.sampled_from(Lane),
    first_seq=st.sampled_from([1, 22, 254, 65_534, ENTRY_SEQ_MAX - 4]),
    fields=st.lists(
        st.tuples(st.integers(0, TIME_MS_MAX), st.integers(0, ENTRY_KIND_MAX), st.binary(max_size=300)),
        min_size=1,
        max_size=5,
    ),
)
def test_entries_come_back_to_the_byte_wherever_their_fields_change_length(lane, first_seq, fields):
    log, entries, prev = write_log([], lane), [], entry_id(b"earlier")
    for seq, (time_ms, kind, body) in enumerate(fields, first_seq):
        entries.append(
            sign_entry(DEVICE.sign_raw, log_id=log.log_id, seq=seq, prev=prev, time_ms=time_ms, kind=kind, body=body)
        )
        prev = entry_id(entries[-1])
    assert decompress_batch(log.log_id, compress(log, entries)) == entries


@pytest.mark.parametrize("count", [8, BATCH_ENTRIES_MAX - 1])
@pytest.mark.parametrize("make_body", [bytes, Random(1).randbytes], ids=["zeros", "random"])
def test_largest_batch_comes_back_with_its_genesis(count, make_body):
    empty_bytes = len(encode_batch(write_log([bytes(256)] * count).entries)) - 256 * count
    share, rest = divmod(BATCH_BYTES_MAX - empty_bytes, count)
    log = write_log(make_body(share + (number < rest)) for number in range(count))
    assert len(encode_batch(log.entries)) == BATCH_BYTES_MAX
    assert decompress_batch(log.log_id, compress(log, log.entries)) == log.entries


def test_encoding_is_the_specified_one():
    log = write_log([b"one", b"two"], Lane.CONTROL)
    assert compress(log, log.entries) == encode(compressed_fields(log, 0, 2))


@pytest.mark.parametrize(
    ("lane", "flags", "shrinks"),
    [
        (Lane.CONTROL, None, False),
        (Lane.CONTROL, LogFlag.ACKNOWLEDGEMENTS, True),
        (Lane.MONEY, None, True),
        (Lane.TELEMETRY, None, True),
    ],
)
def test_size_depends_on_repetition_only_in_logs_without_keys(lane, flags, shrinks):
    key, other = Random(1).randbytes(200), Random(2).randbytes(200)
    logs = (write_log([key, second], lane, Kind.VENUE_CHANGE, flags=flags) for second in (key, other))
    repeated, distinct = (len(compress(log, log.entries[1:])) for log in logs)
    assert repeated < distinct if shrinks else repeated == distinct


def test_frame_of_a_gigabyte_is_refused_without_the_memory():
    data = encode([1, bytes(32), True, zstd_frame(b"", repeats=8192), bytes(64)])
    tracemalloc.start()
    try:
        with pytest.raises(TooLarge):
            decompress_batch(LOG_ID, data)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 4 * BATCH_BYTES_MAX


def test_frame_cannot_reserve_more_than_a_batch():
    frame = bytearray(zstd_frame(encode_batch([b""])))
    assert len(decompress_batch(LOG_ID, encode([1, bytes(32), True, bytes(frame), bytes(64)]))) == 1
    frame[5] += 8  # Doubles the window.
    with pytest.raises(BadCompression, match="memory"):
        decompress_batch(LOG_ID, encode([1, bytes(32), True, bytes(frame), bytes(64)]))


def test_derived_fields_count_towards_the_size_limit():
    rests = [bytes(BATCH_BYTES_MAX // BATCH_ENTRIES_MAX - 100)] * BATCH_ENTRIES_MAX
    with pytest.raises(TooLarge):
        decompress_batch(LOG_ID, with_contents(rests, is_zstd=True))


MALFORMED = {
    "no entries": with_contents([]),
    "too many entries": with_contents([b""] * (BATCH_ENTRIES_MAX + 1)),
    "an entry that is no byte string": with_contents([b"", 1]),
    "a missing signature": encode([1, bytes(32), False, encode_batch([b"", b""]), bytes(64)]),
    "a part of a signature": encode([1, bytes(32), False, encode_batch([b""]), bytes(65)]),
    "a short prev": encode([1, bytes(31), False, encode_batch([b""]), bytes(64)]),
    "a negative seq": encode([-1, bytes(32), False, encode_batch([b""]), bytes(64)]),
    "a boolean seq": encode([True, bytes(32), False, encode_batch([b""]), bytes(64)]),
    "no frame": encode([1, bytes(32), True, bytes(ENTRY_BODY_BYTES_MAX), bytes(64)]),
    "an empty frame": encode([1, bytes(32), True, b"", bytes(64)]),
    "too few fields": encode([1, bytes(32)]),
}


@pytest.mark.parametrize("data", MALFORMED.values(), ids=MALFORMED)
def test_malformed_batch_is_refused(data):
    with pytest.raises(PeerError):
        decompress_batch(LOG_ID, data)


def test_no_changed_byte_yields_the_signed_entries_or_another_exception():
    log = write_log([bytes(40)] * 3)
    data = compress(log, log.entries[1:])
    for index in range(len(data)):
        changed = data[:index] + bytes([data[index] ^ 0xFF]) + data[index + 1 :]
        try:
            entries = decompress_batch(log.log_id, changed)
        except PeerError:
            continue
        assert entries != log.entries[1:]
