"""The life of a join code after its device has enrolled."""

from mesh.office.join_codes import open_office
from mesh.office.venue import enrol
from mesh.payments.formats.join import DeviceAssignment, JoinCodeStatus, code_status
from mesh.shell.identity.enrolment import make_device
from tests.support.devices.joining import NOON_S, READER, make_event


def code_statuses(office):
    holders = office.authority.active_devices()
    return {line.place.name: code_status(line, holders, NOON_S) for line in office.lines()}


async def test_used_code_is_void_once_its_name_is_released(tmp_path):
    venue = await make_event(tmp_path / "event")
    office = open_office(venue)
    assignments = [DeviceAssignment(name, READER, "north") for name in ("Bar A", "Bar B")]
    office.invite(assignments, until_s=None, now_s=NOON_S, anew=False)
    certificate, _ = await enrol(venue, make_device(tmp_path / "bar", "Bar A"), READER)
    assert code_statuses(office) == {"Bar A": JoinCodeStatus.JOINED, "Bar B": JoinCodeStatus.OPEN}

    assert office.free_name(certificate)
    assert code_statuses(office) == {"Bar A": JoinCodeStatus.WITHDRAWN, "Bar B": JoinCodeStatus.OPEN}
