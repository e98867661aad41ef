"""When the join server may exit, and how it coexists with the library's invitations."""

import pytest
import trio
import trio.testing

from mesh.core.join_code import parse_code
from mesh.errors import LocalError
from mesh.node import Authority, join
from mesh.office import join_server as server
from mesh.shell.net.network import Endpoint
from tests.support.devices.joining import LOOPBACK, OpenOffice, RecordedOutput, make_event, open_for_joining


async def test_server_outlasts_the_last_response_when_two_devices_join_at_once(tmp_path, monkeypatch):
    office = OpenOffice(await make_event(tmp_path / "event"), RecordedOutput())
    slow, quick = office.invite("Bar A", "Bar B")
    is_delayed = trio.Event()

    class SlowStream(server.JoinStream):
        has_sent_assignment = False

        async def send(self, message, **options):
            if self.has_sent_assignment and not is_delayed.is_set():
                is_delayed.set()
                await office.said.until("joined")
                await trio.testing.wait_all_tasks_blocked()
            self.has_sent_assignment = True
            await super().send(message, **options)

    monkeypatch.setattr("mesh.shell.join.server.JoinStream", SlowStream)
    options = server.JoinServerOptions(Endpoint(LOOPBACK, 0), mdns=False, interface=None, until_all_joined=True)
    async with trio.open_nursery() as nursery:
        office.port = await nursery.start(server.serve_joins, office.venue, options, office.said)
        nursery.start_soon(office.join, slow, tmp_path / "a")
        await is_delayed.wait()
        await office.join(quick, tmp_path / "b")
    assert [event["name"] for event in office.said.events if event["event"] == "joined"] == ["Bar B", "Bar A"]


@pytest.mark.full
async def test_code_of_the_other_application_is_not_used_up(tmp_path):
    inviting = Authority.create(tmp_path / "authority", "Test").invite("hut", host=LOOPBACK, discover=False)
    async with open_for_joining(await make_event(tmp_path / "event")) as office, inviting as invitation:
        (code,) = office.invite("Bar")
        with pytest.raises(LocalError, match="another kind of application"):
            await join(tmp_path / "hut", str(code), address=(LOOPBACK, office.port))
        with pytest.raises(LocalError, match="another kind of application"):
            await office.join(parse_code(invitation.code), tmp_path / "bar", at=Endpoint(LOOPBACK, invitation.port))
        await office.join(code, tmp_path / "bar")
        await join(tmp_path / "hut", invitation.code, address=(LOOPBACK, invitation.port))
