"""An office restored from a backup recovers its registry from the mesh, and enrols nobody until then."""

import shutil
from unittest.mock import AsyncMock

import pytest
import trio
from click.testing import CliRunner

from mesh.advice import use_advice
from mesh.cli import main
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.core.codec import decode_array
from mesh.core.kinds import Lane, Role
from mesh.limits import FRAME_BYTES_MAX
from mesh.office.cutoff.plan import CutoffPreset
from mesh.office.devices import retire
from mesh.office.join_codes import open_office
from mesh.office.manager import open_manager
from mesh.office.registry_recovery import confirm_moved, recover_from_manager, recover_registry
from mesh.office.revoke import AmbiguousDeviceName, revoke
from mesh.office.venue import NotIssued, build_bootstrap, enrol
from mesh.payments.formats.join import DeviceAssignment, JoinCodeStatus
from mesh.payments.running.device import open_device
from mesh.shell.identity.authority import AuthorityRestored
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from tests.support.devices.joining import NOON_S, READER, make_event


class Event:
    """An event with its original office in `lost` and a backup in `office`."""

    def __init__(self, directory):
        self.directory = directory
        self.lost, self.office = directory / "lost", directory / "event"

    def back_up(self):
        shutil.copytree(self.lost, self.office)

    async def enrol(self, name, venue=None):
        number = len(list(self.directory.iterdir()))
        request = make_device(self.directory / f"device-{number}", name)
        return (await enrol(venue or self.lost, request, READER))[0]

    async def sync(self):
        """Replicate the original office's logs to the backup."""
        async with open_device(self.office / "manager") as device:
            own = set(device.own_logs)
        batches = export_bootstrap(load_identity(self.lost / "manager"))
        unseen = [batch for batch in batches if decode_array(batch, bytes_max=FRAME_BYTES_MAX)[0] not in own]
        import_bootstrap(load_identity(self.office / "manager"), unseen)

    def invite(self, *names, venue=None):
        office = open_office(venue or self.office)
        assignments = [DeviceAssignment(name, READER, None) for name in names]
        invited = office.invite(assignments, until_s=None, now_s=NOON_S, anew=False)
        return {invite.place.name: invite.standing for invite in invited if invite.code is None}


@pytest.fixture
async def event(tmp_path):
    await make_event(tmp_path / "lost")
    return Event(tmp_path)


@pytest.mark.proves("C4")
async def test_restored_office_revokes_later_devices_by_name_and_fingerprint(event):
    event.back_up()
    bars = [await event.enrol(name) for name in ("Bar A", "Bar B")]
    with pytest.raises(NotIssued, match="venue publish"):
        await revoke(event.office, "Bar B", None)
    await event.sync()
    by_name = await revoke(event.office, "Bar B", None)
    by_fingerprint = await revoke(event.office, bars[0].fingerprint, None)
    assert [by_name.device, by_fingerprint.device] == [bars[1], bars[0]]
    assert {certificate.name for certificate in by_name.recovery.devices} == {"Bar A", "Bar B"}


@pytest.mark.full
@pytest.mark.proves("C4")
async def test_restored_office_reissues_no_name_or_code(event):
    event.back_up()
    await event.enrol("Bar A")
    for name in ("Bar A", "Bar C"):
        with use_advice(PAYMENT_ADVICE), pytest.raises(AuthorityRestored, match="venue publish"):
            event.invite(name)
    with pytest.raises(AuthorityRestored):
        await event.enrol("Bar A", event.office)
    await event.sync()
    await recover_from_manager(event.office)
    assert event.invite("Bar A", "Bar C") == {"Bar A": JoinCodeStatus.JOINED}


@pytest.mark.proves("C4")
async def test_recovery_voids_codes_issued_before_the_backup(event):
    """A device may have used such a code without syncing with any peer yet."""
    event.invite("Bar A", "Bar B", venue=event.lost)
    event.back_up()
    await event.enrol("Bar A")
    await event.sync()
    learned = await recover_from_manager(event.office)
    assert learned.voided_codes == ("Bar B",)
    assert event.invite("Bar A", "Bar B") == {"Bar A": JoinCodeStatus.JOINED}
    assert (await recover_from_manager(event.office)).voided_codes == (), "the new code stays good"


async def test_second_restore_does_not_take_the_first_recovery_for_a_sync(event):
    event.back_up()
    await event.enrol("Bar A")
    await event.sync()
    assert (await recover_from_manager(event.office)).was_restored
    again = shutil.copytree(event.office, event.directory / "again")
    assert not (await recover_from_manager(again)).was_restored
    with pytest.raises(AuthorityRestored):
        event.invite("Bar B", venue=again)
    async with open_manager(again) as device:
        assert recover_registry(again, device, has_synced=True).was_restored
    assert (await event.enrol("Bar B", again)).name == "Bar B"


@pytest.mark.full
async def test_confirmed_move_keeps_the_join_codes(event):
    event.invite("Bar A", venue=event.lost)
    event.back_up()
    assert (await recover_from_manager(event.office)).voided_codes == ()
    with pytest.raises(AuthorityRestored):
        event.invite("Bar A")
    confirm_moved(event.office)
    assert event.invite("Bar A") == {"Bar A": JoinCodeStatus.OPEN}
    assert (await event.enrol("Bar B", event.office)).name == "Bar B"


@pytest.mark.proves("C4")
async def test_statement_number_of_the_lost_office_is_not_signed_again(event):
    bar = await event.enrol("Bar A")
    event.back_up()
    first = await revoke(event.lost, "Bar A", CutoffPreset.NONE)
    unsynced = await revoke(event.office, "Bar A", CutoffPreset.NONE)
    assert unsynced.statement.number > first.statement.number == 1
    await event.sync()
    async with open_device(event.office / "manager") as device:
        assert device.trust.revocations.holding(bar.serial) == (unsynced.statement,)


async def test_recovered_retirement_frees_the_name_for_the_replacement(event):
    event.back_up()
    await event.enrol("Bar A")
    await retire(event.lost, "Bar A")
    second = await event.enrol("Bar A")
    await event.sync()
    assert not (await recover_from_manager(event.office)).name_clashes
    assert (await revoke(event.office, "Bar A", None)).device == second


async def test_ambiguous_recovered_name_is_refused(event, monkeypatch):
    """Earlier releases recorded a retirement only in the registry."""
    monkeypatch.setattr("mesh.office.venue.record_retirements", AsyncMock())
    event.back_up()
    first = await event.enrol("Bar A")
    open_office(event.lost).free_name(first)
    second = await event.enrol("Bar A")
    await build_bootstrap(event.lost)
    await event.sync()
    clashes = (await recover_from_manager(event.office)).name_clashes
    assert {certificate.serial for certificate in clashes} == {first.serial, second.serial}
    with pytest.raises(AmbiguousDeviceName, match="devices are named"):
        await revoke(event.office, "Bar A", None)
    assert (await revoke(event.office, first.fingerprint, None)).device == first
    assert (await revoke(event.office, "Bar A", None)).device == second


async def test_revocation_covers_duplicate_certificates(event):
    """The restored office certifies the same keys again, because it has not heard of the first enrolment."""
    event.back_up()
    request = make_device(event.directory / "bar-a", "Bar A")
    lost, _ = await enrol(event.lost, request, READER)
    confirm_moved(event.office)
    again, _ = await enrol(event.office, request, READER)
    await event.sync()
    await revoke(event.office, "Bar A", None)
    async with open_device(event.office / "manager") as device:
        assert {lost.serial, again.serial} <= set(device.trust.revocations.serials())
        await device.open_lane(Lane.CONTROL)


def test_restored_office_commands_explain_how_to_recover(tmp_path):
    event = Event(tmp_path)
    trio.run(make_event, event.lost)
    event.back_up()
    options = ("--role", Role.READER.value, "--venue", str(event.office), "--device", str(tmp_path / "bar-a"))
    refused = CliRunner().invoke(main, ["venue", "enrol", "Bar A", *options])
    assert refused.exit_code == 2
    assert "are unknown here" in " ".join(refused.stderr.split())
    for shown in ("show", "codes"):
        assert "may be missing" in CliRunner().invoke(main, ["venue", shown, "--venue", str(event.office)]).stdout
    assert CliRunner().invoke(main, ["venue", "moved", "--venue", str(event.office)]).exit_code == 0
    assert CliRunner().invoke(main, ["venue", "enrol", "Bar A", *options]).exit_code == 0
