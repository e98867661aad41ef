"""Selection of the current bundle key, and its recipients."""

import hashlib
from itertools import permutations
from typing import Final

import pytest

from mesh.core.bundle_key import BOX_BYTES, KeyName, encode_sealed_keys
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.core.revocation import RevocationStatement
from mesh.payments.views.membership.bundle_keys import BundleKeysView
from mesh.replication.trust import TrustView
from tests.support.factory import EnrolledDevice, Venue

MANAGER: Final = frozenset({Role.MANAGER})
LOG, AUTHOR_SERIAL = b"L" * 16, 900
IDS: Final = [hashlib.sha256(bytes([seq])).digest() for seq in range(8)]
LOW, HIGH = b"\x01" * 16, b"\x02" * 16


def box(letter: str) -> bytes:
    return letter.encode() * BOX_BYTES


def body(generation: int, name: bytes, **boxes: str) -> bytes:
    """A BUNDLE_KEY body; `s5="a"` is a box of a's for the device with serial number 5."""
    return encode_sealed_keys(
        KeyName(generation, name), {int(serial[1:]): box(value) for serial, value in boxes.items()}
    )


def view_of(*bodies: bytes, roles: frozenset[Role] = MANAGER) -> tuple[BundleKeysView, TrustView]:
    """Fold `bodies` as one log, starting at seq 1."""
    trust = TrustView()
    trust.open_log(LOG, AUTHOR_SERIAL)
    trust.hold(LOG, 0, bytes(32), IDS)
    view = BundleKeysView(trust)
    for seq, value in enumerate(bodies, 1):
        view.fold(LOG, seq, IDS[seq], roles, value)
    return view, trust


def revoke(trust: TrustView, serial: int, cut: int | None = None) -> None:
    cutoffs = {} if cut is None else {LOG: Position(cut, IDS[cut])}
    trust.revoke(RevocationStatement(serial, 1, cutoffs, repr((serial, cut)).encode()))


def test_before_the_first_key_there_is_none() -> None:
    view, _ = view_of()
    assert (view.current(), view.generation(), view.boxes_for(5)) == (None, 0, [])


def test_malformed_and_unauthorised_keys_are_ignored() -> None:
    view, _ = view_of(b"garbage", body(1, LOW, s5="a"))
    assert (view.current(), view.generation()) == (KeyName(1, LOW), 1)
    view, _ = view_of(body(1, LOW, s5="a"), roles=frozenset(Role) - MANAGER)
    assert (view.current(), view.generation(), view.boxes_for(5)) == (None, 0, [])


def test_current_key_has_the_highest_generation_then_the_smallest_id() -> None:
    bodies = [body(2, LOW, s5="a"), body(3, HIGH, s5="b"), body(3, LOW, s5="c"), body(1, LOW, s5="d")]
    for order in permutations(bodies):
        view, _ = view_of(*order)
        assert (view.current(), view.generation()) == (KeyName(3, LOW), 3)


@pytest.mark.proves("M7")
def test_exposed_key_is_retired_but_its_generation_is_not_reused() -> None:
    view, trust = view_of(body(1, LOW, s5="a"), body(2, LOW, s5="b"), body(2, LOW, s6="c"), body(3, LOW, s7="d"))
    revoke(trust, 7)
    assert (view.current(), view.generation()) == (KeyName(2, LOW), 3)
    revoke(trust, 6)
    assert (view.current(), view.generation()) == (KeyName(1, LOW), 3)
    revoke(trust, 5)
    assert (view.current(), view.generation()) == (None, 3)


@pytest.mark.proves("M7")
def test_key_published_after_the_cutoff_is_readable_but_not_current() -> None:
    view, trust = view_of(body(1, LOW, s5="a"), body(9, LOW, s5="b"))
    revoke(trust, AUTHOR_SERIAL, cut=1)
    assert (view.current(), view.generation()) == (KeyName(1, LOW), 1)
    assert view.boxes_for(5) == [(KeyName(1, LOW), box("a")), (KeyName(9, LOW), box("b"))]


def test_both_branches_of_a_fork_are_read() -> None:
    view, _ = view_of(body(1, LOW, s5="a"))
    view.fold(LOG, 1, IDS[7], MANAGER, body(1, LOW, s6="b"))
    view.fold(b"M" * 16, 1, IDS[1], MANAGER, body(2, LOW, s6="c"))
    assert view.boxes_for(6) == [(KeyName(1, LOW), box("b")), (KeyName(2, LOW), box("c"))]
    assert view.boxes_for(5) == [(KeyName(1, LOW), box("a"))]


def test_boxes_are_deduplicated_and_sorted_by_generation() -> None:
    bodies = [body(3, LOW, s5="a", s6="b"), body(1, HIGH, s5="c"), body(1, LOW, s5="d"), body(3, LOW, s5="a")]
    view, _ = view_of(*bodies, body(4, LOW, s6="e"))
    assert view.boxes_for(5) == [
        (KeyName(1, LOW), box("d")),
        (KeyName(1, HIGH), box("c")),
        (KeyName(3, LOW), box("a")),
    ]


# -- Recipients --------------------------------------------------------------------------------------------------------

VENUE: Final = Venue("Bundle keys exactly")
OFFICE: Final = VENUE.device("office", Role.MANAGER)
BARS: Final = [VENUE.device(f"bar {number}", Role.READER) for number in range(3)]
PHONE: Final = VENUE.device("phone", Role.COURIER)


def certificates(*devices: EnrolledDevice) -> list[DeviceCertificate]:
    return [device.certificate for device in devices]


def sealed_for(generation: int, *devices: EnrolledDevice) -> bytes:
    return encode_sealed_keys(
        KeyName(generation, LOW), {device.certificate.serial: bytes(BOX_BYTES) for device in devices}
    )


def test_missing_recipients_exclude_couriers_and_revoked_devices() -> None:
    view, trust = view_of(sealed_for(1, BARS[1]), sealed_for(2, BARS[0]))
    everyone = certificates(PHONE, BARS[2], BARS[1], BARS[0], OFFICE)
    assert view.without_box(KeyName(1, LOW), everyone) == certificates(OFFICE, BARS[0], BARS[2])
    assert view.without_box(KeyName(1, HIGH), everyone) == certificates(OFFICE, *BARS)
    revoke(trust, BARS[2].certificate.serial)
    assert view.without_box(KeyName(1, LOW), everyone) == certificates(OFFICE, BARS[0])
    assert view.entitled(everyone) == certificates(BARS[1], BARS[0], OFFICE)
