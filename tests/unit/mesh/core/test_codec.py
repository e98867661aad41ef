"""Strict CBOR: only the deterministic encoding of an allowed value is accepted."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable

import cbor2
import pytest

from mesh.core import codec
from mesh.core.codec import NotCanonical, Value, decode, decode_unchecked, encode
from mesh.errors import PeerError
from mesh.limits import CBOR_DEPTH_MAX
from mesh.replication.messages import decode_message

LIMIT = 1024 * 1024


def test_every_allowed_type_survives_a_round_trip() -> None:
    integers: list[Value] = [0, 23, 24, 255, 256, 2**32, 2**64 - 1, -1, -(2**64)]
    value: Value = [*integers, b"", b"\x00" * 300, "", "café", True, False, None]
    assert decode(encode(value), bytes_max=LIMIT) == value


def nested(depth: int) -> bytes:
    return b"\x81" * depth + b"\x00"


def test_nesting_is_allowed_up_to_its_bound_and_not_one_deeper() -> None:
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
def test_what_is_not_the_one_encoding_is_refused(attack: str, data: str) -> None:
    for payload in (bytes.fromhex(data), b"\x81" + bytes.fromhex(data)):
        with pytest.raises(NotCanonical):
            decode(payload, bytes_max=LIMIT)


TAGS = (*range(300), 1004, 43000, 55799, 2**16, 2**32 - 1, 2**32, 2**64 - 1)


def tagged(tag: int, content: bytes) -> bytes:
    if tag < 24:
        return bytes([0xC0 + tag]) + content
    width = next(width for width in (1, 2, 4, 8) if tag < 256**width)
    return bytes([{1: 0xD8, 2: 0xD9, 4: 0xDA, 8: 0xDB}[width]]) + tag.to_bytes(width, "big") + content


@pytest.mark.parametrize("content", ["00", "40", "60", "80", "820001", "a0", "f6"])
def test_no_tag_is_ever_looked_into(content: str) -> None:
    for tag in TAGS:
        for data in (tagged(tag, bytes.fromhex(content)), b"\x81" + tagged(tag, bytes.fromhex(content))):
            with pytest.raises(NotCanonical, match="tag"):
                decode_unchecked(data)


def shared_levels(levels: int, width: int) -> bytes:
    """Arrays of references to one another: `width ** levels` items in a few hundred bytes (tags 28 and 29)."""
    data = b"\x80" if levels < 0 else bytes([0x80 + levels]) + b"\xd8\x1c\x98" + bytes([width]) + b"\x00" * width
    for level in range(levels - 1):
        data += b"\xd8\x1c\x98" + bytes([width]) + (b"\xd8\x1d" + bytes([level])) * width
    return data


def repeated_string(size: int, times: int) -> bytes:
    """One long string and many references to it (tags 25 and 256): `size * times` bytes out of a few."""
    array = b"\x99" + (times + 1).to_bytes(2, "big") + b"\x5a" + size.to_bytes(4, "big") + bytes(size)
    return b"\xd9\x01\x00" + array + b"\xd8\x19\x00" * times


BOMBS: dict[str, Callable[[], bytes]] = {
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


@pytest.mark.parametrize("name", BOMBS)
def test_small_bytes_that_claim_to_be_much_cost_little(name: str) -> None:
    data = BOMBS[name]()
    assert len(data) <= LIMIT
    tracemalloc.start()
    try:
        with pytest.raises(NotCanonical):
            decode(data, bytes_max=LIMIT)
        assert tracemalloc.get_traced_memory()[1] < 16 * LIMIT
    finally:
        tracemalloc.stop()


def test_number_too_long_to_print_is_the_peers_fault_and_ends_nothing() -> None:
    """Python refuses to write integers of more than 4300 digits, so naming one in an error was a second error."""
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
def test_each_allowed_value_has_this_encoding_and_is_read_back_with_its_type(value: codec.Value, data: str) -> None:
    assert codec.encode(value).hex() == data
    read = codec.decode(bytes.fromhex(data), bytes_max=len(data) // 2)
    assert (read, type(read)) == (value, type(value))


def test_bytes_at_their_bound_are_decoded_and_one_more_is_not() -> None:
    data = codec.encode([1, b"ab"])
    assert codec.decode(data, bytes_max=len(data)) == [1, b"ab"]
    assert codec.decode_array(data, bytes_max=len(data)) == [1, b"ab"]
    for read in (codec.decode, codec.decode_array):
        with pytest.raises(codec.TooLarge, match="5 bytes where at most 4"):
            read(data, bytes_max=len(data) - 1)


def test_only_an_array_is_an_array() -> None:
    assert codec.decode_array(codec.encode([]), bytes_max=1) == []
    for value in (0, b"", "", None, True):
        with pytest.raises(codec.NotCanonical, match="array"):
            codec.decode_array(codec.encode(value), bytes_max=1)


@pytest.mark.parametrize("data", ["a0", "80a0", "f90000", "fb3ff8000000000000", "81fb3ff8000000000000", "f7", "e0"])
def test_maps_floats_and_other_simple_values_are_refused_by_their_type_at_any_depth(data: str) -> None:
    with pytest.raises(codec.NotCanonical):
        codec.decode(bytes.fromhex(data), bytes_max=100)
    with pytest.raises(codec.NotCanonical):
        codec.decode(b"\x81" + bytes.fromhex(data), bytes_max=100)


def test_depth_is_counted_in_every_branch_and_not_over_all_of_them() -> None:
    deepest = nested(CBOR_DEPTH_MAX - 1)
    assert codec.decode(b"\x84" + deepest * 4, bytes_max=100) == [codec.decode(deepest, bytes_max=100)] * 4
    with pytest.raises(codec.NotCanonical, match=f"deeper than {CBOR_DEPTH_MAX}"):
        codec.decode(b"\x82" + deepest + nested(CBOR_DEPTH_MAX), bytes_max=100)


def test_array_at_the_deepest_level_holds_scalars_and_no_array_even_an_empty_one() -> None:
    shell = b"\x81" * (CBOR_DEPTH_MAX - 1)
    assert codec.decode(shell + b"\x80", bytes_max=100)
    assert codec.decode(shell + b"\x82\x01\x40", bytes_max=100)
    with pytest.raises(codec.NotCanonical):
        codec.decode(shell + b"\x81\x80", bytes_max=100)


def test_unchecked_decoding_still_ends_two_levels_below_what_is_allowed() -> None:
    assert codec.decode_unchecked(nested(CBOR_DEPTH_MAX + 2))
    with pytest.raises(codec.NotCanonical):
        codec.decode_unchecked(nested(CBOR_DEPTH_MAX + 3))


def test_unchecked_decoding_gives_every_item_in_order() -> None:
    assert codec.decode_unchecked(b"\x82\x01\x02") == [1, 2]
    assert codec.decode_all_unchecked([b"\x01", b"\x81\x02", b"\x43abc"]) == [1, [2], b"abc"]
    assert codec.decode_all_unchecked([]) == []


@pytest.mark.parametrize("bad", [b"", b"\x18", b"\xff", b"\x61\xff", b"\xc0\x00", b"\xd8\x1c\x80", b"\xd9\xff\xff\x00"])
def test_items_that_are_decoded_together_fall_together(bad: bytes) -> None:
    with pytest.raises(codec.NotCanonical):
        codec.decode_all_unchecked([b"\x01", bad])
    with pytest.raises(codec.NotCanonical):
        codec.decode_unchecked(bad)


@pytest.mark.parametrize("key", [b"\x01", b"\xf6", b"\x80", b"\x81\x00"])
def test_map_whose_keys_could_be_made_to_collide_is_refused_before_it_is_built(key: bytes) -> None:
    with pytest.raises(codec.NotCanonical, match="map key"):
        codec.decode_unchecked(b"\xa1" + key + b"\x00")


def test_tag_is_refused_by_name_whatever_its_number() -> None:
    for tag in (0, 2, 25, 28, 29, 64, 256, 2**32):
        with pytest.raises(codec.NotCanonical, match="a tag is not allowed here"):
            codec.decode_unchecked(cbor2.dumps(cbor2.CBORTag(tag, 0)))


@pytest.mark.parametrize(
    ("count", "head"),
    [
        (0, "80"),
        (1, "81"),
        (23, "97"),
        (24, "9818"),
        (25, "9819"),
        (255, "98ff"),
        (256, "990100"),
        (257, "990101"),
        (65_535, "99ffff"),
    ],
)
def test_head_of_an_array_is_the_one_that_the_encoder_writes(count: int, head: str) -> None:
    assert codec.array_header(count).hex() == head
    assert codec.encode([0] * count)[: len(head) // 2].hex() == head


def test_array_longer_than_any_of_ours_has_no_head() -> None:
    with pytest.raises(AssertionError):
        codec.array_header(65_536)


PAIR_HEAD = 0x82


def canonical(*items: list[object], encoded: list[bytes] | None = None) -> bool:
    exact = [cbor2.dumps(item) for item in items] if encoded is None else encoded
    return codec.are_canonical(items, exact, PAIR_HEAD)


def test_items_are_canonical_in_bulk_when_each_is() -> None:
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
def test_one_item_that_is_not_canonical_is_seen_among_others(second: bytes) -> None:
    values: list[list[object]] = [[1, b"a"], [2, b"b"], [3, b"c"]]
    exact = [cbor2.dumps(value) for value in values]
    assert canonical(*values, encoded=exact)
    assert not canonical(*values, encoded=[exact[0], second, exact[2]])
    assert not canonical(*values, encoded=[second, *exact[1:]])
