"""Who gets which wristband key and when it becomes active, with real devices and a courier's phone."""

import shutil

import pytest

from gateway.office.text.keys import key_warnings
from mesh.core.kinds import Role
from mesh.office.chip_keys import office_keys
from mesh.office.devices import retire
from mesh.office.key_rollout import KeysRefused, read_key_status, rotate, turn_off, turn_on
from mesh.office.manager import append_edit, open_manager
from mesh.office.registry_recovery import recover_from_manager
from mesh.office.revoke import revoke
from mesh.office.venue import build_bootstrap, edit_document
from mesh.payments.doctor.checks import ExaminedDevice
from mesh.payments.doctor.device import check_chip_keys
from mesh.payments.formats.chip_keys import derive_secret
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.shell.identity.authority import AuthorityRestored, open_authority
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import import_bootstrap
from reader.program.app import report_missing_keys
from tests.support.keyed_office import KeyedOffice

ALL = [0, 1, 2, 3, 4]


async def keyed_office(tmp_path, **settings):
    office = await KeyedOffice(tmp_path / "event").create()
    assert (await turn_on(office.directory, **settings)).is_complete
    return office


async def test_each_role_gets_only_its_keys_at_enrolment(tmp_path):
    office = await keyed_office(tmp_path)
    for role in Role:
        await office.enrol(role.value, role)
    held = {role.value: await office.numbers_of(role.value) for role in Role}
    assert {name: numbers for name, numbers in held.items() if numbers} == {"reader": [1], "till": ALL}
    config = await edit_document(office.directory, ConfigEdit())
    assert await office.keys_of("till") == office_keys(open_authority(office.directory / "authority"), config)


def test_the_derivation_never_changes():
    """Computed with `openssl mac -digest SHA256 ... HMAC`. Another result would strand every keyed wristband."""
    assert (
        derive_secret(bytes(range(32)), bytes.fromhex("01020304"), 2).hex()
        == "e29a42fd47a02eb666b945fd8930a82626aaad6aa390397681fc753e1e60dc90"
    )


async def test_tills_get_a_readers_keys_if_the_office_personalises(tmp_path):
    office = await keyed_office(tmp_path, in_bulk=True)
    await office.enrol("till", Role.TILL)
    assert await office.numbers_of("till") == [1]
    await turn_on(office.directory, in_bulk=False)
    await office.update("till")
    assert await office.numbers_of("till") == ALL
    with pytest.RaisesGroup(pytest.RaisesExc(KeysRefused, match="already sent to till"), allow_unwrapped=True):
        await turn_on(office.directory, in_bulk=True)


@pytest.mark.full
async def test_keys_turn_on_only_after_every_device_has_confirmed_them(tmp_path):
    office = await KeyedOffice(tmp_path / "event").create("remote", "broken")
    await office.enrol_upgraded("till", Role.TILL)
    await office.carry("remote", "till")
    await retire(office.directory, "broken")
    assert not (await turn_on(office.directory, keyed_only=True)).is_complete
    await office.carry("till", "broken")
    assert not (await turn_on(office.directory, keyed_only=True)).is_complete
    assert await office.waiting() == {"remote": "unconfirmed"}
    assert not (await office.keys_of("till")).keys_new_wristbands
    assert await office.numbers_of("broken") == []

    await office.carry("remote")
    assert (await turn_on(office.directory, keyed_only=True)).is_complete
    await office.update("till")
    keys = await office.keys_of("till")
    assert (keys.keys_new_wristbands, keys.keyed_only, keys.can_personalise) == (True, True, True)


async def test_devices_keep_getting_keys_after_they_are_turned_off(tmp_path):
    office = await keyed_office(tmp_path, keyed_only=True)
    await turn_off(office.directory)
    await office.enrol("later")
    keys = await office.keys_of("later")
    assert (list(keys.masters), keys.keys_new_wristbands, keys.keyed_only) == ([1], False, False)


@pytest.mark.full
async def test_a_rotation_waits_for_the_courier_and_leaves_out_the_stolen_reader(tmp_path):
    office = await keyed_office(tmp_path)
    for name in ("main", "forest", "stolen"):
        await office.enrol_upgraded(name)
    result = await revoke(office.directory, "stolen", None)
    assert "tapmesh venue keys rotate" in " ".join(key_warnings(result.keys, office.directory))
    assert not (await rotate(office.directory)).is_complete
    await office.carry("main")
    assert not (await rotate(office.directory)).is_complete
    assert list(await office.waiting()) == ["forest"]
    assert (await office.keys_of("main")).generation == 1

    await office.carry("forest")
    assert (await rotate(office.directory)).is_complete
    await office.carry("forest")
    await office.update("stolen")
    await office.enrol("replacement")
    assert (await office.keys_of("forest")).generation == 2
    assert [await office.numbers_of(name) for name in ("forest", "replacement", "stolen")] == [[1, 2], [1, 2], [1]]
    assert list(key_warnings(await read_key_status(office.directory), office.directory)) == []


async def test_no_rotation_is_wasted_and_there_are_three(tmp_path):
    office = await keyed_office(tmp_path)

    async def refused(reason):
        with pytest.RaisesGroup(pytest.RaisesExc(KeysRefused, match=reason), allow_unwrapped=True):
            await rotate(office.directory)

    async def lose(name, role=Role.READER):
        await office.enrol(name, role)
        return " ".join(key_warnings((await revoke(office.directory, name, None)).keys, office.directory))

    await refused("no revoked device has key generation 1")
    assert "No rotation prevents that" in await lose("till", Role.TILL)
    await refused("a rotation would not help")
    for generation in (2, 3, 4):
        assert f"Rotations left: {5 - generation} of 3" in await lose(f"bar {generation}")
        assert (await rotate(office.directory)).status.settings.active == generation
    assert "All three rotations have been used" in await lose("bar 5")
    await refused("all three rotations have been used")


async def test_a_restored_office_has_the_same_keys_but_sends_none_until_it_has_synced(tmp_path):
    office = await KeyedOffice(tmp_path / "event").create("stolen")
    backup = shutil.copytree(office.directory, tmp_path / "backup")
    await office.revoke("stolen")
    await turn_on(office.directory)
    await office.enrol("till", Role.TILL)
    restored = office_keys(open_authority(backup / "authority"), await edit_document(backup, ConfigEdit()))
    assert restored.masters == (await office.keys_of("till")).masters

    config = await edit_document(office.directory, ConfigEdit())
    await edit_document(backup, ConfigEdit(chip_key_ids=config.chip_key_ids))
    await build_bootstrap(backup)
    async with open_manager(backup) as manager:
        assert manager.views.chip_keys.entry_count == 0
    for change in (rotate, turn_off):
        with pytest.RaisesGroup(AuthorityRestored, allow_unwrapped=True):
            await change(backup)


async def test_a_device_enrolled_by_a_restored_office_gets_what_the_lost_office_had_decided(tmp_path):
    lost = await KeyedOffice(tmp_path / "event").create()
    restored = KeyedOffice(shutil.copytree(lost.directory, tmp_path / "backup"))
    await turn_on(lost.directory)
    await lost.enrol("stolen")
    await lost.revoke("stolen")
    await rotate(lost.directory)
    import_bootstrap(load_identity(restored.directory / "manager"), await build_bootstrap(lost.directory))
    await recover_from_manager(restored.directory)

    await restored.enrol("spare")
    keys = await restored.keys_of("spare")
    assert (sorted(keys.masters), keys.generation) == ([1, 2], 2)
    async with open_device(restored.path("spare")) as device:
        assert list(device.trust.revocations.serials()) == [load_identity(lost.path("stolen")).certificate.serial]


async def test_a_device_reports_a_missing_key_until_it_arrives(tmp_path):
    office = await keyed_office(tmp_path)
    await office.enrol("bar")
    async with open_manager(office.directory) as manager:  # As by a second office that has never heard of the bar.
        await append_edit(manager, ConfigEdit(key_generation=2))
    await office.carry("bar")

    async def problems():
        when_stopped = [one.name for one in check_chip_keys(ExaminedDevice(office.path("bar"), None, 0))]
        async with open_device(office.path("bar")) as device:
            report_missing_keys(device)
            return [*when_stopped, *(one.code for one in (*device.alerts.current(), *device.faults.current()))]

    assert await problems() == ["wristband keys", "wristband keys", "key_missing"]
    await office.update("bar")
    assert await problems() == []
