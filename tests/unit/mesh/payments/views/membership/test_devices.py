"""Lookup of device certificates by serial number and key id."""

from typing import Final

import pytest

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.membership.devices import DevicesView
from tests.support.factory import Venue

VENUE: Final = Venue("Devices")
OFFICE: Final = VENUE.device("office", Role.MANAGER)
BARS: Final = [VENUE.device(f"bar {number}", Role.READER) for number in range(3)]


def test_lookup_by_serial_and_key_id() -> None:
    view = DevicesView(VENUE.root)
    bar = BARS[0].certificate
    assert (view.by_serial(bar.serial), view.all(), view.sealing(key_id(bar.log_key))) == (None, [], [])
    for _ in range(2):
        view.fold(bar.der)
        view.add(bar)
        assert view.by_serial(bar.serial) == bar
        assert view.all() == [bar]
        assert view.sealing(key_id(bar.log_key)) == [bar]
        assert view.sealing_keys(key_id(bar.log_key)) == [bar.log_key]
    assert view.by_serial(OFFICE.certificate.serial) is None
    assert view.sealing_keys(key_id(BARS[1].certificate.log_key)) == []


def test_malformed_and_foreign_certificates_are_ignored() -> None:
    view = DevicesView(VENUE.root)
    for stranger in (Venue("Another").device("bar 0", Role.READER).certificate.der, b"garbage", b""):
        view.fold(stranger)
    assert view.all() == []


def test_devices_are_sorted_by_name_then_serial() -> None:
    venue = Venue("Names")
    twins = [venue.device("north bar", Role.READER) for _ in range(2)]
    others = [venue.device(name, Role.READER) for name in ("south bar", "east bar")]
    view = DevicesView(venue.root)
    for device in (others[0], twins[1], others[1], twins[0]):
        view.add(device.certificate)
    assert view.all() == [device.certificate for device in (others[1], *twins, others[0])]


@pytest.mark.parametrize("role", list(Role))
def test_only_readers_and_tills_sign_wristband_records(role: Role) -> None:
    device = Venue("Seals").device("device", role, Role.MANAGER).certificate
    view = DevicesView(Venue("Seals").root)
    view.add(device)
    expected = [device] if role in {Role.READER, Role.TILL} else []
    assert view.sealing(key_id(device.log_key)) == expected
    assert view.sealing_keys(key_id(device.log_key)) == [one.log_key for one in expected]


def test_two_keys_with_one_id_are_both_tried() -> None:
    """Key ids have four bytes, so they can collide."""
    view = DevicesView(VENUE.root)
    one = BARS[0].certificate
    same_key = DeviceCertificate(b"der", 10**6, "bar again", one.roles, bytes(32), one.log_key)
    view.add(one)
    view.add(same_key)
    assert view.sealing(key_id(one.log_key)) == [one, same_key]
    assert view.all() == [one, same_key]
