"""When the join server may exit."""

import trio
import trio.testing

from mesh.office import join_server as server
from mesh.shell.net.network import Endpoint
from tests.support.devices.joining import LOOPBACK, OpenOffice, RecordedOutput, make_event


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
