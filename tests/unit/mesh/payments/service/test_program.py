"""The events of a running device."""

from types import SimpleNamespace

import pytest
import trio

from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.payments.running.notices import ForkDetected, PeerInSync
from mesh.payments.service.program import _emit_notices
from tests.support.factory import Venue

BAR = Venue().device("bar", Role.READER)


@pytest.mark.parametrize("notice", [ForkDetected(bytes(16), 3), PeerInSync(BAR.certificate, 0.0)], ids=["fork", "sync"])
async def test_event_about_received_entries_follows_their_commit(tmp_path, notice):
    send, notices = trio.open_memory_channel(1)
    with send:
        send.send_nowait(notice)
    steps = []
    async with open_device(BAR.write_directory(tmp_path / "bar")) as device:
        device.replica.put(lambda store: steps.append("written"), 0)
        await _emit_notices(notices, device, SimpleNamespace(emit=lambda *args, **fields: steps.append("reported")))
    assert steps == ["written", "reported"]
