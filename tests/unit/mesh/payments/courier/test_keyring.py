"""Phones keep delivering in both directions whatever happens to the bundle key, and need not be trusted."""

import os
import random

import pytest
from nacl.signing import SigningKey

from mesh.core.bundle_key import key_id
from mesh.core.codec import encode
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.envelopes import ENVELOPE_RECIPIENTS_MAX, EnvelopeKey, is_envelope, make_envelope_key, unwrap
from mesh.courier.parcels import parse_chunk_name
from mesh.courier.priorities import CELL_ENTRIES
from mesh.errors import PeerError
from mesh.limits import PARCEL_BYTES_MAX
from mesh.payments.running.key_distribution import distribute_missing_keys, rotate
from mesh.payments.running.sealed_keys import decrypt_keys
from mesh.payments.service.status import StatusReporter
from mesh.shell.identity.authority import open_authority
from tests.support.couriers.site import CASH_SALE, Office, Phone
from tests.support.factory import Venue
from tests.support.tiers import first_is_quick


@pytest.fixture
async def office(tmp_path):
    return await Office(tmp_path / "event").create("far", "stolen", "near")


async def assert_sales_cross(phone, one, other):
    """New sales cross in both directions with a single visit to `other`."""
    there, back = await one.sell(), await other.sell()
    await phone.visit(one, other)
    assert other.has(there) and not phone.refused
    await phone.visit(one)
    assert one.has(back) and not phone.refused
    return there, back


async def assert_unreadable(office, name, phone, sales):
    async with office.running(name) as thief:
        await phone.visit(thief)
        for sale in sales:
            assert not thief.has(sale)
            assert {phone.refused[name] for name in phone.names_of(sale[0])} == {409}
        return {name.generation for name in decrypt_keys(thief.device.identity, thief.device.bundle_keys)}


@pytest.mark.proves("B3")
@pytest.mark.parametrize("rotations", first_is_quick([1, 0, 12]))
async def test_bar_catches_up_in_one_visit_in_any_order_and_the_revoked_device_does_not(office, rotations):
    serial = await office.revoke("stolen")
    await office.rotate(rotations)
    await office.update("near")
    phone = Phone(random.Random(rotations).shuffle)
    async with office.running("near") as near, office.running("far") as far:
        sales = await assert_sales_cross(phone, near, far)
        assert serial in far.device.trust.revocations
        assert far.device.bundle_keys.current().generation == rotations + 2
    assert await assert_unreadable(office, "stolen", phone, sales) == {1}
    async with office.running("stolen") as stolen:
        assert stolen.device.is_revoked


@pytest.mark.full
async def test_venue_of_300_devices_catches_up_in_one_round(office):
    authority = open_authority(office.directory / "authority")
    async with office.running("event/manager") as manager:
        for serial in range(2**150, 2**150 + 300):
            link_key, log_key = (bytes(SigningKey.generate().verify_key) for _ in range(2))
            fields = {"link_key": link_key, "log_key": log_key, "roles": frozenset({Role.READER}), "serial": serial}
            certificate = issue_device(authority.key, authority.root, name=f"bar {serial % 1000}", **fields)
            await manager.device.append(Lane.CONTROL, Kind.DEVICE, certificate.der)
    await office.revoke("stolen")
    await office.rotate(3)
    await office.update("near")
    phone = Phone()
    async with office.running("near") as near, office.running("far") as far:
        await phone.exchange(near)
        await phone.exchange(far)
        assert not phone.refused
        assert far.device.node.frontier.digest() == near.device.node.frontier.digest()
        await assert_sales_cross(phone, near, far)


@pytest.mark.full
async def test_device_enrolled_after_a_rotation_decrypts_older_chunks(office):
    phone = Phone()
    async with office.running("far") as far:
        sale = await far.sell()
        await phone.visit(far)
        await office.revoke("stolen")
        await office.enrol("gate", Role.GATEWAY)
        async with office.running("gate") as gate:
            await phone.visit(gate)
            assert gate.has(sale)
            await assert_sales_cross(phone, gate, far)


@pytest.mark.full
async def test_confidential_entries_between_rotations_arrive_but_not_at_the_revoked_device(office):
    await office.revoke("stolen")
    phone = Phone()
    async with office.running("event/manager") as manager, office.running("far") as far:
        log_id = await manager.device.open_lane(Lane.CONTROL)
        for _ in range(20):  # More gaps than a node keeps in one log.
            await manager.device.append(Lane.CONTROL, Kind.STAFF, b"PINs")
            await rotate(manager.device)
        await assert_sales_cross(phone, manager, far)
        assert far.has((log_id, 40))
    async with office.running("stolen") as thief:
        await phone.visit(thief)
        assert [await thief.device.read_entry(log_id, seq) for seq in range(1, 40, 2)] == [[]] * 20


@pytest.mark.full
async def test_two_offices_rotate_at_once_and_only_one_knows_of_the_revocation(office):
    second = office.copy()
    await office.revoke("stolen")
    await second.rotate(2)
    await office.update("near")
    await second.update("far")
    phone = Phone()
    async with office.running("near") as near, office.running("far") as far:
        sales = await assert_sales_cross(phone, near, far)
    await assert_unreadable(office, "stolen", phone, sales)


@pytest.mark.full
async def test_sales_cross_while_every_key_is_known_to_some_revoked_device(office):
    await office.enrol("lost")
    second = office.copy()
    for one, name in ((office, "stolen"), (second, "lost")):
        await one.revoke(name)
        await one.update("near")
    phone = Phone()
    async with office.running("near") as near, office.running("far") as far:
        assert near.device.bundle_keys.current() is None
        sales = await assert_sales_cross(phone, near, far)
        assert "bundle key" in [alert.code for alert in far.device.alerts.current()]
    for name in ("stolen", "lost"):
        await assert_unreadable(office, name, phone, sales)


@pytest.mark.full
async def test_bar_that_a_restored_office_forgot_keeps_exchanging_until_the_key_is_repaired(office):
    restored = office.copy()
    await office.enrol("late")
    serial = await restored.revoke("stolen")
    await restored.update("near")
    phone = Phone()
    async with office.running("near") as near, office.running("late") as late:
        await phone.visit(near, late)
        assert serial in late.device.trust.revocations and (await late.here())["key_needs_repair"]
        await assert_unreadable(office, "stolen", phone, await assert_sales_cross(phone, late, near))
        async with office.running("copy/manager") as manager:
            await phone.visit(manager)
            await distribute_missing_keys(manager.device)
            await phone.visit(manager)
        before = set(phone.parcels)
        await assert_sales_cross(phone, near, late)
        assert {is_envelope(phone.parcels[name]) for name in phone.parcels.keys() - before} == {False}
        assert not (await late.here())["key_needs_repair"]


def test_largest_envelope_opens_and_damaged_ones_are_refused():
    device = Venue().device("bar", Role.READER)
    own = device.certificate.serial, device.link_key.private_bytes_raw()
    key = make_envelope_key([device.certificate], os.urandom)
    others = [[b"\x7f" * 20, bytes(80)]] * (ENVELOPE_RECIPIENTS_MAX - 1)
    chunk = encode([1, key_id(key.key), bytes(24), bytes(PARCEL_BYTES_MAX - 64)])
    assert unwrap(EnvelopeKey(key.key, others + key.boxes).wrap(chunk), *own) == (chunk, {key_id(key.key): key.key})
    for boxes in ([], [7], [[key.boxes[0][0], bytes(80)]], others + key.boxes * 2):
        with pytest.raises(PeerError):
            unwrap(EnvelopeKey(key.key, boxes).wrap(chunk), *own)


@pytest.mark.full
@pytest.mark.proves("B3")
async def test_phone_cannot_read_modify_or_rename_chunks(office):
    await office.revoke("stolen")
    await office.update("near")
    phone = Phone()
    async with office.running("near") as near, office.running("far") as far:
        log_id, _ = await near.sell()
        await phone.visit(near)
        secrets = [CASH_SALE, b"office", *decrypt_keys(near.device.identity, near.device.bundle_keys).values()]
        assert not any(secret in chunk for secret in secrets for chunk in phone.parcels.values())
        (name,) = phone.names_of(log_id)
        assert (phone.offers[name]["open"], phone.offers[name]["minor"]) == (True, 500)
        chunk = phone.parcels.pop(name)
        await phone.visit(far)
        before = await far.here()
        for forged in (chunk[:-1] + bytes([chunk[-1] ^ 1]), chunk[:-1], *phone.parcels.values()):
            assert (await far.request("POST", f"/parcel/{name}", forged))[0] == 400
        assert await far.here() == before
        assert (await far.request("POST", f"/parcel/{name}", chunk))[0] == 204


@pytest.mark.full
@pytest.mark.proves("B3")
@pytest.mark.parametrize("withheld", [0, CELL_ENTRIES])
async def test_withheld_chunk_shows_as_a_gap_until_it_is_delivered(office, withheld):
    phone = Phone()
    async with office.running("near") as near:
        for _ in range(2 * CELL_ENTRIES):
            sale = await near.sell()
        await phone.visit(near)
    (name,) = (name for name in phone.names_of(sale[0]) if parse_chunk_name(name).first_seq == withheld)
    chunk = phone.parcels.pop(name)
    async with office.running("far") as far:
        await phone.visit(far)
        assert not far.has(sale)
        (gap,) = (await StatusReporter(far.device).report())["missing"]["named"]
        assert (gap["device"], gap["known_seq"]) == ("near", parse_chunk_name(name).last_seq)
    phone.parcels[name] = chunk
    async with office.running("far") as far:
        await phone.visit(far)
        assert far.has(sale)
        assert not (await StatusReporter(far.device).report())["missing"]["named"]
