"""Sealed key distribution: encryption, entry encoding and rotation."""

import hashlib
from itertools import permutations

import nacl.bindings
import pytest
from hypothesis import given
from hypothesis import strategies as st
from nacl.public import SealedBox
from nacl.signing import SigningKey, VerifyKey

from mesh.core import bundle_key
from mesh.core.codec import TooLarge, encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.limits import BUNDLE_BOXES_PER_ENTRY_MAX, BUNDLE_GENERATION_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.views.membership.bundle_keys import BundleKeysView
from mesh.replication.trust import TrustView
from tests.support.factory import LogWriter, Venue
from tests.support.replication.network import runs_of

VENUE = Venue("Bundles")
OFFICE, SECOND = VENUE.device("office", Role.MANAGER), VENUE.device("second", Role.MANAGER)
BARS = [VENUE.device(f"bar {number}", Role.READER) for number in range(3)]
PHONE = VENUE.device("phone", Role.COURIER)
EVERYONE = (OFFICE, SECOND, *BARS, PHONE)


def seed_of(device):
    return device.link_key.private_bytes_raw()


def key_of(label):
    return hashlib.sha256(label.encode()).digest()


def sealed(key, generation, *devices):
    boxes = {
        d.certificate.serial: bundle_key.seal_for(
            key, d.certificate.link_key, key_of(f"{generation} {d.certificate.serial}")
        )
        for d in devices
    }
    return bundle_key.encode_sealed_keys(bundle_key.KeyName(generation, bundle_key.key_id(key)), boxes)


def opened(view, device):
    boxes = view.boxes_for(device.certificate.serial)
    return {name: bundle_key.open_box(name, box, seed_of(device)) for name, box in boxes}


def test_box_is_libsodiums_sealed_box():
    key, bar = key_of("a"), BARS[0]
    box = bundle_key.seal_for(key, bar.certificate.link_key, key_of("seed"))
    private = SigningKey(seed_of(bar)).to_curve25519_private_key()
    assert SealedBox(private).decrypt(box) == key
    made_by_libsodium = SealedBox(VerifyKey(bar.certificate.link_key).to_curve25519_public_key()).encrypt(key)
    assert bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(key)), made_by_libsodium, seed_of(bar)) == key


@pytest.mark.proves("B3")
def test_box_opens_for_its_device_alone_and_only_unchanged():
    key, bar = key_of("a"), BARS[0]
    name = bundle_key.KeyName(1, bundle_key.key_id(key))
    box = bundle_key.seal_for(key, bar.certificate.link_key, key_of("seed"))
    for other in EVERYONE:
        if other is not bar:
            with pytest.raises(bundle_key.BoxDoesNotOpen):
                bundle_key.open_box(name, box, seed_of(other))
    for at in range(len(box)):
        with pytest.raises(bundle_key.BoxDoesNotOpen):
            bundle_key.open_box(name, box[:at] + bytes([box[at] ^ 1]) + box[at + 1 :], seed_of(bar))


@pytest.mark.proves("B3")
def test_couriers_never_get_the_bundle_key():
    assert not bundle_key.may_hold_bundle_key(frozenset({Role.COURIER}))
    assert not bundle_key.may_hold_bundle_key(frozenset())
    assert all(bundle_key.may_hold_bundle_key(frozenset({role})) for role in Role if role is not Role.COURIER)
    for role in set(Role) - {Role.COURIER}:
        assert bundle_key.may_hold_bundle_key(frozenset({role, Role.MANAGER}))
        assert not bundle_key.may_hold_bundle_key(frozenset({role, Role.COURIER}))


def test_sealed_keys_round_trip_and_the_largest_entry_fits():
    boxes = {2**159 - 1 - number: bytes(80) for number in range(BUNDLE_BOXES_PER_ENTRY_MAX)}
    name = bundle_key.KeyName(BUNDLE_GENERATION_MAX, bytes(16))
    body = bundle_key.encode_sealed_keys(name, boxes)
    assert len(body) <= ENTRY_BODY_BYTES_MAX
    assert (bundle_key.decode_sealed_keys(body).name, bundle_key.decode_sealed_keys(body).boxes) == (name, boxes)
    with pytest.raises(bundle_key.BadBundleKey, match="at most"):
        bundle_key.decode_sealed_keys(bundle_key.encode_sealed_keys(name, boxes | {5: bytes(80)}))


def view_of(items):
    trust = TrustView()
    view = BundleKeysView(trust)
    for item in items:
        if isinstance(item, RevocationStatement):
            trust.revoke(item)
            continue
        certificate = item.device.certificate
        trust.open_log(item.log_id, certificate.serial)
        for batch in runs_of(item):
            trust.fold(batch)
            for seq, (fields, identifier) in enumerate(zip(batch.fields, batch.ids, strict=True), batch.first_seq):
                if fields[5] == Kind.BUNDLE_KEY:
                    view.fold(batch.log_id, seq, identifier, certificate.roles, fields[6])
    return view


def control(device, *bodies, number=0):
    log = LogWriter(device, Lane.CONTROL, number=number)
    for body in bodies:
        log.append(Kind.BUNDLE_KEY, body)
    return log


def revoked(device, *cut):
    return parse_revocation(VENUE.revocation(device, *cut), VENUE.root)


@pytest.mark.proves("B3")
@pytest.mark.proves("M7")
def test_rotation_excludes_a_revoked_device_and_keeps_old_keys_readable():
    first, second = key_of("1"), key_of("2")
    log = control(OFFICE, sealed(first, 1, OFFICE, *BARS), sealed(second, 2, OFFICE, *BARS[1:]))
    view = view_of([log, revoked(BARS[0])])
    assert view.current() == bundle_key.KeyName(2, bundle_key.key_id(second))
    assert set(opened(view, BARS[0]).values()) == {first}
    assert set(opened(view, BARS[1]).values()) == {first, second}
    assert opened(view, PHONE) == {}


@pytest.mark.proves("M7")
def test_key_that_a_revoked_device_has_is_not_used_for_anything_new():
    log = control(OFFICE, sealed(key_of("1"), 1, OFFICE, BARS[1]), sealed(key_of("2"), 2, OFFICE, *BARS))
    for order in permutations([log, revoked(BARS[0])]):
        assert view_of(order).current() == bundle_key.KeyName(1, bundle_key.key_id(key_of("1")))
    for order in permutations([log, revoked(BARS[0]), revoked(BARS[1])]):
        assert view_of(order).current() is None


def test_concurrent_rotations_converge():
    one, other = control(OFFICE, sealed(key_of("1"), 4, *BARS)), control(SECOND, sealed(key_of("2"), 4, *BARS))
    smaller = min(bundle_key.key_id(key_of("1")), bundle_key.key_id(key_of("2")))
    for order in permutations([one, other]):
        assert view_of(order).current() == bundle_key.KeyName(4, smaller)
        assert set(opened(view_of(order), BARS[0]).values()) == {key_of("1"), key_of("2")}


def test_concurrent_rotation_without_the_revoked_device_wins():
    for label in "abcdef":
        unaware = control(OFFICE, sealed(key_of("unaware"), 4, *BARS))
        aware = control(SECOND, sealed(key_of(label), 4, *BARS[1:]))
        for order in permutations([unaware, aware, revoked(BARS[0])]):
            assert view_of(order).current() == bundle_key.KeyName(4, bundle_key.key_id(key_of(label)))


def test_manager_that_was_revoked_cannot_use_up_the_generations():
    stolen = control(SECOND, sealed(key_of("1"), 1, *BARS), sealed(key_of("2"), BUNDLE_GENERATION_MAX, *BARS))
    view = view_of([stolen, revoked(SECOND, (stolen, 1))])
    assert (view.current(), view.generation()) == (bundle_key.KeyName(1, bundle_key.key_id(key_of("1"))), 1)


def test_only_managers_publish_keys():
    assert view_of([control(BARS[0], sealed(key_of("1"), 9, *BARS))]).current() is None


def test_later_entry_adds_a_box_for_a_new_device():
    key = key_of("1")
    log = control(OFFICE, sealed(key, 1, *BARS[:2]))
    name = bundle_key.KeyName(1, bundle_key.key_id(key))
    certificates = [device.certificate for device in (*BARS, PHONE)]
    assert view_of([log]).without_box(name, certificates) == [BARS[2].certificate]
    log.append(Kind.BUNDLE_KEY, sealed(key, 1, BARS[2]))
    assert view_of([log]).without_box(name, certificates) == []
    assert opened(view_of([log]), BARS[2]) == {name: key}


@given(st.data())
def test_order_of_entries_and_revocations_does_not_matter(data):
    """The model: among keys that no revoked device has, the highest generation wins, then the smallest id."""
    drawn = []
    for number in range(data.draw(st.integers(1, 6))):
        author = data.draw(st.sampled_from((OFFICE, SECOND)))
        holders = data.draw(st.lists(st.sampled_from(BARS), unique=True, min_size=1))
        key, generation = key_of(str(data.draw(st.integers(0, 4)))), data.draw(st.integers(1, 3))
        drawn.append((control(author, sealed(key, generation, *holders), number=number), key, generation, holders))
    gone = data.draw(st.lists(st.sampled_from((*BARS, SECOND)), unique=True, max_size=3))
    items = [log for log, *_ in drawn]
    items += [revoked(device) for device in gone]
    again = data.draw(st.lists(st.sampled_from(items), max_size=3))
    view = view_of(data.draw(st.permutations([*items, *again])))
    counted = [(key, generation, holders) for log, key, generation, holders in drawn if log.device not in gone]
    names = {(generation, key) for key, generation, _ in counted}
    exposed = {(g, k) for g, k in names for key, gen, h in counted if (gen, key) == (g, k) and set(h) & set(gone)}
    safe = sorted(((-generation, bundle_key.key_id(key)) for generation, key in names - exposed))
    assert view.current() == (bundle_key.KeyName(-safe[0][0], safe[0][1]) if safe else None)


KEY = bytes(range(32))
ID = b"I" * 16
DUMMY_BOX = b"B" * 80
DEVICE = SigningKey(hashlib.sha256(b"device").digest())
SEED = hashlib.sha256(b"one time").digest()


def sealed_box():
    return bundle_key.seal_for(KEY, bytes(DEVICE.verify_key), SEED)


def test_id_of_a_key_is_half_a_digest_under_its_own_domain():
    assert bundle_key.key_id(KEY) == hashlib.sha256(b"tapmesh/bundle-key/1" + KEY).digest()[:16]


def test_box_is_the_one_time_key_and_the_key_sealed_with_it():
    box = sealed_box()
    one_time_public, _ = nacl.bindings.crypto_box_seed_keypair(SEED)
    assert (len(box), box[:32]) == (80, one_time_public)
    assert box == sealed_box()
    assert box != bundle_key.seal_for(KEY, bytes(DEVICE.verify_key), KEY)
    assert bundle_key.open_box(bundle_key.KeyName(2, bundle_key.key_id(KEY)), box, bytes(DEVICE)) == KEY


def test_box_for_another_device_or_with_another_key_does_not_open():
    with pytest.raises(bundle_key.BoxDoesNotOpen, match="not sealed for this device"):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(KEY)), sealed_box(), bytes(32))
    with pytest.raises(bundle_key.BoxDoesNotOpen, match="does not match its key id"):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(bytes(32))), sealed_box(), bytes(DEVICE))
    with pytest.raises(bundle_key.BoxDoesNotOpen):
        bundle_key.open_box(bundle_key.KeyName(1, bundle_key.key_id(KEY)), b"", bytes(DEVICE))


@pytest.mark.parametrize("link_key", [bytes(32), b"\xff" * 32])
def test_invalid_link_key_is_refused(link_key):
    with pytest.raises(bundle_key.UnusableLinkKey, match="main subgroup"):
        bundle_key.seal_for(KEY, link_key, SEED)


def body(boxes, *, generation=3, identifier=ID, version=1):
    return encode([version, generation, identifier, boxes])


def test_body_round_trips_sorted_by_serial():
    boxes = {300: b"C" * 80, 5: DUMMY_BOX, 255: b"A" * 80}
    pairs = [[b"\x05", DUMMY_BOX], [b"\xff", b"A" * 80], [b"\x01\x2c", b"C" * 80]]
    assert bundle_key.encode_sealed_keys(bundle_key.KeyName(3, ID), boxes) == body(pairs)
    assert bundle_key.decode_sealed_keys(body(pairs)) == bundle_key.SealedKeys(bundle_key.KeyName(3, ID), boxes)
    assert bundle_key.decode_sealed_keys(body([])).boxes == {}


def test_names_are_ordered_by_generation_and_then_by_key():
    names = [bundle_key.KeyName(2, b"a" * 16), bundle_key.KeyName(1, b"b" * 16), bundle_key.KeyName(1, b"a" * 16)]
    assert sorted(names) == [names[2], names[1], names[0]]


def test_generation_range():
    for generation in (1, BUNDLE_GENERATION_MAX):
        assert bundle_key.decode_sealed_keys(body([], generation=generation)).name == bundle_key.KeyName(generation, ID)
    for generation in (0, -1, BUNDLE_GENERATION_MAX + 1):
        with pytest.raises(bundle_key.BadBundleKey, match="generation must be"):
            bundle_key.decode_sealed_keys(body([], generation=generation))


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (body([], version=2), "version 2"),
        (body([], version=0), "version 0"),
        (body([], version=True), "a bundle key must be"),
        (body([], generation=True), "a bundle key must be"),
        (body([], generation="1"), "a bundle key must be"),
        (body([], identifier="I" * 16), "a bundle key must be"),
        *((body([], identifier=bytes(size)), "key id 16 bytes") for size in (0, 15, 17)),
        (body(None), "a bundle key must be"),
        (encode([1, 3, ID]), "a bundle key must be"),
        (encode([1, 3, ID, [], 0]), "a bundle key must be"),
    ],
)
def test_body_with_a_wrong_shape_is_invalid(data, expected):
    with pytest.raises(bundle_key.BadBundleKey, match=expected):
        bundle_key.decode_sealed_keys(data)


@pytest.mark.parametrize(
    "pair",
    [
        [b"\x06", DUMMY_BOX[:79]],
        [b"\x06", DUMMY_BOX + b"\x00"],
        [b"\x06"],
        [b"\x06", DUMMY_BOX, 0],
        [6, DUMMY_BOX],
        [b"\x06", "B" * 80],
        None,
    ],
)
def test_malformed_box_is_rejected(pair):
    first = [b"\x05", DUMMY_BOX]
    alone = [pair]
    for pairs in (alone, [first, pair]):
        with pytest.raises(bundle_key.BadBundleKey, match="a box must be"):
            bundle_key.decode_sealed_keys(body(pairs))


def test_serial_number_is_one_that_a_certificate_can_have():
    largest = (2**159 - 1).to_bytes(20, "big")
    assert bundle_key.decode_sealed_keys(body([[largest, DUMMY_BOX]])).boxes == {2**159 - 1: DUMMY_BOX}
    assert bundle_key.decode_sealed_keys(body([[b"\x01", DUMMY_BOX]])).boxes == {1: DUMMY_BOX}
    for serial in (b"", b"\x00", b"\x00\x05", b"\x80" + bytes(19)):
        with pytest.raises(bundle_key.BadBundleKey, match="serial number"):
            bundle_key.decode_sealed_keys(body([[serial, DUMMY_BOX]]))


def test_each_device_has_one_box_and_they_are_in_order():
    first = [b"\x05", DUMMY_BOX]
    second = [b"\x06", DUMMY_BOX]
    again = [b"\x05", b"C" * 80]
    for pairs in ([second, first], [first, first], [first, again], [first, second, again]):
        with pytest.raises(bundle_key.BadBundleKey, match="in order"):
            bundle_key.decode_sealed_keys(body(pairs))


def test_oversized_body_is_rejected():
    with pytest.raises(TooLarge):
        bundle_key.decode_sealed_keys(bytes(ENTRY_BODY_BYTES_MAX + 1))
