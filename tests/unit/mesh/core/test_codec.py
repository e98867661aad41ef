"""Strict CBOR: only the deterministic encoding of an allowed value is accepted."""

import cbor2
import pytest

from mesh.core import codec
from mesh.core.codec import NotCanonical, decode, decode_unchecked, encode
from mesh.errors import PeerError
from mesh.limits import CBOR_DEPTH_MAX
from mesh.replication.messages import decode_message
from tests.support.memory import MemoryMeter

LIMIT = 1024 * 1024


def test_every_allowed_type_survives_a_round_trip():
    integers = [0, 23, 24, 255, 256, 2**32, 2**64 - 1, -1, -(2**64)]
    value = [*integers, b"", b"\x00" * 300, "", "café", True, False, None]
    assert decode(encode(value), bytes_max=LIMIT) == value


def nested(depth):
    return b"\x81" * depth + b"\x00"


def test_nesting_is_allowed_up_to_its_bound_and_not_one_deeper():
    assert decode(nested(CBOR_DEPTH_MAX), bytes_max=LIMIT)
    for depth in (CBOR_DEPTH_MAX + 1, CBOR_DEPTH_MAX + 3, 1000, 100_000):
        with pytest.raises(NotCanonical):
            decode(nested(depth), bytes_max=LIMIT)


@pytest.mark.parametrize(
    ("attack", "data"),
    [
        ("nothing at all", ""),
        ("trailing byte", "0000"),
        ("one-byte integer in two", "1817"),
        ("two-byte integer in three", "1900ff"),
        ("three-byte integer in five", "1a0000ffff"),
        ("five-byte integer in nine", "1b00000000ffffffff"),
        ("negative integer in too many bytes", "3817"),
        ("byte string with a long length", "580161"),
        ("text with a long length", "780161"),
        ("array with a long length", "980100"),
        ("indefinite byte string", "5f4161ff"),
        ("indefinite text", "7f6161ff"),
        ("indefinite array", "9f00ff"),
        ("indefinite map", "bf0000ff"),
        ("lone break", "ff"),
        ("reserved additional information", "1c"),
        ("map", "a10001"),
        ("empty map", "a0"),
        ("map with one key twice", "a200010002"),
        ("half float", "f90000"),
        ("single float", "fa00000000"),
        ("double float", "fb0000000000000000"),
        ("not a number", "f97e00"),
        ("infinity", "f97c00"),
        ("undefined", "f7"),
        ("simple value", "f0"),
        ("simple value in two bytes", "f820"),
        ("text that is not UTF-8", "62c328"),
        ("text with a surrogate", "63eda080"),
        ("bignum that would fit an integer", "c24101"),
        ("smallest bignum, canonically encoded", "c249010000000000000000"),
        ("negative bignum, canonically encoded", "c349010000000000000000"),
        ("date", "c074323031332d30332d32315432303a30343a30305a"),
        ("decimal with a huge exponent", "c4821b000001000000000003"),
        ("bigfloat with a huge exponent", "c5821b000001000000000003"),
        ("regular expression", "d823622828"),
        ("rational", "d81e820102"),
        ("self-described", "d9d9f700"),
        ("array that contains itself", "d81c81d81d00"),
        ("reference to a string", "d90100824361626343d81900"),
        ("set", "d9010282010a"),
        ("unknown tag", "da7fffffff00"),
        ("array cut short", "8200"),
        ("byte string cut short", "4361"),
    ],
)
def test_non_canonical_encoding_is_refused(attack, data):
    for payload in (bytes.fromhex(data), b"\x81" + bytes.fromhex(data)):
        with pytest.raises(NotCanonical):
            decode(payload, bytes_max=LIMIT)


TAGS = (*range(300), 1004, 43000, 55799, 2**16, 2**32 - 1, 2**32, 2**64 - 1)


def tagged(tag, content):
    if tag < 24:
        return bytes([0xC0 + tag]) + content
    width = next(width for width in (1, 2, 4, 8) if tag < 256**width)
    return bytes([{1: 0xD8, 2: 0xD9, 4: 0xDA, 8: 0xDB}[width]]) + tag.to_bytes(width, "big") + content


@pytest.mark.parametrize("content", ["00", "40", "60", "80", "820001", "a0", "f6"])
def test_tags_are_never_decoded(content):
    for tag in TAGS:
        for data in (tagged(tag, bytes.fromhex(content)), b"\x81" + tagged(tag, bytes.fromhex(content))):
            with pytest.raises(NotCanonical, match="a tag is not allowed here"):
                decode_unchecked(data)


def shared_levels(levels, width):
    """Arrays of references to one another: `width ** levels` items in a few hundred bytes (tags 28 and 29)."""
    data = b"\x80" if levels < 0 else bytes([0x80 + levels]) + b"\xd8\x1c\x98" + bytes([width]) + b"\x00" * width
    for level in range(levels - 1):
        data += b"\xd8\x1c\x98" + bytes([width]) + (b"\xd8\x1d" + bytes([level])) * width
    return data


def repeated_string(size, times):
    """One long string and many references to it (tags 25 and 256): `size * times` bytes out of a few."""
    array = b"\x99" + (times + 1).to_bytes(2, "big") + b"\x5a" + size.to_bytes(4, "big") + bytes(size)
    return b"\xd9\x01\x00" + array + b"\xd8\x19\x00" * times


BOMBS = {
    "shared arrays": lambda: shared_levels(7, 200),
    "string references": lambda: repeated_string(500_000, 60_000),
    "array of 2**63 items": lambda: bytes.fromhex("9b7fffffffffffffff"),
    "array of 2**28 items": lambda: bytes.fromhex("9a10000000"),
    "arrays of 2**28 items in each other": lambda: bytes.fromhex("9a10000000") * 9,
    "byte string of 2**40 bytes": lambda: bytes.fromhex("5b0000010000000000"),
    "text of 2**31 bytes": lambda: bytes.fromhex("7a7fffffff"),
    "map of 2**40 pairs": lambda: bytes.fromhex("bb0000010000000000"),
    "map of 100,000 keys": lambda: b"\xba" + (100_000).to_bytes(4, "big") + b"\x81\x00\x00" * 100_000,
    "rational of two huge numbers": lambda: (
        b"\xd8\x1e\x82" + (b"\xc2\x5a" + (10**5).to_bytes(4, "big") + b"\x55" * 10**5) * 2
    ),
}


def assert_rejected(data):
    assert len(data) <= LIMIT
    try:
        decode(data, bytes_max=LIMIT)
    except NotCanonical:
        return
    raise AssertionError(f"accepted: {data[:16].hex()}")  # The failure of `pytest.raises` cannot be pickled.


def test_small_bytes_that_claim_to_be_much_cost_little():
    with MemoryMeter() as meter:
        measurements = meter.measure(assert_rejected, [build() for build in BOMBS.values()])
    for name, measurement in zip(BOMBS, measurements, strict=True):
        assert measurement.peak_bytes < 16 * LIMIT, name


def test_huge_integer_raises_peer_error():
    """Python cannot format integers of more than 4300 digits, so an error message must not contain one."""
    bignum = b"\xc2\x59\x10\x00" + b"\xff" * 4096
    with pytest.raises(PeerError):
        decode_message(b"\x81" + bignum)


@pytest.mark.parametrize(
    ("value", "data"),
    [
        (0, "00"),
        (24, "1818"),
        (-1, "20"),
        (2**64 - 1, "1bffffffffffffffff"),
        (b"ab", "426162"),
        ("é", "62c3a9"),
        (True, "f5"),
        (False, "f4"),
        (None, "f6"),
        ([1, [b"", None]], "82018240f6"),
    ],
)
def test_known_encodings(value, data):
    assert codec.encode(value).hex() == data
    read = codec.decode(bytes.fromhex(data), bytes_max=len(data) // 2)
    assert (read, type(read)) == (value, type(value))


def test_size_limit():
    data = codec.encode([1, b"ab"])
    assert codec.decode(data, bytes_max=len(data)) == [1, b"ab"]
    assert codec.decode_array(data, bytes_max=len(data)) == [1, b"ab"]
    for read in (codec.decode, codec.decode_array):
        with pytest.raises(codec.TooLarge, match="5 bytes where at most 4"):
            read(data, bytes_max=len(data) - 1)


def test_only_an_array_is_an_array():
    assert codec.decode_array(codec.encode([]), bytes_max=1) == []
    for value in (0, b"", "", None, True):
        with pytest.raises(codec.NotCanonical, match="array"):
            codec.decode_array(codec.encode(value), bytes_max=1)


def test_depth_is_counted_in_every_branch_and_not_over_all_of_them():
    deepest = nested(CBOR_DEPTH_MAX - 1)
    assert codec.decode(b"\x84" + deepest * 4, bytes_max=100) == [codec.decode(deepest, bytes_max=100)] * 4
    with pytest.raises(codec.NotCanonical, match=f"deeper than {CBOR_DEPTH_MAX}"):
        codec.decode(b"\x82" + deepest + nested(CBOR_DEPTH_MAX), bytes_max=100)


def test_deepest_array_may_contain_only_scalars():
    shell = b"\x81" * (CBOR_DEPTH_MAX - 1)
    assert codec.decode(shell + b"\x80", bytes_max=100)
    assert codec.decode(shell + b"\x82\x01\x40", bytes_max=100)
    with pytest.raises(codec.NotCanonical):
        codec.decode(shell + b"\x81\x80", bytes_max=100)


def test_unchecked_decoding_limits_depth():
    assert codec.decode_unchecked(nested(CBOR_DEPTH_MAX + 2))
    with pytest.raises(codec.NotCanonical):
        codec.decode_unchecked(nested(CBOR_DEPTH_MAX + 3))


def test_unchecked_decoding_gives_every_item_in_order():
    assert codec.decode_unchecked(b"\x82\x01\x02") == [1, 2]
    assert codec.decode_all_unchecked([b"\x01", b"\x81\x02", b"\x43abc"]) == [1, [2], b"abc"]
    assert codec.decode_all_unchecked([]) == []


@pytest.mark.parametrize("bad", [b"", b"\x18", b"\xff", b"\x61\xff", b"\xc0\x00", b"\xd8\x1c\x80", b"\xd9\xff\xff\x00"])
def test_items_that_are_decoded_together_fall_together(bad):
    with pytest.raises(codec.NotCanonical):
        codec.decode_all_unchecked([b"\x01", bad])
    with pytest.raises(codec.NotCanonical):
        codec.decode_unchecked(bad)


@pytest.mark.parametrize("key", [b"\x01", b"\xf6", b"\x80", b"\x81\x00"])
def test_hash_flooding_keys_are_refused(key):
    with pytest.raises(codec.NotCanonical, match="map key"):
        codec.decode_unchecked(b"\xa1" + key + b"\x00")


@pytest.mark.parametrize("count", [0, 1, 23, 24, 25, 255, 256, 257, 65_535])
def test_array_header_matches_the_encoder(count):
    assert codec.array_header(count) + bytes(count) == codec.encode([0] * count)


def test_array_header_limit():
    with pytest.raises(AssertionError):
        codec.array_header(65_536)


PAIR_HEAD = 0x82


def canonical(*items, encoded=None):
    exact = [cbor2.dumps(item) for item in items] if encoded is None else encoded
    return codec.are_canonical(items, exact, PAIR_HEAD)


def test_items_are_canonical_in_bulk_when_each_is():
    assert canonical([1, b"ab"])
    assert canonical(*([number, bytes(number % 30)] for number in range(200)))
    assert canonical()


@pytest.mark.parametrize(
    "second",
    [
        b"\x82\x18\x02\x41b",  # an integer in two bytes where one will do
        b"\x82\x02\x58\x01b",  # a byte string with a long length
        b"\x98\x02\x02\x41b",  # an array with a long head
        b"\x83\x02\x41b",  # a head that says three items
        b"\x82\x02\x41b\x00",  # one byte behind it
        b"\x82\x02\x41c",  # another value
    ],
)
def test_bulk_check_detects_one_non_canonical_item(second):
    values = [[1, b"a"], [2, b"b"], [3, b"c"]]
    exact = [cbor2.dumps(value) for value in values]
    assert canonical(*values, encoded=exact)
    assert not canonical(*values, encoded=[exact[0], second, exact[2]])
    assert not canonical(*values, encoded=[second, *exact[1:]])
