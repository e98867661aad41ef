"""A mesh and a cursor that a released `mesh.node` stored open whole, and continue. See `make_library_mesh.py`."""

import json

import trio

from mesh.node import Authority, Cursor, open_node
from tests.ondisk.make_library_mesh import HOST, KIND, read
from tests.support.deadline import DEADLINE_S
from tests.support.processes.event import unpack_event


async def test_saved_cursor_delivers_each_later_event_once(tmp_path):
    unpack_event("f832ccff-library", tmp_path)
    recorded = json.loads((tmp_path / "north.json").read_bytes())
    cursor = Cursor(bytes.fromhex(recorded["cursor"]))
    async with open_node(tmp_path / "north", host=HOST) as north:
        assert sorted(await read(north)) == sorted(recorded["all"])
        assert sorted(await read(north, cursor)) == sorted(recorded["unread"])
        assert sorted(one[:2] for one in recorded["unread"]) == [["north", "unread"], ["west", "Revocation"]]

        Authority(tmp_path / "authority", moved=True).enrol(tmp_path / "east", "east")
        for name in ("south", "east"):
            async with open_node(tmp_path / name, host=HOST, peers=[(HOST, north.port)]) as node:
                await node.append(KIND, b"new")
                with trio.fail_after(DEADLINE_S):
                    await node.wait_replicated()
        later = sorted(one[:2] for one in await read(north, cursor))
        assert later == [["east", "new"], ["south", "new"], ["south", "offline"]]
