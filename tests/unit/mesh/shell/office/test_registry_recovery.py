"""An office restored from a backup recovers its registry from the mesh, and enrols nobody until then."""

from __future__ import annotations

import shutil
from functools import partial
from pathlib import Path

import pytest
import trio
from click.testing import CliRunner

from mesh.commands.venue import venue as venue_command
from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import decode_array
from mesh.core.join import DeviceAssignment, JoinCodeStatus
from mesh.core.kinds import Lane, Role
from mesh.limits import FRAME_BYTES_MAX
from mesh.shell.devices.device import open_device
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.office.authority import AuthorityRestored
from mesh.shell.office.join_codes import open_office
from mesh.shell.office.registry_recovery import confirm_moved, recover_from_manager
from mesh.shell.office.revoke import AmbiguousDeviceName, CutoffPreset, retire, revoke
from mesh.shell.office.venue import NotIssued, build_bootstrap, enrol
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from tests.joining import NOON_S, READER, make_event


class Event:
    """An event whose office goes on in `lost`, while `office` is the copy that was made on Tuesday."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.lost, self.office = directory / "lost", directory / "event"

    def copy(self) -> None:
        shutil.copytree(self.lost, self.office)

    async def enrol(self, name: str, venue: Path | None = None) -> DeviceCertificate:
        number = len(list(self.directory.iterdir()))
        request = make_device(self.directory / f"device-{number}", name)
        return (await enrol(venue or self.lost, request, READER))[0]

    async def meet(self) -> None:
        """The office's manager hears from a bar whatever the lost office published."""
        async with open_device(self.office / "manager") as device:
            own = set(device.own_logs)
        runs = export_bootstrap(load_identity(self.lost / "manager"))
        news = [run for run in runs if decode_array(run, bytes_max=FRAME_BYTES_MAX)[0] not in own]
        import_bootstrap(load_identity(self.office / "manager"), news)

    def invite(self, *names: str, venue: Path | None = None) -> dict[str, JoinCodeStatus]:
        office = open_office(venue or self.office)
        places = [DeviceAssignment(name, READER, None) for name in names]
        invited = office.invite(places, until_s=None, now_s=NOON_S, anew=False)
        return {one.place.name: one.standing for one in invited if one.code is None}


@pytest.fixture
async def event(tmp_path: Path) -> Event:
    await make_event(tmp_path / "lost")
    return Event(tmp_path)


@pytest.mark.proves("C4")
async def test_restored_office_revokes_later_devices_by_name_and_fingerprint(event: Event) -> None:
    event.copy()
    bars = [await event.enrol(name) for name in ("Bar A", "Bar B")]
    with pytest.raises(NotIssued, match="venue publish"):
        await revoke(event.office, "Bar B", None)
    await event.meet()
    by_name = await revoke(event.office, "Bar B", None)
    by_fingerprint = await revoke(event.office, bars[0].fingerprint, None)
    assert [by_name.device, by_fingerprint.device] == [bars[1], bars[0]]
    assert {certificate.name for certificate in by_name.recovery.devices} == {"Bar A", "Bar B"}


@pytest.mark.proves("C4")
async def test_restored_office_reissues_no_name_or_code(event: Event) -> None:
    event.copy()
    await event.enrol("Bar A")
    for refused in (partial(event.invite, "Bar A"), partial(event.invite, "Bar C")):
        with pytest.raises(AuthorityRestored, match="venue publish"):
            refused()
    with pytest.raises(AuthorityRestored):
        await event.enrol("Bar A", event.office)
    await event.meet()
    await recover_from_manager(event.office)
    assert event.invite("Bar A", "Bar C") == {"Bar A": JoinCodeStatus.JOINED}


@pytest.mark.proves("C4")
async def test_recovery_voids_codes_issued_before_the_backup(event: Event) -> None:
    """A device may have joined with one of them and met nobody: then no other device can say that it was used."""
    event.invite("Bar A", "Bar B", venue=event.lost)
    event.copy()
    await event.enrol("Bar A")
    await event.meet()
    learned = await recover_from_manager(event.office)
    assert learned.voided_codes == ("Bar B",)
    assert event.invite("Bar A", "Bar B") == {"Bar A": JoinCodeStatus.JOINED}
    assert (await recover_from_manager(event.office)).voided_codes == (), "the new code stays good"


async def test_office_that_was_only_moved_keeps_its_codes_once_a_person_says_so(event: Event) -> None:
    event.invite("Bar A", venue=event.lost)
    event.copy()
    assert (await recover_from_manager(event.office)).voided_codes == ()
    with pytest.raises(AuthorityRestored):
        event.invite("Bar A")
    confirm_moved(event.office)
    assert event.invite("Bar A") == {"Bar A": JoinCodeStatus.OPEN}
    assert (await event.enrol("Bar B", event.office)).name == "Bar B"


@pytest.mark.proves("C4")
async def test_statement_number_of_the_lost_office_is_not_signed_again(event: Event) -> None:
    bar = await event.enrol("Bar A")
    event.copy()
    first = await revoke(event.lost, "Bar A", CutoffPreset.NONE)
    unmet = await revoke(event.office, "Bar A", CutoffPreset.NONE)
    assert unmet.statement.number > first.statement.number == 1
    await event.meet()
    async with open_device(event.office / "manager") as device:
        assert device.trust.revocations.holding(bar.serial) == (unmet.statement,)


async def test_ambiguous_recovered_name_is_refused(event: Event) -> None:
    event.copy()
    first = await event.enrol("Bar A")
    retire(event.lost, "Bar A")
    second = await event.enrol("Bar A")
    await build_bootstrap(event.lost)
    await event.meet()
    assert {certificate.serial for certificate in (await recover_from_manager(event.office)).name_clashes} == {
        first.serial,
        second.serial,
    }
    with pytest.raises(AmbiguousDeviceName, match="devices are named"):
        await revoke(event.office, "Bar A", None)
    assert (await revoke(event.office, first.fingerprint, None)).device == first
    assert (await revoke(event.office, "Bar A", None)).device == second


async def test_revocation_covers_duplicate_certificates(event: Event) -> None:
    """It had joined and met nobody; the office that was put back took it for new, and signed for the same keys."""
    event.copy()
    request = make_device(event.directory / "bar-a", "Bar A")
    lost, _ = await enrol(event.lost, request, READER)
    confirm_moved(event.office)
    again, _ = await enrol(event.office, request, READER)
    await event.meet()
    await revoke(event.office, "Bar A", None)
    async with open_device(event.office / "manager") as device:
        assert {lost.serial, again.serial} <= set(device.trust.revocations.serials())
        await device.open_lane(Lane.CONTROL)


def test_restored_office_commands_explain_how_to_recover(tmp_path: Path) -> None:
    event = Event(tmp_path)
    trio.run(make_event, event.lost)
    event.copy()
    options = ("--role", Role.READER.value, "--venue", str(event.office), "--device", str(tmp_path / "bar-a"))
    refused = CliRunner().invoke(venue_command, ["enrol", "Bar A", *options])
    assert refused.exit_code == 2
    assert "are unknown here" in " ".join(refused.stderr.split())
    for shown in ("show", "codes"):
        assert (
            "is not known here yet" in CliRunner().invoke(venue_command, [shown, "--venue", str(event.office)]).stdout
        )
    assert CliRunner().invoke(venue_command, ["moved", "--venue", str(event.office)]).exit_code == 0
    assert CliRunner().invoke(venue_command, ["enrol", "Bar A", *options]).exit_code == 0
