"""A sealed bundle key to the byte: its box, its id, and each rule of the entry that carries it."""

from __future__ import annotations

import hashlib
from typing import Final

import nacl.bindings
import pytest
from nacl.signing import SigningKey

from mesh.core import bundle_key
from mesh.core.codec import TooLarge, Value, encode
from mesh.core.kinds import Role
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, BUNDLE_GENERATION_MAX, ENTRY_BODY_BYTES_MAX

KEY: Final = bytes(range(32))
ID: Final = b"I" * 16
BOX: Final = b"B" * 80
DEVICE: Final = SigningKey(hashlib.sha256(b"device").digest())
SEED: Final = hashlib.sha256(b"one time").digest()


def sealed() -> bytes:
    return bundle_key.seal_for(KEY, bytes(DEVICE.verify_key), SEED)


# -- The box -----------------------------------------------------------------------------------------------------------


def test_id_of_a_key_is_half_a_digest_under_its_own_domain() -> None:
    assert bundle_key.key_id(KEY) == hashlib.sha256(b"tapmesh/bundle-key/1" + KEY).digest()[:16]


def test_box_is_the_one_time_key_and_the_key_sealed_with_it() -> None:
    box = sealed()
    one_time_public, _ = nacl.bindings.crypto_box_seed_keypair(SEED)
    assert (len(box), box[:32]) == (80, one_time_public)
    assert box == sealed()
    assert box != bundle_key.seal_for(KEY, bytes(DEVICE.verify_key), KEY)


def test_box_opens_with_the_devices_seed_to_the_key_that_was_named() -> None:
    assert bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(KEY)), sealed(), bytes(DEVICE)) == KEY
    assert bundle_key.open_box(bundle_key.KeyName(2, bundle_key.key_id(KEY)), sealed(), bytes(DEVICE)) == KEY


def test_box_for_another_device_or_with_another_key_does_not_open() -> None:
    with pytest.raises(bundle_key.BoxDoesNotOpen, match="not sealed for this device"):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(KEY)), sealed(), bytes(32))
    with pytest.raises(bundle_key.BoxDoesNotOpen, match="does not match its key id"):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(bytes(32))), sealed(), bytes(DEVICE))
    with pytest.raises(bundle_key.BoxDoesNotOpen):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(KEY)), b"", bytes(DEVICE))


def test_nothing_is_sealed_for_what_is_no_key() -> None:
    with pytest.raises(bundle_key.UnusableLinkKey, match="no point"):
        bundle_key.seal_for(KEY, b"\xff" * 32, SEED)


@pytest.mark.parametrize("role", [role for role in Role if role is not Role.COURIER])
def test_each_role_but_the_couriers_holds_the_key_alone_and_with_others(role: Role) -> None:
    assert bundle_key.may_hold_bundle_key(frozenset({role})) is True
    assert bundle_key.may_hold_bundle_key(frozenset({role, Role.MANAGER})) is True
    assert bundle_key.may_hold_bundle_key(frozenset({role, Role.COURIER})) is False


def test_device_without_a_role_holds_nothing() -> None:
    assert bundle_key.may_hold_bundle_key(frozenset()) is False
    assert bundle_key.may_hold_bundle_key(frozenset({Role.COURIER})) is False


# -- The entry ---------------------------------------------------------------------------------------------------------


def body(boxes: Value, *, generation: Value = 3, identifier: Value = ID, version: Value = 1) -> bytes:
    return encode([version, generation, identifier, boxes])


def test_body_is_these_bytes_with_its_boxes_in_order_of_serial_numbers() -> None:
    boxes = {300: b"C" * 80, 5: BOX, 255: b"A" * 80}
    pairs: list[Value] = [[b"\x05", BOX], [b"\xff", b"A" * 80], [b"\x01\x2c", b"C" * 80]]
    assert bundle_key.encode_sealed_keys(bundle_key.KeyName(3, ID), boxes) == body(pairs)


def test_body_is_read_back_field_by_field() -> None:
    pairs: list[Value] = [[b"\x05", BOX], [b"\x01\x2c", b"C" * 80]]
    read = bundle_key.decode_sealed_keys(body(pairs))
    assert read == bundle_key.SealedKeys(bundle_key.KeyName(3, ID), {5: BOX, 300: b"C" * 80})
    assert bundle_key.decode_sealed_keys(body([])) == bundle_key.SealedKeys(bundle_key.KeyName(3, ID), {})


def test_names_are_ordered_by_generation_and_then_by_key() -> None:
    names = [bundle_key.KeyName(2, b"a" * 16), bundle_key.KeyName(1, b"b" * 16), bundle_key.KeyName(1, b"a" * 16)]
    assert sorted(names) == [names[2], names[1], names[0]]


def test_generations_are_good_up_to_their_bound_and_no_further() -> None:
    for generation in (1, BUNDLE_GENERATION_MAX):
        assert bundle_key.decode_sealed_keys(body([], generation=generation)).name == bundle_key.KeyName(generation, ID)
    for generation in (0, -1, BUNDLE_GENERATION_MAX + 1):
        with pytest.raises(bundle_key.BadBundleKey, match="generations are"):
            bundle_key.decode_sealed_keys(body([], generation=generation))


@pytest.mark.parametrize("identifier", [b"", ID[:15], ID + b"\x00"])
def test_id_of_another_length_is_none(identifier: bytes) -> None:
    with pytest.raises(bundle_key.BadBundleKey, match="id has 16 bytes"):
        bundle_key.decode_sealed_keys(body([], identifier=identifier))


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (body([], version=2), "version 2"),
        (body([], version=0), "version 0"),
        (body([], version=True), "a bundle key is"),
        (body([], generation=True), "a bundle key is"),
        (body([], generation="1"), "a bundle key is"),
        (body([], identifier="I" * 16), "a bundle key is"),
        (body(None), "a bundle key is"),
        (encode([1, 3, ID]), "a bundle key is"),
        (encode([1, 3, ID, [], 0]), "a bundle key is"),
    ],
)
def test_body_of_another_shape_counts_for_nothing(data: bytes, said: str) -> None:
    with pytest.raises(bundle_key.BadBundleKey, match=said):
        bundle_key.decode_sealed_keys(data)


@pytest.mark.parametrize(
    "pair",
    [
        [b"\x06", BOX[:79]],
        [b"\x06", BOX + b"\x00"],
        [b"\x06"],
        [b"\x06", BOX, 0],
        [6, BOX],
        [b"\x06", "B" * 80],
        None,
    ],
)
def test_box_of_another_shape_spoils_the_entry_wherever_it_stands(pair: Value) -> None:
    first: Value = [b"\x05", BOX]
    alone: list[Value] = [pair]
    for pairs in (alone, [first, pair]):
        with pytest.raises(bundle_key.BadBundleKey, match="a box is"):
            bundle_key.decode_sealed_keys(body(pairs))


def test_serial_number_is_one_that_a_certificate_can_have() -> None:
    largest = (2**159 - 1).to_bytes(20, "big")
    assert bundle_key.decode_sealed_keys(body([[largest, BOX]])).boxes == {2**159 - 1: BOX}
    assert bundle_key.decode_sealed_keys(body([[b"\x01", BOX]])).boxes == {1: BOX}
    for serial in (b"", b"\x00", b"\x00\x05", b"\x80" + bytes(19)):
        with pytest.raises(bundle_key.BadBundleKey, match="serial number"):
            bundle_key.decode_sealed_keys(body([[serial, BOX]]))


def test_each_device_has_one_box_and_they_are_in_order() -> None:
    first: Value = [b"\x05", BOX]
    second: Value = [b"\x06", BOX]
    again: Value = [b"\x05", b"C" * 80]
    for pairs in ([second, first], [first, first], [first, again], [first, second, again]):
        with pytest.raises(bundle_key.BadBundleKey, match="in order"):
            bundle_key.decode_sealed_keys(body(pairs))


def test_entry_has_so_many_boxes_and_not_one_more() -> None:
    def boxes(count: int) -> dict[int, bytes]:
        return {1000 + number: BOX for number in range(count)}

    most = boxes(BUNDLE_BOXES_PER_ENTRY_MAX)
    assert bundle_key.decode_sealed_keys(bundle_key.encode_sealed_keys(bundle_key.KeyName(1, ID), most)).boxes == most
    with pytest.raises(bundle_key.BadBundleKey, match="at most"):
        bundle_key.decode_sealed_keys(
            bundle_key.encode_sealed_keys(bundle_key.KeyName(1, ID), boxes(BUNDLE_BOXES_PER_ENTRY_MAX + 1))
        )


def test_body_longer_than_any_entrys_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        bundle_key.decode_sealed_keys(bytes(ENTRY_BODY_BYTES_MAX + 1))
